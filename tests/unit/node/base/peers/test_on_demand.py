"""Waiting for a link, and the choice of machines for a question to all."""

from __future__ import annotations

from dataclasses import replace

import pytest
import trio
import trio.testing

from mesh.base.errors import Unreachable
from mesh.base.names import NodeId, OwnerId
from mesh.base.ports import Member
from node.base.peers.on_demand import DIALLED_MAX, LINK_S, OnDemandChannels, whom_to_ask
from tests.support.fakes.channels import FakeNetwork


def machine(number: int, state: str = "live", *, linked: bool = False) -> Member:
    return Member(
        NodeId(number.to_bytes(16)),
        bytes(32),
        f"m{number}",
        OwnerId(bytes(16)),
        "ana",
        True,
        frozenset(),
        state,
        None,
        linked,
        (),
        None,
    )


class Two:
    """A directory of two machines whose link is cut."""

    def __init__(self, state: str) -> None:
        self.me, self.other, self.network = machine(0), machine(1, state), FakeNetwork()
        self.mesh = self.network.join(self.me.node)
        self.channels = OnDemandChannels(self.mesh, self)
        self.incoming = self.network.join(self.other.node).incoming(range(1, 2))
        self.network.cut(self.me.node, self.other.node)

    def member(self, node: NodeId) -> Member:
        return replace(self.other, linked=self.network.linked(self.me.node, node))

    def members(self) -> list[Member]:
        return [self.member(self.other.node)]


async def test_a_channel_to_a_live_machine_waits_for_the_link_that_it_asks_for(
    autojump_clock: trio.testing.MockClock,
) -> None:
    two = Two("live")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(two.channels.open_channel, two.other.node, 1, b"hello")
        await trio.sleep(1)
        assert two.network.looked_for == {(two.me.node, two.other.node)}
        two.network.mend(two.me.node, two.other.node)
    assert two.incoming.receive_nowait().request == b"hello"


async def test_new_links_that_end_before_they_carry_the_request_do_not_fail_it(
    autojump_clock: trio.testing.MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    two, endings = Two("live"), ["full", "replaced"]
    pair, open_channel = (two.me.node, two.other.node), two.mesh.open_channel

    async def open_or_end(*arguments, **options):
        if endings:
            two.network.cut(*pair)
            raise Unreachable(f"the link ended: {endings.pop()}")
        return await open_channel(*arguments, **options)

    monkeypatch.setattr(two.mesh, "open_channel", open_or_end)
    monkeypatch.setattr(two.mesh, "look_for", lambda _: two.network.mend(*pair))
    await two.channels.open_channel(two.other.node, 1, b"hello")
    assert two.incoming.receive_nowait().request == b"hello"


@pytest.mark.parametrize(("state", "waited_s"), [("live", LINK_S), ("stale", 0), ("gone", 0)])
async def test_only_a_live_machine_is_waited_for(
    autojump_clock: trio.testing.MockClock, state: str, waited_s: float
) -> None:
    two = Two(state)
    with pytest.raises(Unreachable):
        await two.channels.open_channel(two.other.node, 1, b"")
    assert trio.current_time() == pytest.approx(waited_s)


def test_a_question_to_all_reaches_the_linked_and_a_bounded_choice_that_new_links_do_not_move() -> None:
    members = [machine(0, "gone"), *map(machine, range(1, 999)), machine(999, linked=True)]
    asked, rest = whom_to_ask(members, first={members[500].node})
    assert asked == [*members[1:DIALLED_MAX], members[500], members[999]]
    assert len(asked) + len(rest) == len(members)
    again, _ = whom_to_ask(
        [replace(one, linked=True) if one in asked else one for one in members], first={members[500].node}
    )
    assert [one.node for one in again] == [one.node for one in asked]
    assert whom_to_ask(members[:DIALLED_MAX]) == (members[:DIALLED_MAX], [])
