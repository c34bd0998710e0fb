"""A job's step that was offered to a role, when its session does not finish it."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from node.jobs.state.actions import Offer, RunAgent
from node.jobs.work.ports import JobSite
from node.jobs.work.role_run import GONE_S, LOOK_S, TAKE_S, RoleRun
from tests.support.fakes.desks import returning

OFFER = Offer("backend", "shop", "old", "old", ("Write it.",))
TIMEOUT_S = 3600


class StillMail:
    """The mail of an offer whose state changes only when it is withdrawn."""

    def __init__(self, state: str, *, is_alive: bool) -> None:
        reader = SimpleNamespace(session="ana", node="node", name="mini") if state == "taken" else None
        self.message = SimpleNamespace(id="offer", state=state, reader=reader, created_ms=0, taken_ms=0)
        self.offer, self.is_alive = returning(self.message), lambda _: is_alive
        self.given_up: list[str] = []

    async def wait(self, id_: str, until: Callable[[Any], bool]) -> Any:
        if not until(self.message):
            await trio.sleep_forever()
        return self.message

    async def withdraw(self, id_: str, reason: str) -> Any:
        if self.message.state != "taken":
            self.message.state = "expired"
        return self.message

    async def give_up(self, message: Any, reason: str) -> None:
        self.given_up.append(reason)


def role_run() -> RoleRun:
    context: Any = SimpleNamespace(now_ms=lambda: int(trio.current_time() * 1000))
    action = RunAgent(id="job/a/write/1", step="a", role="writer.small", commit="old", prompt=(), timeout_s=TIMEOUT_S)
    return RoleRun(context, JobSite("job", Path("/")), action, returning(), lambda: None)


@pytest.mark.parametrize(
    ("state", "is_alive", "after_s", "why", "told"),
    [
        ("arrived", True, TAKE_S, "the role backend has not taken it", []),
        ("taken", False, GONE_S, "the session that took it has ended", ["its session had ended"]),
        ("taken", True, TIMEOUT_S, "the session that took it ran out of time", ["it ran out of time"]),
    ],
)
async def test_a_step_that_no_session_finishes_is_left_to_an_agent_after_its_time(
    autojump_clock: trio.testing.MockClock, state: str, is_alive: bool, after_s: float, why: str, told: list[str]
) -> None:
    mail: Any = StillMail(state, is_alive=is_alive)
    with trio.fail_after(after_s + 2 * LOOK_S):
        assert await role_run()._follow(mail, OFFER) == why
    assert trio.current_time() >= after_s
    assert (mail.given_up, mail.message.state) == (told, "taken" if told else "expired")


@pytest.mark.parametrize(("state", "told"), [("taken", ["it was cancelled"]), ("arrived", [])])
async def test_a_cancelled_step_is_withdrawn_or_its_session_is_told(
    autojump_clock: trio.testing.MockClock, state: str, told: list[str]
) -> None:
    run = role_run()
    mail: Any = StillMail(state, is_alive=True)
    run.cancel()
    ended: Any = await run._follow(mail, OFFER)
    assert (ended.outcome, mail.given_up, mail.message.state) == ("cancelled", told, "taken" if told else "expired")
