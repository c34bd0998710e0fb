"""After a gap, a request takes effect only if its sender still waits for it."""

from __future__ import annotations

import pytest
import trio
import trio.testing

from mesh.base.clock import Now
from mesh.link.keepalive import SILENT_S
from mesh.link.lease import Lease
from tests.support.fakes.memory_overlay import arrived, pipes, sessions, start_links
from tests.support.fakes.meshes import NOW, Mesh


@pytest.mark.parametrize("has_given_up", [False, True])
async def test_a_late_request_waits_for_proof_and_is_dropped_if_its_sender_has_given_up(mock_clock, has_given_up):
    mesh, ends, clock = Mesh(), pipes(), [NOW]
    async with trio.open_nursery() as nursery:
        sender, receiver = await start_links(
            nursery, ends, sessions(mesh, mesh.machine(), mesh.founder), lambda: clock[0]
        )
        terminal = await sender.open_channel(1, b"terminal")
        terminal.keep()
        assert len(await arrived(receiver.incoming)) == 1

        ends[0].flowing = trio.Event()
        clock[0] = Now(NOW.wall_ms, NOW.steady_s + SILENT_S + 1)
        await sender.open_channel(2, b"run this")
        assert not await arrived(receiver.incoming)

        if has_given_up:
            sender.give_up("silent")
        ends[0].flowing.set()
        requests = [one.request for one in await arrived(receiver.incoming)]
        assert requests == ([] if has_given_up else [b"run this"])
        assert terminal.is_kept
        nursery.cancel_scope.cancel()


def test_only_the_answer_to_its_ping_renews_a_lease_and_from_the_time_of_that_ping():
    lease = Lease(0)
    lease.pinged(2, 100)
    lease.pinged(3, 101)
    lease.ponged(1)
    assert not lease.holds(102)
    lease.ponged(2)
    assert lease.holds(102)
    assert not lease.holds(100 + SILENT_S)
