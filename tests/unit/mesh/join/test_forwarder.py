"""What a machine forwards to an inviting one, and what it does not."""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from mesh.base.crypto import SigningKey
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import Incoming
from mesh.join.forwarder import FORWARD_MESSAGES, JOIN_PURPOSE, ChannelPipe, ForwardInvites, JoinForwarder
from mesh.join.protocol import Joiner
from mesh.records.invite import BadInvite, InviteBody
from tests.fuzz.targets.join import ASKING
from tests.support.fakes.channels import FakeNetwork
from tests.unit.mesh.join.test_invite_issuer import End, Node, join, node, pipe

__all__ = ["node"]  # fixture
RELAY = NodeId(b"r" * 16)


class Relay:
    """A forwarder without invites of its own; ``join`` takes it in place of the inviting machine."""

    def __init__(self, inviter: Node) -> None:
        self.pairing, self._inviter, self.network = self, inviter, FakeNetwork()
        self.is_willing, self.admitted = True, trio.Event()
        self._joins = self.network.join(inviter.identity.node_id).incoming(range(JOIN_PURPOSE, JOIN_PURPOSE + 1))
        closed = SimpleNamespace(is_open=lambda: False)
        self.forwarder = JoinForwarder(closed, self.network.join(RELAY), lambda _: self.is_willing)

    async def expect(self, invite: InviteBody, for_s: int = 3600) -> None:
        request = FORWARD_MESSAGES.encode(ForwardInvites((invite.invite,), for_s))
        await self.forwarder.expect(Incoming(SimpleNamespace(peer=self._inviter.identity.node_id), 40, request))

    async def serve(self, end: End) -> None:
        await self.forwarder.serve(end, self.admitted.set)

    async def run_inviter(self) -> None:
        async for one in self._joins:
            with suppress(MeshError):
                await self._inviter.pairing.serve_forwarded(one.request, ChannelPipe(one.channel), RELAY)
            await one.channel.aclose()


@pytest.fixture
async def relay(node: Node, nursery: trio.Nursery) -> Relay:
    made = Relay(node)
    nursery.start_soon(made.run_inviter)
    return made


async def test_the_forwarder_sees_no_secret_and_cannot_join_with_the_id(node: Node, relay: Relay):
    invite, seen = await node.invite(), bytearray()
    await relay.expect(invite)
    assert isinstance((await join(relay, replace(invite, seed=bytes(16))))[0], Unreachable)
    assert not relay.admitted.is_set()

    def record(_: int, message: bytes) -> bytes:
        seen.extend(message)
        return message

    (_, joined, _), served = await join(relay, invite, name="newcomer", change=record, serve_change=record)
    assert (served, joined.reached) == (None, RELAY)
    assert invite.invite in seen
    assert not [one for one in (invite.seed, joined.fleet_key, *joined.gates, b"newcomer") if one in seen]
    assert (await join(relay, invite))[0].reason == "used"


@pytest.mark.parametrize("size", [0, 64 * 1024])
async def test_a_message_of_the_wrong_size_ends_the_join(node: Node, relay: Relay, size: int):
    await relay.expect(invite := await node.invite())
    _, served = await join(relay, invite, change=lambda number, message: bytes(size) if number == 2 else message)
    assert isinstance(served, PeerFault)


async def test_codes_and_other_invites_are_not_forwarded(node: Node, relay: Relay):
    await relay.expect(await node.invite())
    other = Joiner(await node.invite(), SigningKey(bytes(32)), None, "mini", entropy=os.urandom)
    for hello in (ASKING.hello, other.hello):
        outside, inside = pipe()
        await outside.send(hello)
        with pytest.raises(BadInvite):
            await relay.serve(inside)
    assert not relay.network.opened
    with pytest.raises(PeerFault, match="not a request to join"):
        await node.pairing.serve_forwarded(ASKING.hello, inside, RELAY)


async def test_join_exists_only_while_an_invite_lasts_and_the_machine_relays(node: Node, relay: Relay):
    invite = await node.invite()
    assert not relay.forwarder.is_open()
    await relay.expect(invite, for_s=0)
    assert not relay.forwarder.is_open()
    await relay.expect(invite)
    assert relay.forwarder.is_open()
    relay.is_willing = False
    assert not relay.forwarder.is_open()
    with pytest.raises(Refused):
        await relay.expect(invite)
