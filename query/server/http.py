"""Web application of the outsiders' server: turns requests into calls of the query service, and outcomes into responses.

The 404 response is one constant for an unknown path, wrong method, missing or invalid token, other project, missing
scope, and an expired or revoked grant. The connection is closed after each, so that outsiders cannot tell the reasons
apart. There are no CORS headers and no cookies.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from http import HTTPStatus
from typing import Any
from urllib.parse import unquote_to_bytes

import msgspec
from quart import Response, request
from quart_trio import QuartTrio
from werkzeug.exceptions import HTTPException

from query.access.grants import Permit
from query.search.question import BadQuestion
from query.server import page
from query.server.mcp.http import answer_untrusted
from query.server.openapi import llms_text, openapi_document
from query.server.page_form import FormReader
from query.server.refusals import RefusalLog
from query.server.request_filter import BODY_BYTES_MAX, CLOSE_HEADER, REFUSED_PATH
from query.server.routes import ROUTES, Route, parse_form_untrusted, parse_json_untrusted
from query.server.service import Answered, Client, InvalidQuestion, NotFound, Outcome, QueryService, TryLater

_HEADERS = {"cache-control": "no-store", "x-content-type-options": "nosniff"}
_NOT_FOUND = b'{"type":"about:blank","title":"Not Found","status":404}'
_TOKEN = re.compile(rb"hmq_[a-z2-7]{16}_[0-9A-Za-z]{43}")


def make_app(service: QueryService, refusals: RefusalLog) -> QuartTrio:
    """Create the web application. It sets no time limits: the connection hands it whole requests, and limits each send.

    Args:
        service: Runs the operations.
        refusals: Logs why requests got a 404.
    """
    app = QuartTrio("query", static_folder=None, template_folder=None)
    app.config.update(MAX_CONTENT_LENGTH=BODY_BYTES_MAX, BODY_TIMEOUT=None, RESPONSE_TIMEOUT=None, PROVIDE_AUTOMATIC_OPTIONS=False)
    app.url_map.merge_slashes = False
    views = _Views(service, refusals)

    def add(method: str, path: str, view: Callable[..., Awaitable[Response]]) -> None:
        rule = path.replace("{path}", "<path:path>").replace("{", "<").replace("}", ">")
        app.add_url_rule(rule, f"{method} {path}", view, methods=[method], provide_automatic_options=False)

    for route in ROUTES:
        add(route.method, route.path, partial(views.operation, route))
    add("GET", "/openapi.json", views.openapi)
    add("GET", "/llms.txt", views.llms)
    add("GET", "/p/{project}", views.sign_in)
    add("POST", "/p/{project}", views.page)
    add("POST", "/mcp", views.mcp)
    add("GET", "/mcp", views.mcp_session)
    add("DELETE", "/mcp", views.mcp_session)
    app.register_error_handler(HTTPException, views.failed)
    return app


class _Views:
    """The functions that answer the current request."""

    def __init__(self, service: QueryService, refusals: RefusalLog) -> None:
        self._service = service
        self._refusals = refusals
        self._forms = FormReader()

    async def operation(self, route: Route, project: str | None = None, **in_path: str) -> Response:
        body = await _body()
        return self._respond(await self._service.run_untrusted(_client(body), project, route.operation, _arguments(route, body, in_path)))

    async def openapi(self) -> Response:
        permit = await self._service.admit_untrusted(_client(), None, "openapi")
        return self._respond(Answered(openapi_document()) if isinstance(permit, Permit) else permit)

    async def llms(self) -> Response:
        outcome = await self._service.run_untrusted(_client(), None, "topics", {})
        if not isinstance(outcome, Answered):
            return self._respond(outcome)
        return _response(200, llms_text(outcome.body, outcome.scopes), "text/plain; charset=utf-8")

    async def mcp(self) -> Response:
        body, headers = await _body(), {name.lower(): value for name, value in request.headers.items()}
        reply = await answer_untrusted(self._service, self._refusals, _client(body), headers, body)
        if not isinstance(reply, tuple):
            return self._respond(reply)
        return _response(reply[0], b"" if reply[1] is None else _json(reply[1]), "application/json")

    async def mcp_session(self) -> Response:
        """Tell a client with a valid token that there are no streams or sessions; it would take a 404 for a lost session."""
        permit = await self._service.admit_untrusted(_client(), None, "mcp")
        return _problem(405, "MCP is served by POST only", {"allow": "POST"}) if isinstance(permit, Permit) else self._respond(permit)

    async def sign_in(self, project: str) -> Response:
        """Send the constant form; nobody keeps a connection without a token."""
        return await self._refuse() if _client().refusal else _html(200, page.SIGN_IN, {"connection": "close"})

    async def page(self, project: str) -> Response:
        form = self._forms.read_untrusted(await _body(), int(time.time()))
        # Unlike other POSTs it may have a query string: mail and chat programs append theirs to a link, and the form keeps it.
        client = Client(f"Bearer {form.token}", request.remote_addr or "", _misplaced_token(form.question.encode()))
        outcome = await self._service.run_untrusted(client, project, form.operation, form.arguments)
        if isinstance(outcome, Answered):
            return _html(200, page.result_page(project, form, outcome.body, outcome.scopes))
        if isinstance(outcome, TryLater):
            return _html(429, page.error_page(project, form, _wait_text(outcome)), {"retry-after": str(outcome.retry_after_s)})
        if isinstance(outcome, InvalidQuestion):
            return _html(outcome.status, page.error_page(project, form, outcome.message))
        if outcome.is_proven and not outcome.fault:
            return _html(400, page.error_page(project, form, "this is not in the index; its file may have changed"))
        return self._respond(outcome)

    async def failed(self, error: HTTPException) -> Response:
        """Return the 404 for every error of the web framework, which has logged its own faults already."""
        return await self._refuse() if error.code in (404, 405) and request.path != REFUSED_PATH else not_found()

    async def _refuse(self) -> Response:
        """Refuse a request that has no operation; a token in its URL has leaked, which belongs in the audit log."""
        if reason := _misplaced_token(b""):
            await self._service.admit_untrusted(_client(), None, "route")
        return self._respond(NotFound(reason=reason or "route"))

    def _respond(self, outcome: Outcome) -> Response:
        if isinstance(outcome, Answered):
            return _response(200, _json(outcome.body), "application/json")
        if isinstance(outcome, TryLater):
            return _problem(429, _wait_text(outcome), {"retry-after": str(outcome.retry_after_s)})
        if isinstance(outcome, InvalidQuestion):
            return _problem(outcome.status, outcome.message)
        if outcome.fault:
            self._refusals.add_fault(outcome.fault)
        if outcome.reason:
            self._refusals.add(outcome.reason)
        return not_found()


def not_found() -> Response:
    """Create the 404 response that is used for every refused request."""
    return Response(_NOT_FOUND, 404, {**_HEADERS, "connection": "close"}, content_type="application/problem+json")


async def _body() -> bytes:
    return bytes(await request.body)


def _client(body: bytes = b"") -> Client:
    scope: Mapping[str, Any] = request.scope
    authorization = request.headers.get("authorization")
    # With the header, a token in the body is only part of a question; the audit log blanks it.
    refusal = _misplaced_token(b"" if authorization else body) or ("route" if scope["method"] == "POST" and scope["query_string"] else "")
    return Client(authorization, request.remote_addr or "", refusal)


def _misplaced_token(body: bytes) -> str:
    """Return the reason to refuse a request with a token where logs keep it, or an empty text."""
    scope = request.scope
    if _TOKEN.search(unquote_to_bytes(scope["raw_path"] + b"?" + scope["query_string"])):
        return "token_in_url"
    return "token_in_body" if _TOKEN.search(body) else ""


def _arguments(route: Route, body: bytes, in_path: dict[str, str]) -> dict[str, Any] | InvalidQuestion:
    try:
        if route.method == "GET":
            given = parse_form_untrusted(request.query_string)
            return InvalidQuestion("a field is given twice") if given.keys() & in_path else given | in_path
        if request.mimetype != "application/json":
            return InvalidQuestion("the header Content-Type must be application/json", 415)
        return parse_json_untrusted(body)
    except BadQuestion as error:
        return InvalidQuestion(error.message)


def _wait_text(outcome: TryLater) -> str:
    wait_s = outcome.retry_after_s
    size, unit = (1, "s") if wait_s < 120 else (60, "min") if wait_s < 7200 else (3600, "h")
    return f"{outcome.message}; try again in {-(-wait_s // size)} {unit}"


def _problem(status: int, detail: str, headers: dict[str, str] | None = None) -> Response:
    """Create an error response as in RFC 9457."""
    problem = {"type": "about:blank", "title": HTTPStatus(status).phrase, "status": status, "detail": detail}
    return _response(status, _json(problem), "application/problem+json", headers)


def _json(value: dict[str, Any]) -> bytes:
    try:
        return msgspec.json.encode(value)
    except UnicodeEncodeError:
        # A lone surrogate, which a reply may repeat from its request, can only be written as an escape.
        return json.dumps(value).encode()


def _html(status: int, text: str, headers: dict[str, str] | None = None) -> Response:
    return _response(status, text, "text/html; charset=utf-8", page.HEADERS | (headers or {}))


def _response(status: int, body: str | bytes, content_type: str, headers: dict[str, str] | None = None) -> Response:
    closing = {"connection": "close"} if CLOSE_HEADER in request.headers else {}
    return Response(body, status, _HEADERS | (headers or {}) | closing, content_type=content_type)
