"""A turn that was cut short is tried again only as a person has allowed."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from mesh.base.clock import read_clock
from mesh.base.errors import Refused
from node.base.messages.inbox import OUTSIDE
from node.base.operations.call import Call
from node.base.storage.state_file import StateFile
from node.limits.outage.broken_turn import CONTINUE, RETRY, BrokenTurn
from node.limits.outage.feature import GO_ON, RETRIES_MS, Outages
from node.limits.quota.question import DISMISS
from node.sessions.feature import SAY
from node.sessions.status.hook_state import CLOSED
from node.terminals.feature import TERMINALS
from node.terminals.start.feature import START
from tests.support.fakes.desks import Desk, returning

BODY = SimpleNamespace(
    agent="claude", session="ana", key=("claude", "ana"), project="shop", status="your_turn", health=(), since_ms=0
)
TURN = BrokenTurn(BODY, "outage", 1)


class Retries:
    """The outages of a machine, and the messages that they send."""

    def __init__(self, desk: Desk) -> None:
        self.queued, self.refusal, self.hold = 0, "", None
        desk.tasks.context.store.hold_on = lambda _: self.hold
        desk.node.services[SAY] = SimpleNamespace(
            delivery=SimpleNamespace(can_reach=bool, refusal=lambda _: self.refusal, queue=self._queue)
        )
        self.outages = Outages(desk.node, StateFile(f"{desk.folder}/outages.json", {}, dict, lambda _: {}))

    async def _queue(self, *_: str) -> None:
        self.queued += 1


@pytest.mark.parametrize(
    "case", ["retry", "dismissed", "paused", "held", "no right", "a day later", "refusal", "login again"]
)
async def test_a_turn_is_tried_once_while_the_yes_and_its_right_last_and_nothing_holds_it(
    desk: Desk, case: str
) -> None:
    retries = Retries(desk)
    turn = replace(TURN, cause="login") if case == "login again" else TURN
    await retries.outages._settle(turn, desk.mini, DISMISS if case == "dismissed" else RETRY, "")
    retries.hold, retries.refusal = case == "held", "it may not speak" * (case == "no right")
    if case == "paused":
        await desk.pauses.pause("claude", "ana", "hold", "")
    now_ms = read_clock().wall_ms + RETRIES_MS * (case == "a day later")
    first = replace(turn, cause="refusal", at_ms=2) if case == "refusal" else turn
    for one in (first, replace(turn, at_ms=2) if case == "login again" else first):
        await retries.outages._keep_trying(one, now_ms)
        now_ms += RETRIES_MS // 2
    assert retries.queued == (case in ("retry", "login again"))


@pytest.mark.parametrize("has_terminal", [False, True])
async def test_a_dead_session_is_started_again_only_for_a_machine_with_that_right(
    desk: Desk, has_terminal: bool
) -> None:
    def refuse(*_: object) -> None:
        raise Refused("it may not use terminals", reason="policy")

    terminal = SimpleNamespace(id="one", agent="claude", session="ana", alive=False)
    starter = SimpleNamespace(terminals=SimpleNamespace(check=refuse, check_opens_unasked=refuse), resume=returning())
    desk.node.services |= {START: starter, TERMINALS: SimpleNamespace(local=lambda: [terminal] * has_terminal)}
    dead = BrokenTurn(SimpleNamespace(**vars(BODY) | {"status": "ended"}), "died", 1)
    with pytest.raises(Refused, match="may not use terminals"):
        await Retries(desk).outages._settle(dead, desk.lab, CONTINUE, "")


async def test_no_retry_is_promised_for_a_session_that_no_hook_can_wake(desk: Desk) -> None:
    retries = Retries(desk)
    desk.node.get(SAY).delivery.can_reach = lambda _: False
    with pytest.raises(Refused, match="no hook can wake"):
        await retries.outages._settle(TURN, desk.mini, RETRY, "")
    assert not (desk.folder / "outages.json").exists()


async def test_a_further_try_waits_for_its_pause_and_for_the_end_of_a_limit(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.limits.outage.feature.pause_s", lambda tries: 600 * tries)
    retries, now_ms = Retries(desk), read_clock().wall_ms
    await retries.outages._settle(TURN, desk.mini, RETRY, "")
    await retries.outages._keep_trying(TURN, now_ms)
    again = replace(TURN, at_ms=2)
    limited = replace(again, body=SimpleNamespace(**vars(BODY) | {"health": ("at_limit",)}))
    for turn, later_s, queued in ((again, 599, 1), (limited, 601, 1), (again, 601, 2)):
        assert await retries.outages._keep_trying(turn, now_ms + later_s * 1000), "it needs no person"
        assert retries.queued == queued


async def test_a_dead_session_continues_with_a_prompt_and_its_item_needs_the_right_to_start(desk: Desk) -> None:
    calls: list[Call] = []

    async def resume(call: Call) -> None:
        calls.append(call)

    starter = SimpleNamespace(terminals=SimpleNamespace(check_opens_unasked=bool), resume=resume)
    desk.node.services |= {START: starter, TERMINALS: SimpleNamespace(local=list)}
    outages = Retries(desk).outages
    dead = BrokenTurn(SimpleNamespace(**vars(BODY) | {"status": "ended"}), "died", 1)
    assert [(one.starts, one.says) for one in map(outages._question, (dead, TURN))] == [(OUTSIDE, False), ("", True)]
    await outages._settle(dead, desk.mini, CONTINUE, "")
    assert [call.args for call in calls] == [{"session": "ana", "prompt": GO_ON, "sandbox": False}]


@pytest.mark.parametrize("is_closed", [False, True])
async def test_a_session_whose_terminal_was_closed_on_purpose_has_not_died(desk: Desk, is_closed: bool) -> None:
    body = SimpleNamespace(**vars(BODY) | {"status": "ended", "cut_short": "died", "source": "process", "task": None})
    hooks = SimpleNamespace(end_reason=CLOSED if is_closed else "")
    desk.watcher.listed = lambda: [SimpleNamespace(body=body)]
    desk.watcher.evidence = lambda *_: SimpleNamespace(seen=SimpleNamespace(turn_ms=1, person=True), hooks=hooks)
    outages = Retries(desk).outages
    for _ in range(2):
        assert [turn.cause for turn in await outages._broken_turns()] == ([] if is_closed else ["died"])
        hooks.end_reason = ""  # As after a restart of the node.
