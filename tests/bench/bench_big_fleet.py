"""Fleets too big for real processes: whole simulated nodes, one node among many members, and who links to whom.

``python -m tests.bench.bench_big_fleet --part whole|records|links [--sizes N ...]``. It reports processor time, bytes,
counts and simulated time, which depend little on the machine's load. Nothing opens a socket.
"""

from __future__ import annotations

import argparse
import dataclasses
import gc
import logging
import os
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TextIO

import trio

from mesh.base.clock import Now, read_clock
from mesh.base.codec import encode
from mesh.base.crypto import SigningKey
from mesh.base.db import Database
from mesh.base.names import NodeId, node_id
from mesh.link import connector, listener
from mesh.link.messages import MESSAGE_BYTES_MAX
from mesh.overlay.dial_scheduler import DialScheduler
from mesh.overlay.peer_selection import DEGREE_MAX, INBOUND_MAX, OtherMember, choose, may_enter, surplus
from mesh.records import certificates
from mesh.records.certificates import LIFE_S, CertificateBody, issue, mesh_id, sign_owner
from mesh.records.kinds import CERTIFICATE, KINDS, PRESENCE, Role
from mesh.records.presence import REVISION, Presence, link_mark, period_s
from mesh.records.record import Record, make
from mesh.replica import store
from mesh.replica.join_credentials import JoinCredentials, _fill, founding
from mesh.replica.keystore import Identity
from mesh.replica.replica import Replica
from tests.bench.bench_fleet import resident_mb
from tests.sim import clockwork, network
from tests.sim.clockwork import EPOCH_MS, Drawn, replaced
from tests.sim.happenings import WORKING
from tests.sim.machine import Machine
from tests.sim.plan import Plan
from tests.sim.world import World
from tests.support.fakes import worlds

LOOK_S = 5.0
TIDY_S = 60.0
IDLE_S = 40.0
"""A presence period of 1,000 members."""
CALM_S = 15.0
LEVEL_S = 300.0
ADDRESSES_KNOWN = 4


def certify(count: int, now: Now) -> tuple[JoinCredentials, list[SigningKey]]:
    """Found a mesh of one person's machines, with as many admins as the quota of certificates needs; gives each
    machine's key.
    """
    entropy, now_s = Drawn("members"), now.wall_ms // 1000
    goods = founding(name="m0", owner_name="ana", entropy=entropy, now=now)
    mesh, owner = mesh_id(goods.genesis), goods.keys["owner"]
    keys = [goods.keys["node"], *(SigningKey(entropy(32)) for _ in range(count - 1))]
    admins, records = count // KINDS[CERTIFICATE].quota + 1, list(goods.records)
    for number, key in enumerate(keys[1:], start=1):
        issuer, roles = (
            (goods.keys["root"], WORKING | Role.ADMIN) if number < admins else (keys[number % admins], WORKING)
        )
        node = node_id(key.public)
        body = CertificateBody(
            key.public,
            owner.public,
            node,
            f"m{number}",
            "ana",
            int(roles),
            node_id(issuer.public),
            entropy(8),
            now_s,
            now_s + LIFE_S,
            None,
        )
        wire = issue(issuer, mesh, body, sign_owner(owner, mesh, node, key.public))
        records.append(make(issuer, mesh, CERTIFICATE, node, (now.wall_ms << 16) + 2 + number, wire))
    return dataclasses.replace(goods, records=tuple(records)), keys


# Whole nodes -----------------------------------------------------------------------------------------------------


class BigWorld(World):
    """Machines that are members already and all start within a moment, as after a power cut; heartbeats are the
    product's.
    """

    def __init__(self, count: int, cpu_s_max: float) -> None:
        super().__init__(Plan(1, 0, False, False, 0.0, 1.0, ()))
        self.machines = [Machine(self, f"m{n}", f"10.0.{n // 250}.{n % 250 + 1}:9847", "ana") for n in range(count)]
        self._began_s, self._cpu_s_max = time.process_time(), cpu_s_max

    async def run(self) -> None:
        goods, keys = certify(len(self.machines), Now(EPOCH_MS, 0.0))
        known = [(node_id(key.public), machine.address) for key, machine in zip(keys, self.machines, strict=True)]
        chance = random.Random(1)
        async with trio.open_nursery() as self._nursery:
            for key, machine in zip(keys, self.machines, strict=True):
                addresses = tuple(one for one in chance.sample(known, ADDRESSES_KNOWN) if one[1] != machine.address)
                machine.settle(
                    dataclasses.replace(goods, keys={"node": key, "owner": goods.keys["owner"]}, addresses=addresses)
                )
                self.start(machine)
            self._nursery.start_soon(self._end_at_budget)
            await self._measure()
            self._nursery.cancel_scope.cancel()

    def _presences(self) -> float:
        return statistics.mean(len(machine.replica.heard) for machine in self.machines)

    async def _end_at_budget(self) -> None:
        tidied_s = time.process_time()
        while time.process_time() - self._began_s < self._cpu_s_max:
            await trio.sleep(0.02)
            if time.process_time() - tidied_s > TIDY_S:
                tidied_s = time.process_time()
                gc.collect()
                gc.freeze()  # Otherwise each collection reads the objects of all nodes.
                self._say(f"running, a node has {self._presences():.0f} presences", file=sys.stderr)
        self._say(f"NOT FINISHED, a node has {self._presences():.0f} presences")
        self._nursery.cancel_scope.cancel()

    def _say(self, text: str, file: TextIO = sys.stdout) -> None:
        sent = statistics.mean(machine.station.sent_bytes for machine in self.machines)
        print(
            f"  {len(self.machines):5} nodes at {trio.current_time():5.1f} s: {text} "
            f"[so far {sent / 1000:.0f} kB a node, {time.process_time() - self._began_s:.0f} s of processor, "
            f"{resident_mb(os.getpid()):.0f} MB]",
            file=file,
            flush=True,
        )

    async def _until_level(self, running: Sequence[Machine], what: str) -> None:
        ids, began_s = {machine.id for machine in running}, trio.current_time()
        with trio.fail_after(LEVEL_S):
            await trio.sleep(LOOK_S)
            while not all(  # noqa: ASYNC110
                m.up and {one.node for one in m.replica.members() if one.state == "live"} == ids - {m.id}
                for m in running
            ):
                await trio.sleep(LOOK_S)
        self._say(f"{what} within {trio.current_time() - began_s:.0f} s")

    async def _measure(self) -> None:
        machines = self.machines
        await self._until_level(machines, "all call all live")
        await trio.sleep(CALM_S + 2 * period_s(len(machines)) / 4)
        sent, messages, cpu_s = sum(m.station.sent_bytes for m in machines), self.network.messages, time.process_time()
        await trio.sleep(IDLE_S)
        each, links = IDLE_S * len(machines), [len(m.overlay.links) for m in machines]
        self._say(
            f"idle, a node sends {(sum(m.station.sent_bytes for m in machines) - sent) / each:.0f} B/s in "
            f"{(self.network.messages - messages) / each:.1f} messages, "
            f"takes {100 * (time.process_time() - cpu_s) / each:.2f} % of a core; "
            f"links {statistics.mean(links):.1f}, at most {max(links)}"
        )
        for machine in machines[::10]:
            await machine.stop(silent=True)
        await self._until_level(
            [m for m in machines if m.up], "a tenth lost power; the rest call exactly the rest live"
        )


def bench_whole(count: int, options: argparse.Namespace) -> None:
    world = BigWorld(count, options.budget)
    patches = (
        (connector, "_connect", world.network.connect),
        (connector, "open_client_pipe", network.open_client_pipe),
        (listener, "open_server_pipe", network.open_server_pipe),
    )
    logging.disable(logging.CRITICAL)
    with replaced(*patches):
        clockwork.run(1, world.run)
    logging.disable(logging.NOTSET)


# One node among many members -------------------------------------------------------------------------------------


def presences(goods: JoinCredentials, keys: Sequence[SigningKey], version: int) -> list[Record]:
    """A presence of every machine but the first, each with eight links."""
    ids, count, made = [node_id(key.public) for key in keys], len(keys), []
    for number in range(1, count):
        marks = tuple(
            link_mark(ids[number], ids[(number + way * step) % count]) for step in (1, 7, 49, 343) for way in (1, -1)
        )
        body = Presence(
            bytes(8),
            period_s(count),
            f"m{number}",
            "hivemesh 1",
            (f"10.0.{number // 250}.{number % 250 + 1}:9847",),
            marks,
            0,
            2,
            REVISION,
        )
        made.append(make(keys[number], mesh_id(goods.genesis), PRESENCE, b"", version, encode(body)))
    return made


async def take(replica: Replica, records: Sequence[Record], source: NodeId) -> None:
    """Hand records to a replica in batches as large as a link's."""
    size = MESSAGE_BYTES_MAX // max(len(record.wire) for record in records)
    for at in range(0, len(records), size):
        merged = await replica.take_untrusted([record.wire for record in records[at : at + size]], source)
        assert not merged.refused
        while replica.pushed.statistics().current_buffer_used:
            replica.pushed.receive_nowait()


@contextmanager
def timed(found: list[str], what: str) -> Iterator[None]:
    began_s = time.process_time()
    yield
    found.append(f"{what} {1000 * (time.process_time() - began_s):.0f} ms")


async def one_among(count: int, folder: Path) -> str:
    goods, keys = certify(count, read_clock())
    said = presences(goods, keys, read_clock().wall_ms << 16)
    identity, source = (
        Identity(keys[0], goods.keys["owner"], goods.genesis, mesh_id(goods.genesis)),
        node_id(keys[1].public),
    )
    database, found = Database(folder / "mesh.db", store.SCHEMA), list[str]()
    database.write_now(
        lambda connection: _fill(
            connection, dataclasses.replace(goods, records=goods.records[:2]), read_clock().wall_ms
        )
    )
    memory = resident_mb(os.getpid())
    replica = Replica(database, identity, read_clock, lambda: {source}, lambda: "m0")
    with timed(found, "takes all certificates"):
        await take(replica, goods.records[2:-1], source)
    with timed(found, "one more"):
        await take(replica, goods.records[-1:], source)
    with timed(found, "all presences"):
        await take(replica, said, source)
    with timed(found, "lists the members"):
        assert sum(member.state == "live" for member in replica.members()) == count - 1
    unused: Any = None
    scheduler = DialScheduler(
        replica, database, unused, read_clock, random.random, gates=lambda: 1, loopback=False, links={}, keep=unused
    )
    scheduler._candidates(scheduler._current(), {}, read_clock().steady_s)
    with timed(found, "chooses whom to dial"):
        assert scheduler._candidates(scheduler._current(), {}, read_clock().steady_s)
    found.append(f"{resident_mb(os.getpid()) - memory:.0f} MB more memory")
    certificates.open_untrusted.cache_clear()
    certificates.certified_by.cache_clear()
    with timed(found, "starts"):
        Replica(database, identity, read_clock, lambda: (), lambda: "m0")
    database.close()
    wire = sum(len(record.wire) for record in (*goods.records, *said))
    return (
        f"{'; '.join(found)}; records {wire / 1e6:.2f} MB, mesh.db {os.stat(folder / 'mesh.db').st_size / 1e6:.2f} MB"
    )


def bench_records(count: int, options: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as text:
        print(f"  {count:5} members: {trio.run(one_among, count, Path(text))}", flush=True)


# Peer selection --------------------------------------------------------------------------------------------------


class Links(worlds.World):
    """The mesh by counts, where a machine chooses only after its links changed or an attempt failed, as a node does."""

    dials = 0

    def __init__(self, count: int, dialable: float, seed: int) -> None:
        super().__init__(count, dialable, seed)
        self._settled: dict[NodeId, set[NodeId]] = {}

    def step(self) -> int:
        dials, self.round = self.dials, self.round + 1
        facts = {
            node: OtherMember(node, node in self.reachable, True, True, len(self.links[node])) for node in self.nodes
        }
        for node in self.chance.sample(self.nodes, len(self.nodes)):
            if self._settled.get(node) != {peer for peer, mine in self.links[node].items() if mine}:
                self._dial(node, facts)
        closed = 0
        for node in self.nodes:
            crowded = (
                sum(not mine for mine in self.links[node].values()) > INBOUND_MAX or len(self.links[node]) > DEGREE_MAX
            )
            for peer in surplus(node, self.order[node], self.view(node)) if crowded else ():
                del self.links[node][peer], self.links[peer][node]
                self.until[peer, node] = self.round + 6
                closed += 1
        return self.dials - dials + closed

    def _dial(self, node: NodeId, facts: dict[NodeId, OtherMember]) -> None:
        waits = {
            to: dataclasses.replace(facts[to], due=False)
            for (of, to), until in self.until.items()
            if of == node and until > self.round
        }
        chosen = choose(node, [waits.get(other) or facts[other] for other in self.order[node]], self.view(node), (), ())
        self.dials += len(chosen)
        if not chosen:
            self._settled[node] = {peer for peer, mine in self.links[node].items() if mine}
        for peer in chosen:
            if may_enter(len(self.nodes) - 1, sum(not mine for mine in self.links[peer].values())):
                self.links[node][peer], self.links[peer][node] = True, False
            else:
                self.until[node, peer] = self.round + 6


def bench_links(count: int, options: argparse.Namespace) -> None:
    world = Links(count, 0.8, 1)
    world.settle(30)
    degrees, reached = [len(peers) for peers in world.links.values()], [world.hops(node) for node in world.nodes[:50]]
    print(
        f"  {count:5} members, a fifth cannot be dialled: {world.round} rounds, {world.dials / count:.1f} dials a "
        f"machine; links {statistics.mean(degrees):.1f}, "
        f"{min(degrees)} to {max(degrees)}; from {len(reached)} of them {min(map(len, reached))} are reached in at "
        f"most {max(max(far.values()) for far in reached)} hops",
        flush=True,
    )


PARTS: dict[str, tuple[Callable[[int, argparse.Namespace], None], tuple[int, ...]]] = {
    "whole": (bench_whole, (40,)),
    "records": (bench_records, (40, 1000, 5000)),
    "links": (bench_links, (40, 1000)),
}


def main(words: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("--part", choices=PARTS)
    parser.add_argument("--sizes", type=int, nargs="+")
    parser.add_argument(
        "--budget",
        type=float,
        default=float("inf"),
        metavar="S",
        help="processor seconds after which a world of whole nodes ends",
    )
    options = parser.parse_args(words)
    for name, (part, sizes) in PARTS.items():
        if options.part in (None, name):
            print(f"big fleets: {name}", flush=True)
            for count in options.sizes or sizes:
                part(count, options)
                gc.collect()


if __name__ == "__main__":
    main()
