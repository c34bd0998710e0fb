"""Request filter of the outsiders' server: validates each HTTP request before the HTTP library sees it.

It reads a whole request, checks it against a short list of allowed parts and builds a new request from those parts.
Anything else is replaced by one fixed request that gets the same 404 as every other refusal: an upgrade, another
protocol, two lengths, a chunked body, folded headers or ones that end in a bare newline, a foreign Host or Origin, or
too much data. So the HTTP library never parses such input; one of its bugs ends the whole process on data that follows
an upgrade request (docs/internals/decisions/0009-request-filter.md).
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable
from dataclasses import dataclass

from mesh.base.errors import Usage

HEAD_BYTES_MAX = 16 << 10
"""Bytes of a request line with its headers; a longer one gets a 404 and the connection is closed."""
TARGET_BYTES_MAX = 2 << 10
"""Bytes of a request target; a request with a longer one gets a 404 and the connection is closed."""
BODY_BYTES_MAX = 16 << 10
"""Bytes of a request body; a larger one gets a 404 before it is read, and the connection is closed."""
HEADERS_MAX = 64
"""Headers of one request; a request with more gets a 404 and the connection is closed."""

REFUSED_PATH = "/refused"
REFUSED = f"GET {REFUSED_PATH} HTTP/1.1\r\nhost: localhost\r\n\r\n".encode()
"""Request that replaces every refused one; the HTTP server answers it with a 404."""
CLOSE_HEADER = "hivemesh-close"
"""Internal header that tells the routes that the client asked to close the connection. The original header is not
passed on, because the HTTP library would then write ``connection: close`` in another position than in a 404, which
would reveal the difference."""

REQUEST_LINE = re.compile(rb"([A-Z]{1,16}) (/[\x21-\x7e]*) HTTP/1\.([01])\Z")
_HEADER = re.compile(rb"([!#$%&'*+.^_`|~0-9A-Za-z-]{1,128}):([\x20-\x7e\t\x80-\xff]*)\Z")
_DOCUMENT = rb"/v1/projects/[a-z0-9._-]+/docs/[^?#]+"
"""The only path that may have escapes and punctuation, because it ends in a file's name."""
_TARGET = re.compile(rb"(?:" + _DOCUMENT + rb"|/(?:[A-Za-z0-9._~-]+/)*[A-Za-z0-9._~-]*)(?:\?[\x21-\x7e]*)?\Z")
_LENGTH = re.compile(rb"[0-9]{1,5}\Z")
_HOST = re.compile(r"(?P<name>\[[0-9a-fA-F:.]{2,45}\]|[A-Za-z0-9._-]{1,253})(?::[0-9]{1,5})?\Z")

_KEPT = (b"authorization", b"content-type", b"mcp-protocol-version", b"mcp-method", b"mcp-name")
_ONCE = frozenset((b"host", b"origin", b"content-length", b"connection", *_KEPT))
_REFUSED_HEADERS = frozenset((b"upgrade", b"http2-settings", b"transfer-encoding", b"content-encoding", b"trailer"))
_LOOPBACK = ("localhost", "127.0.0.1", "[::1]")


@dataclass(frozen=True, slots=True)
class Hosts:
    """Allow list for the Host header, against web pages that resolve their own name to this machine (DNS rebinding).

    Attributes:
        names: Lower-case names, and addresses with or without brackets.
        any_address: Every IP address is allowed, because the server listens on all interfaces; other names are not.
        is_loopback: The server can be reached only from this machine.
        public: The names that the owner gave.
    """

    names: frozenset[str]
    any_address: bool = False
    is_loopback: bool = True
    public: frozenset[str] = frozenset()

    def allow(self, header: str) -> bool:
        """Return whether a Host header is allowed; its port does not matter."""
        found = _HOST.match(header)
        if not found:
            return False
        name = found["name"].lower().rstrip(".")
        return name in self.names or (self.any_address and is_address(name))


def hosts_of(bound: str, names: Iterable[str] = ()) -> Hosts:
    """Create the allow list for a server.

    Args:
        bound: The address that the server listens on, without a port.
        names: Further allowed names, such as that of a reverse proxy; a port in them has no effect.

    Raises:
        Usage: One of the names is not a host name or address.
    """
    allowed = []
    for name in names:
        found = _HOST.match(name)
        if not found:
            raise Usage(f"{name[:80]!r} is not a host name", hint="use for example --allowed-host docs.example.org")
        allowed.append(found["name"].lower().rstrip("."))
    address = bound.strip("[]")
    shown = f"[{address}]" if ":" in address else address
    wildcard = is_address(address) and ipaddress.ip_address(address).is_unspecified
    loopback = address == "localhost" or (is_address(address) and ipaddress.ip_address(address).is_loopback)
    return Hosts(frozenset((*_LOOPBACK, shown.lower(), *allowed)), wildcard, loopback, frozenset(allowed))


def is_address(name: str) -> bool:
    """Return whether a host is an IP address."""
    try:
        ipaddress.ip_address(name.strip("[]"))
    except ValueError:
        return False
    return True


@dataclass(frozen=True, slots=True)
class Admitted:
    """A complete and valid request, rebuilt from its allowed parts.

    Attributes:
        data: The bytes for the HTTP server.
        used: Number of input bytes that the request took.
    """

    data: bytes
    used: int

    def as_last(self) -> bytes:
        """Return ``data`` for a request after whose response the connection is closed."""
        return self.data.replace(b"\r\n", f"\r\n{CLOSE_HEADER}: 1\r\n".encode(), 1)


@dataclass(frozen=True, slots=True)
class Rejected:
    """The input is not a valid request; nothing else on the connection is read.

    Attributes:
        reason: Reason for the owner's log: ``malformed``, ``too_large``, ``header``, ``host`` or ``origin``.
        detail: Name of the refused header or host, without control characters.
    """

    reason: str = "malformed"
    detail: str = ""


def admit_untrusted(data: bytes, hosts: Hosts) -> Admitted | Rejected | None:
    """Validate the bytes received so far.

    Args:
        data: Any bytes, from the start of a request.
        hosts: The allowed Host headers.

    Returns:
        The request once it is complete, a rejection as soon as it is invalid, or None while more data is needed.
    """
    end = data.find(b"\r\n\r\n", 0, HEAD_BYTES_MAX)
    if end < 0:
        if len(data) >= HEAD_BYTES_MAX:
            return Rejected("too_large")
        return None if may_begin(data) else Rejected()
    head = _read_head(data[:end], hosts)
    if isinstance(head, Rejected):
        return head
    start = end + 4
    if len(data) < start + head.length:
        return None
    return Admitted(head.rewritten + data[start : start + head.length], start + head.length)


def may_begin(data: bytes) -> bool:
    """Return whether incomplete headers can still become valid: a method first, and lines that end with CRLF."""
    if not data[:1].isupper() or b"\n" in data.replace(b"\r\n", b""):
        return False
    line = data.partition(b"\r\n")[0]
    return len(line) <= TARGET_BYTES_MAX + 32


@dataclass(frozen=True, slots=True)
class _Head:
    rewritten: bytes
    length: int


def _read_head(head: bytes, hosts: Hosts) -> _Head | Rejected:
    """Validate the request line and headers, and build those for the HTTP server.

    HTTP/1.0, which some reverse proxies use, becomes HTTP/1.1 with a connection that closes.
    """
    first, *lines = head.split(b"\r\n")
    request = REQUEST_LINE.match(first)
    if not request or len(request[2]) > TARGET_BYTES_MAX or not _TARGET.match(request[2]) or len(lines) > HEADERS_MAX:
        return Rejected()
    headers = read_headers(lines)
    if isinstance(headers, Rejected):
        return headers
    host = headers.get(b"host", b"").decode("latin-1")
    if not hosts.allow(host):
        return Rejected("host", host.rpartition(":")[0] or host) if _HOST.match(host) else Rejected()
    if b"origin" in headers and (rejected := _check_origin(first, headers, hosts)):
        return rejected
    connection = headers.get(b"connection", b"keep-alive").lower()
    length = headers.get(b"content-length", b"0")
    if connection not in (b"keep-alive", b"close"):
        return Rejected("header", "connection")
    if length.isdigit() and int(length[:9]) > BODY_BYTES_MAX:
        return Rejected("too_large")
    if not _LENGTH.match(length):
        return Rejected()
    parts = [first[:-1] + b"1", b"host: localhost"]
    if connection == b"close" or request[3] == b"0":
        parts.append(CLOSE_HEADER.encode() + b": 1")
    if int(length) or b"content-length" in headers:
        parts.append(b"content-length: " + str(int(length)).encode())
    parts += [name + b": " + headers[name] for name in _KEPT if name in headers]
    return _Head(b"\r\n".join(parts) + b"\r\n\r\n", int(length))


def _check_origin(request_line: bytes, headers: dict[bytes, bytes], hosts: Hosts) -> Rejected | None:
    """Allow an Origin only for the page's own form: it equals Host, or is a public name, because nginx
    replaces Host.
    """
    scheme, _, authority = headers[b"origin"].lower().partition(b"://")
    found = _HOST.match(authority.decode("latin-1"))
    is_own_form = request_line.startswith(b"POST /p/") and headers.get(b"sec-fetch-site", b"same-origin") in (
        b"same-origin",
        b"none",
    )
    if not found or scheme not in (b"http", b"https") or not is_own_form:
        return Rejected("header", "origin")
    return (
        None
        if authority == headers[b"host"].lower() or found["name"].rstrip(".") in hosts.public
        else Rejected("origin", found["name"])
    )


def read_headers(lines: list[bytes]) -> dict[bytes, bytes] | Rejected:
    """Parse header lines; each must be well-formed and allowed, and some must not be repeated."""
    headers: dict[bytes, bytes] = {}
    for line in lines:
        found = _HEADER.match(line)
        if not found:
            return Rejected()
        name, value = found[1].lower(), found[2].strip(b" \t")
        if name in _REFUSED_HEADERS or (name in _ONCE and name in headers):
            return Rejected("header", name.decode("ascii"))
        headers[name] = value
    return headers
