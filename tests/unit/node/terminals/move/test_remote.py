"""The replies of the other machine of a move."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from mesh.base.errors import PeerFault, Unreachable
from node.base.messages.move import MOVE_MESSAGES, Done, Locate
from node.base.peers.purposes import ONLY_FOR
from node.terminals.move.remote import Exchange
from tests.support.fakes.terminals import cause_of


@pytest.mark.parametrize(
    ("reply", "cause"),
    [
        (Done(), ""),
        (Locate("3f2a"), PeerFault.kind),
        (Unreachable(f"{ONLY_FOR} of ana"), "role"),
        (Unreachable("gone"), Unreachable.kind),
    ],
)
async def test_a_wrong_reply_a_refused_channel_and_a_lost_link_are_told_apart(reply: object, cause: str) -> None:
    async def receive() -> bytes:
        if isinstance(reply, Unreachable):
            raise reply
        return MOVE_MESSAGES.encode(reply)

    assert await cause_of(Exchange(SimpleNamespace(receive=receive), "mini").reply(Done, 60)) == cause
