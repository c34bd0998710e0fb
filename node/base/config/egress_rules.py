"""Rules of the egress proxy: parses a sandboxed task's request, and decides which addresses it may reach.

A sandbox has only a loopback. The proxy variables in the task's environment name an HTTP proxy that connects from
outside. It accepts ``CONNECT`` and plain HTTP requests, and connects to public addresses only. So a task cannot reach
this machine, its local network, or the link-local metadata services of cloud machines (docs/internals/threats.md,
"Sandbox").
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable
from dataclasses import dataclass

from mesh.base.errors import Refused

HEAD_BYTES_MAX = 16 << 10
"""Largest head of a request to the egress proxy; a longer one is refused (400)."""
CREDENTIAL_HOST = "models.hivemesh"
"""Host name by which a task reaches the credential proxy."""
REFUSED_MARK = "refused "
"""Start of a line in a task's file ``trouble`` that names a host which the proxy refused."""
OFFLINE_MARK = "offline "
"""The same for a host that was refused because the task has no internet."""
UPSTREAM_MARK = "upstream "
"""Start of a line in that file with a failure of the machine's own proxy."""
_AUTHORITY = re.compile(r"(?:\[([0-9A-Fa-f:.]{2,45})\]|([A-Za-z0-9_.-]{1,253}))(?::([0-9]{1,5}))?")
_METHOD = re.compile(r"[A-Z]{1,16}")
_DROPPED = ("connection", "keep-alive", "proxy-", "te:", "trailer", "upgrade")
_CLOSED_V4 = tuple(
    map(
        ipaddress.IPv4Network,
        (
            "0.0.0.0/8",
            "10.0.0.0/8",
            "100.64.0.0/10",
            "127.0.0.0/8",
            "169.254.0.0/16",
            "172.16.0.0/12",
            "192.0.0.0/24",
            "192.168.0.0/16",
            "198.18.0.0/15",
            "224.0.0.0/4",
            "240.0.0.0/4",
        ),
    )
)
"""Addresses that are not public: this network, private, carrier and overlay networks, loopback, link-local, device
tests, multicast and reserved ones.
"""
_OPEN_V6, _TEREDO = ipaddress.IPv6Network("2000::/3"), ipaddress.IPv6Network("2001::/32")


@dataclass(frozen=True, slots=True)
class Destination:
    """Destination of a request to the proxy.

    Attributes:
        host: Name or address, in lower case.
        port: 1 to 65535.
        head: Bytes to send first; empty for a ``CONNECT``.
    """

    host: str
    port: int
    head: bytes

    def is_named(self, allowed: frozenset[str]) -> bool:
        """Check whether the owner of this machine allowed this host although it is not public: by name, or by name and
        port.
        """
        return self.host in allowed or f"{self.host}:{self.port}" in allowed or f"[{self.host}]:{self.port}" in allowed

    def is_within(self, domains: Iterable[str]) -> bool:
        """Check whether it is a web server of one of some domains."""
        return self.port in (80, 443) and any(f".{self.host}".endswith(f".{domain}") for domain in domains)


def read_head_untrusted(data: bytes) -> Destination:
    """Parse the head of a request to the proxy.

    Args:
        data: The head up to and including its empty line, at most HEAD_BYTES_MAX.

    Returns:
        The destination.

    Raises:
        Refused: The proxy does not support the request.
    """
    if len(data) > HEAD_BYTES_MAX or not data.endswith(b"\r\n\r\n"):
        raise Refused("the head of the request is too long or incomplete", reason="malformed")
    first, *lines = data[:-4].decode("latin-1").split("\r\n")
    words = first.split(" ")
    if len(words) != 3 or not _METHOD.fullmatch(words[0]) or words[2] not in ("HTTP/1.0", "HTTP/1.1"):
        raise Refused("the first line of the request is not valid HTTP/1.0 or HTTP/1.1", reason="malformed")
    if words[0] == "CONNECT":
        return _place(words[1], 443, b"")
    scheme, _, rest = words[1].partition("://")
    if scheme.lower() != "http" or not rest:
        raise Refused("the proxy supports only CONNECT and http:// requests", reason="malformed")
    authority, slash, path = rest.partition("/")
    kept = [line for line in lines if not line.lower().startswith(_DROPPED)]
    head = "\r\n".join([f"{words[0]} {slash or '/'}{path} HTTP/1.1", *kept, "Connection: close", "", ""])
    return _place(authority, 80, head.encode("latin-1"))


def _place(authority: str, port: int, head: bytes) -> Destination:
    found = _AUTHORITY.fullmatch(authority)
    if found is None or not 1 <= int(found[3] or port) <= 65535:
        raise Refused("the request has no valid host and port", reason="malformed")
    return Destination((found[1] or found[2]).lower().rstrip("."), int(found[3] or port), head)


def is_public(address: str) -> bool:
    """Check that an address is public: not of this machine, its networks or its neighbours, in any notation.

    Args:
        address: Address from a resolver; one with a zone is not public.
    """
    try:
        found = ipaddress.ip_address(address)
    except ValueError:
        return False
    if isinstance(found, ipaddress.IPv4Address):
        return not any(found in closed for closed in _CLOSED_V4)
    inner = found.ipv4_mapped or found.sixtofour
    if inner is not None:
        return not any(inner in closed for closed in _CLOSED_V4)
    return found in _OPEN_V6 and found not in _TEREDO


def is_in_subnets(address: str, own: Iterable[tuple[str, int]]) -> bool:
    """Check whether an address is in the subnet of one of some addresses, each with the length of its prefix."""
    found = ipaddress.ip_address(address)
    if isinstance(found, ipaddress.IPv6Address):
        found = found.ipv4_mapped or found.sixtofour or found
    # DHCPv6 gives an address with all 128 bits, and its neighbours share the first 64.
    return any(found in ipaddress.ip_network((host, min(bits, 64)), strict=False) for host, bits in own)


def is_metadata(address: str) -> bool:
    """Check whether an address is one at which clouds hand out a machine's credentials; libraries try them unasked."""
    return address.startswith(("169.254.", "::ffff:169.254.", "fe80:", "fd00:ec2:", "fd20:ce:")) or address in (
        "100.100.100.200",
        "192.0.0.192",
    )


def is_place(text: str) -> bool:
    """Check whether a text is a host, or a host and a port."""
    found = _AUTHORITY.fullmatch(text)
    return found is not None and 1 <= int(found[3] or 1) <= 65535
