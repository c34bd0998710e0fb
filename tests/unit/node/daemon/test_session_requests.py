"""Requests about a session to another machine."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from mesh.base.errors import PeerFault, Refused, Unreachable
from node.daemon.session_requests import ask_machine, run_answers
from node.messages.sessions import PARTS_MAX, PROSE_BYTES_MAX, PURPOSE_SESSION, AskTurns, TurnPart
from tests.fakes.channels import FakeNetwork

LAPTOP, MINI = b"l" * 16, b"m" * 16
MEMBER: Any = SimpleNamespace(node=MINI, name="mini", state="live", linked=True)
ASK = AskTurns("claude", "s-1", "", PARTS_MAX)
PART = TurnPart(True, "user", "done", None, "text", "fix it")


async def test_an_answer_of_another_type_or_beyond_the_limits_is_refused():
    network = FakeNetwork()
    laptop, mini = network.join(LAPTOP), network.join(MINI)
    answers = [[PART] * PARTS_MAX, [PART] * (PARTS_MAX + 1), [replace(PART, text="x" * PROSE_BYTES_MAX)] * 30, [ASK]]

    async def answer(request: object) -> Any:
        return answers.pop(0)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_answers, mini.incoming(range(PURPOSE_SESSION, PURPOSE_SESSION + 1)), answer)
        assert await ask_machine(laptop, MEMBER, ASK, TurnPart) == [PART] * PARTS_MAX
        while answers:
            with pytest.raises(PeerFault):
                await ask_machine(laptop, MEMBER, ASK, TurnPart)
        nursery.cancel_scope.cancel()


async def test_an_older_version_and_an_absent_machine_are_named():
    network = FakeNetwork()
    laptop = network.join(LAPTOP)
    network.join(MINI)
    with pytest.raises(Refused, match="mini runs a version"):
        await ask_machine(laptop, MEMBER, ASK, TurnPart)
    away: Any = SimpleNamespace(name="mini", state="stale", linked=False)
    with pytest.raises(Unreachable, match="mini is away"):
        await ask_machine(laptop, away, ASK, TurnPart)
