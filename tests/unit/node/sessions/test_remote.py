"""Requests about a session to another machine."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from mesh.base.errors import PeerFault
from mesh.base.ports import Incoming
from node.base.messages.sessions import PARTS_MAX, PROSE_BYTES_MAX, SESSION_MESSAGES, AskTurns, TurnPart
from node.base.peers.loopback import channel_pair
from node.base.peers.purposes import PURPOSE_SESSION
from node.base.peers.serving import serve
from node.sessions.remote import ask_machine, request_handler
from tests.support.fakes.channels import ALL_MINE, FakeNetwork

LAPTOP, MINI = b"l" * 16, b"m" * 16
MEMBER: Any = SimpleNamespace(node=MINI, name="mini", label="mini", state="live", linked=True, is_other_revision=False)
ASK = AskTurns("claude", "s-1", "", PARTS_MAX)
PART = TurnPart(True, "user", "done", None, "text", "fix it")


async def test_an_answer_of_another_type_or_beyond_the_limits_is_refused():
    network = FakeNetwork()
    laptop, mini = network.join(LAPTOP), network.join(MINI)
    answers = [[PART] * PARTS_MAX, [PART] * (PARTS_MAX + 1), [replace(PART, text="x" * PROSE_BYTES_MAX)] * 30, [ASK]]

    async def answer(request: object) -> Any:
        return answers.pop(0)

    async with trio.open_nursery() as nursery:
        await nursery.start(serve, mini, ALL_MINE, PURPOSE_SESSION, request_handler(answer, lambda _: None))
        assert await ask_machine(laptop, MEMBER, ASK, TurnPart) == [PART] * PARTS_MAX
        while answers:
            with pytest.raises(PeerFault):
                await ask_machine(laptop, MEMBER, ASK, TurnPart)
        nursery.cancel_scope.cancel()


async def test_a_message_that_is_no_request_gets_no_answer():
    async def answer(request: object) -> Any:
        return [PART]

    ours, _ = channel_pair(LAPTOP)
    with pytest.raises(PeerFault, match="no request"):
        await request_handler(answer, lambda _: None)(Incoming(ours, 0, SESSION_MESSAGES.encode(PART)))
