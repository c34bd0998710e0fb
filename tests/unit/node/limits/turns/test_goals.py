"""A goal that a pause or limit has paused goes on only when nothing holds it."""

from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from node.base.agents.formats import sessions_of
from node.limits.turns.service import Turns
from tests.support.fakes.desks import Desk, returning


@pytest.mark.parametrize("case", ["free", "limited", "not counted yet", "waits for a yes"])
async def test_a_paused_goal_goes_on_only_when_nothing_holds_it(desk: Desk, case: str) -> None:
    watcher = SimpleNamespace(has_looked=SimpleNamespace(wait=returning()), process_of=lambda *_: None)
    turns, key = Turns(desk.home.gate_dir, {}, watcher, desk.pauses), ("codex", "ana")
    await turns._paused_goals.change(lambda keys: keys | {key})
    turns.waits_for_yes = lambda _: case == "waits for a yes"
    if case != "not counted yet":
        turns.take_limited([key] * (case == "limited"))
    with trio.CancelScope() as looked:

        async def stop() -> None:
            looked.cancel()
            await trio.lowlevel.checkpoint()

        turns._changed = SimpleNamespace(clear=bool, wait=stop)
        await turns.run()
    assert turns.has_paused_goal(key) == (case != "free")


async def test_a_node_that_starts_pauses_the_goal_of_a_paused_session_and_then_ends_its_turn(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    orders, interrupted = [], trio.Event()

    async def pause_goal(folder: object, session: str) -> bool:
        orders.append(("goal", session))
        return True

    async def interrupt(folder: object, session: str, *, ends_commands: bool) -> None:
        orders.append(("commands" if ends_commands else "turn", session))
        interrupted.set()

    server = SimpleNamespace(interrupts=True, pause_goal=pause_goal, interrupt=interrupt)
    monkeypatch.setattr("node.limits.turns.service.sessions_of", lambda _: server)
    monkeypatch.setattr("node.limits.turns.service.folder_of", lambda *_: desk.folder)
    watcher = SimpleNamespace(has_looked=trio.Event(), process_of=lambda *_: None)
    await desk.pauses.pause("codex", "ana", "hold", "")
    turns = Turns(desk.home.gate_dir, {}, watcher, desk.pauses)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(turns.run)
        await wait_all_tasks_blocked()
        watcher.process_of = lambda *_: SimpleNamespace(served=True, path="")
        watcher.has_looked.set()
        with trio.fail_after(30):
            await interrupted.wait()
        nursery.cancel_scope.cancel()
    assert orders == [("goal", "ana"), ("turn", "ana")]
    assert turns.has_paused_goal(("codex", "ana"))


@pytest.mark.parametrize("ends_commands", [False, True])
async def test_codex_ends_the_commands_of_a_session_and_its_helpers_only_on_request(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, ends_commands: bool
) -> None:
    sessions, cleaned = {"ours": "ours", "helper": "ours", "theirs": "theirs"}, []

    async def ask(method: str, params: dict) -> dict:
        if method == "thread/backgroundTerminals/clean":
            cleaned.append(params["threadId"])
        if method == "thread/read":
            return {"thread": {"sessionId": sessions[params["threadId"]], "status": {"type": "idle"}}}
        return {"data": list(sessions)}

    monkeypatch.setattr("node.base.agents.codex.interrupt.open_requests", lambda _: nullcontext(ask))
    await sessions_of("codex").interrupt(tmp_path, "ours", ends_commands=ends_commands)
    assert cleaned == ["ours", "helper"] * ends_commands
