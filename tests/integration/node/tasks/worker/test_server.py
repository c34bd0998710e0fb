"""The worker's server and misbehaving peers: forged, relayed, stale and swapped offers, invalid data, limits."""

from __future__ import annotations

import dataclasses
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from mesh.base.clock import Now, read_clock
from mesh.base.codec import encode
from mesh.base.crypto import Context
from mesh.base.errors import PeerFault, Unreachable
from mesh.base.names import NodeId, TaskId
from mesh.base.ports import Channel
from node.base.config.policy_rules import person_text, read_line
from node.base.config.run_settings import RunSettings
from node.base.messages.tasks import (
    STATES,
    TASK_MESSAGES,
    Answer,
    Answered,
    Cancel,
    Follow,
    Hop,
    Offer,
    OfferBody,
    TaskReport,
    TaskSpec,
    TaskUnknown,
)
from node.base.messages.transfer import PackChunk, PackEnd, WantPack
from node.base.peers.purposes import PURPOSE_ANSWER, PURPOSE_CANCEL, PURPOSE_FOLLOW, PURPOSE_OFFER
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.service import Tasks
from node.tasks.state.approval_request import OPEN_ASKS_MAX
from node.tasks.state.task import WORKED, Key, Task
from node.tasks.worker.capacity import KEPT_MAX, LEFT_BYTES_MAX, WAITING_MAX
from node.tasks.worker.server import NEVER_MAX, NEVER_MS, TREES_OF_OTHERS_MAX, read_offer_untrusted
from tests.support.fakes.channels import TASK_PURPOSES
from tests.support.fakes.machines import MESH, Fleet, Machine

DEADLINE_S = 60


class Rogue:
    """A member's machine that speaks the protocol by hand."""

    def __init__(self, laptop: Machine, mini: Machine, works: Tasks) -> None:
        self.laptop, self.mini, self.works = laptop, mini, works
        self.channels = laptop.fleet.network.join(laptop.node)

    def body(self, **change: object) -> OfferBody:
        now_ms = read_clock().wall_ms
        spec = TaskSpec(1, (b"true",), "", None, None, 60)
        body = OfferBody(b"t" * 16, 1, self.laptop.node, self.mini.node, spec, now_ms, now_ms + 60_000)
        return dataclasses.replace(body, **change)  # type: ignore[arg-type]

    def signed(self, body: OfferBody, *, context: Context = Context.OFFER, mesh: bytes = MESH) -> Offer:
        data = encode(body)
        return Offer(data, self.laptop.key.sign(context, mesh, data))

    async def open(self, purpose: int, request: bytes) -> Channel:
        return await self.channels.open_channel(self.mini.node, purpose, request)

    async def open_wanted(self, offer: Offer) -> Channel:
        """Offer until the tree is wanted; an earlier offer of it may still be on its way out."""
        while True:
            channel = await self.open(PURPOSE_OFFER.number, TASK_MESSAGES.encode(offer))
            try:
                assert await channel.receive() == TASK_MESSAGES.encode(WantPack())
            except Unreachable:
                await trio.sleep(0.005)
            else:
                return channel

    async def ask(self, purpose: int, message: object) -> object:
        """Send one message and read one reply; the reason of a fault where the channel was closed with one."""
        channel = await self.open(purpose, message if isinstance(message, bytes) else TASK_MESSAGES.encode(message))  # type: ignore[arg-type]
        try:
            data = await channel.receive()
        except Unreachable as closed:
            return closed.message
        finally:
            await channel.aclose()
        return data and TASK_MESSAGES.decode_untrusted(data, bytes_max=60_000)

    async def offer(self, **change: object) -> tuple[str, str]:
        reply = await self.ask(PURPOSE_OFFER.number, self.signed(self.body(**change)))
        assert isinstance(reply, TaskReport), reply
        return STATES[reply.state], reply.reason

    async def begun(self) -> Task:
        """Offer until it is taken up."""
        while True:
            reply = await self.ask(PURPOSE_OFFER.number, self.signed(self.body()))
            if isinstance(reply, TaskReport):
                return self.works.listed()[0]
            await trio.sleep(0.005)

    def nothing_ran(self) -> bool:
        return self.works.listed(all_=True) == [] and not any((self.mini.folder / "tasks").iterdir())


@asynccontextmanager
async def rogue(tmp_path: Path, **settings: object) -> AsyncIterator[Rogue]:
    fleet = Fleet(tmp_path)
    laptop = fleet.machine("laptop")
    mini = fleet.machine("mini", settings=RunSettings(**{"runs": "mine", **settings}))  # type: ignore[arg-type]
    with trio.fail_after(DEADLINE_S):
        async with mini.up() as works:
            await trio.sleep(0.002)
            yield Rogue(laptop, mini, works)


async def test_forged_relayed_and_misdirected_offers_end_their_channel(tmp_path: Path):
    """Wrong signer, requester, worker, mesh or purpose of the signature, or bytes changed after signing."""
    async with rogue(tmp_path) as r:
        valid = r.signed(r.body())
        bad = [
            Offer(valid.body, bytes(64)),
            Offer(valid.body[:-1] + bytes([valid.body[-1] ^ 1]), valid.signature),
            r.signed(r.body(), context=Context.ANSWER),
            r.signed(r.body(), mesh=b"another-mesh-id!"),
            r.signed(r.body(requester=b"x" * 16)),
            r.signed(r.body(worker=b"x" * 16)),
            r.signed(r.body(spec=TaskSpec(1, (), "", None, None, 60))),
            r.signed(r.body(spec=TaskSpec(1, (b"",), "", None, None, 60))),
            r.signed(r.body(spec=TaskSpec(1, (b"a\0b",), "", None, None, 60))),
            r.signed(r.body(spec=TaskSpec(1, (b"x" * 25_000, b"y" * 25_000), "", None, None, 60))),
            r.signed(r.body(spec=TaskSpec(1, (b"true",), "", None, "../" * 14, 60))),
        ]
        for offer in bad:
            assert isinstance(await r.ask(PURPOSE_OFFER.number, offer), str)
        assert r.nothing_ran()
        other = r.laptop.fleet.machine("other")
        relay = r.laptop.fleet.network.join(other.node)
        channel = await relay.open_channel(r.mini.node, PURPOSE_OFFER.number, TASK_MESSAGES.encode(valid))
        with pytest.raises(Unreachable):
            await channel.receive()
        assert r.nothing_ran()


async def test_invalid_and_unexpected_messages_end_only_their_channel(tmp_path: Path):
    async with rogue(tmp_path) as r:
        for purpose in TASK_PURPOSES:
            for request in (b"", b"\xff" * 50, b"\x81\x18\x46", TASK_MESSAGES.encode(WantPack()), b"\x81\x18\x7f"):
                assert isinstance(await r.ask(purpose, request), str)
        assert (
            await r.ask(PURPOSE_FOLLOW.number, TASK_MESSAGES.encode(Cancel(b"t" * 16, 1)))
            == "the first message does not fit the channel's purpose"
        )
        assert (await r.offer())[0] in ("starting", "running", "done")
        assert len(r.works.listed()) == 1


async def test_stale_and_invalid_times_are_refused(tmp_path: Path):
    async with rogue(tmp_path) as r:
        now_ms = read_clock().wall_ms
        assert await r.offer(issued_ms=now_ms - 700_000, accept_until_ms=now_ms - 100_000) == ("refused", "expired")
        assert await r.offer(accept_until_ms=now_ms + 700_000) == ("refused", "clock")
        assert await r.offer(issued_ms=now_ms + 700_000, accept_until_ms=now_ms + 800_000) == ("refused", "clock")
        assert await r.offer(issued_ms=now_ms - 120_000) == ("lost", "restarted")
        assert r.nothing_ran()


async def test_the_same_attempt_with_another_command_is_refused(tmp_path: Path):
    async with rogue(tmp_path) as r:
        assert (await r.offer())[0] in ("starting", "running", "done")
        await r.works.wait_final(r.works.listed()[0].key)
        assert await r.offer(spec=TaskSpec(1, (b"false",), "", None, None, 60)) == ("refused", "other_spec")
        assert await r.offer() == ("done", "")
        assert [task.state for task in r.works.listed()] == ["done"]


async def test_a_task_cancelled_before_its_offer_never_starts(tmp_path: Path):
    """A cancel may overtake the offer."""
    async with rogue(tmp_path) as r:
        for _ in range(2):
            reply = await r.ask(PURPOSE_CANCEL.number, Cancel(b"t" * 16, 1))
            assert isinstance(reply, TaskReport)
            assert STATES[reply.state] == "cancelled"
        assert await r.offer() == ("cancelled", "cancelled")
        assert (await r.offer(attempt=2))[0] in ("starting", "running", "done"), "another attempt is another thing"


async def test_a_task_cancelled_while_its_offer_is_checked_never_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    async with rogue(tmp_path) as r:

        async def cancel_meanwhile(*_: object) -> None:
            reply = await r.ask(PURPOSE_CANCEL.number, Cancel(b"t" * 16, 1))
            assert isinstance(reply, TaskReport)
            assert STATES[reply.state] == "cancelled"

        monkeypatch.setattr("node.tasks.worker.server.check_agent", cancel_meanwhile)
        assert await r.offer() == ("cancelled", "cancelled")
        assert r.nothing_ran()


async def test_cancels_without_an_offer_are_limited_forgotten_and_not_listed(tmp_path: Path):
    async with rogue(tmp_path) as r:

        async def cancel(number: int) -> object:
            return await r.ask(PURPOSE_CANCEL.number, Cancel(number.to_bytes(16, "big"), 1))

        for number in range(NEVER_MAX):
            assert isinstance(await cancel(number), TaskReport)
        assert isinstance(await cancel(NEVER_MAX), str)
        assert r.works.listed(all_=True) == []
        assert r.works.context.store.find("aaaaaaaa") == []
        kept = r.works.context.store.count(WORKED, r.laptop.node)
        assert kept == NEVER_MAX
        r.mini.clock = lambda: Now(read_clock().wall_ms + NEVER_MS + 60_000, read_clock().steady_s)
        assert isinstance(await cancel(NEVER_MAX), TaskReport)
        assert r.works.context.store.count(WORKED, r.laptop.node) == 1


@pytest.mark.parametrize(("owner", "runs", "reason"), [("somebody", "mine", "other_person"), ("me", "off", "policy")])
async def test_a_cancel_from_a_machine_that_may_run_nothing_is_not_recorded(
    tmp_path: Path, owner: str, runs: str, reason: str
):
    async with rogue(tmp_path, runs=runs) as r:
        other = Rogue(r.laptop.fleet.machine("other", owner), r.mini, r.works)
        reply = await other.ask(PURPOSE_CANCEL.number, Cancel(b"t" * 16, 1))
        assert isinstance(reply, TaskReport)
        assert (STATES[reply.state], reply.reason) == ("refused", reason)
        assert r.works.context.store.count(WORKED, other.laptop.node) == 0


async def test_an_unknown_task_is_reported_as_unknown(tmp_path: Path):
    async with rogue(tmp_path) as r:
        assert await r.ask(PURPOSE_FOLLOW.number, Follow(b"x" * 16, 1, 0)) == TaskUnknown(b"x" * 16, 1)
        reply = await r.ask(PURPOSE_ANSWER.number, Answer(b"x", bytes(64)))
        assert reply == Answered(False, "signature", "the answer is not signed by the machine that sent it")
        signed = b"garbage"
        assert isinstance(
            await r.ask(PURPOSE_ANSWER.number, Answer(signed, r.laptop.key.sign(Context.ANSWER, MESH, signed))), str
        )


async def test_the_tasks_of_one_requester_are_limited(tmp_path: Path):
    async with rogue(tmp_path) as r:
        spec = TaskSpec(1, (b"true",), "", None, None, 60)
        waiting = [
            Task(
                Key(WORKED, r.laptop.node, TaskId(n.to_bytes(16, "big")), 1),
                r.mini.node,
                spec,
                "asking",
                n,
                request=n.to_bytes(16, "big"),
                until_ms=1 << 46,
                hops=(Hop(2, n),),
            )
            for n in range(1, WAITING_MAX + 1)
        ]
        store = r.works.context.store
        await store.put(*waiting)
        assert await r.offer() == ("refused", "queue_full")
        store.database.write_now(lambda c: c.execute("UPDATE task SET state = 'refused', final = 1"))
        assert (await r.offer())[0] in ("starting", "running", "done")

        def fill(connection) -> None:
            names = ", ".join(row[1] for row in connection.execute("PRAGMA table_info(task)") if row[1] != "task")
            connection.execute(
                "WITH RECURSIVE copy(number) AS (SELECT 1 UNION ALL SELECT number + 1 FROM copy WHERE number < ?)"
                f" INSERT INTO task (task, {names}) SELECT randomblob(16), {names} FROM task, copy WHERE task = ?",
                (KEPT_MAX - WAITING_MAX - 2, waiting[0].key.task),
            )

        store.database.write_now(fill)
        assert (await r.offer(task=b"u" * 16))[0] != "refused"
        assert await r.offer(task=b"v" * 16) == ("refused", "ledger_full")


async def test_simultaneous_requests_for_approval_are_limited_too(tmp_path: Path):
    """One requester can have a limited number of open requests, however it sends them."""
    async with rogue(tmp_path, runs="ask") as r:
        found = []

        async def ask(number: int) -> None:
            found.append(await r.offer(task=bytes([number]) * 16))

        async with trio.open_nursery() as nursery:
            for number in range(3 * OPEN_ASKS_MAX):
                nursery.start_soon(ask, number)
        assert found.count(("asking", "")) == OPEN_ASKS_MAX
        assert found.count(("refused", "asks_full")) == 2 * OPEN_ASKS_MAX
        assert len(list((r.mini.folder / "tasks").iterdir())) == OPEN_ASKS_MAX


async def test_channels_are_limited_and_released(tmp_path: Path):
    async with rogue(tmp_path) as r:
        await r.offer(spec=TaskSpec(1, (b"sleep", b"300"), "", None, None, 60))
        follow = TASK_MESSAGES.encode(Follow(b"t" * 16, 1, 0))
        talks = []
        for _ in range(PURPOSE_FOLLOW.at_once):
            talks.append(await r.open(PURPOSE_FOLLOW.number, follow))
            assert await talks[-1].receive() is not None
        assert await r.ask(PURPOSE_FOLLOW.number, Follow(b"t" * 16, 1, 0)) == "busy"
        r.laptop.fleet.network.cut(r.laptop.node, r.mini.node)
        r.laptop.fleet.network.mend(r.laptop.node, r.mini.node)
        await r.works.cancel(r.works.listed()[0].key)
        await r.works.wait_final(r.works.listed()[0].key)
        reply = await r.ask(PURPOSE_FOLLOW.number, Follow(b"t" * 16, 1, 0))
        assert isinstance(reply, TaskReport)


async def test_an_interrupted_pack_leaves_nothing_and_can_be_sent_again(tmp_path: Path):
    async with rogue(tmp_path) as r:
        offer = r.signed(r.body(spec=TaskSpec(1, (b"true",), "", None, "ab" * 20, 60)))
        for ending in ("close", "end", "garbage", "cut"):
            channel = await r.open_wanted(offer)
            await channel.send(TASK_MESSAGES.encode(PackChunk(b"x" * 10)))
            if ending == "close":
                await channel.aclose()
            elif ending == "end":
                await channel.send(TASK_MESSAGES.encode(PackEnd()))
                report = TASK_MESSAGES.decode_untrusted(await channel.receive() or b"", bytes_max=60_000)
                assert isinstance(report, TaskReport)
                assert (STATES[report.state], report.reason) == ("refused", "bad_tree")
            elif ending == "garbage":
                await channel.send(b"garbage")
                report = TASK_MESSAGES.decode_untrusted(await channel.receive() or b"", bytes_max=60_000)
                assert isinstance(report, TaskReport)
                assert (STATES[report.state], report.reason) == ("refused", "malformed")
            else:
                r.laptop.fleet.network.cut(r.laptop.node, r.mini.node)
                r.laptop.fleet.network.mend(r.laptop.node, r.mini.node)
            while not r.nothing_ran():  # noqa: ASYNC110 - the folder's removal wakes nobody
                await trio.sleep(0.005)


async def test_simultaneous_trees_do_not_fill_the_disk(tmp_path: Path):
    """Each transfer found enough space when it began."""
    async with rogue(tmp_path) as r:
        channel = await r.open_wanted(r.signed(r.body(spec=TaskSpec(1, (b"true",), "", None, "ab" * 20, 60))))
        r.mini.free_bytes = 10**6
        await channel.send(TASK_MESSAGES.encode(PackChunk(b"PACK")))
        report = TASK_MESSAGES.decode_untrusted(await channel.receive() or b"", bytes_max=60_000)
        assert isinstance(report, TaskReport)
        assert (STATES[report.state], report.reason) == ("refused", "disk_full")
        assert r.nothing_ran()


@asynccontextmanager
async def two_requesters(tmp_path: Path) -> AsyncIterator[tuple[Rogue, Rogue]]:
    """Another user's machine that a policy line allows, and one of the owner."""
    fleet = Fleet(tmp_path)
    laptop, strange = fleet.machine("laptop"), fleet.machine("strange", "somebody")
    line = read_line(f"allow owner={person_text('somebody', strange.owner)}")
    mini = fleet.machine("mini", settings=RunSettings(runs="mine", policy=(line,)))
    mini.sandbox = Sandbox(program="/nowhere/bwrap")
    with trio.fail_after(DEADLINE_S):
        async with mini.up() as works:
            while not works.context.probe.found.works:  # noqa: ASYNC110 - what was found wakes nobody
                await trio.sleep(0.002)
            yield Rogue(strange, mini, works), Rogue(laptop, mini, works)


async def test_trees_of_other_users_wait_for_each_other_and_delay_nobody_else(tmp_path: Path):
    """Unpacking another user's pack may take GiB of memory."""
    spec = TaskSpec(1, (b"true",), "", None, "ab" * 20, 60)
    async with two_requesters(tmp_path) as (others, own):
        offers = [others.signed(others.body(spec=spec, task=bytes([n]) * 16)) for n in range(TREES_OF_OTHERS_MAX + 1)]
        first, *_ = [await others.open_wanted(offer) for offer in offers[:-1]]
        last = await others.open(PURPOSE_OFFER.number, TASK_MESSAGES.encode(offers[-1]))
        await own.open_wanted(own.signed(own.body(spec=spec)))
        assert len(list((own.mini.folder / "tasks").iterdir())) == TREES_OF_OTHERS_MAX + 1
        await first.aclose()
        assert await last.receive() == TASK_MESSAGES.encode(WantPack())


async def test_results_that_another_user_never_fetches_do_not_fill_the_disk(tmp_path: Path):
    """A result is kept for months."""
    async with two_requesters(tmp_path) as (others, own):
        for one, is_full in ((others, True), (own, False)):
            key = Key(WORKED, one.laptop.node, TaskId(b"o" * 16), 1)
            old = Task(
                key,
                own.mini.node,
                one.body().spec,
                "done",
                1,
                output_bytes=1,
                result_bytes=LEFT_BYTES_MAX - 1,
                hops=(Hop(2, 1),),
            )
            await own.works.context.store.put(old)
            assert (await one.offer(task=one.laptop.node) == ("refused", "ledger_full")) is is_full


async def test_a_task_id_is_received_once_at_a_time_for_each_requester(tmp_path: Path):
    """The same task id from another requester does not affect the task that is being received."""
    async with rogue(tmp_path) as r:
        spec = TaskSpec(1, (b"true",), "", None, "ab" * 20, 60)
        mine = await r.open(PURPOSE_OFFER.number, TASK_MESSAGES.encode(r.signed(r.body(spec=spec))))
        assert await mine.receive() == TASK_MESSAGES.encode(WantPack())
        other = Rogue(r.laptop.fleet.machine("other"), r.mini, r.works)
        assert isinstance(await other.ask(PURPOSE_OFFER.number, other.signed(other.body())), str)
        await mine.aclose()
        while not r.nothing_ran():  # noqa: ASYNC110 - the folder's removal wakes nobody
            await trio.sleep(0.005)
        await r.works.wait_final((await other.begun()).key)
        assert await r.offer() == ("refused", "id_taken")


async def test_a_worker_with_a_clock_far_ahead_refuses_with_a_reason(tmp_path: Path):
    async with rogue(tmp_path) as r:
        r.mini.clock = lambda: Now(read_clock().wall_ms + 3_600_000, read_clock().steady_s)
        assert await r.offer() == ("refused", "expired")


def test_an_offer_is_read_only_from_its_requester(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    body = encode(OfferBody(b"t" * 16, 1, laptop.node, mini.node, TaskSpec(1, (b"x",), "", None, None, 60), 1, 2))
    offer = Offer(body, laptop.key.sign(Context.OFFER, MESH, body))
    assert read_offer_untrusted(offer, MESH, laptop.node, laptop.key.public, mini.node).task == b"t" * 16
    for peer, key, me in (
        (mini.node, laptop.key, mini.node),
        (laptop.node, mini.key, mini.node),
        (laptop.node, laptop.key, laptop.node),
    ):
        with pytest.raises(PeerFault):
            read_offer_untrusted(offer, MESH, NodeId(peer), key.public, NodeId(me))


@pytest.mark.parametrize("path", [b"../out", b"/etc/new", b"a/.GIT/hooks", b""])
def test_an_offer_with_an_empty_folder_that_no_tree_may_have_is_refused(tmp_path: Path, path: bytes):
    fleet = Fleet(tmp_path)
    laptop = fleet.machine("laptop")
    mini = fleet.machine("mini")
    spec = TaskSpec(1, (b"x",), "", None, "ab" * 20, 60, empty_folders=b"fine\0" + path + b"\0")
    body = encode(OfferBody(b"t" * 16, 1, laptop.node, mini.node, spec, 1, 2))
    offer = Offer(body, laptop.key.sign(Context.OFFER, MESH, body))
    with pytest.raises(PeerFault, match="forbidden name"):
        read_offer_untrusted(offer, MESH, laptop.node, laptop.key.public, mini.node)
