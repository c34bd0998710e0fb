"""Two records signed as one version are kept as proof, once per author, and other machines cannot forge it."""

from __future__ import annotations

import pytest

from mesh.base.errors import OurFault
from mesh.base.names import NodeId
from mesh.records.record import parse_untrusted
from mesh.replica import store
from tests.support.fakes.meshes import NOW
from tests.support.fakes.replicas import UNKNOWN, Cast, Node

VERSION = NOW.wall_ms << 16


def kept(node: Node) -> dict[bytes, set[bytes]]:
    return {
        row[0]: {row[1], row[2]} for row in node.database.reader.execute("SELECT author, one, other FROM equivocation")
    }


@pytest.mark.parametrize("together", [True, False])
async def test_both_are_kept_whichever_came_first_and_a_restart_knows_it(cast: Cast, together: bool):
    for order in (1, -1):
        node = cast.node()
        two = [cast.mesh.sign(cast.mini, UNKNOWN, b"k", bytes([n]), VERSION) for n in range(2)][::order]
        for batch in [two] if together else [two[:1], two[1:]]:
            await node.take(*batch)
        if together:
            await node.take(*two)
        assert kept(node) == {cast.mini.node: {record.wire for record in two}}
        (entry,) = node.replica.entries(UNKNOWN)
        assert entry.record_id == max(record.record_id for record in two)
        node.restart()
        assert set(node.replica.equivocations.authors) == {cast.mini.node}


async def test_a_hundred_pairs_leave_one_proof(cast: Cast):
    """One proof an author."""
    node = cast.node()
    pairs = [
        cast.mesh.sign(cast.mini, UNKNOWN, bytes([n]), bytes([body]), VERSION) for n in range(50) for body in range(3)
    ]
    for record in pairs:
        await node.take(record)
    assert len(kept(node)) == 1
    assert len(node.database.reader.execute("SELECT 1 FROM equivocation").fetchall()) == 1


async def test_the_same_record_again_a_newer_one_and_a_forged_one_prove_nothing(cast: Cast):
    node = cast.node()
    record = cast.mesh.sign(cast.mini, UNKNOWN, b"k", b"x", VERSION)
    forged = parse_untrusted(cast.mesh.sign(cast.mini, UNKNOWN, b"k", b"y", VERSION).wire[:-64] + bytes(64))
    await node.take(record)
    await node.take(
        record,
        forged,
        cast.mesh.sign(cast.mini, UNKNOWN, b"k", b"z", VERSION + 1),
        cast.mesh.sign(cast.bens, UNKNOWN, b"k", b"y", VERSION),
    )
    assert node.replica.equivocations.authors == {}
    assert store.equivocators(node.database.reader) == {}


async def test_a_proof_the_disk_refuses_is_known_all_the_same(
    cast: Cast, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
):
    node = cast.node()
    one, other = (cast.mesh.sign(cast.mini, UNKNOWN, b"k", body, VERSION) for body in (b"x", b"y"))

    async def full(*_: object) -> None:
        raise OurFault("the disk is full")

    monkeypatch.setattr(node.database, "write", full)
    await node.replica.equivocations.note(one, other, NOW)
    assert "could not be stored" in caplog.text
    assert NodeId(cast.mini.node) in node.replica.equivocations.authors
