"""Credential proxy: lets another user's agent call a model API without seeing the API key.

Inside the sandbox the agent has a placeholder key and the proxy's host name. The proxy runs outside: it accepts only
the requests that an agent needs, replaces the placeholder by the real key, forwards the request and adds up the cost.
So no file, environment or memory that the task can read contains the key, and the task cannot falsify the cost. The
module is loaded in the process of the sandbox's egress proxy, and only for tasks that need it.

An unknown model counts as the most expensive one. A response that is cut off counts in full, and one that cannot be
read uses up the budget. Requests that are in progress can overshoot it. No certificate is forged: the request is plain
HTTP inside the sandbox.
"""

from __future__ import annotations

import json
import re
import socket
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from urllib.parse import urlsplit

from mesh.base.errors import Refused
from mesh.base.tls_client import client_context
from node.base.agents.api_usage import UsageMeter
from node.base.agents.pricing import PRICES
from node.base.config.egress_rules import CREDENTIAL_HOST

BODY_BYTES_MAX = 256 << 20
"""Largest request that the credential proxy forwards; a longer one is refused."""
ANSWER_S_MAX = 3_600.0
"""Longest wait for the next bytes of a model's answer; after it the request fails."""
REST_S_MAX = 5.0
"""Longest wait for the rest of a refused request, so that the agent can read the refusal."""
AT_ONCE_MAX = 8
"""Requests of one task that are forwarded at once; further ones wait. This bounds how far a run can exceed its budget.
"""
COST_LIMIT_REACHED = "the cost limit of this run is reached"
"""Refusal of a request when the budget is used up; agents repeat it in their error message."""
PIECE_BYTES = 1 << 16
Tunnel = Callable[[str, int], socket.socket | None]
_SERVED = {
    ("POST", "/v1/messages"),
    ("POST", "/v1/messages/count_tokens"),
    ("GET", "/v1/models"),
    ("POST", "/responses"),
    ("GET", "/models"),
}
"""Requests that an agent needs; the real key would permit many more."""
_CODES = {"upgrade": "426 Upgrade Required", "malformed": "400 Bad Request", "unreachable": "502 Bad Gateway"}
_OURS = frozenset(
    (
        "host",
        "accept-encoding",
        "content-length",
        "cookie",
        "expect",
        "connection",
        "keep-alive",
        "te",
        "trailer",
        "upgrade",
    )
)
"""Request headers that the proxy writes itself or drops; so are all that begin with ``proxy-``."""
_OPENING = {"x-api-key": "", "x-goog-api-key": "", "authorization": "Bearer "}
"""Headers that carry a key, with the text before it."""
_LINE = re.compile(r"([A-Za-z0-9!#$%&'*+.^_`|~-]{1,100}):[ \t]*+([^\x00-\x08\x0a-\x1f\x7f]*)")


@dataclass(frozen=True, slots=True)
class ProxyCredentials:
    """A service and the keys that a task may use without seeing them.

    Attributes:
        address: Address of the service, ``https://HOST/PATH``.
        keys: The real keys by their placeholders.
        budget_cents: Cost limit; 0 for none.
        routes: Regular expressions for further paths to which the task's agent posts.
    """

    address: str
    keys: Mapping[str, str]
    budget_cents: int = 0
    routes: Sequence[str] = ()

    @property
    def inside(self) -> str:
        """Address of the service inside the sandbox."""
        return f"http://{CREDENTIAL_HOST}{urlsplit(self.address).path.rstrip('/')}"


@dataclass(frozen=True, slots=True)
class ProxyRequest:
    """A parsed request.

    Attributes:
        path: Path below that of the service's address, with the query.
        headers: Headers to forward.
        needs_usage: It may have asked for a reply without usage, which then uses up the budget.
    """

    method: str
    path: str
    headers: tuple[tuple[str, str], ...]
    body_bytes: int
    needs_usage: bool = False


def read_request_untrusted(head: bytes, base: str, routes: Sequence[str] = ()) -> ProxyRequest:
    """Parse the head of a request for the service.

    Args:
        head: The head up to and including its empty line.
        base: Path of the service's address.
        routes: As in :class:`ProxyCredentials`.

    Returns:
        The request, which is one that agents need.

    Raises:
        Refused: The request is malformed or not allowed.
    """
    first, *lines = head.removesuffix(b"\r\n\r\n").decode("latin-1").split("\r\n")
    words, found = first.split(" "), [_LINE.fullmatch(line) for line in lines]
    if len(words) != 3 or not all(found):
        raise Refused("the request is malformed", reason="malformed")
    headers = [(line[1].lower(), line[2].strip()) for line in found if line]
    if any(name in ("transfer-encoding", "upgrade") for name, _ in headers):
        raise Refused(
            "the request must have a Content-Length; chunked requests and upgrades are not supported", reason="upgrade"
        )
    target = words[1].partition("://")[2] or words[1]
    path = "/" + target.partition("/")[2]
    plain = path.partition("?")[0]
    below = plain.removeprefix(base)
    is_further = words[0] == "POST" and any(re.fullmatch(route, below, re.ASCII) for route in routes)
    if not plain.startswith(f"{base}/") or not (is_further or (words[0], below) in _SERVED):
        asked = ascii(f"{words[0][:16]} {plain}")[1:-1][:100]
        raise Refused(f"tasks may not use {asked} with this machine's key", reason="closed")
    sizes = {value for name, value in headers if name == "content-length"} or {"0"}
    size = sizes.pop()
    if sizes or not re.fullmatch(r"[0-9]{1,12}", size) or int(size) > BODY_BYTES_MAX:
        raise Refused("the request has an invalid or too large Content-Length", reason="malformed")
    return ProxyRequest(
        words[0],
        path,
        tuple(pair for pair in headers if pair[0] not in _OURS and not pair[0].startswith("proxy-")),
        int(size),
        is_further,
    )


class CredentialProxy:
    """Serves the requests of one sandbox.

    Args:
        packed: Service and keys, from :func:`encode_credentials`.
        tunnel: Connects to a host and port through the machine's proxy, or returns None for a direct connection.
    """

    def __init__(self, packed: bytes, tunnel: Tunnel = lambda host, port: None) -> None:
        self._tunnel = tunnel
        found = json.loads(packed)
        self._keys: dict[str, str] = found["keys"]
        self._routes: list[str] = found.get("routes", [])
        self._there = urlsplit(found["address"])
        self._usage = UsageMeter(PRICES, found["budget_cents"])
        self._counting = threading.Lock()
        self._turns = threading.BoundedSemaphore(AT_ONCE_MAX)

    def serve(self, peer: socket.socket, head: bytes, rest: bytes) -> None:
        """Serve one request and close its connection.

        Raises:
            OSError: The task has closed the connection.
        """
        try:
            request = read_request_untrusted(head, self._there.path.rstrip("/"), self._routes)
            with self._turns:
                if self._usage.is_spent:
                    raise Refused(COST_LIMIT_REACHED, reason="budget")
                self._pass_on(peer, request, rest)
        except Refused as refused:
            code = _CODES.get(refused.reason, "403 Forbidden")
            error = {"type": "error", "error": {"type": "permission_error", "message": f"hivemesh: {refused.message}"}}
            _answer(peer, code, json.dumps(error).encode())
        except HTTPException:
            _answer(peer, "502 Bad Gateway", b"{}")

    def _pass_on(self, peer: socket.socket, request: ProxyRequest, rest: bytes) -> None:
        kind = partial(HTTPSConnection, context=client_context()) if self._there.scheme == "https" else HTTPConnection
        there = kind(self._there.hostname or "", self._there.port, timeout=ANSWER_S_MAX)
        try:
            _connect(there, self._tunnel)
            there.putrequest(request.method, request.path, skip_accept_encoding=True)
            for name, value in request.headers:
                there.putheader(name, self._with_key(name, value).encode("latin-1"))
            there.putheader("Content-Length", str(request.body_bytes))
            there.putheader("Accept-Encoding", "identity")
            there.endheaders(rest[: request.body_bytes] or None)
            left = request.body_bytes - len(rest)
            while left > 0 and (piece := peer.recv(min(left, PIECE_BYTES))):
                there.send(piece)
                left -= len(piece)
            if left > 0:
                raise OSError("the task closed its connection")
            self._relay_answer(peer, there, needs_usage=request.needs_usage)
        finally:
            there.close()

    def _with_key(self, name: str, value: str) -> str:
        """Replace the placeholder in the headers that authenticate.

        Other headers stay as they are, because a service may repeat one in its answer and so reveal the key.
        """
        scheme = _OPENING.get(name)
        if scheme is None or not value.startswith(scheme):
            return value
        stand_in = value.removeprefix(scheme)
        return scheme + self._keys.get(stand_in, stand_in)

    def _relay_answer(self, peer: socket.socket, there: HTTPConnection, *, needs_usage: bool) -> None:
        """Forward the answer as it arrives and count its cost.

        An answer is read to its end even if the task no longer listens, because it costs the same.
        """
        answer = there.getresponse()
        lines = [f"HTTP/1.1 {answer.status} {answer.reason}"]
        lines += [
            f"{name}: {value}"
            for name, value in answer.getheaders()
            if not name.lower().startswith(("connection", "keep-alive", "transfer-", "set-cookie"))
        ]
        count = self._usage.begin()
        listening = _send(peer, "\r\n".join([*lines, "Connection: close", "", ""]).encode("latin-1"))
        try:
            while piece := answer.read1(PIECE_BYTES):
                count.take_untrusted(piece)
                listening = listening and _send(peer, piece)
        finally:
            with self._counting:
                self._usage.add(count, needs_usage=needs_usage and answer.status == HTTPStatus.OK)


def _send(peer: socket.socket, data: bytes) -> bool:
    """Send data to the task, and return True if it still accepts data."""
    try:
        peer.sendall(data)
    except OSError:
        with suppress(OSError):
            peer.shutdown(socket.SHUT_RDWR)
        return False
    return True


def _connect(there: HTTPConnection, tunnel: Tunnel) -> None:
    """Connect to the service.

    Raises:
        Refused: The service does not answer, or its certificate is not valid.
    """
    try:
        there.sock = tunnel(there.host, there.port)
        if there.sock is None:
            there.connect()
            return
        there.sock.settimeout(ANSWER_S_MAX)
        if isinstance(there, HTTPSConnection):
            there.sock = client_context().wrap_socket(there.sock, server_hostname=there.host)
    except OSError as error:
        raise Refused(
            f"{there.host} cannot be reached from this machine: {error.strerror or error}", reason="unreachable"
        ) from error


def encode_credentials(credentials: ProxyCredentials) -> bytes:
    """Encode the service and keys for the process that runs the proxy."""
    return json.dumps(
        {
            "address": credentials.address,
            "keys": dict(credentials.keys),
            "budget_cents": credentials.budget_cents,
            "routes": list(credentials.routes),
        }
    ).encode()


def _answer(peer: socket.socket, code: str, body: bytes) -> None:
    head = (
        f"HTTP/1.1 {code}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\nConnection: close\r\n\r\n"
    )
    peer.sendall(head.encode() + body)
    # Read the rest of the request: closing the connection earlier could discard the answer before the task has read it.
    peer.shutdown(socket.SHUT_WR)
    peer.settimeout(REST_S_MAX)
    left = BODY_BYTES_MAX
    while left > 0 and (piece := peer.recv(PIECE_BYTES)):
        left -= len(piece)
