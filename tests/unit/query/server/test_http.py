import json

import pytest

from mesh.base.errors import OurFault
from query.server.http import make_app
from query.server.refusals import RefusalLog
from query.server.service import Answered, InvalidQuestion, NotFound, TryLater

PATH = "/v1/projects/p/ask"
JSON = {"content-type": "application/json"}


class Desk:
    """Gives one outcome and keeps what it was asked."""

    def __init__(self, outcome):
        self.outcome = outcome
        self.asked = []

    async def run_untrusted(self, client, project, name, arguments, **_):
        self.asked.append((client.authorization, project, name, arguments))
        return self.outcome


async def call(outcome, method="POST", path=PATH, headers=JSON, data=b"{}"):
    service = Desk(outcome)
    client = make_app(service, RefusalLog()).test_client()
    response = await client.open(path, method=method, headers=headers, data=data)
    return service, response, await response.get_data()


async def test_an_answer_is_json_and_must_not_be_cached():
    service, response, body = await call(
        Answered({"status": "ok", "text": "\u00e9"}), headers={**JSON, "authorization": "Bearer t"}
    )
    assert service.asked == [("Bearer t", "p", "ask", {})]
    assert (response.status_code, json.loads(body)) == (200, {"status": "ok", "text": "\u00e9"})
    assert response.headers["cache-control"] == "no-store"


REFUSALS = [
    ("POST", PATH, JSON),
    ("POST", PATH, {"content-type": "text/plain"}),
    ("POST", PATH, {}),
    ("POST", PATH + "?a=b", JSON),
    ("POST", PATH + "/", JSON),
    ("POST", "/v1/projects//ask", JSON),
    ("POST", "//v1/projects/p/ask", JSON),
    ("POST", "/v1/projects/p/q/ask", JSON),
    ("GET", PATH, JSON),
    ("PUT", PATH, JSON),
    ("PATCH", PATH, JSON),
    ("DELETE", PATH, JSON),
    ("OPTIONS", PATH, JSON),
    ("OPTIONS", "/", {}),
    ("GET", "/", {}),
    ("GET", "/static/x", {}),
    ("GET", "/llms.txt", {}),
    ("TRACE", PATH, JSON),
    ("POST", "/api/v1/project/p/query", JSON),
]


@pytest.mark.parametrize(("method", "path", "headers"), REFUSALS)
async def test_every_refusal_is_the_same(method, path, headers):
    """No verb, path or type tells what exists."""
    _, response, body = await call(NotFound(), method, path, headers)
    assert response.status_code == 404
    assert body == b'{"type":"about:blank","title":"Not Found","status":404}'
    assert {name.lower(): value for name, value in response.headers.items()} == {
        "cache-control": "no-store",
        "x-content-type-options": "nosniff",
        "connection": "close",
        "content-type": "application/problem+json",
        "content-length": "55",
    }


async def test_a_server_fault_is_logged_but_looks_like_any_404(caplog):
    _, response, body = await call(NotFound(OurFault("disk is gone")))
    assert (response.status_code, body[:30]) == (404, b'{"type":"about:blank","title":')
    assert "disk is gone" in caplog.text


async def test_a_lasting_fault_is_logged_once_for_many_requests(caplog):
    client = make_app(
        Desk(NotFound(OurFault("disk is gone", hint="buy one"), is_proven=True)), RefusalLog()
    ).test_client()
    for path in ("/mcp", PATH) * 2:
        await client.post(
            path, json={"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "project_status"}}
        )
        assert caplog.messages == ["a request was refused: disk is gone; buy one"]


async def test_a_valid_token_gets_429_or_400_with_a_reason():
    _, response, _ = await call(TryLater(7))
    assert (response.status_code, response.headers["retry-after"]) == (429, "7")
    _, response, body = await call(InvalidQuestion("the question is empty"))
    assert (response.status_code, json.loads(body)["detail"]) == (400, "the question is empty")


async def test_the_page_says_how_long_to_wait():
    _, response, body = await call(TryLater(30_000, "used up"), path="/p/p", data=b"token=t&question=boil")
    assert (response.status_code, response.headers["retry-after"]) == (429, "30000")
    assert b"Used up; try again in 8h20m." in body
    _, _, body = await call(TryLater(30_000, "used up"), path="/p/p", data=b"token=t")
    assert b"Ask a question" in body
