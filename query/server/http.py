"""HTTP routes of the outsiders' server: one route answers questions, every other request gets the same 404.

The 404 response is one constant for an unknown path, wrong method, missing or invalid token, other project, missing
scope, and an expired or revoked grant. The connection is closed after each, so that outsiders cannot tell the reasons
apart. There are no CORS headers.
"""

from __future__ import annotations

import json
import logging
from typing import Any

from quart import Response, request
from quart_trio import QuartTrio
from werkzeug.exceptions import HTTPException

from query.search.question import BadQuestion
from query.server.refusals import RefusalLog
from query.server.request_filter import BODY_BYTES_MAX, CLOSE_HEADER, REFUSED_PATH
from query.server.routes import parse_json_untrusted
from query.server.service import Answered, Client, InvalidQuestion, NotFound, QueryService, TryLater

ANSWER_TIME_S = 15
"""Time to send an answer, in seconds; a slower one is abandoned."""
BODY_TIME_S = 5
"""Time to receive a request body, in seconds; a slower request gets a 404."""

_LOG = logging.getLogger(__name__)
_HEADERS = {"cache-control": "no-store", "x-content-type-options": "nosniff"}
_NOT_FOUND = b'{"type":"about:blank","title":"Not Found","status":404}'


def make_app(service: QueryService, refusals: RefusalLog) -> QuartTrio:
    """Create the web application.

    Args:
        service: Answers the questions.
        refusals: Logs why requests got a 404.
    """
    app = QuartTrio("query", static_folder=None, template_folder=None)
    app.config.update(MAX_CONTENT_LENGTH=BODY_BYTES_MAX, BODY_TIMEOUT=BODY_TIME_S, RESPONSE_TIMEOUT=ANSWER_TIME_S, PROVIDE_AUTOMATIC_OPTIONS=False)
    app.url_map.merge_slashes = False
    app.url_map.strict_slashes = True

    @app.post("/v1/projects/<project>/ask", provide_automatic_options=False)
    async def ask(project: str) -> Response:
        """Answer a question about one project: JSON ``{question, limit?}``, with ``Authorization: Bearer TOKEN``."""
        exact = request.scope["path"] == f"/v1/projects/{project}/ask"
        if not exact or request.query_string:
            refusals.add("route")
            return not_found()
        body = await request.get_data()
        assert isinstance(body, bytes)
        arguments: object = InvalidQuestion("the header Content-Type must be application/json", 415)
        if request.mimetype == "application/json":
            try:
                arguments = parse_json_untrusted(body)
            except BadQuestion as error:
                arguments = InvalidQuestion(error.message)
        outcome = await service.run_untrusted(Client(request.headers.get("authorization"), request.remote_addr or ""), project, "ask", arguments)
        if isinstance(outcome, NotFound) and outcome.reason:
            refusals.add(outcome.reason)
        response = _respond(outcome)
        if CLOSE_HEADER in request.headers:
            response.headers["connection"] = "close"
        return response

    @app.errorhandler(HTTPException)
    async def failed(error: HTTPException) -> Response:
        """Return the 404 for every error of the web framework, which has logged its own faults already."""
        if error.code in (404, 405) and request.path != REFUSED_PATH:
            refusals.add("route")
        return not_found()

    return app


def not_found() -> Response:
    """Create the 404 response that is used for every refused request."""
    return Response(_NOT_FOUND, 404, {**_HEADERS, "connection": "close"}, content_type="application/problem+json")


def _respond(outcome: Answered | NotFound | TryLater | InvalidQuestion) -> Response:
    if isinstance(outcome, Answered):
        return _json(200, outcome.body, "application/json")
    if isinstance(outcome, TryLater):
        problem = {"type": "about:blank", "title": "Too Many Requests", "status": 429}
        response = _json(429, problem, "application/problem+json")
        response.headers["retry-after"] = str(outcome.retry_after_s)
        return response
    if isinstance(outcome, InvalidQuestion):
        title = "Unsupported Media Type" if outcome.status == 415 else "Bad Request"
        problem = {"type": "about:blank", "title": title, "status": outcome.status, "detail": outcome.message}
        return _json(outcome.status, problem, "application/problem+json")
    if outcome.fault:
        _LOG.error("a question could not be answered: %s (%s)", outcome.fault.message, outcome.fault.kind)
    return not_found()


def _json(status: int, body: dict[str, Any], content_type: str) -> Response:
    return Response(json.dumps(body, ensure_ascii=False, separators=(",", ":")), status, _HEADERS, content_type=content_type)
