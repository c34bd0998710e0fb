"""A hostile member with a valid signature: whatever it sends, and in whatever order, other members' data does not
change.

Two machines receive the same messages in opposite orders. Their records of all others stay equal, byte for
byte, live machines stay live, and their records of the hostile member are equal and limited by its quotas.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from mesh.base.clock import FUTURE_MS_MAX
from mesh.base.codec import encode
from mesh.base.names import NodeId
from mesh.records import kinds
from mesh.records.certificates import EpochBody, Expulsion
from mesh.records.clone_proof import ProofBody
from mesh.records.kinds import KINDS, UNKNOWN_QUOTA, rule_of
from mesh.records.presence import LINKS_MAX
from mesh.records.record import RECORD_BYTES_MAX, Record, make, quota_group
from mesh.records.schemas import AboutBody
from tests.support.fakes.meshes import NOW, Machine
from tests.unit.mesh.replica.test_replica import SEALED, Cast, Node

MEMBER_BYTES_MAX = (
    sum(min(rule.body_bytes_max + 256, RECORD_BYTES_MAX) * rule.quota for rule in KINDS.values()) + UNKNOWN_QUOTA * 768
)


class Stage(Cast):
    """Three honest machines of two people with something each, two stores that hold all of it, and a liar."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.liar = self.mesh.machine("liar")
        self.stores: list[Node] = [self.node(self.mesh.founder), self.node(self.mini)]
        self.honest: list[Record] = []
        self.old: list[Record] = []

    @property
    def others(self) -> list[Machine]:
        return [self.mesh.founder, self.mini, self.bens]

    async def fill(self) -> None:
        for machine in self.others:
            self.old.append(self.mesh.sign(machine, kinds.LESSON, b"k", SEALED))
            self.honest += [self.mesh.sign(machine, kinds.LESSON, b"%d" % n, SEALED) for n in range(20)]
            self.honest += [
                self.mesh.sign(machine, kind, b"k", SEALED)
                for kind in (kinds.LESSON, kinds.SESSION, kinds.WAITING, kinds.ACCEPTANCE)
            ]
            self.honest.append(self.mesh.sign(machine, kinds.GRANT, b"g", encode(AboutBody(machine.node, b"grant"))))
            self.honest.append(self.presence(machine, [m.node for m in [*self.others, self.liar] if m is not machine]))
        self.honest.append(self.presence(self.liar, [m.node for m in self.others]))
        for store in self.stores:
            await store.take(*self.old)
            await store.take(*self.honest)
            store.linked = {m.node for m in [*self.others, self.liar] if m.node != store.machine.node}

    def sign(self, kind: int, key: bytes, body: bytes, version: int | None = None) -> Record:
        return self.mesh.sign(self.liar, kind, key, body, version)

    def rows(self, store: Node, *, of_liar: bool) -> dict[tuple[bytes, int, bytes], bytes]:
        rows = store.database.reader.execute("SELECT author, kind, key, wire FROM record")
        return {
            (a, k, key): wire for a, k, key, wire in rows if (a == self.liar.node) is of_liar and k != kinds.CERTIFICATE
        }


Lie = Callable[[Stage], list[Record]]


def equivocates(stage: Stage) -> list[Record]:
    """Two things under one version of one register."""
    version = stage.mesh.version()
    return [
        stage.sign(kinds.LESSON, b"%d" % n, SEALED[:-1] + bytes([half]), version) for n in range(20) for half in (0, 1)
    ]


def comes_from_the_future(stage: Stage) -> list[Record]:
    """Versions of the next century, of ordinary kinds and of terminal ones."""
    ahead = [(NOW.wall_ms + FUTURE_MS_MAX + step) << 16 for step in (1, 10**9, 10**12)] + [(1 << 63) - 1]
    return [
        stage.sign(kind, b"%d" % n, SEALED, version)
        for n, version in enumerate(ahead)
        for kind in (kinds.LESSON, kinds.SESSION, 999)
    ] + [stage.sign(kinds.PRESENCE, b"", stage.presence(stage.liar, []).body, version) for version in ahead]


def has_false_neighbours(stage: Stage) -> list[Record]:
    """Links to all machines, to none, to unknown ones; and presences in the name of others."""
    said = [
        stage.presence(stage.liar, links)
        for links in ([m.node for m in stage.others], [], [NodeId(bytes([n]) * 16) for n in range(LINKS_MAX)])
    ]
    bodies = [stage.presence(machine, []).body for machine in stage.others]
    return (
        said
        + [stage.sign(kinds.PRESENCE, machine.node, body) for machine, body in zip(stage.others, bodies, strict=True)]
        + [stage.presence(stage.liar, [])]
    )


def stuffs_quotas(stage: Stage) -> list[Record]:
    """More than its share of each sort of kind, and two hundred kinds that there are not; every kind by itself is in
    test_store.
    """
    bodies = {kind: SEALED for kind in (kinds.WAITING, kinds.LESSON)}
    bodies[kinds.FLEET_EPOCH] = encode(EpochBody(b"e" * 32))
    made = [stage.sign(kind, b"%d" % n, body) for kind, body in bodies.items() for n in range(rule_of(kind).quota + 20)]
    return made + [stage.sign(1000 + n, b"x", b"y" * 400) for n in range(200)]


def writes_about_others(stage: Stage) -> list[Record]:
    """Certificates, expulsions, key commitments, grants and proofs about machines that it may not write about."""
    made: list[Record] = []
    for machine in stage.others:
        made.append(stage.sign(kinds.CERTIFICATE, machine.node, machine.certificate))
        made.append(stage.sign(kinds.EXPULSION, machine.node, encode(Expulsion(machine.node, ()))))
        made.append(
            stage.sign(
                kinds.COPY_PROOF,
                machine.node,
                encode(ProofBody(machine.key.public, (), (machine.record.wire, machine.record.wire))),
            )
        )
    made.append(stage.sign(kinds.GRANT_REVOCATION, b"g", encode(AboutBody(stage.bens.node, b"not its own"))))
    return [*made, stage.sign(kinds.EPOCH, b"e" * 16, encode(EpochBody(b"e" * 32)))]


def speaks_for_others(stage: Stage) -> list[Record]:
    """Records that name other authors, with its own signature, with theirs of something else, with none; newer and
    empty.
    """
    made: list[Record] = []
    for record in stage.honest[:40]:
        forged = make(stage.liar.key, stage.mesh.mesh, record.kind, record.key, stage.mesh.version(), b"")
        body = record.wire[:-64].replace(bytes(record.author), bytes(stage.liar.node))
        made += [
            Record(record.kind, record.author, record.key, record.version, b"", b"r" * 32, wire)
            for wire in (body + forged.wire[-64:], record.wire[:-64] + forged.wire[-64:])
        ]
    return made


def says_again_what_is_old(stage: Stage) -> list[Record]:
    """Records that others signed and have replaced since."""
    return [*stage.old, *stage.old]


def withdraws_what_is_not_its_own(stage: Stage) -> list[Record]:
    """Tombstones under the keys of others."""
    return [stage.sign(record.kind, record.key, b"") for record in stage.honest if record.author != stage.liar.node]


LIES: list[Lie] = [
    equivocates,
    comes_from_the_future,
    has_false_neighbours,
    stuffs_quotas,
    writes_about_others,
    speaks_for_others,
    says_again_what_is_old,
    withdraws_what_is_not_its_own,
]


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[Stage]:
    made = Stage(tmp_path)
    yield made
    for node in made.nodes:
        node.database.close()


@pytest.mark.parametrize("lie", LIES, ids=lambda lie: lie.__name__)
async def test_other_homes_data_stays(stage: Stage, lie: Lie) -> None:
    await stage.fill()
    before = [stage.rows(store, of_liar=False) for store in stage.stores]
    certificates = [store.replica.members_now.certificates.keys() for store in stage.stores]
    assert before[0] == before[1]
    told = lie(stage)
    random.Random(lie.__name__).shuffle(told)
    for store, order in zip(stage.stores, (told, told[::-1]), strict=True):
        for start in range(0, len(order), 64):
            await store.take(*order[start : start + 64], source=stage.liar.node)
    for one, other in (stage.stores, stage.stores[::-1]):
        await one.replica.take_untrusted(list(stage.rows(other, of_liar=True).values()), other.machine.node)
    assert [stage.rows(store, of_liar=False) for store in stage.stores] == before
    for store, known in zip(stage.stores, certificates, strict=True):
        assert store.replica.members_now.certificates.keys() == known
        assert not store.replica.members_now.expelled_lineages
        assert {m.state for m in store.replica.members() if m.node in {o.node for o in stage.others}} == {"live"}
    one, other = (stage.rows(store, of_liar=True) for store in stage.stores)
    assert one == other
    assert sum(map(len, one.values())) < MEMBER_BYTES_MAX
    counts: dict[int, int] = {}
    for _, kind, _ in one:
        counts[quota_group(kind)] = counts.get(quota_group(kind), 0) + 1
    assert all(count <= rule_of(group).quota for group, count in counts.items())


async def test_the_lies_are_not_all_refused(stage: Stage) -> None:
    """Otherwise this would test the admission check, and not the code behind it."""
    await stage.fill()
    for lie in (equivocates, stuffs_quotas, has_false_neighbours):
        taken = await stage.stores[0].take(*lie(stage), source=stage.liar.node)
        assert len(taken.arrived) > len(taken.refused)
