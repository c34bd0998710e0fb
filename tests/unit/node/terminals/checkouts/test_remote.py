"""Records of git states between real replicas, and looks at other machines."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from mesh.base.codec import decode_untrusted, encode
from mesh.base.crypto import SEAL_OVERHEAD_BYTES
from mesh.base.errors import Unreachable
from mesh.base.names import NodeId
from mesh.records.kinds import CHECKOUT
from mesh.records.schemas import SealedBody
from node.base.messages.git import LOOK_MESSAGES, GitState, Look, Looked
from node.base.peers.purposes import PURPOSE_LOOK
from node.base.peers.serving import serve
from node.terminals.checkouts.remote import (
    ANSWER_S,
    RENEW_MS,
    WATCH_RENEW_S,
    GitRecords,
    RemoteLooks,
    answer_look,
    pack,
    row_tag,
)
from tests.support.fakes.channels import ALL_MINE, FakeNetwork
from tests.support.fakes.replicas import Cast, Node

STATE = GitState("main", None, None, 1, 0, 0, 5)
HERE, THERE = NodeId(b"h" * 16), NodeId(b"t" * 16)


class NoSeal:
    def seal(self, plain: bytes) -> bytes:
        return encode(SealedBody(0, bytes(SEAL_OVERHEAD_BYTES) + plain))

    def unseal(self, body: bytes, author: NodeId) -> bytes | None:
        return decode_untrusted(SealedBody, body, bytes_max=512).sealed[SEAL_OVERHEAD_BYTES:]


@pytest.fixture
def cast(tmp_path: Path) -> Iterator[Cast]:
    made = Cast(tmp_path)
    yield made
    for node in made.nodes:
        node.database.close()


async def deliver(source: Node, target: Node) -> int:
    records = [record for push in source.pushed() for record in push.records]
    await target.take(*records)
    return len(records)


async def test_only_changes_are_published_also_after_a_restart(cast: Cast) -> None:
    studio, mini = cast.node(), cast.node(cast.mini)
    seen = GitRecords(studio.replica, NoSeal())

    async def publish(bodies: list[bytes]) -> int:
        await GitRecords(mini.replica, NoSeal()).publish(lambda: bodies)
        return await deliver(mini, studio)

    assert await publish([*pack({"a": STATE}), b"invalid"]) == 2
    assert seen.remote() == {cast.mini.node: {row_tag("a"): STATE}}
    assert (await publish(pack({"a": STATE})), await publish(pack({"a": STATE}))) == (1, 0)
    for node in (studio, mini):
        node.pass_s(RENEW_MS / 1000 + 1)
    assert (await publish(pack({"a": STATE})), await publish([]), seen.remote()) == (1, 1, {})


async def test_records_of_another_person_are_ignored(cast: Cast) -> None:
    studio, bens = cast.node(), cast.node(cast.bens)
    await bens.replica.publish(CHECKOUT, b"\0", NoSeal().seal(pack({"a": STATE})[0]))
    await deliver(bens, studio)
    assert (len(studio.replica.entries(CHECKOUT)), GitRecords(studio.replica, NoSeal()).remote()) == (1, {})


async def test_looks_are_combined_and_a_slow_machine_is_not_waited_for(
    cast: Cast, autojump_clock: MockClock, nursery: trio.Nursery
) -> None:
    network, asked, takes_s = FakeNetwork(), list[bool](), 0.0

    async def answer(watch: bool) -> bytes:
        asked.append(watch)
        await trio.sleep(takes_s)
        return b""

    await nursery.start(serve, network.join(THERE), ALL_MINE, PURPOSE_LOOK, partial(answer_look, answer))
    looks = RemoteLooks(network.join(HERE), GitRecords(cast.node().replica, NoSeal()), nursery)
    (answered,) = looks.ask([THERE], watch=False)
    assert looks.ask([THERE], watch=False) == [answered]
    await answered.wait()
    for _ in range(7):
        looks.ask([THERE], watch=True)
        await trio.sleep(WATCH_RENEW_S / 4)
    assert asked == [False, True, True]
    takes_s = 2 * ANSWER_S
    await looks.ask([THERE], watch=False)[0].wait()
    takes_s = 0
    assert looks.ask([THERE], watch=False) == []
    await trio.sleep(1)
    network.cut(HERE, THERE)
    await looks.ask([THERE], watch=False)[0].wait()


async def test_invalid_looks_and_too_many_are_refused(nursery: trio.Nursery, mock_clock: MockClock) -> None:
    network, done = FakeNetwork(), trio.Event()

    async def answer(watch: bool) -> bytes:
        await done.wait()
        return b""

    await nursery.start(serve, network.join(THERE), ALL_MINE, PURPOSE_LOOK, partial(answer_look, answer))
    here, look = network.join(HERE), LOOK_MESSAGES.encode(Look(watch=False))
    for request in (b"", b"\xff" * 1000, LOOK_MESSAGES.encode(Looked(b""))):
        with pytest.raises(Unreachable):
            await (await here.open_channel(THERE, PURPOSE_LOOK.number, request)).receive()
    channels = [await here.open_channel(THERE, PURPOSE_LOOK.number, look) for _ in range(PURPOSE_LOOK.at_once + 1)]
    await wait_all_tasks_blocked()
    done.set()
    assert await channels[0].receive() == LOOK_MESSAGES.encode(Looked(b""))
    with pytest.raises(Unreachable, match="busy"):
        await channels[-1].receive()
