"""A thousand machines by counts: how often a record travels, how soon it is everywhere, what an idle machine carries.

``python -m tests.bench.bench_spread``. The links are those the real choice makes, what is sent is decided by the real
cores of ``mesh.replica.gossip`` and encoded as on a link; time is an event heap with 0.5 to 80 ms a link. No bandwidth
is modelled.
"""

from __future__ import annotations

import heapq
import itertools
import random
import statistics
from collections import Counter
from collections.abc import Sequence

from mesh.base.codec import encode
from mesh.base.crypto import SigningKey
from mesh.base.names import MeshId, NodeId
from mesh.link.frames import HEADER_BYTES
from mesh.link.keepalive import QUIET_S
from mesh.link.messages import CATEGORIES, MESSAGES, NAME_BYTES, Digests, Have, RecordBatch, Want
from mesh.records.kinds import LESSON, PRESENCE, Category
from mesh.records.presence import Presence, link_mark, period_s
from mesh.records.record import Record, make
from mesh.replica.gossip import REPEATS_S, NewRecords, Outbox, Wants
from mesh.replica.sync import COMPARE_S
from tests.support.fakes.worlds import World

MACHINES = 1000
RECORDS = 20
OUTSIDE_BYTES = HEADER_BYTES + 16 + 8 + 52
"""A message alone in its packet: frame header, seal, websocket header with mask, TCP and IP headers with time stamps.
"""
PING_BYTES = OUTSIDE_BYTES + 8
MESH = MeshId(bytes(16))


class Thousand:
    """Machines that pass records on."""

    def __init__(self, count: int, seed: int) -> None:
        self.chance = random.Random(seed)
        world = World(count, 0.8, seed)
        world.settle(30)
        self.links = {node: sorted(peers) for node, peers in world.links.items()}
        self.latency = {
            tuple(sorted((a, b))): self.chance.uniform(0.0005, 0.080) for a, peers in self.links.items() for b in peers
        }
        self.outboxes = {node: Outbox() for node in self.links}
        self.wants = {node: Wants() for node in self.links}
        for node, peers in self.links.items():
            for peer in peers:
                self.wants[node].opened(peer)
        self.held: dict[NodeId, dict[bytes, Record]] = {node: {} for node in self.links}
        self.heap: list[tuple[float, int, NodeId, NodeId, object]] = []
        self.order = itertools.count()
        self.now_s = 0.0
        self.sent_bytes: Counter[NodeId] = Counter()
        self.copies: Counter[bytes] = Counter()
        self.arrived_s: dict[tuple[NodeId, bytes], float] = {}
        self.known: dict[bytes, Record] = {}
        self.looking: set[NodeId] = set()

    def publish(self, node: NodeId, record: Record) -> None:
        self.held[node][record.record_id[:NAME_BYTES]] = record
        self._spread(node, [self.outboxes[node].take([record], None, self.now_s)])

    def run(self) -> None:
        while self.heap:
            self.now_s, _, source, to, message = heapq.heappop(self.heap)
            if message is None:
                self.looking.discard(to)
                self._spread(to, self.outboxes[to].due(self.now_s))
            elif isinstance(message, Record):
                self.publish(to, message)
            else:
                self._take(source, to, message)

    def at(self, when_s: float, node: NodeId, what: object) -> None:
        """Publish a record at a time; None: look for what is due."""
        heapq.heappush(self.heap, (when_s, next(self.order), node, node, what))

    def _send(self, source: NodeId, to: NodeId, message: object) -> None:
        self.sent_bytes[source] += len(MESSAGES.encode(message)) + OUTSIDE_BYTES
        a, b = sorted((source, to))
        heapq.heappush(self.heap, (self.now_s + self.latency[a, b], next(self.order), source, to, message))

    def _spread(self, node: NodeId, spreads: Sequence[NewRecords]) -> None:
        for peer in self.links[node]:
            fit = [s for s in spreads if peer != s.source and (s.source is None or peer not in self.links[s.source])]
            if eager := [r.wire for s in fit for r in s.eager]:
                self._send(node, peer, RecordBatch(tuple(eager)))
            if named := [r.record_id[:NAME_BYTES] for s in fit for r in s.named]:
                self._send(node, peer, Have(Category.HIVE.value, tuple(named)))
        if self.outboxes[node].wait_s(self.now_s) < float("inf") and node not in self.looking:
            self.looking.add(node)
            self.at(self.now_s + REPEATS_S + 0.001, node, None)

    def _take(self, source: NodeId, to: NodeId, message: object) -> None:
        if isinstance(message, Have):
            lacking = [name for name in message.names if name not in self.held[to]]
            if ask := self.wants[to].announced(source, lacking, self.now_s):
                self._send(to, source, Want(tuple(ask)))
        elif isinstance(message, Want):
            self._send(to, source, RecordBatch(tuple(self.held[to][name].wire for name in message.names)))
        elif isinstance(message, RecordBatch):
            for wire in message.records:
                record = self.known[wire]
                name = record.record_id[:NAME_BYTES]
                self.copies[name] += 1
                for peer, names in self.wants[to].arrived(name, self.now_s):
                    assert isinstance(peer, bytes)
                    self._send(to, NodeId(peer), Want(tuple(names)))
                if name not in self.held[to]:
                    self.held[to][name] = record
                    self.arrived_s[to, name] = self.now_s
                    self._spread(to, [self.outboxes[to].take([record], source, self.now_s)])


def _percentile(values: Sequence[float], part: float) -> float:
    return sorted(values)[min(len(values) - 1, int(part * len(values)))]


def spread_of(body_bytes: int, seed: int = 1) -> None:
    """Print how often records of one size travel, and how soon they are everywhere."""
    mesh, key = Thousand(MACHINES, seed), SigningKey(bytes(32))
    reach_s: list[float] = []
    for number in range(RECORDS):
        record = make(key, MESH, LESSON, number.to_bytes(4, "big"), number + 1, bytes(body_bytes))
        mesh.known[record.wire] = record
        begun = mesh.now_s
        mesh.publish(mesh.chance.choice(list(mesh.links)), record)
        mesh.run()
        name = record.record_id[:NAME_BYTES]
        times = [mesh.arrived_s[node, name] - begun for node in mesh.links if (node, name) in mesh.arrived_s]
        assert len(times) == MACHINES - 1, "it is everywhere"
        reach_s += times
    copies = statistics.fmean(mesh.copies.values()) / (MACHINES - 1)
    print(
        f"  record of {len(record.wire):5} B: {copies:5.2f} copies a machine; "
        f"everywhere p50 {_percentile(reach_s, 0.5) * 1000:4.0f} ms, p99 {_percentile(reach_s, 0.99) * 1000:4.0f} ms"
    )


def idle(seed: int = 1) -> None:
    """Print what a machine sends while nothing happens: presences, their passing on, digests, pings."""
    mesh, key = Thousand(MACHINES, seed), SigningKey(bytes(32))
    said: dict[NodeId, bytes] = {}
    for node, peers in mesh.links.items():
        marks = tuple(link_mark(node, peer) for peer in peers)
        said[node] = encode(
            Presence(
                bytes(8),
                period_s(MACHINES),
                "machine-000",
                "0.1.0",
                ("192.168.100.100:9847", "10.100.100.100:9847"),
                marks,
                0,
                2,
            )
        )
    records = {node: make(key, MESH, PRESENCE, b"", 1, body) for node, body in said.items()}
    shown = [Record(PRESENCE, node, b"", 1, said[node], r.record_id, r.wire) for node, r in records.items()]
    for outbox in mesh.outboxes.values():
        for presence in shown:
            outbox._last_bodies[presence.author] = presence.body
    rate = MACHINES / (period_s(MACHINES) * 0.95)
    sample = mesh.chance.sample(shown, 300)
    for number, presence in enumerate(sample):
        mesh.known[presence.wire] = presence
        mesh.at(number / rate, presence.author, presence)
    mesh.run()
    assert all(len(held) == len(sample) for held in mesh.held.values()), "everybody heard every presence"
    presences = statistics.fmean(mesh.sent_bytes[node] for node in mesh.links) / len(sample) * rate
    degrees = [len(peers) for peers in mesh.links.values()]
    digests = (
        statistics.fmean(degrees)
        * (len(MESSAGES.encode(Digests((bytes(16),) * CATEGORIES))) + OUTSIDE_BYTES)
        / COMPARE_S
    )
    pings = statistics.fmean(degrees) * 2 * PING_BYTES / QUIET_S
    print(
        f"  {statistics.fmean(degrees):.1f} links a machine, {max(degrees)} at the most; "
        f"sent by an idle machine, each second: presences {presences:.0f} B, digests {digests:.0f} B,"
    )
    print(f"  pings at most {pings:.0f} B: together {(presences + digests + pings) / 1000:.1f} kB")


def main() -> None:
    """Print every figure."""
    print(f"{MACHINES} machines by counts")
    for body_bytes in (200, 2000):
        spread_of(body_bytes)
    idle()


if __name__ == "__main__":
    main()
