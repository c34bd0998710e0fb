"""Tests of a real node flooded by a hostile member or by strangers: memory stays limited, and other machines are
served.
"""

from __future__ import annotations

import os
import socket
from base64 import b32decode
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest
import trio

from mesh.base.clock import read_clock
from mesh.base.codec import encode
from mesh.base.crypto import Context
from mesh.base.errors import Unreachable
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel
from mesh.link.link import Link
from mesh.link.messages import (
    CIRCUIT_MESSAGES,
    MESSAGES,
    NAME_BYTES,
    CircuitOpen,
    Digests,
    Have,
    Leaf,
    Ranges,
    RecordBatch,
    Want,
    WantKeys,
)
from mesh.records.kinds import LESSON, PRESENCE, SESSION, Category
from mesh.records.presence import Presence, link_mark
from mesh.replica.reconcile import batches
from node.base.home.paths import find_home
from node.base.messages.tasks import TASK_MESSAGES, Cancel, Follow, Offer, OfferBody, TaskSpec
from node.cli.client import call
from tests.process.nodes import Network, Node, open_network, until
from tests.process.rogue import Rogue

GROWTH_BYTES_MAX = 96 << 20
"""What one hostile member may cost at most: the windows of a link (``mesh.link.mux.WINDOWS_BYTES_MAX``, twice: what
waits to be sent and what waits to be taken), its lane's queue, the names it told, and what the allocator keeps of it
all."""
FLOOD_S = 1.0
SENT_MIN = 8
"""Messages, or channels, of each flood at least."""

pytestmark = pytest.mark.skipif(not Path("/proc/self/statm").exists(), reason="needs /proc to see memory")


@dataclass
class Fleet:
    """A node that is flooded, another one that wants to be served meanwhile, and a machine gone hostile."""

    network: Network
    stout: Node
    friend: Node
    rogue: Rogue
    task: bytes

    def resident_bytes(self) -> int:
        assert self.stout.process is not None
        return int(Path(f"/proc/{self.stout.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")

    def serve(self) -> None:
        """Another machine asks for a run, and the flooded one shows it to its person."""
        task = self.friend.ask("run", "stout", "--detach", "--", "make", "tea")["task"]
        home = find_home(str(self.stout.home), {})
        until("the request is shown", lambda: task in {item["task"] for item in call(home, "inbox", timeout_s=20)})  # type: ignore[index,union-attr]
        self.friend.run("task", "cancel", task)

    def since(self) -> list[str]:
        return [link["since"] for link in self.stout.ask("status")["links"] if link["name"] == "friend"]


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_network(tmp_path_factory.mktemp("flood")) as network:
        stout, friend, hostile = network.mesh("stout", "friend", "hostile", options=())
        stout.run("config", "set", "runs", "mine")
        # Megabytes of output that the hostile machine may ask for, as its requester.
        ran = hostile.run("run", "stout", "--detach", "--", "sh", "-c", "yes | head -c 8000000")
        task = ran.out.split()[0]
        hostile.run("wait", task)
        stout.run("config", "set", "runs", "ask")
        hostile.end()
        rogue = Rogue(hostile, stout)
        try:
            yield Fleet(network, stout, friend, rogue, b32decode(task.upper() + "======"))
        finally:
            rogue.database.close()


Flood = Callable[["Fleet", "Counted"], Awaitable[None]]


async def pour(link: Counted, messages: list[bytes], *, control: bool = False) -> None:
    """Send the same again and again, as fast as the other side takes it."""
    while True:
        for message in messages:
            await link.send_message(message, control=control)


async def records(fleet: Fleet, link: Counted) -> None:
    """Sound ones, ever newer; above every quota; of the far future; of kinds nobody knows; forged ones are in
    test_link_hostile.
    """
    rogue, sealed = fleet.rogue, fleet.rogue.sealer.seal(b"x" * 900)
    wires = [rogue.sign(LESSON, b"%d" % n, sealed) for n in range(600)]
    wires += [rogue.sign(SESSION, b"%d" % n, sealed) for n in range(600)]
    wires += [
        rogue.sign(LESSON, b"later %d" % n, sealed, (read_clock().wall_ms + (n + 1) * 10**7) << 16) for n in range(300)
    ]
    wires += [rogue.sign(1000 + n, b"", b"unknown") for n in range(300)]
    await pour(link, [MESSAGES.encode(batch) for batch in batches(wires)])


async def presences(fleet: Fleet, link: Counted) -> None:
    """Ever newer, each with other neighbours."""
    while True:
        for n in range(200):
            marks = tuple(link_mark(fleet.rogue.identity.node_id, (b"%d" % (n * 64 + m)).ljust(16)) for m in range(64))  # type: ignore[arg-type]
            body = encode(Presence(b"\0" * 8, 30, "hostile", "h 1", ("192.0.2.1:1",), marks, 0, 1))
            await link.send_message(MESSAGES.encode(RecordBatch((fleet.rogue.sign(PRESENCE, b"", body),))))


async def questions(fleet: Fleet, link: Counted) -> None:
    """Comparisons without end, names of what there is not, and requests for everything."""
    names = tuple(os.urandom(NAME_BYTES) for _ in range(1024))
    leaf = Leaf(0, b"", 1 << 60, b"", names[:16])
    asked = [Digests((b"x" * 16,) * 4), Have(3, names), Want(names), WantKeys((b"k" * 32,) * 16)]
    asked += [Ranges(lane, 0, (), (leaf,), last=True, later=False) for lane in range(4)]
    fresh = [Have(3, tuple(os.urandom(NAME_BYTES) for _ in range(1024))) for _ in range(40)]
    await pour(link, [MESSAGES.encode(message) for message in [*asked, *fresh]])


def offer(fleet: Fleet) -> bytes:
    rogue, now_ms = fleet.rogue, read_clock().wall_ms
    spec = TaskSpec(1, (b"true", b"x" * 20_000), "", None, None, 60)
    body = encode(OfferBody(os.urandom(16), 1, rogue.identity.node_id, rogue.victim, spec, now_ms, now_ms + 60_000))
    return TASK_MESSAGES.encode(Offer(body, rogue.identity.node.sign(Context.OFFER, rogue.identity.mesh, body)))


async def channels(
    fleet: Fleet, link: Counted, request: Callable[[int], tuple[int, bytes]], *, bulk: bool = False
) -> None:
    """Open one after the other, never take anything from one, and close the oldest where no more are allowed."""
    held, number = [], 0
    while True:
        number += 1
        try:
            held.append(await link.open_channel(*request(number), bulk=bulk))
        except Unreachable:
            if held:
                await held.pop(0).aclose("enough")
            else:
                await trio.sleep(0.01)  # The other floods hold all there are.
        await trio.lowlevel.checkpoint()


async def offers(fleet: Fleet, link: Counted) -> None:
    await channels(fleet, link, lambda _: (64, offer(fleet)))


async def cancels(fleet: Fleet, link: Counted) -> None:
    await channels(fleet, link, lambda _: (66, TASK_MESSAGES.encode(Cancel(os.urandom(16), 1))))


async def opens(fleet: Fleet, link: Counted) -> None:
    """Purposes nobody serves, circuits to nowhere, and requests as large as they may be."""
    route = (fleet.rogue.identity.node_id, fleet.rogue.victim, b"n" * 16)
    wanted = [
        (9, bytes(CHANNEL_MESSAGE_BYTES_MAX)),
        (20, CIRCUIT_MESSAGES.encode(CircuitOpen(route, 1, bytes(57)))),
        (64, bytes(CHANNEL_MESSAGE_BYTES_MAX)),
        (67, b""),
    ]
    await channels(fleet, link, lambda number: wanted[number % len(wanted)])


def names_held(fleet: Fleet) -> tuple[bytes, ...]:
    """Of every record there was when the machine's home was taken over."""
    return tuple(
        record_id[:NAME_BYTES] for lane in Category for _, record_id in fleet.rogue.replica.categories.items(lane)
    )[:1024]


async def unread(fleet: Fleet, link: Counted) -> None:
    """Ask for megabytes of output on as many channels as there may be, and for every record, and read nothing."""
    for _ in range(24):
        with suppress(Unreachable):
            await link.open_channel(65, TASK_MESSAGES.encode(Follow(fleet.task, 1, 0)), bulk=True)
    await pour(link, [MESSAGES.encode(Want(names_held(fleet)))])


FLOODS: list[Flood] = [records, presences, questions, offers, cancels, opens, unread]


class Counted:
    """A link that counts what one flood sends on it; floods take turns, since small messages would leave large ones no
    room.
    """

    def __init__(self, link: Link, turn: trio.Lock) -> None:
        self._link = link
        self._turn = turn
        self.sent = 0

    async def send_message(self, data: bytes, *, control: bool = False) -> None:
        async with self._turn:
            await self._link.send_message(data, control=control)
        self.sent += 1

    async def open_channel(self, purpose: int, request: bytes, *, bulk: bool = False) -> Channel:
        channel = await self._link.open_channel(purpose, request, bulk=bulk)
        self.sent += 1
        return channel


async def under(fleet: Fleet, floods: list[Flood], flood_s: float) -> None:
    """Flood for so long, and until each flood sent some, while another machine asks for runs."""

    async with fleet.rogue.link() as link, trio.open_nursery() as nursery:
        nursery.start_soon(strangers, fleet)
        turn = trio.Lock()
        counted = [Counted(link, turn) for _ in floods]
        for flood, lane in zip(floods, counted, strict=True):
            nursery.start_soon(_until_ended, flood, fleet, lane)
        began_s = trio.current_time()
        await trio.to_thread.run_sync(fleet.serve)
        while trio.current_time() < began_s + flood_s or min(lane.sent for lane in counted) < SENT_MIN:
            assert trio.current_time() < began_s + flood_s + 30, [lane.sent for lane in counted]
            await trio.to_thread.run_sync(fleet.serve)
        assert not link.closed.is_set(), link.close_reason
        nursery.cancel_scope.cancel()


async def _until_ended(flood: Flood, fleet: Fleet, link: Counted) -> None:
    with suppress(Unreachable):
        await flood(fleet, link)


async def strangers(fleet: Fleet) -> None:
    """Hold connections without a proof, some silent, some rude, until cancelled."""
    host, _, port = fleet.stout.facts["listen"][0].rpartition(":")
    with ExitStack() as stack:
        for number in range(150):
            stranger = stack.enter_context(socket.create_connection((host, int(port)), 5))
            with suppress(OSError):
                stranger.sendall((b"", b"GET /mesh HTTP/1.1\r\n", b"\x82" * 8000, os.urandom(500))[number % 4])
        await trio.sleep_forever()


def check(fleet: Fleet, before_bytes: int, since: list[str]) -> None:
    grown_bytes = fleet.resident_bytes() - before_bytes
    assert grown_bytes < GROWTH_BYTES_MAX, f"{grown_bytes >> 20} MB more"
    assert fleet.since() == since, "another machine's link went down"


def test_a_member_that_floods_costs_bounded_memory_and_others_are_served(fleet: Fleet) -> None:
    """Everything at once over one link as fast as it is taken, with strangers at the door."""
    before_bytes, since = fleet.resident_bytes(), fleet.since()
    trio.run(under, fleet, FLOODS, FLOOD_S)
    check(fleet, before_bytes, since)
