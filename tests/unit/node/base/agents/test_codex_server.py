"""What is sent to Codex's background server, which many sessions share."""

from __future__ import annotations

import json
import os
from contextlib import asynccontextmanager, nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from mesh.base.errors import Refused
from node.base.agents.codex import interrupt, server_dialogs
from node.base.agents.codex import prompts as codex_prompts
from node.base.agents.codex.server import ask_new_server, open_background_server, parse_reply_untrusted
from node.base.agents.parts.prompts import Decision


async def test_only_the_threads_of_one_session_are_interrupted(tmp_path: Path, monkeypatch):
    sessions = {"ours": "ours", "helper": "ours", "theirs": "theirs"}
    running = set(sessions)

    async def ask(method: str, params: dict) -> dict:
        thread = params.get("threadId")
        if method == "turn/interrupt":
            running.remove(thread)
        if method == "thread/read":
            status = {"type": "active" if thread in running else "idle"}
            return {"thread": {"sessionId": sessions[thread], "status": status}}
        return {"data": list(sessions) if method == "thread/loaded/list" else [{"id": "turn"}]}

    @asynccontextmanager
    async def open_requests(folder: Path):
        yield ask

    monkeypatch.setattr(interrupt, "open_requests", open_requests)
    await interrupt.interrupt_session(tmp_path, "ours", ends_commands=False)
    assert running == {"theirs"}


async def test_a_dialog_is_reported_once_and_gets_no_answer_after_its_end(tmp_path: Path, monkeypatch, nursery):
    post, messages = trio.open_memory_channel[str](8)
    sent, prompts = [], []

    async def send_message(text: str) -> None:
        sent.append(json.loads(text))

    async def opened(prompt: object) -> None:
        prompts.append(prompt)

    async def tell(**message: object) -> None:
        await post.send(json.dumps(message))
        await wait_all_tasks_blocked()

    @asynccontextmanager
    async def open_server(*_):
        yield SimpleNamespace(get_message=messages.receive, send_message=send_message)

    monkeypatch.setattr(server_dialogs, "open_background_server", open_server)
    nursery.start_soon(server_dialogs.follow_dialogs, tmp_path, SimpleNamespace(opened=opened, closed=lambda _: None))
    await tell(method="thread/status/changed", params={"threadId": "one", "status": {"activeFlags": ["waiting"]}})
    await tell(id=sent[-1]["id"], result={"thread": {"id": "one"}})
    for _ in range(2):
        await tell(id=70, method="item/commandExecution/requestApproval", params={"threadId": "one", "command": "make"})
    (prompt,) = prompts
    await tell(method="serverRequest/resolved", params={"requestId": 70})
    assert await prompt.send(Decision(True)) is None
    assert [message for message in sent if "result" in message] == []


async def test_a_background_server_of_another_user_is_told_nothing(tmp_path, monkeypatch):
    (folder := tmp_path / "app-server-control").mkdir()
    (folder / "app-server-control.sock").touch()
    monkeypatch.setattr(os, "getuid", lambda: folder.stat().st_uid + 1)
    with pytest.raises(Refused, match="another user"):
        async with open_background_server(tmp_path):
            pass


def serve_thread(monkeypatch: pytest.MonkeyPatch, module: object, status: str) -> list[str]:
    """Give a module a server whose thread keeps its status, or is missing without one; returns the methods asked."""
    asked = []

    async def ask(method: str, params: dict) -> dict:
        asked.append(method)
        if method == "thread/read" and not status:
            raise Refused("Codex refused the request")
        return {"thread": {"status": {"type": status}}, "data": [{"id": "turn"}]}

    monkeypatch.setattr(module, "open_requests", lambda _: nullcontext(ask))
    return asked


@pytest.mark.parametrize(("status", "why"), [("active", "did not end the turn"), ("", "does not have the session")])
async def test_an_interruption_without_effect_is_no_success(tmp_path: Path, monkeypatch, status: str, why: str):
    serve_thread(monkeypatch, interrupt, status)
    with pytest.raises(Refused, match=why):
        await interrupt.interrupt_session(tmp_path, "ours", ends_commands=False)


async def test_a_plan_is_carried_out_only_while_its_session_waits(tmp_path: Path, monkeypatch):
    asked = serve_thread(monkeypatch, codex_prompts, "active")
    with pytest.raises(Refused, match="no longer waits"):
        await codex_prompts.PART.carry_out_plan(tmp_path, "ours")
    assert "turn/start" not in asked
    asked = serve_thread(monkeypatch, codex_prompts, "idle")
    await codex_prompts.PART.carry_out_plan(tmp_path, "ours")
    assert "turn/start" in asked


def test_an_error_of_the_server_is_a_refusal_without_its_text():
    assert parse_reply_untrusted('{"id": 2, "result": {"a": 1}}', 2) == {"a": 1}
    with pytest.raises(Refused, match=r"^Codex refused the request$"):
        parse_reply_untrusted('{"id": 2, "error": {"message": "a quote of the request"}}', 2)


@pytest.mark.parametrize(("name", "why"), [("codex", "not on PATH"), ("other", "names no program")])
async def test_a_missing_program_is_named_as_the_cause(tmp_path: Path, name: str, why: str):
    with pytest.raises(Refused, match=why):
        await ask_new_server(tmp_path, {"PATH": str(tmp_path)}, "config/read", {}, name)
