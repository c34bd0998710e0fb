"""A turn that was cut short is tried again only as a person has allowed."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from mesh.base.clock import read_clock
from mesh.base.errors import Refused
from node.base.storage.state_file import StateFile
from node.limits.outage.broken_turn import CONTINUE, RETRY, BrokenTurn
from node.limits.outage.feature import RETRIES_MS, Outages
from node.limits.quota.question import DISMISS
from node.sessions.feature import SAY
from node.terminals.feature import TERMINALS
from node.terminals.start.feature import START
from tests.fakes.desks import Desk, returning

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
