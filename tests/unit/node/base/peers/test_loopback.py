"""Channels from a machine to itself close as those over a link do."""

from __future__ import annotations

import pytest

from mesh.base.errors import Unreachable
from mesh.base.names import NodeId
from node.base.peers.loopback import Loopback
from tests.support.fakes.channels import FakeNetwork

ME = NodeId(b"m" * 16)


@pytest.mark.parametrize("reason", ["", "a fault"])
async def test_what_was_sent_arrives_before_the_close_and_its_reason(reason: str):
    loopback = Loopback(FakeNetwork().join(ME), ME)
    channel = await loopback.open_channel(ME, 64, b"first")
    incoming = await loopback.own.incoming(range(64, 65)).receive()
    assert (incoming.request, incoming.channel.peer) == (b"first", ME)
    await incoming.channel.send(b"reply")
    await incoming.channel.aclose(reason)
    with pytest.raises(Unreachable):
        await channel.send(b"late")
    assert await channel.receive() == b"reply"
    if reason:
        with pytest.raises(Unreachable, match=reason):
            await channel.receive()
    else:
        assert await channel.receive() is None
