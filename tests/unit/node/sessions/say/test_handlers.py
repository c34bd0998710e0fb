"""Requests about messages between two machines, one of which does not keep to the protocol."""

from __future__ import annotations

import pytest
import trio

from mesh.base.errors import PeerFault, Refused, Unreachable
from mesh.base.ports import Incoming
from node.base.messages import say as wire
from node.base.operations.call import Call
from node.base.peers.purposes import ONLY_FOR, PURPOSE_SAY
from node.base.peers.serving import Handler, serve
from node.sessions.say.handlers import SayHandlers
from tests.support.fakes.channels import ALL_MINE, FakeNetwork
from tests.support.fakes.terminals import LAPTOP, MINI, arriving

SAY = Call("", {"node": "laptop", "agent": "claude", "session": "s", "text": "go"})


async def asking(nursery: trio.Nursery, laptop: Handler) -> SayHandlers:
    network = FakeNetwork()
    await nursery.start(serve, network.join(LAPTOP.node), ALL_MINE, PURPOSE_SAY, laptop)
    return SayHandlers(None, MINI.directory, network.join(MINI.node))


@pytest.mark.parametrize(
    ("words", "error", "told"), [(ONLY_FOR, Refused, ONLY_FOR), ("lost", Unreachable, "may or may not have done it")]
)
async def test_a_refusal_is_told_from_a_lost_answer(nursery: trio.Nursery, words: str, error: type, told: str):
    async def close(incoming: Incoming) -> None:
        await incoming.channel.aclose(f"the channel ended: {words}")

    with pytest.raises(error, match=told):
        await (await asking(nursery, close))._say(SAY)


@pytest.mark.parametrize("reply", [wire.MessageStates(()), wire.DropQueued("m")])
async def test_a_reply_without_the_state_of_the_message_is_invalid(nursery: trio.Nursery, reply):
    async def answer(incoming: Incoming) -> None:
        await incoming.channel.send(wire.SAY_MESSAGES.encode(reply))

    with pytest.raises(PeerFault, match="invalid reply"):
        await (await asking(nursery, answer))._say(SAY)


async def test_only_a_request_of_a_member_is_carried_out():
    for peer, message in ((b"?" * 16, wire.ListQueued("")), (LAPTOP.node, wire.MessageStates(()))):
        incoming, _ = arriving(LAPTOP, wire.SAY_MESSAGES.encode(message))
        incoming.channel.peer = peer
        with pytest.raises(PeerFault, match="no request of a member"):
            await SayHandlers(None, MINI.directory, None).serve(incoming)
