"""Parser for addresses that consist of a host and a port."""

from __future__ import annotations

import ipaddress
import re
from typing import NamedTuple

from mesh.base.errors import Usage
from mesh.link.address import Address, read_url

MESH_PORT = 9847
"""Default port for connections between nodes."""
API_PORT = 9876
"""Default port of the HTTP interface."""
TEXT_CHARS_MAX = 300
"""Characters of an address; a longer text is refused."""

_HOST = re.compile(r"(?!-)[A-Za-z0-9_.-]{1,253}\Z")
_PORT = re.compile(r"[0-9]{1,5}\Z")


class Endpoint(NamedTuple):
    """A host and a port; an empty host stands for all interfaces, IPv4 and IPv6."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_endpoint(text: str, *, port: int | None = None) -> Endpoint:
    """Parse ``HOST:PORT``, ``[IPv6]:PORT`` or ``:PORT``.

    Args:
        text: As typed by a user.
        port: Default port; None if the text must contain one.

    Returns:
        Host and port; the host may be empty.

    Raises:
        Usage: The text is not an address.
    """
    found = read_endpoint(text, port=port)
    if found is None:
        raise Usage(
            f"{text[:80]!r} is not HOST:PORT",
            hint=f"write a name or an address and a port, for example 192.168.1.5:{MESH_PORT}",
        )
    return found


def read_endpoint(text: str, *, port: int | None = None) -> Endpoint | None:
    """Parse an address like :func:`parse_endpoint`, but return None if it is invalid."""
    text = text.strip()
    if len(text) > TEXT_CHARS_MAX:
        return None
    if port is not None:
        text = _with_port(text, port)
    host, _, digits = text.rpartition(":")
    if not _PORT.match(digits) or int(digits) > 65_535:
        return None
    if host.startswith("[") and host.endswith("]"):
        return Endpoint(host[1:-1], int(digits)) if _is_ipv6(host[1:-1]) else None
    return Endpoint(host, int(digits)) if not host or _HOST.match(host) else None


def parse_remote(text: str) -> Endpoint | Address:
    """Parse the address of another machine: ``HOST[:PORT]`` or ``wss://NAME[:PORT][/PATH]``.

    Raises:
        Usage: The text is neither.
    """
    if "://" not in text:
        return parse_endpoint(text, port=MESH_PORT)
    if url := read_url(text.strip()):
        return url
    raise Usage("that URL is not the address of a machine", hint="write wss://NAME[:PORT][/PATH], or HOST:PORT")


def _with_port(text: str, port: int) -> str:
    """Add the default port to an address without one; an IPv6 address gets brackets."""
    if _is_ipv6(text):
        return f"[{text}]:{port}"
    return f"{text}:{port}" if ":" not in text or text.endswith("]") else text


def _is_ipv6(text: str) -> bool:
    try:
        ipaddress.IPv6Address(text)
    except ValueError:
        return False
    return True


def is_loopback(host: str) -> bool:
    """Return whether a name or address means this machine whatever DNS says."""
    try:
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
