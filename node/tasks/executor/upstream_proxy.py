"""Upstream proxy: the machine's own HTTP proxy, through which a sandbox's egress proxy connects.

Its login is added here, outside the sandbox. A task never talks to it directly: it gets a tunnel, or the answer to one
request that was checked line by line. The module is loaded only on a machine with a proxy.
"""

from __future__ import annotations

import re
import socket
import threading
from collections.abc import Mapping
from contextlib import suppress
from typing import Any
from urllib.parse import unquote_to_bytes

from mesh.base.errors import Refused, Unreachable
from mesh.link.address import Address
from mesh.link.http_proxy import ANSWER_BYTES_MAX, Proxy, read_proxy
from node.base.config.egress_rules import Destination

LOOKUP_S_MAX = 3.0
"""Longest wait for a name; behind a proxy, the name server may never answer for public ones."""
CONNECT_S_MAX = 5.0
"""Longest time to connect to the proxy; after it a direct connection is tried."""
ANSWER_S_MAX = 300.0
"""Longest wait for the proxy's answer to begin."""
ERROR_BYTES_MAX = 1 << 20
"""Size of an error page that is searched for the proxy's login; a longer one is withheld."""
WEB_PORTS = (80, 443)
_PIECE_BYTES = 1 << 16
_PRIVATE_ENDINGS = ("internal", "intranet", "private", "corp", "home", "lan", "localdomain", "arpa")
_REQUEST = re.compile(rb"([A-Z]+) (/[!-~\x80-\xff]*) HTTP/1\.1")
_HEADER = re.compile(rb"([\w!#$%&'*+.^`|~-]+):([\t -~\x80-\xff]*)")


def choose_proxy(variables: Mapping[str, str], wanted: Destination) -> Proxy | None:
    """Return the proxy that the machine's variables name for a request, or None."""
    proxy = read_proxy(variables, scheme="http" if wanted.head else "https")
    return proxy if proxy is not None and proxy.serves(Address(wanted.host, wanted.port)) else None


def look_up_briefly(wanted: Destination) -> list[Any]:
    """Return the result of ``getaddrinfo``; nothing if it fails or takes long."""
    found: list[Any] = []

    def look_up() -> None:
        with suppress(OSError, UnicodeError):
            found.extend(socket.getaddrinfo(wanted.host, wanted.port, type=socket.SOCK_STREAM))

    thread = threading.Thread(target=look_up, daemon=True)
    thread.start()
    thread.join(LOOKUP_S_MAX)
    return list(found)


def is_public_web_name(wanted: Destination) -> bool:
    """Check that a destination whose address only the proxy learns has a web port and the form of a public name."""
    ending = wanted.host.rpartition(".")[2]
    return wanted.port in WEB_PORTS and ending[:1].isalpha() and ending not in _PRIVATE_ENDINGS


def connect_to_proxy(proxy: Proxy) -> socket.socket:
    """Connect to a proxy.

    Raises:
        Unreachable: It does not answer, or its variable is not valid.
    """
    address = proxy.address
    try:
        there = socket.create_connection((address.host, address.port), CONNECT_S_MAX)
    except (OSError, UnicodeError):
        raise Unreachable(f"the proxy {address} in {proxy.variable} does not answer") from None
    there.settimeout(ANSWER_S_MAX)
    return there


def open_tunnel(there: socket.socket, proxy: Proxy, target: Address) -> None:
    """Turn a connection to the proxy into one to the target; raises Unreachable if the proxy refuses."""
    there.sendall(proxy.connect_request(target))
    proxy.check_answer(_read_answer_head(there), target)


def proxied_request_untrusted(wanted: Destination, target: Address) -> tuple[bytes, int]:
    """Rewrite a plain request for a proxy, which must not find a second request in it.

    Returns:
        Its head without the empty line, and the size of its body.

    Raises:
        Refused: A proxy could read it differently, or would answer it with the login.
    """
    first, *lines = wanted.head.removesuffix(b"\r\n\r\n").split(b"\r\n")
    request, found = _REQUEST.fullmatch(first), [_HEADER.fullmatch(line) for line in lines]
    if request is None or request[1] in (b"TRACE", b"TRACK") or not all(found):
        raise Refused("this request cannot be sent through the machine's proxy", reason="malformed")
    headers = [(line[1].lower(), line[2].strip(), line[0]) for line in found if line]
    sizes = [value for name, value, _ in headers if name == b"content-length"] or [b"0"]
    is_chunked = any(name == b"transfer-encoding" for name, _, _ in headers)
    if is_chunked or len(sizes) > 1 or not re.fullmatch(rb"[0-9]{1,15}", sizes[0]):
        raise Refused("an http:// upload through the machine's proxy needs one Content-Length", reason="malformed")
    if int(sizes[0]) and request[1] in (b"GET", b"HEAD"):
        raise Refused("an http:// download through the machine's proxy can have no body", reason="malformed")
    place, host = (one.endpoint.removesuffix(":80").encode() for one in (target, Address(wanted.host, wanted.port)))
    kept = [line for name, _, line in headers if name not in (b"host", b"expect", b"max-forwards")]
    head = [b"%s http://%s%s HTTP/1.1" % (request[1], place, request[2]), b"Host: " + host, *kept, b""]
    return b"\r\n".join(head), int(sizes[0])


def send_request(
    peer: socket.socket, rest: bytes, wanted: Destination, there: socket.socket, proxy: Proxy, target: Address
) -> bytes:
    """Send a task's plain request to the proxy, and nothing that follows it.

    Args:
        peer: Connection of the task.
        rest: Bytes that were read after the head.
        wanted: The request.
        there: Connection to the proxy.
        proxy: The proxy.
        target: The checked destination.

    Returns:
        The start of the answer.

    Raises:
        Refused: The request cannot be sent.
        Unreachable: The proxy refuses the login.
    """
    head, left = proxied_request_untrusted(wanted, target)
    there.sendall(head + proxy.authorization + b"\r\n" + rest[:left])
    left -= len(rest)
    while left > 0:
        if not (piece := peer.recv(min(left, _PIECE_BYTES))):
            raise OSError("the task closed its connection")
        there.sendall(piece)
        left -= len(piece)
    while (answer := _read_answer_head(there))[9:10] == b"1":
        continue
    status = answer[9:12]
    if status == b"407" or not status.isdigit():
        proxy.check_answer(answer, target)
    if status < b"400" or not proxy.authorization:
        return answer
    # The error pages of some proxies quote the request.
    while len(answer) <= ERROR_BYTES_MAX and (piece := there.recv(_PIECE_BYTES)):
        answer += piece
    token = proxy.authorization.split()[-1].rstrip(b"=")
    if len(answer) <= ERROR_BYTES_MAX and token not in unquote_to_bytes(answer):
        return answer
    there.close()
    return b"HTTP/1.1 %s Error\r\n\r\nhivemesh: this page is withheld, since it may show the proxy's login\n" % status


def _read_answer_head(there: socket.socket) -> bytes:
    """Read a head byte by byte, since the server at the end of a tunnel may speak first."""
    head = b""
    while not head.endswith(b"\r\n\r\n") and len(head) < ANSWER_BYTES_MAX and (byte := there.recv(1)):
        head += byte
    return head
