"""Checks the HTTP request that opens a websocket, and limits how many unauthenticated connections there are at a time.

To outsiders a node looks like a web server without pages: every request that does not come from a member or a joining
machine gets the same 404, byte for byte. Browsers always send an Origin header, so requests from web pages are refused.
A foreign Host means that somebody's DNS name points at this machine (docs/internals/threats.md, "Web pages").
"""

from __future__ import annotations

import ipaddress
import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from mesh.base.errors import Refused
from mesh.base.recent import RateLimit
from mesh.link.address import Address

HEAD_BYTES_MAX = 8 * 1024
"""The longest request head; a client that sends more gets the plain 404 and is disconnected."""
HEADERS_MAX = 32
"""Maximum number of header lines a request may have; a client that sends more gets the
plain 404 and is disconnected."""
HELLO_BYTES_MAX = 120
"""The longest first handshake message; a client that sends more gets the plain 404 and is disconnected."""

UNAUTHENTICATED_MAX = 64
"""Maximum number of connections that may be unauthenticated at a time."""
UNAUTHENTICATED_S_MIN = 1.0
"""Once UNAUTHENTICATED_MAX is reached, a new connection replaces the oldest unauthenticated one, but only if that has
had this much time."""
CONNECTIONS_MAX, CONNECTIONS_WINDOW_S = 30, 10.0
"""Maximum number of connections from one address (IPv6: one /64), and the seconds over which they are counted. The next
one is closed without an answer. This machine itself has no limit, nor have private addresses if `advertise` has a
`wss://` address."""
ADDRESSES_MAX = 1024
"""Maximum number of addresses whose connections are counted for CONNECTIONS_MAX; the one unseen for longest is
forgotten first."""

NOT_FOUND = (
    b"HTTP/1.1 404 Not Found\r\nContent-Type: text/plain\r\nContent-Length: 10\r\nConnection: close\r\n\r\nNot found\n"
)

LEFT_HEADER = "Hivemesh-Left"
"""Header of the 404 for a member of a mesh that this machine has left: the encrypted record of its leaving."""

_REQUEST_LINE = re.compile(rb"GET (/mesh|/join) HTTP/1\.1\Z")
_HEADER = re.compile(rb"([!#$%&'*+.^_`|~0-9A-Za-z-]{1,64}):([\x20-\x7e\t]*)\Z")
_PORT = re.compile(r":[0-9]{1,5}\Z")
_FORBIDDEN = (b"origin", b"content-length", b"transfer-encoding", b"expect", b"trailer", b"cookie")


class UpgradeRefused(Refused):
    """The request does not come from a member or a joining machine."""


@dataclass(frozen=True, slots=True)
class UpgradeRequest:
    """A valid request for a websocket. ``hello`` is untrusted, and empty unless the path is ``/mesh``."""

    path: str
    hello: bytes


def write_hello(hello: bytes) -> bytes:
    """Encode the first message of the handshake as a header value."""
    return urlsafe_b64encode(hello).rstrip(b"=")


def not_found_after_leaving(notice: bytes) -> bytes:
    """Build the 404 for a member of a mesh that this machine has left; only a client with that mesh's network key gets
    it.
    """
    return NOT_FOUND.replace(b"\r\n\r\n", b"\r\n%s: %s\r\n\r\n" % (LEFT_HEADER.encode(), write_hello(notice)))


def upgrade_required(message: str) -> bytes:
    """Build the answer to a member with another protocol version; only a client with the network key gets it."""
    body = message.encode("ascii", errors="replace")[:200]
    head = (
        b"HTTP/1.1 426 Upgrade Required\r\nContent-Type: text/plain\r\nContent-Length: %d\r\nConnection: close\r\n\r\n"
    )
    return head % len(body) + body


def read_request_untrusted(head: bytes, host_names: Collection[str], subprotocol: str) -> UpgradeRequest:
    """Parse and check the head of a request.

    Args:
        head: Untrusted bytes; a valid head ends with an empty line and has nothing after it.
        host_names: Names, in lower case, under which this machine is advertised.
        subprotocol: The websocket subprotocol that the client must offer.

    Returns:
        The checked request.

    Raises:
        UpgradeRefused: The request is not valid.
    """
    if len(head) > HEAD_BYTES_MAX or not head.endswith(b"\r\n\r\n"):
        raise UpgradeRefused("not an HTTP request")
    request_line, *lines = head[:-4].split(b"\r\n")
    asked = _REQUEST_LINE.match(request_line)
    if asked is None or len(lines) > HEADERS_MAX:
        raise UpgradeRefused("not a request this machine answers")
    headers = _headers_untrusted(lines)
    if any(name in headers for name in _FORBIDDEN):
        raise UpgradeRefused("a request from a browser, or with a body")
    if not host_allowed(headers.get(b"host", b"").decode("ascii"), host_names):
        raise UpgradeRefused("a request for another host")
    if not _wants_websocket(headers, subprotocol):
        raise UpgradeRefused("not a request for this websocket")
    path = asked[1].decode("ascii")
    return UpgradeRequest(path, _hello_untrusted(headers) if path == "/mesh" else b"")


def _headers_untrusted(lines: list[bytes]) -> dict[bytes, bytes]:
    headers: dict[bytes, bytes] = {}
    for line in lines:
        found = _HEADER.match(line)
        if found is None or found[1].lower() in headers:
            raise UpgradeRefused("a malformed or repeated header")
        headers[found[1].lower()] = found[2].strip(b" \t")
    return headers


def _wants_websocket(headers: dict[bytes, bytes], subprotocol: str) -> bool:
    tokens = [token.strip().lower() for token in headers.get(b"connection", b"").split(b",")]
    offered = [offer.strip() for offer in headers.get(b"sec-websocket-protocol", b"").split(b",")]
    return (
        b"upgrade" in tokens
        and headers.get(b"upgrade", b"").lower() == b"websocket"
        and headers.get(b"sec-websocket-version") == b"13"
        and re.fullmatch(rb"[A-Za-z0-9+/]{22}==", headers.get(b"sec-websocket-key", b"")) is not None
        and subprotocol.encode() in offered
    )


def read_notice_untrusted(headers: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Find the encrypted record of a leaving in the headers of a 404; empty if there is none."""
    text = next((value for name, value in headers if name.lower() == LEFT_HEADER.lower().encode()), b"")
    try:
        return (
            urlsafe_b64decode(text + b"=" * (-len(text) % 4))
            if len(text) <= HEAD_BYTES_MAX and re.fullmatch(rb"[A-Za-z0-9_=-]+", text)
            else b""
        )
    except ValueError:
        return b""


def _hello_untrusted(headers: dict[bytes, bytes]) -> bytes:
    text = headers.get(b"hivemesh-hello", b"")
    if not 0 < len(text) <= HELLO_BYTES_MAX * 4 // 3 + 2 or not re.fullmatch(rb"[A-Za-z0-9_-]+", text):
        raise UpgradeRefused("the request contains no valid first handshake message")
    try:
        return urlsafe_b64decode(text + b"=" * (-len(text) % 4))
    except ValueError:
        raise UpgradeRefused("the request contains no valid first handshake message") from None


def host_allowed(host: str, names: Collection[str]) -> bool:
    """Return whether a Host header refers to this machine: an address, localhost, or an advertised name.

    Args:
        host: The header's value, with or without a port.
        names: The advertised names, in lower case.
    """
    bare = _PORT.sub("", host).lower()
    if bare == "localhost" or (bare and bare in names):
        return True
    literal = bare[1:-1] if bare.startswith("[") and bare.endswith("]") else bare
    try:
        ipaddress.ip_address(literal)
    except ValueError:
        return False
    return True


@dataclass(frozen=True, slots=True)
class PendingSlot:
    """Permission for one unauthenticated connection; the connection ``evicted`` must be closed for it."""

    number: int
    evicted: int | None


class PendingLimit:
    """Limits unauthenticated connections: UNAUTHENTICATED_MAX at a time, and CONNECTIONS_MAX from one address in
    CONNECTIONS_WINDOW_S.

    Args:
        has_web_server: Private addresses have no rate limit. All clients of a web server share its address, so one of
            them could lock the others out.
    """

    def __init__(self, *, has_web_server: bool = False) -> None:
        self._has_web_server = has_web_server
        self._unauthenticated: dict[int, float] = {}
        self._recent = RateLimit(CONNECTIONS_MAX, CONNECTIONS_WINDOW_S, ADDRESSES_MAX)
        self._last_number = 0

    def enter(self, address: str, now_s: float) -> PendingSlot | None:
        """Register a new connection.

        Args:
            address: The client's IP address as text.
            now_s: A clock in seconds that never runs backwards.

        Returns:
            Its slot, or None if the connection must be closed.
        """
        if not self._in_rate(address, now_s):
            return None
        evicted = None
        if len(self._unauthenticated) >= UNAUTHENTICATED_MAX:
            evicted, since = next(iter(self._unauthenticated.items()))
            if now_s - since < UNAUTHENTICATED_S_MIN:
                return None
            del self._unauthenticated[evicted]
        self._last_number += 1
        self._unauthenticated[self._last_number] = now_s
        return PendingSlot(self._last_number, evicted)

    def leave(self, number: int) -> None:
        """Stop counting a connection as unauthenticated, because it was authenticated or closed; a second call does
        nothing.
        """
        self._unauthenticated.pop(number, None)

    def _in_rate(self, address: str, now_s: float) -> bool:
        key = network_of(address)
        ip = Address(address, 0).ip
        if key is None or (self._has_web_server and ip and not ip.is_global):
            return True
        return self._recent.take(key, now_s)


def network_of(address: str) -> str | None:
    """Return the network that the rate limit applies to: an IPv4 address or an IPv6 /64; None for this
    machine itself.
    """
    try:
        parsed = ipaddress.ip_address(address)
    except ValueError:
        return address
    if isinstance(parsed, ipaddress.IPv6Address):
        if parsed.ipv4_mapped is not None:
            return network_of(str(parsed.ipv4_mapped))
        if not parsed.is_loopback:
            return str(ipaddress.ip_network((int(parsed) >> 64 << 64, 64)))
    return None if parsed.is_loopback else address
