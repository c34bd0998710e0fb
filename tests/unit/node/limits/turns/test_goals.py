"""A goal that a pause or limit has paused goes on only when nothing holds it."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
import trio

from node.limits.turns.service import Turns
from tests.fakes.desks import Desk, returning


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
