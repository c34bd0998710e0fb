"""Answers that go to an agent's own server."""

from __future__ import annotations

import json
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
import trio
import trio.testing

from node.base.agents.codex import server_dialogs
from node.base.agents.parts.prompts import ServedPrompt
from node.base.agents.transcript import Kind
from node.base.messages.inbox import DIALOG, THERE
from node.inbox.sources import plans, served_prompts
from node.inbox.sources.served_prompts import ServedPrompts, shows
from node.sessions.status.summary import SessionState
from tests.fuzz.targets.share import BODY
from tests.support.fakes.inbox_machine import SECRET, Laptop


def prompt_of(laptop: Laptop, command: str) -> ServedPrompt:
    async def send(decision: object) -> str:
        return ""

    return ServedPrompt("s", "", laptop.call.cwd, "1", "Bash", {"command": command}, send)


def test_an_item_stands_for_a_prompt_only_if_it_shows_the_whole_call_in_the_same_folder(laptop: Laptop) -> None:
    prompt = prompt_of(laptop, "make")
    assert shows(laptop.call, prompt)
    assert not shows(replace(laptop.call, complete=False), prompt)
    assert not shows(replace(laptop.call, cwd="/"), prompt)


async def test_the_servers_own_words_replace_an_item_that_says_something_else(
    laptop: Laptop, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(served_prompts, "check_event", lambda *_: {"verdict": "ask", "reason": "it is dangerous"})
    laptop.items.add(await laptop.items.read(replace(laptop.call, agent="codex", call_id="1"), THERE, 0))
    watcher: Any = SimpleNamespace(announce=bool)
    server = served_prompts._Server(ServedPrompts(laptop.items, watcher, {}, laptop.gate_dir), "codex")
    await server.opened(prompt_of(laptop, "git push --force"))
    shown = [(one.item.body.command, one.item.request.why) for one in laptop.items]
    assert shown == [("git push --force", "it is dangerous")]


@pytest.mark.parametrize(("turn_ms", "started"), [(1, ["s"]), (2, [])])
async def test_a_yes_to_a_plan_does_not_start_a_later_plan(
    laptop: Laptop, monkeypatch: pytest.MonkeyPatch, turn_ms: int, started: list[str]
) -> None:
    seen = SimpleNamespace(cwd=laptop.call.cwd, has_plan=True, event=Kind.ENDED, turn_ms=1)
    carried_out = []

    async def scan_once() -> None:
        seen.turn_ms = turn_ms

    async def carry_out_plan(folder: object, session: str) -> None:
        carried_out.append(session)

    agent = SimpleNamespace(prompts=SimpleNamespace(carry_out_plan=carry_out_plan))
    monkeypatch.setattr(plans, "get_agent", lambda name: agent)
    monkeypatch.setattr(plans, "folder_of", lambda *_: laptop.project)
    monkeypatch.setattr(laptop.items, "is_served", bool)
    sender, changes = trio.open_memory_channel[None](0)
    watcher: Any = SimpleNamespace(
        changes=lambda: changes,
        running=lambda: [SimpleNamespace(key=("codex", "s"), in_turn=False)],
        evidence=lambda *key: SimpleNamespace(seen=seen),
        process_of=lambda *key: SimpleNamespace(path=""),
        scan_once=scan_once,
    )
    conversations = AsyncMock(**{"last_plan.return_value": "Rename it.", "recent_plans.return_value": ["Rename it."]})
    async with sender, trio.open_nursery() as nursery:
        nursery.start_soon(plans.Plans(laptop.items, watcher, conversations, {}, AsyncMock(), laptop.gate_dir).run)
        await laptop.items.changed.wait()
        assert await laptop.answer(laptop.me) == "forbidden"
        await laptop.answer(laptop.me, wakes=True)
        nursery.cancel_scope.cancel()
    assert carried_out == started


async def test_the_list_of_sessions_shows_a_servers_dialog_without_its_secret(laptop: Laptop) -> None:
    watcher: Any = SimpleNamespace(announce=bool)
    served = ServedPrompts(laptop.items, watcher, {}, laptop.gate_dir)
    served._servers.append(server := served_prompts._Server(served, "codex"))
    await server.opened(prompt_of(laptop, f"deploy {SECRET}"))
    working = SessionState(replace(BODY, agent="codex", session="s", status="working"), True, "hook")
    assert served.with_prompt(working).body.waiting_for == "permission: Bash deploy <github-token>"


async def test_a_dialog_whose_server_is_lost_stays_listed_and_says_where_to_answer(laptop: Laptop) -> None:
    watcher: Any = SimpleNamespace(announce=bool)
    server = served_prompts._Server(ServedPrompts(laptop.items, watcher, {}, laptop.gate_dir), "codex")
    await server.opened(prompt_of(laptop, "make"))
    assert [one.mode for one in laptop.items] == [DIALOG]
    server.lost()
    assert [one.mode for one in laptop.items] == [THERE]
    assert await laptop.answer(laptop.me) != "taken"


async def test_a_new_connection_finds_the_dialogs_that_already_stand_and_ends_them_with_their_turn(
    laptop: Laptop, monkeypatch: pytest.MonkeyPatch, nursery: trio.Nursery
) -> None:
    post, messages = trio.open_memory_channel[str](16)
    statuses = {"idle": {"type": "idle"}, "waiting": {"type": "active", "activeFlags": ["waitingOnApproval"]}}
    resumed = []

    async def send_message(text: str) -> None:
        asked = json.loads(text)
        thread = asked["params"].get("threadId")
        result = {"data": list(statuses), "thread": {"id": thread, "status": statuses.get(thread)}}
        await post.send(json.dumps({"id": asked["id"], "result": result}))
        if asked["method"] == "thread/resume":
            resumed.append(thread)
            params = {"threadId": thread, "command": "make", "cwd": laptop.call.cwd}
            await post.send(json.dumps({"id": 70, "method": "item/commandExecution/requestApproval", "params": params}))

    connection = SimpleNamespace(get_message=messages.receive, send_message=send_message)
    monkeypatch.setattr(server_dialogs, "open_background_server", lambda *_: nullcontext(connection))
    opened: list[ServedPrompt] = []
    closed: list[ServedPrompt] = []
    listener: Any = SimpleNamespace(opened=AsyncMock(side_effect=opened.append), closed=closed.append)
    nursery.start_soon(server_dialogs.follow_dialogs, laptop.project, listener)
    await trio.testing.wait_all_tasks_blocked()
    assert (resumed, [prompt.session for prompt in opened], closed) == (["waiting"], ["waiting"], [])
    ended = {"threadId": "waiting", "status": {"type": "idle"}}
    await post.send(json.dumps({"method": "thread/status/changed", "params": ended}))
    await trio.testing.wait_all_tasks_blocked()
    assert closed == opened


async def test_a_plan_without_the_server_is_listed_but_cannot_be_approved_from_afar(
    laptop: Laptop, monkeypatch: pytest.MonkeyPatch, nursery: trio.Nursery
) -> None:
    seen = SimpleNamespace(cwd=laptop.call.cwd, has_plan=True, event=Kind.ENDED, turn_ms=1)
    monkeypatch.setattr(laptop.items, "is_served", lambda key: False)
    watcher: Any = SimpleNamespace(
        changes=lambda: nullcontext(SimpleNamespace(receive=trio.sleep_forever)),
        running=lambda: [SimpleNamespace(key=("codex", "s"), in_turn=False)],
        evidence=lambda *key: SimpleNamespace(seen=seen),
    )
    conversations = AsyncMock(**{"last_plan.return_value": "Rename it."})
    nursery.start_soon(plans.Plans(laptop.items, watcher, conversations, {}, AsyncMock(), laptop.gate_dir).run)
    await laptop.items.changed.wait()
    [one] = laptop.items
    assert (one.item.body.command, one.mode) == ("Rename it.", THERE)
    assert "cannot leave Plan mode from afar" in one.item.request.effect
    assert await laptop.answer(laptop.me, wakes=True) != "taken"
