"""Addresses of machines: ``HOST:PORT``, or ``wss://NAME/PATH`` for one behind a reverse proxy that ends TLS."""

from __future__ import annotations

import ipaddress
import re
from typing import NamedTuple

WSS = "wss://"
_TLS_PORT = 443
_URL = re.compile(
    r"wss://(?:(\w[\w.-]{0,252})|\[([0-9a-fA-F.]*:[0-9a-fA-F:.]+)\])(?::([0-9]{1,5}))?((?:/\.?[\w~-][\w.~-]*)*)/?",
    re.ASCII,
)


class Address(NamedTuple):
    """Where a machine is reached; ``/mesh`` and ``/join`` are below ``path``."""

    host: str
    port: int
    path: str = ""
    has_tls: bool = False

    @property
    def endpoint(self) -> str:
        """``HOST:PORT``."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def authority(self) -> str:
        """Value of the Host header: without the default port, and without the interface of a link-local address."""
        endpoint = Address(self.host.partition("%")[0], self.port).endpoint
        return endpoint.removesuffix(f":{_TLS_PORT}") if self.has_tls else endpoint

    @property
    def ip(self) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
        """The host, unless it is a name."""
        try:
            return ipaddress.ip_address(self.host)
        except ValueError:
            return None

    def __str__(self) -> str:
        return f"{WSS}{self.authority}{self.path}" if self.has_tls else self.endpoint


def read_url(text: str) -> Address | None:
    """Parse ``wss://NAME[:PORT][/PATH]``; None for anything else."""
    found = _URL.fullmatch(text)
    if found is None or not 0 < (port := int(found[3] or _TLS_PORT)) < 65536:
        return None
    return Address((found[1] or found[2]).lower(), port, found[4], has_tls=True)


def endpoint_of(text: str) -> str:
    """Return the ``HOST:PORT`` of a URL; any other text as it is."""
    return url.endpoint if (url := read_url(text)) else text
