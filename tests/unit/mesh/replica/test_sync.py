"""Record sync over one link: stores get in sync whatever each side lacks, and a broken or silent peer harms
no others.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
import trio
import trio.testing

from mesh.base.errors import OurFault
from mesh.link import mux
from mesh.link.link import Link
from mesh.link.messages import MESSAGES, NAME_BYTES, Digests, Have, Ranges, RecordBatch, Want
from mesh.overlay import overlay as topology
from mesh.records.kinds import LESSON, Category
from mesh.replica import gossip
from mesh.replica import sync as room
from mesh.replica.reconcile import CATEGORIES, batches
from mesh.replica.replica import Replica
from mesh.replica.sync import FORGED_MAX, PeerSync
from tests.support.fakes.links import open_links
from tests.support.fakes.overlays import Machine, founder, open_machine, open_two, until

PURPOSES = range(64, 72)


def names(replica: Replica, category: Category) -> list[bytes]:
    """The names of the records of a category that are offered now."""
    return [record_id[:NAME_BYTES] for _, record_id in replica.categories.items(category)]


def exchange_of(link: Link, machine: Machine, **more: Any) -> PeerSync:
    machine.keyring.is_whole = lambda commitment: True
    return PeerSync(link, machine.overlay._sync, **more)


async def publish(machine: Machine, count: int, size: int = 2000, *, mark: bytes = b"") -> None:
    for number in range(count):
        await machine.replica.publish(
            LESSON, mark.ljust(8, b".") + number.to_bytes(8, "big"), machine.sealer.seal(bytes([number % 251]) * size)
        )


async def test_stores_that_both_lack_much_get_in_sync(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Each side has more for the other than the window and the queue together hold, and both send at once."""
    monkeypatch.setattr(mux, "STREAM_QUEUE_BYTES_MAX", 70_000)
    async with open_two(tmp_path) as (one, other):
        one.cut()
        other.cut()
        await until(lambda: not one.overlay.links and not other.overlay.links)
        await publish(one, 200)
        await publish(other, 200)
        one.cut_off = other.cut_off = False
        # On a busy machine, the pause before the next dial has grown long by now.
        await one.overlay.connect([other.address], other.id)
        await until(lambda: len(one.replica.entries(LESSON)) == len(other.replica.entries(LESSON)) == 400)
        await until(lambda: names(one.replica, Category.HIVE) == names(other.replica, Category.HIVE))


async def test_after_every_reset_news_arrive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Twenty losses of the link, something new on either side during each."""
    monkeypatch.setattr(topology, "ACCEPTED_MAX", 1000)
    async with open_two(tmp_path) as (one, other):
        for round_number in range(20):
            one.cut()
            other.cut()
            await until(lambda: not one.overlay.links and not other.overlay.links)
            at = (one, other)[round_number % 2]
            await publish(at, 1, mark=b"%d" % round_number)
            one.cut_off = other.cut_off = False
            await one.overlay.connect([other.address], other.id)
            await until(
                lambda count=round_number + 1: (
                    len(one.replica.entries(LESSON)) == len(other.replica.entries(LESSON)) == count
                )
            )
            assert len(one.overlay.links) == len(other.overlay.links) == 1


@asynccontextmanager
async def exchanging(tmp_path: Path) -> AsyncIterator[tuple[PeerSync, Link, Replica]]:
    """One real exchange over a real link whose other end the test plays."""
    async with (
        open_machine(tmp_path / "one", founder()) as machine,
        open_links() as (near, far),
        trio.open_nursery() as nursery,
    ):
        exchange = exchange_of(near, machine)
        nursery.start_soon(exchange.run)
        yield exchange, far, machine.replica
        nursery.cancel_scope.cancel()


async def heard(far: Link, kind: type) -> object:
    """The next message of one kind from the exchange."""
    with trio.fail_after(30):
        async for data in far.messages:
            message = MESSAGES.decode_untrusted(data, bytes_max=70_000)
            if isinstance(message, kind):
                return message
    raise AssertionError("the link ended")


async def test_sync_begins_with_digests_and_is_settled_once_control_records_match(tmp_path: Path):
    async with exchanging(tmp_path) as (exchange, far, _):
        digests = await heard(far, Digests)
        assert isinstance(digests, Digests)
        assert len(digests.lanes) == len(CATEGORIES)
        assert not exchange.settled.is_set()
        await far.send_message(MESSAGES.encode(digests))
        with trio.fail_after(30):
            await exchange.settled.wait()


async def test_requested_records_are_sent_once_if_present(tmp_path: Path):
    async with exchanging(tmp_path) as (_, far, replica):
        held = names(replica, Category.CONTROL)
        await far.send_message(MESSAGES.encode(Want((*held, *held, bytes(NAME_BYTES)))))
        seen: list[bytes] = []
        while not seen:  # What it says of itself comes as a record too.
            records = await heard(far, RecordBatch)
            assert isinstance(records, RecordBatch)
            seen = room.control_only(records.records)
        assert len(seen) == len(held)


async def test_a_peer_that_never_answers_does_not_keep_channels_closed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(room, "SETTLE_S", 0.1)
    async with exchanging(tmp_path) as (exchange, far, _):
        await far.send_message(MESSAGES.encode(Have(0, (bytes(NAME_BYTES),))))
        with trio.fail_after(30):
            await exchange.settled.wait()


async def test_a_malformed_message_ends_the_link_with_a_reason(tmp_path: Path):
    for garbage in (b"", b"\xff" * 500, MESSAGES.encode(Want(()))[:-1] + b"\x61"):
        async with (
            open_machine(tmp_path / garbage.hex()[:20].ljust(1, "e"), founder()) as machine,
            open_links() as (near, far),
        ):
            await far.send_message(garbage)
            with trio.fail_after(30):
                await exchange_of(near, machine).run()
            await until(far.closed.is_set)
            assert "malformed" in far.close_reason


async def test_a_message_of_a_later_version_is_passed_over(tmp_path: Path):
    async with exchanging(tmp_path) as (_, far, replica):
        await far.send_message(b"\x82\x18\x63\x80")
        await far.send_message(MESSAGES.encode(Want(tuple(names(replica, Category.CONTROL)))))
        assert await heard(far, RecordBatch)


async def test_forged_records_are_not_stored_and_many_end_the_link(tmp_path: Path):
    async with open_machine(tmp_path / "two", founder()) as stranger:
        await publish(stranger, FORGED_MAX + 2, 100)
        own = stranger.replica.categories.wires(
            [name for category in CATEGORIES for name in names(stranger.replica, category)]
        )
    flipped = [wire[:-1] + bytes([wire[-1] ^ 1]) for wire in own]
    async with exchanging(tmp_path) as (_, far, replica):
        before = {category: names(replica, category) for category in CATEGORIES}
        for batch in batches([*own, *[b"\x00" * 40] * (FORGED_MAX + 1), *flipped]):
            await far.send_message(MESSAGES.encode(batch))
        await until(far.closed.is_set)
        assert "false signatures" in far.close_reason
        after = {category: names(replica, category) for category in CATEGORIES}
        assert {category: after[category] for category in CATEGORIES if category is not Category.PRESENCE} == {
            category: before[category] for category in CATEGORIES if category is not Category.PRESENCE
        }


async def test_waiting_for_a_sync_ends_with_its_link(tmp_path: Path):
    """A channel requested before the stores are in sync, on a link that is lost meanwhile, fails instead of hanging."""
    async with open_machine(tmp_path / "one", founder()) as machine, open_links() as (near, far):
        exchange = exchange_of(near, machine)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(exchange.run)
            await trio.testing.wait_all_tasks_blocked(0.01)
            assert not exchange.settled.is_set()
            far.close_nowait("enough")
            with trio.fail_after(30):
                await exchange.settled.wait()


async def test_records_the_disk_refuses_are_asked_for_again_and_the_link_stays(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(gossip, "RETRY_S", 0.05)

    async def full(*_: object) -> object:
        raise OurFault("the disk is full")

    async with open_machine(tmp_path / "two", founder()) as author:
        await publish(author, 1)
        (wanted,) = names(author.replica, Category.HIVE)
        wires = author.replica.categories.wires([wanted])
    async with exchanging(tmp_path) as (exchange, far, replica):
        monkeypatch.setattr(replica, "take_untrusted", full)
        for _ in range(2):
            await far.send_message(MESSAGES.encode(Have(Category.HIVE.value, (wanted,))))
            assert await heard(far, Want) == Want((wanted,))
            await far.send_message(MESSAGES.encode(RecordBatch(tuple(wires))))
            await until(lambda: not exchange._shared.wants)
        assert not far.closed.is_set()


async def test_requested_records_that_never_arrived_are_requested_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """A record that was superseded on its way is never sent; it must not take a place of what is waited
    for, for ever.
    """
    monkeypatch.setattr(gossip, "RETRY_S", 0.05)
    async with exchanging(tmp_path) as (exchange, far, _replica):
        for _ in range(3):
            await far.send_message(MESSAGES.encode(Have(Category.HIVE.value, (b"\x07" * NAME_BYTES,))))
            assert await heard(far, Want) == Want((b"\x07" * NAME_BYTES,))
            await until(lambda: not exchange._shared.wants)


async def test_digests_that_follow_fast_are_answered_one_by_one_and_slowly(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """Comparing costs a peer who asks for it all the time more than it costs here."""
    monkeypatch.setattr(room, "DIGESTS_S_MIN", 0.2)
    async with exchanging(tmp_path) as (_, far, _replica):
        begun = trio.current_time()
        for _ in range(3):
            await far.send_message(MESSAGES.encode(Digests((bytes(16),))))
        for _ in range(3):
            ranges = await heard(far, Ranges)
            assert isinstance(ranges, Ranges)
            assert ranges.lane == 0
        assert trio.current_time() - begun >= 0.39


async def test_a_reduced_link_syncs_control_records_only(tmp_path: Path):
    async with (
        open_machine(tmp_path / "two", founder()) as author,
        open_machine(tmp_path / "one", founder()) as machine,
        open_links() as (near, far),
    ):
        await publish(author, 1)
        await publish(machine, 1)
        (foreign,), (own,) = names(author.replica, Category.HIVE), names(machine.replica, Category.HIVE)
        exchange = exchange_of(near, machine, reduced=lambda: "its certificate has expired")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(exchange.run)
            await far.send_message(MESSAGES.encode(Have(Category.HIVE.value, (foreign,))))
            await far.send_message(MESSAGES.encode(Want((own,))))
            await far.send_message(MESSAGES.encode(Digests((bytes(16),) * len(CATEGORIES))))
            seen: list[object] = []
            with trio.fail_after(30):
                async for data in far.messages:
                    seen.append(MESSAGES.decode_untrusted(data, bytes_max=70_000))
                    if isinstance(seen[-1], Ranges):
                        break
            assert not any(isinstance(message, (Want, RecordBatch)) for message in seen)
            assert {message.lane for message in seen if isinstance(message, Ranges)} == {Category.CONTROL.value}
            nursery.cancel_scope.cancel()


async def test_a_large_record_is_named_first_and_comes_once(tmp_path: Path):
    """At most 1.2 copies of what is larger than 512 bytes: it is asked of one link only."""
    async with (
        open_machine(tmp_path / "one", founder()) as machine,
        open_links() as (near, far),
        open_links() as (near2, far2),
        trio.open_nursery() as nursery,
    ):
        async with open_machine(tmp_path / "two", founder()) as author:
            await publish(author, 1)
            (wanted,) = names(author.replica, Category.HIVE)
        exchange = exchange_of(near, machine)
        second = PeerSync(near2, exchange._shared)
        for task in (exchange.run, second.run):
            nursery.start_soon(task)
        await far.send_message(MESSAGES.encode(Have(Category.HIVE.value, (wanted,))))
        assert await heard(far, Want) == Want((wanted,))
        await far2.send_message(MESSAGES.encode(Have(Category.HIVE.value, (wanted,))))
        # The first says nothing for a second: now the other is asked.
        assert await heard(far2, Want) == Want((wanted,))
        await machine.replica.publish(LESSON, b"large", machine.sealer.seal(bytes(2000)))
        for link in (far, far2):
            have = await heard(link, Have)
            assert isinstance(have, Have)
            assert have.names == tuple(names(machine.replica, Category.HIVE))
        nursery.cancel_scope.cancel()


async def test_a_peer_that_reads_nothing_is_still_read_from(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Requests beyond the bound are dropped; records go on to be taken."""
    monkeypatch.setattr(mux, "STREAM_QUEUE_BYTES_MAX", 70_000)
    async with (
        open_machine(tmp_path / "one", founder()) as machine,
        open_links() as (near, far),
        trio.open_nursery() as nursery,
    ):
        await publish(machine, 200)
        nursery.start_soon(exchange_of(near, machine).run)
        wanted = names(machine.replica, Category.HIVE)
        news = b"\x00" * 40
        with trio.fail_after(30):
            for _ in range(room.DUE_MAX + 20):
                await far.send_message(MESSAGES.encode(Want(tuple(wanted))))
            for _ in range(FORGED_MAX + 1):
                await far.send_message(MESSAGES.encode(RecordBatch((news,))))
            await near.closed.wait()
        assert "false signatures" in near.close_reason
        nursery.cancel_scope.cancel()


async def test_others_get_their_turn_between_any_two_messages_of_a_peer(tmp_path: Path):
    """Otherwise a peer that keeps a link full would block all other links of this node."""
    waiting = 40
    asked = MESSAGES.encode(Have(Category.HIVE.value, tuple(bytes([n]) * NAME_BYTES for n in range(64))))

    put, full = trio.open_memory_channel[bytes](waiting)
    with put:
        for _ in range(waiting):
            put.send_nowait(asked)
    async with open_machine(tmp_path / "one", founder()) as machine, open_links() as (near, far):
        link = SimpleNamespace(
            messages=full,
            initiator=False,
            peer=far.peer,
            session=near.session,
            send_message=near.send_message,
            send_message_nowait=near.send_message_nowait,
        )
        exchange = exchange_of(cast("Link", link), machine)
        turns = 0

        async def other() -> None:
            nonlocal turns
            while True:
                await trio.lowlevel.checkpoint()
                turns += 1

        async with trio.open_nursery() as nursery:
            nursery.start_soon(other)
            await exchange.run()
            nursery.cancel_scope.cancel()
        assert turns >= waiting
