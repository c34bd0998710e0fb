"""What the holder of a token gets from a real index, and what they do not."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio

from mesh.base.clock import read_clock
from query.access.grant_store import Register
from query.indexing.outsiders_copy import renew_copy
from query.indexing.project_files import ProjectFiles
from query.server import serve, service
from query.server.connections import Connections
from query.server.endpoint import EndpointOptions
from query.server.http import make_app
from query.server.jail import lock_up
from query.server.mcp.http import answer_untrusted
from query.server.refusals import RefusalLog
from query.server.request_filter import hosts_of
from query.server.service import Answered, Client, InvalidQuestion, NotFound, QueryService, TryLater
from tests.support.fakes.indexes import write_without_git
from tests.support.fakes.query_server import request

GUIDE = "# Guide\n\nFill the kettle.\n\n## Cleaning\n\nDescale it with vinegar.\n"


class Served:
    """The service, with an index of the project ``kettle``."""

    def __init__(self, folder: Path, register: Register) -> None:
        self.files, self.register = ProjectFiles(folder / "index", "kettle"), register
        self.service = QueryService(register, self.files.index_dir, read_clock)
        self.index({"guide.md": GUIDE})

    def index(self, texts: dict[str, str], project: str = "kettle") -> None:
        with self.files.open_lock():
            write_without_git(self.files.index_dir / f"{project}.db", project, texts)

    def token(self, scope: str = "docs", **more: Any) -> str:
        return self.register.grant("kettle", [scope], now=read_clock(), **more)[1]

    async def run(self, token: str, name: str, project: str = "kettle", **arguments: object) -> Any:
        return await self.service.run_untrusted(Client(f"Bearer {token}", "10.0.0.1"), project, name, arguments)

    async def exchange(self, data: bytes) -> bytes:
        """Send a request over a socket, and return the whole reply."""
        refusals = RefusalLog()
        server = Connections(make_app(self.service, refusals), hosts_of("127.0.0.1"), refusals, None)
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        with trio.fail_after(10):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(server.run_accept, listener, nursery.start_soon)
                async with await trio.open_tcp_stream(*listener.socket.getsockname()) as stream:
                    await stream.send_all(data.replace(b"\r\n", b"\r\nConnection: close\r\n", 1))
                    reply = b""
                    while b"}" not in reply and (piece := await stream.receive_some()):
                        reply += piece
                nursery.cancel_scope.cancel()
        return reply


@pytest.fixture
def served(tmp_path: Path) -> Iterator[Served]:
    with closing(Register(tmp_path / "grants.db")) as register:
        made = Served(tmp_path, register)
        with closing(made.service):
            yield made


async def test_a_token_holds_only_for_its_scope_its_project_and_its_budget(served: Served) -> None:
    served.index({"guide.md": GUIDE}, "other")
    asker, reader = served.token("query"), served.token("docs", per_day=2)
    assert await served.run(asker, "doc", path="guide.md") == NotFound(reason="scope")
    assert await served.run(reader, "ask", question="descale") == NotFound(reason="scope")
    assert await served.run(reader, "topics", "other") == NotFound(reason="project")
    assert await served.run("", "topics") == NotFound(reason="no_token")
    assert "vinegar" in str(await served.run(asker, "ask", question="descale"))
    assert "vinegar" in str(await served.run(reader, "doc", path="guide.md"))
    assert isinstance(await served.run(reader, "doc", path="guide.md"), TryLater)


async def test_no_token_works_while_the_grants_are_suspended(served: Served) -> None:
    token = served.token()
    await served.register.hold(True)
    assert await served.run(token, "topics") == NotFound(reason="held")


async def test_outsiders_get_no_instructions_for_agents(served: Served) -> None:
    token = served.token()
    served.index({"guide.md": GUIDE, "CLAUDE.md": "# Rules\n\nPrivate words.\n"})
    assert isinstance(await served.run(token, "topics"), NotFound)
    renew_copy(served.files)
    assert [topic["path"] for topic in (await served.run(token, "topics")).body["topics"]] == ["guide.md"]
    assert b"Private words" not in served.files.outside.read_bytes()


async def test_a_replaced_unchecked_misplaced_or_removed_index_is_not_served(
    served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service, "CHECKED_S", 0)
    token = served.token()
    renew_copy(served.files)
    assert "vinegar" in str(await served.run(token, "doc", path="guide.md"))
    served.index({"guide.md": "# Guide\n\nFill the kettle.\n"})
    assert await served.run(token, "doc", path="guide.md") == TryLater(1)
    renew_copy(served.files)
    outcome = await served.run(token, "doc", path="guide.md")
    assert (type(outcome), "vinegar" in str(outcome)) == (Answered, False)
    served.files.checked.unlink()
    write_without_git(served.files.index, "other", {"guide.md": GUIDE})
    assert isinstance(await served.run(token, "doc", path="guide.md"), NotFound)
    served.files.index.unlink()
    assert isinstance(await served.run(token, "doc", path="guide.md"), NotFound)


async def test_a_cursor_cannot_be_made_up(served: Served) -> None:
    outcome = await served.run(served.token(), "doc", path="guide.md", cursor="1-" + "0" * 32)
    assert isinstance(outcome, InvalidQuestion)


async def test_a_request_with_a_foreign_host_or_a_token_in_its_url_is_refused(served: Served) -> None:
    token = served.token()
    get = partial(request, token, body=b"", method="GET")
    assert b" 200 " in await served.exchange(get("/v1/grant"))
    assert b" 404 " in await served.exchange(get("/v1/grant", host="example.test"))
    assert b" 404 " in await served.exchange(get(f"/openapi.json?token={token}"))
    assert b" 404 " in await served.exchange(get(f"/v1/projects/kettle/docs/{token}"))
    assert [row.reason for row in served.register.audit_rows(2)] == ["token_in_url"] * 2


async def test_mcp_tells_nothing_without_a_token_and_keeps_to_its_scope(served: Served) -> None:
    async def send(token: str, method: str, **params: object) -> Any:
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).encode()
        client, headers = Client(f"Bearer {token}", "10.0.0.1"), {"content-type": "application/json"}
        return await answer_untrusted(served.service, RefusalLog(), client, headers, body)

    read = {"name": "get_doc", "arguments": {"path": "guide.md"}}
    assert await send("", "tools/list") == await send("", "tools/call", **read) == NotFound(reason="no_token")
    asker = served.token("query")
    assert "lacks the scope" in str(await send(asker, "tools/call", **read))
    assert "get_doc" not in [tool["name"] for tool in (await send(asker, "tools/list")).message["result"]["tools"]]


def test_the_server_reads_no_file_beside_the_indexes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "index").mkdir()
    files = [tmp_path / "index/kettle.db", tmp_path / "private.txt"]
    readable = []

    async def look(*_: object) -> None:
        for file in files:
            with suppress(PermissionError):
                os.close(os.open(file, os.O_RDONLY))
                readable.append(file)

    for file in files:
        file.touch()
    monkeypatch.setattr(serve, "_serve", look)
    # Landlock restricts only the calling thread.
    with ThreadPoolExecutor(1) as thread:
        if (fault := thread.submit(lock_up, [], []).result()) and fault.startswith("no sandbox"):
            pytest.skip(fault)
    with ThreadPoolExecutor(1) as thread:
        options = EndpointOptions("127.0.0.1:0")
        thread.submit(serve.run_serve, tmp_path / "index", tmp_path / "grants.db", options, on_ready=id).result()
    assert readable == files[:1]


async def test_a_request_that_never_ends_gets_no_reply(served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("query.server.connections.REQUEST_TIME_S", 0.01)
    assert await served.exchange(b"GET /v1/grant") == b""


async def test_a_question_and_a_quote_stay_text_on_the_page(served: Served) -> None:
    served.index({"guide.md": "# Guide\n\nDescale the kettle with `<img src=x>`.\n"})
    form = {"token": served.token("query"), "question": 'descale the kettle "><img src=x>'}
    client = make_app(served.service, RefusalLog()).test_client()
    reply = await client.post("/p/kettle", form=form)
    text = (await reply.get_data()).decode()
    assert ("guide.md" in text, "<img" in text) == (True, False)
    assert "default-src 'none'" in reply.headers["content-security-policy"]


async def test_a_document_comes_in_pages_within_the_limit(served: Served) -> None:
    served.index({"guide.md": "".join(f"# Part {number}\n\nFill the kettle.\n\n" for number in range(9))})
    client = Client(f"Bearer {served.token()}", "10.0.0.1")
    outcome: Any = await served.service.run_untrusted(client, None, "doc", {"path": "guide.md"}, bytes_max=2_000)
    assert outcome.body["next_cursor"]
    assert len(json.dumps(outcome.body)) <= 2_000
