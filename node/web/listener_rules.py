"""Rules of one listener of the HTTP interface.

A browser may keep the dashboard's token for all tabs only at the exact origin in ``keep_at``. ``localhost`` does not
match, because it stands for two addresses. A tab signs in by itself only if ``Sec-Fetch-Site`` shows that no other page
opened it; otherwise a hostile site could make a click land in the dashboard.
"""

from __future__ import annotations

import ipaddress
import re
import ssl
from collections.abc import Callable, Collection
from dataclasses import dataclass

from node.base.config.addresses import Endpoint
from node.base.system.processes import LINUX
from node.web.tokens import DIRECT, Ticket, Token
from query.server.request_filter import is_address

_BROWSER = re.compile(
    r"(google |ungoogled-)?chrom(e|ium)\b|(firefox|librewolf|brave|msedge|microsoft edge|opera|vivaldi)\b"
    r"|headless_shell|(com\.apple\.)?webkit\.?network",
    re.IGNORECASE,
)
"""Starts of the names of the processes that hold browsers' connections, on Linux and macOS."""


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


def keeping_origin(entrance: Entrance, accepted_at: Endpoint, programs: Collection[str]) -> str | None:
    """Return the only origin under which a page's token may be kept for all tabs, or None.

    Whoever answers at an origin serves the script that can read its storage. So a token is kept only under an origin at
    which nobody else can answer for as long as the token is valid: the very address on which this node listens, as seen
    by a browser on this machine. Behind a forwarded port the origin is on another machine, and can change hands while
    the node runs. No request shows that a port was forwarded, so the program that holds the connection must be known as
    a browser.

    Args:
        entrance: Rules of the listener.
        accepted_at: The node's end of the connection.
        programs: Names of this user's processes that hold the other end.
    """
    # Outside Linux, another program can bind one address of a port on which the node listens with all.
    is_exclusive = ipaddress.ip_address(accepted_at.host).is_loopback and (LINUX or not entrance.any_address)
    is_browser = bool(programs) and all(map(_BROWSER.match, programs))
    return f"http://{accepted_at}" if is_exclusive and is_browser else None
