"""Tests of change notifications, task locks, and the reason with which a channel is closed."""

from __future__ import annotations

from dataclasses import dataclass, field

import pytest
import trio

from mesh.base.codec import Malformed
from mesh.base.errors import OurFault, PeerFault
from mesh.base.names import NodeId, TaskId
from node.base.messages.tasks import TASK_MESSAGES
from node.base.messages.transfer import WantPack
from node.base.peers.channels import closing, receive_message
from node.tasks.state.context import TaskLocks, TaskSignals
from node.tasks.state.task import WORKED, Key

KEY = Key(WORKED, NodeId(b"q" * 16), TaskId(b"t" * 16), 1)
PEER = NodeId(b"p" * 16)


@dataclass
class Quiet:
    """A channel that only remembers how it was closed."""

    peer: NodeId = PEER
    messages: list[bytes] = field(default_factory=list)
    reasons: list[str] = field(default_factory=list)

    async def send(self, data: bytes) -> None:
        await trio.lowlevel.checkpoint()

    async def receive(self) -> bytes | None:
        await trio.lowlevel.checkpoint()
        return self.messages.pop(0) if self.messages else None

    async def aclose(self, reason: str = "") -> None:
        self.reasons.append(reason)
        await trio.lowlevel.checkpoint()


def test_a_change_notification_wakes_present_waiters_only():
    signals = TaskSignals()
    first = signals.next(KEY)
    assert signals.next(KEY) is first
    signals.wake(KEY)
    assert first.is_set()
    assert not signals.next(KEY).is_set()
    signals.wake(Key(WORKED, KEY.requester, KEY.task, 2))


async def test_a_lock_is_exclusive_and_deleted_after_use():
    locks, inside, most = TaskLocks(), 0, 0

    async def hold() -> None:
        nonlocal inside, most
        async with locks.hold(KEY):
            inside += 1
            most = max(most, inside)
            await trio.lowlevel.checkpoint()
            inside -= 1

    async with trio.open_nursery() as nursery:
        for _ in range(10):
            nursery.start_soon(hold)
    assert most == 1
    assert locks._locks == {}


@pytest.mark.parametrize(("fault", "reason"), [(PeerFault("bad"), "bad"), (OurFault("full"), "full")])
async def test_a_fault_is_sent_to_the_peer(fault: Exception, reason: str):
    channel = Quiet()

    async def use() -> None:
        async with closing(channel):
            raise fault

    with pytest.raises(type(fault)):
        await use()
    assert channel.reasons == [reason]


async def test_a_normal_end_and_a_cancellation_close_without_a_reason():
    channel = Quiet()
    async with closing(channel):
        pass
    with trio.move_on_after(0.01):
        async with closing(channel):
            await trio.sleep_forever()
    assert channel.reasons == ["", ""]


async def test_unknown_messages_are_skipped_and_malformed_ones_refused():
    channel = Quiet(messages=[b"\x81\x18\x7f", TASK_MESSAGES.encode(WantPack()), b"garbage"])
    assert await receive_message(channel) == WantPack()
    with pytest.raises(Malformed):
        await receive_message(channel)
    assert await receive_message(channel) is None
