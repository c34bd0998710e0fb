"""Web application of the HTTP interface: checks token, caller and rights of each request, and runs its route.

It reads no cookies and sends no CORS headers. The order of the checks keeps the costly one, the search for the calling
process, behind the token.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

import quart
import trio
from quart_trio import QuartTrio
from werkzeug.exceptions import HTTPException

from mesh.base.errors import MeshError, OurFault, Refused, Unreachable, Usage, outside
from node.base.config.addresses import Endpoint
from node.base.operations.caller import RUN_IT_YOURSELF
from node.base.system.process_table import process_table
from node.web.arguments import parse_body_untrusted, parse_query_untrusted
from node.web.connections import Connection, Connections
from node.web.feed import Feed
from node.web.listener_rules import keeping_origin
from node.web.openapi import openapi_document
from node.web.page_files import PageFile, read_page
from node.web.ports import WebParts
from node.web.repeats import Repeats, Work
from node.web.request_filter import BODY_BYTES_MAX
from node.web.route import Raw, Request, Route, Send, Stream, encode, get, no_consent, post, sse
from node.web.routes import make_routes, me
from node.web.socket_owner import Peer
from node.web.tokens import CONSENTS, HANDOVER_S, PERSONS_RIGHTS, Token

POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; "
    "manifest-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; "
    "trusted-types worker"
)
HEADERS = {
    "content-security-policy": POLICY,
    "x-content-type-options": "nosniff",
    "x-frame-options": "DENY",
    "referrer-policy": "no-referrer",
    "cross-origin-opener-policy": "same-origin",
    "cross-origin-resource-policy": "same-origin",
    "cache-control": "no-store",
}
HANDLER_S = 300.0
"""Seconds in which a request must be answered, streams and long routes apart; then it is cancelled."""
STREAMS_MAX = 128
"""Streams of events that are open at one time; a further one is refused."""
STREAMS_OF_LINK_MAX = 8
"""Streams of one device or watch link, so that it cannot take all; a further one is refused."""
HEARTBEAT_S = 10.0
"""Seconds without an event after which a stream gets a comment line."""
_COMMENT = b":\n\n"
GUESS_PAUSE_S = 0.25
"""Pause before the reply to a wrong token or code, since a user may have chosen a short token."""

_Asgi = Callable[..., Awaitable[Any]]
_log = logging.getLogger(__name__)


class _Unauthorized(Refused):
    """The token or code is missing or not valid."""


@dataclass(slots=True)
class _Exchange:
    """One request on its way through Quart; a view leaves its stream here, to be sent outside Quart's tasks."""

    connection: Connection
    stream: tuple[Stream, Token] | None = None


_Run = Callable[[Route, _Exchange, dict[str, str]], Awaitable[object]]


def rights_of(rights: frozenset[str], peer: Peer, *, private: bool) -> frozenset[str]:
    """Return the rights of a token that are in effect on a connection."""
    if peer.place == "own" or (peer.place == "remote" and private):
        return rights
    return rights - PERSONS_RIGHTS if peer.place == "remote" else rights & {"metrics"}


class Service:
    """The loaded HTTP interface. Making it blocks, and needs no event loop."""

    def __init__(self, parts: WebParts) -> None:
        self._parts = parts
        self._feed = Feed(parts.operations, parts.changes)
        self._repeats = Repeats()
        self._streams: list[Token] = []
        self.app = app = QuartTrio(__name__, static_folder=None, template_folder=None)
        app.config.update(
            MAX_CONTENT_LENGTH=BODY_BYTES_MAX, BODY_TIMEOUT=None, RESPONSE_TIMEOUT=None, PROVIDE_AUTOMATIC_OPTIONS=False
        )
        app.url_map.merge_slashes = False
        public: tuple[tuple[Route, _Run], ...] = (
            (
                post(
                    "/api/login",
                    None,
                    None,
                    "Exchange a single-use code for a token.",
                    {"code": str},
                    ("code",),
                    "Token",
                ),
                self._login,
            ),
            (
                post(
                    "/api/proof",
                    None,
                    None,
                    "Have the listener prove that it knows a token, before sending it.",
                    {"fingerprint": str, "challenge": str},
                    ("fingerprint", "challenge"),
                    "Proof",
                ),
                self._proof,
            ),
            (get("/healthz", None, None, "A sign that the node runs."), partial(_constant, lambda: {"ok": True})),
            (
                get("/api/openapi.json", None, None, "This document."),
                partial(_constant, lambda: openapi_document(self.routes)),
            ),
        )
        handover = post(
            "/api/handover", "read", self._handover, "Make a single-use code for this phone's installed page."
        )
        served: list[tuple[Route, _Run]] = [
            *((route, self._authorized) for route in (*make_routes(parts, self._feed), handover)),
            *public,
        ]
        self.routes: list[Route] = [route for route, _ in served]
        for route, run in served:
            rule = route.path.replace("{", "<").replace("}", ">")
            app.add_url_rule(rule, f"{route.method} {route.path}", partial(_view, route, run), methods=[route.method])
        for path, file in read_page().items():
            app.add_url_rule(path, path, partial(_page_file, file))
        app.register_error_handler(HTTPException, _failed)
        self.accept = Connections(self._serve).accept

    async def run(self) -> None:
        """Read the topics of events and do the work of requests, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._repeats.run)
            await self._feed.run()

    async def _serve(self, scope: dict[str, Any], receive: _Asgi, send: _Asgi) -> None:
        exchange = scope["exchange"] = _Exchange(scope["state"]["connection"])

        async def send_whole(event: Mapping[str, Any]) -> None:
            # Quart-trio cancels itself at the end of a response, which would interrupt the clean-up of hypercorn.
            with trio.CancelScope(shield=True):
                if exchange.stream is None or event["type"] == "http.response.start":
                    await send(event)

        try:
            await self.app.asgi_app(scope, receive, send_whole)  # type: ignore[arg-type]
            if exchange.stream is not None:
                await self._run_stream(
                    *exchange.stream,
                    partial(exchange.connection.send_part, chunked=scope["http_version"] == "1.1"),
                    send,
                )
        finally:
            if exchange.stream is not None:
                self._streams.remove(exchange.stream[1])
            exchange.connection.answered()

    async def _run_stream(self, stream: Stream, token: Token, write: Send, send: _Asgi) -> None:
        sending, tokens, sent_s = trio.Lock(), self._parts.tokens, trio.current_time()

        async def send_body(data: bytes) -> None:
            nonlocal sent_s
            try:
                sending.acquire_nowait()
            except trio.WouldBlock:
                await sending.acquire()
            try:
                if data and tokens.is_valid(token):
                    sent_s = trio.current_time()
                    await write(data)
            finally:
                sending.release()

        async def run_events() -> None:
            try:
                await stream.run(send_body)
            except* MeshError as failed:
                _log.info("a stream of events ended: %s", failed.exceptions[0])
            nursery.cancel_scope.cancel()

        await send({"type": "http.response.body", "body": _COMMENT, "more_body": True})
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run_events)
            # A page whose rights have changed connects again, and so learns of them.
            while tokens.is_unchanged(token):
                with trio.move_on_at(sent_s + HEARTBEAT_S):
                    await tokens.wait_changed(token)
                if trio.current_time() >= sent_s + HEARTBEAT_S:
                    await send_body(_COMMENT)
            nursery.cancel_scope.cancel()
        await send(
            {
                "type": "http.response.body",
                "body": b"" if tokens.is_valid(token) else sse("end", {"reason": "revoked"}),
                "more_body": False,
            }
        )

    async def _login(self, route: Route, exchange: _Exchange, in_path: dict[str, str]) -> object:
        connection, code = exchange.connection, (await _arguments(route, in_path))["code"]
        # The connection is read first, since it may be closed by the time that the code is exchanged.
        address, peer = connection.socket.getsockname()[:2], Peer("unknown")
        if self._parts.tokens.has_code(code):
            peer = await connection.peer(fresh=True)
            _refuse_unknown(peer)
        return await self._once(route, "", code, partial(self._exchange_code, connection, address, peer, code))

    async def _exchange_code(self, connection: Connection, address: tuple[str, int], peer: Peer, code: str) -> object:
        tokens = self._parts.tokens
        ticket = tokens.take_code_untrusted(code)
        if ticket is None or not connection.entrance.accepts(ticket):
            await trio.sleep(GUESS_PAUSE_S)
            raise _Unauthorized(
                "this link was used or is too old",
                reason="code",
                hint="get a new one: hivemesh dashboard, or hivemesh dashboard phone",
            )
        self._parts.operations.check("dashboard", {}, peer.pids)
        if secret := ticket.secret:
            token = tokens.find_untrusted(secret)
        else:
            secret, token = await tokens.mint(ticket)
        if token is None:
            raise _no_token()
        connection.note_use(token)
        rights = rights_of(token.rights, peer, private=connection.entrance.private)
        origin = None
        if token.kind == "page":
            programs = await trio.to_thread.run_sync(lambda: list(map(process_table().name, peer.pids)))
            origin = keeping_origin(connection.entrance, Endpoint(*address), programs)
        return {"token": secret, **me(Request(token, rights, {}, peer.pids, self._parts.operations)), "keep_at": origin}

    async def _once(self, route: Route, token_id: str, args: object, work: Work) -> object:
        """Do the work of a request, unless it repeats an earlier one with the same key."""
        headers = quart.request.headers
        key = headers.get("idempotency-key")
        if not key:
            return await work()
        age_s = headers.get("idempotency-age", 0, int)
        return await self._repeats.once(f"{token_id} {route.path}", [key, args], age_s, partial(_in_time, route, work))

    async def _handover(self, request: Request) -> object:
        if request.token.kind != "device":
            raise Refused("only a paired phone hands its login over", reason="rights")
        request.operations.refuse_agents("a code for a phone's login", request.pids)
        return {"code": self._parts.tokens.new_handover(request.token, request.secret), "valid_s": HANDOVER_S}

    async def _proof(self, route: Route, exchange: _Exchange, in_path: dict[str, str]) -> object:
        proof = self._parts.tokens.prove_untrusted(**await _arguments(route, in_path))
        if proof is None:
            await trio.sleep(GUESS_PAUSE_S)
            raise _no_token()
        # Another listener could pass a page's challenge on, and so pose as the node.
        peer = await exchange.connection.peer(fresh=False)
        _refuse_unknown(peer)
        self._parts.operations.refuse_agents("the dashboard", peer.pids)
        return {"proof": proof}

    async def _authorized(self, route: Route, exchange: _Exchange, in_path: dict[str, str]) -> object:
        connection, tokens = exchange.connection, self._parts.tokens
        secret = _bearer()
        token = tokens.find_untrusted(secret) if secret else None
        if token is None or not connection.entrance.accepts(token):
            await trio.sleep(GUESS_PAUSE_S if secret else 0)
            raise _no_token()
        if route.right and route.right not in token.rights:
            raise _no_right(token, route.right)
        args = await _arguments(route, in_path)
        fresh = route.method == "POST" and not route.is_typed
        # Metrics are counts, and their reader is mostly another user's service.
        peer = Peer("remote") if route.right == "metrics" else await connection.peer(fresh=fresh)
        _refuse_unknown(peer)
        rights = rights_of(token.rights, peer, private=connection.entrance.private)
        if route.right and route.right not in rights:
            raise Refused(
                "others can read this connection, so it cannot control sessions",
                reason="plain_http",
                hint="use ssh -L, or hivemesh dashboard phone",
            )
        if tokens.is_valid(token) and not tokens.is_unchanged(token):
            raise Refused("the rights of this phone have just changed", reason="rights", hint="try it again")
        connection.note_use(token)
        assert route.handler is not None
        if not tokens.is_valid(token):
            raise _no_token()
        work: Work = partial(route.handler, Request(token, rights, args, peer.pids, self._parts.operations, secret))
        if route.method == "POST" and route.right and token.stored:  # A logout has no right, and revokes its token.
            work = partial(self._parts.orders.while_allowed, token, work)
        # An agent's limits are found by its process, so its request must not outlast that, or get another's reply.
        if route.method == "POST" and self._parts.operations.check("api", {}, peer.pids) is None:
            found = await self._once(route, token.id, args, work)
        else:
            found = await work()
        if found is None or (route.method == "GET" and not tokens.is_valid(token)):
            raise _no_token()
        if isinstance(found, Stream) and quart.request.method != "HEAD":
            if len(self._streams) >= STREAMS_MAX or (
                token.kind in ("device", "watch") and self._streams.count(token) >= STREAMS_OF_LINK_MAX
            ):
                raise Refused("too many pages are open", reason="limit", hint="close some of them")
            self._streams.append(token)
            exchange.stream = found, token
        return found


def _bearer() -> str:
    scheme, _, secret = quart.request.headers.get("authorization", "").partition(" ")
    return secret.strip() if scheme.lower() == "bearer" else ""


def _no_token() -> _Unauthorized:
    return _Unauthorized(
        "this needs a valid token in the header Authorization",
        reason="token",
        hint="for a page: hivemesh dashboard; for a script: hivemesh help http",
    )


def _no_right(token: Token, right: str) -> Refused:
    if token.kind == "device" and right in CONSENTS:
        return no_consent(token, right)
    if right in PERSONS_RIGHTS:
        hint = "use the page that `hivemesh dashboard` opens, or the command line"
    else:
        hint = "see: hivemesh dashboard token --help"
    return Refused(f"a token of the kind {token.kind} lacks the right {right}", reason="rights", hint=hint)


def _refuse_unknown(peer: Peer) -> None:
    if peer.place == "foreign":
        raise Refused(
            "this connection comes from another user of the node's machine",
            reason="caller_unknown",
            hint="connect as the user who runs the node",
        )
    if peer.place == "unknown":
        raise Refused(
            "the process behind this connection cannot be identified", reason="caller_unknown", hint=RUN_IT_YOURSELF
        )


async def _constant(make: Callable[[], object], route: Route, exchange: _Exchange, in_path: dict[str, str]) -> object:
    return make()


async def _arguments(route: Route, in_path: dict[str, str]) -> dict[str, Any]:
    request = quart.request
    if route.method == "GET":
        given = parse_query_untrusted(request.query_string, route.fields)
    elif request.query_string:
        raise Usage("a POST has its fields in the body")
    elif (body := bytes(await request.body)) and request.mimetype != "application/json":
        raise Usage("the header Content-Type must be application/json")
    else:
        given = parse_body_untrusted(body, route.fields)
    if missing := [name for name in route.required if name not in given]:
        raise Usage(f"{missing[0]} is missing")
    if not all(text.isprintable() for text in in_path.values()):
        raise Usage("this is not an id")
    return given | in_path


async def _in_time(route: Route, work: Work) -> object:
    with trio.move_on_after(math.inf if route.is_long else HANDLER_S):
        return await work()
    raise Unreachable(f"the request was not done within {HANDLER_S:.0f} s")


async def _view(route: Route, run: _Run, /, **in_path: str) -> quart.Response:
    scope: Any = quart.request.scope
    try:
        return _reply(route.status, await _in_time(route, partial(run, route, scope["exchange"], in_path)))
    except MeshError as error:
        return _error(401 if isinstance(error, _Unauthorized) else outside(error).http_status, error)


def _reply(status: int, found: object, more: Mapping[str, str] | None = None) -> quart.Response:
    raw = (
        found
        if isinstance(found, Raw)
        else Raw(b"", "text/event-stream")
        if isinstance(found, Stream)
        else Raw(encode(found), "application/json")
    )
    response = quart.Response(raw.body, status, {**HEADERS, **(more or {})}, content_type=raw.content_type)
    if isinstance(found, Stream):
        del response.headers["content-length"]
    return response


def _error(status: int, error: MeshError) -> quart.Response:
    more = {name: value for name, value in (("reason", error.reason), ("question", error.question)) if value}
    found = {"error": {"kind": error.kind, "message": error.message, "hint": error.hint, **more}}
    return _reply(status, found, {"www-authenticate": "Bearer"} if status == 401 else None)


async def _failed(error: HTTPException) -> quart.Response:
    """Reply to an error of the web framework, which has logged a fault of the node already."""
    if (error.code or 500) >= 500:
        return _error(
            500,
            OurFault(
                "the request failed because of an error in the node", hint="see its log; hivemesh doctor shows the file"
            ),
        )
    return _error(error.code or 404, Usage("there is no such route for this method", hint="see /api/openapi.json"))


async def _page_file(file: PageFile) -> quart.Response:
    headers, vary = quart.request.headers, "accept-encoding, sec-fetch-site" if file.direct else "accept-encoding"
    if file.direct and headers.get("sec-fetch-site") in ("none", "same-origin"):
        file = file.direct
    more = {"cache-control": "no-cache", "etag": file.tag, "vary": vary}
    if headers.get("if-none-match") == file.tag:
        return _reply(304, Raw(b"", file.content_type), more)
    if "gzip" in headers.get("accept-encoding", ""):
        return _reply(200, Raw(file.gzipped, file.content_type), more | {"content-encoding": "gzip"})
    return _reply(200, Raw(file.body, file.content_type), more)
