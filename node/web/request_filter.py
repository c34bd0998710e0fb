"""Request filter of the HTTP interface: the HTTP library gets only whole requests that were rebuilt from allowed parts.

It is the filter of the outsiders' server (``query.server.request_filter``) with other limits, and with replies that say
what is wrong.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from node.web.listener_rules import Entrance
from query.server.request_filter import (
    HEAD_BYTES_MAX,
    HEADERS_MAX,
    REQUEST_LINE,
    TARGET_BYTES_MAX,
    Rejected,
    may_begin,
    read_headers,
)

BODY_BYTES_MAX = 256 << 10
"""Bytes of a request's body; a larger one gets a 413 before it is read."""

_TARGET = re.compile(rb"/(?:[\w.~:%@+-]+/)*[\w.~:%@+-]*(?:\?[\x21-\x7e]*)?")
_KEPT = (
    b"authorization",
    b"content-type",
    b"accept-encoding",
    b"if-none-match",
    b"sec-fetch-site",
    b"idempotency-key",
    b"idempotency-age",
)


@dataclass(frozen=True, slots=True)
class Head:
    """The valid start of a request.

    Attributes:
        rebuilt: Request line and headers for the HTTP library.
        used: Number of input bytes that they took.
        length: Bytes of the body.
    """

    rebuilt: bytes
    used: int
    length: int


@dataclass(frozen=True, slots=True)
class Invalid:
    """The input is no valid request; it gets this reply, and the connection is closed."""

    status: int = 400
    reason: str = "garbage"
    message: str = "this is not a valid HTTP/1.1 request"


def read_head_untrusted(data: bytes, entrance: Entrance) -> Head | Invalid | None:
    """Validate the bytes received so far, from the start of a request; None while more are needed."""
    end = data.find(b"\r\n\r\n", 0, HEAD_BYTES_MAX)
    first = data.partition(b"\r\n")[0]
    if len(first) > TARGET_BYTES_MAX and first[:1].isupper():
        return Invalid(414, "limit", f"the address is longer than {TARGET_BYTES_MAX} bytes")
    lines = data[:end].split(b"\r\n")[1:]
    if len(data) >= HEAD_BYTES_MAX if end < 0 else len(lines) > HEADERS_MAX:
        return Invalid(431, "limit", f"there are more than {HEADERS_MAX} headers or {HEAD_BYTES_MAX} bytes of them")
    if end < 0:
        return None if may_begin(data) else Invalid()
    request, headers = REQUEST_LINE.match(first), read_headers(lines)
    if request is None or not _TARGET.fullmatch(request[2]):
        return Invalid()
    if isinstance(headers, Rejected):
        return (
            Invalid(message=f"the header {headers.detail} is repeated or not supported")
            if headers.detail
            else Invalid()
        )
    if refusal := _foreign(request[1], request[2], headers, entrance):
        return refusal
    if request[1] not in (b"GET", b"HEAD", b"POST"):
        return Invalid(405, "method", "only GET and POST are supported")
    length = headers.get(b"content-length", b"0")
    if not length.isdigit():
        return Invalid()
    if len(length) > 9 or int(length) > BODY_BYTES_MAX:
        return Invalid(413, "limit", f"the body is longer than {BODY_BYTES_MAX} bytes")
    is_last = request[3] == b"0" or b"close" in headers.get(b"connection", b"").lower()
    parts = [first, b"host: localhost", b"content-length: %d" % int(length), *[b"connection: close"] * is_last]
    parts += [name + b": " + headers[name] for name in _KEPT if name in headers]
    return Head(b"\r\n".join(parts) + b"\r\n\r\n", end + 4, int(length))


def _foreign(method: bytes, target: bytes, headers: dict[bytes, bytes], entrance: Entrance) -> Invalid | None:
    """Refuse what another site makes a browser send. Ports count, since an agent's server on another port is the same
    site.
    """
    host = headers.get(b"host", b"").decode("latin-1").lower()
    if not entrance.allows_host(host):
        return Invalid(403, "host", "this host name is not one of the node's")
    origin = headers.get(b"origin")
    is_link = method == b"GET" and headers.get(b"sec-fetch-dest") == b"document" and not target.startswith(b"/api/")
    is_own = is_link or headers.get(b"sec-fetch-site", b"none") in (b"none", b"same-origin")
    if not is_own or (origin is not None and not entrance.allows_origin(origin.decode("latin-1").lower(), host)):
        return Invalid(403, "origin", "requests from other pages are refused")
    return None
