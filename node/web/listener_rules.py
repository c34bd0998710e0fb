"""Rules of one listener of the HTTP interface."""

from __future__ import annotations

import ipaddress
import re
import ssl
from collections.abc import Callable
from dataclasses import dataclass

from node.web.tokens import DIRECT, Ticket, Token
from query.server.request_filter import is_address

_HOST = re.compile(r"(\[[0-9a-f:.]{2,45}\]|[a-z0-9._-]{1,253})(?::[0-9]{1,5})?")


@dataclass(frozen=True, slots=True)
class Entrance:
    """The hosts and tokens that a listener accepts.

    Attributes:
        hosts: Allowed Host headers in lower case, against DNS rebinding; one without a port stands for all ports.
        kinds: Kinds of the tokens that are valid here.
        private: Nobody else can read connections from other machines, because of TLS or a VPN.
        any_address: Every IP address is allowed as Host too.
        on_use: Gets each valid token with the client's IP address, before its request is served; may raise Refused.
        way: Only devices that were paired by this way are valid here.
        network: Connections from outside this IP network are closed; empty takes all.
        takes_cookie: Tells whether the code in a phone's cookie logs in. It must not while the outsiders' server has a
            trusted certificate for the same host, because browsers send the cookie to every port.
    """

    hosts: frozenset[str]
    kinds: frozenset[str]
    tls: ssl.SSLContext | None = None
    private: bool = False
    any_address: bool = False
    on_use: Callable[[Token, str], None] | None = None
    way: str = DIRECT
    network: str = ""
    takes_cookie: Callable[[], bool] = lambda: False

    def accepts(self, token: Token | Ticket) -> bool:
        """Return whether a token, or the code for one, is valid here."""
        if isinstance(token, Ticket) and token.secret and not self.takes_cookie():
            return False
        return token.kind in self.kinds and (token.kind != "device" or token.subject == self.way)

    def allows_client(self, address: str) -> bool:
        """Return whether a connection from an IP address is served."""
        return not self.network or ipaddress.ip_address(address) in ipaddress.ip_network(self.network)

    def allows_host(self, host: str) -> bool:
        """Return whether a Host header, in lower case, names this listener."""
        found = _HOST.fullmatch(host)
        return found is not None and (
            host in self.hosts or found[1] in self.hosts or (self.any_address and is_address(found[1]))
        )

    def allows_origin(self, origin: str, host: str) -> bool:
        """Return whether an Origin header, in lower case, is that of the node's own page."""
        return origin == f"{'https' if self.tls else 'http'}://{host}"
