"""A fleet of real processes: how fast a record reaches all, what an idle node costs, and who joins, dies or falls
silent.

``python -m tests.bench.bench_fleet [--part records|join|members]``. Nodes start one after another and are measured once
settled; the figures are those of one run on one machine, whose load is printed too. Where Debian's
``serf`` is installed, 17 agents of it do the same in the same run.
"""

from __future__ import annotations

import argparse
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import trio

from mesh.base.clock import read_clock
from mesh.base.crypto import SigningKey
from mesh.base.errors import MeshError
from mesh.base.names import node_id
from mesh.records.certificates import CertificateBody, issue, sign_owner
from mesh.records.kinds import CERTIFICATE, LESSON, Category
from mesh.records.record import make
from mesh.replica import store
from mesh.replica.join_credentials import decide_move, finish_move
from node.base.home.paths import find_home
from node.cli.client import call
from tests.lan.lab import Lab, missing, open_lab
from tests.process.nodes import Network, Node, until
from tests.support.fakes.overlays import WORKING, Machine, founder, open_machine

FLEET = 17
RECORDS = 50
STORED = 10_000
MISSED = 100
IDLE_S = 60.0
SETTLE_S = 12.0
CALM_S = 30.0
"""So long after the last change an idle node is idle: it said its presence thrice and compared with everybody."""


def show(what: str, measured: str) -> None:
    print(f"  {what:58}  {measured}", flush=True)


# A record to fifteen others --------------------------------------------------------------------------------------


async def be_member(folder: Path, watches: bool) -> None:
    """Be one machine whose home is settled; where it watches, print when each lesson came, by the clock all processes
    share.
    """
    async with open_machine(folder) as machine:
        print("up", flush=True)
        if not watches:
            await trio.sleep_forever()
        seen: set[bytes] = set()
        with machine.replica.changes({LESSON}) as changes:
            while True:
                for entry in machine.replica.entries(LESSON):
                    if entry.key not in seen:
                        seen.add(entry.key)
                        print(entry.key.decode(), time.monotonic(), flush=True)
                await changes.receive()


class Reader:
    """Keeps the lines of processes."""

    def __init__(self, processes: list[subprocess.Popen[str]]) -> None:
        self.came: dict[str, list[float]] = {}
        self.up = 0
        for process in processes:
            threading.Thread(target=self._read, args=(process,), daemon=True).start()

    def _read(self, process: subprocess.Popen[str]) -> None:
        assert process.stdout is not None
        for line in process.stdout:
            key, _, at = line.strip().partition(" ")
            if key == "up":
                self.up += 1
            else:
                self.came.setdefault(key, []).append(float(at))


def member(folder: Path, *, watches: bool) -> subprocess.Popen[str]:
    command = [sys.executable, "-m", "tests.bench.bench_fleet", "--be", str(folder), *(["--watch"] if watches else [])]
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)


async def invite(machine: Machine, name: str, folder: Path) -> None:
    goods = await machine.invited(name)
    folder.mkdir()  # noqa: ASYNC240
    decide_move(folder, goods, read_clock().wall_ms)
    finish_move(folder)


async def spread_records(folder: Path) -> list[float]:
    """Publish on one machine; gives for each record and process how many ms later it was there."""
    processes: list[subprocess.Popen[str]] = []
    async with open_machine(folder / "m0", founder()) as first:
        try:
            for number in range(1, 16):
                await invite(first, f"m{number}", folder / f"m{number}")
                processes.append(member(folder / f"m{number}", watches=True))
            reader = Reader(processes)
            await _until(lambda: reader.up == 15)
            await trio.sleep(SETTLE_S)
            sent: dict[str, float] = {}
            for number in range(RECORDS):
                key = f"{number:016}"
                sent[key] = time.monotonic()
                await first.replica.publish(LESSON, key.encode(), first.sealer.seal(b"a short lesson"))
                await trio.sleep(0.15)
            await _until(lambda: all(len(reader.came.get(key, ())) == 15 for key in sent))
            return sorted(1000 * (at - sent[key]) for key in sent for at in reader.came[key])
        finally:
            for process in processes:
                process.kill()
                process.wait()


async def _until(true: Callable[[], bool], time_s: float = 60) -> None:
    with trio.fail_after(time_s):
        while not true():  # noqa: ASYNC110
            await trio.sleep(0.02)


def bench_records() -> None:
    with tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as text:
        came = trio.run(spread_records, Path(text))
    p99 = came[int(len(came) * 0.99)]
    show(
        f"a record reaches 15 processes, {len(came)} arrivals",
        f"p50 {statistics.median(came):.0f} ms, p99 {p99:.0f} ms",
    )


# Idle, joined, killed, silent ------------------------------------------------------------------------------------


def cpu_s(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def resident_mb(pid: int) -> float:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1e6


def carried_bytes(pid: int) -> int:
    """What went over the interface of a process's namespace, both ways, headers and all."""
    line = next(line for line in Path(f"/proc/{pid}/net/dev").read_text().splitlines() if "eth0:" in line)
    fields = line.partition(":")[2].split()
    return int(fields[0]) + int(fields[8])


def idle(pids: list[int]) -> tuple[float, float]:
    """Bytes a second and percent of a core, the mean of some idle processes."""
    before = [(carried_bytes(pid), cpu_s(pid)) for pid in pids]
    time.sleep(IDLE_S)
    after = [(carried_bytes(pid), cpu_s(pid)) for pid in pids]
    byte_s = statistics.mean((b[0] - a[0]) / IDLE_S for a, b in zip(before, after, strict=True))
    return byte_s, 100 * statistics.mean((b[1] - a[1]) / IDLE_S for a, b in zip(before, after, strict=True))


def asked(node: Node, verb: str, args: dict[str, object] | None = None) -> Any:
    return call(find_home(str(node.home), {}), verb, args or {}, timeout_s=60)


class NearNode(Node):
    """A node in a namespace: its socket is a file, so it is asked from outside."""

    def peers(self) -> list[dict[str, Any]]:
        with suppress(MeshError):
            return list(asked(self, "peers"))
        return []


def all_know(nodes: list[Node], name: str, *, live: bool, time_s: float = 60) -> float:
    """Wait until each node calls a machine live, or not; gives how long that took."""
    began_s = time.monotonic()
    waiting = list(nodes)
    while waiting and time.monotonic() < began_s + time_s:
        waiting = [node for node in waiting if (node.peer(name).get("state") == "live") is not live]
        time.sleep(0.01)
    return time.monotonic() - began_s if not waiting else float("inf")


def bench_members(folder: Path, lab: Lab, hosts: list[str]) -> dict[str, float]:
    network = Network(folder)
    found: dict[str, float] = {}
    try:
        nodes: list[Node] = []
        for number, host in enumerate(hosts):
            node = NearNode(network, host)
            network.nodes.append(node)
            node.prefix = lab.command(host)
            node.up(listen=f"10.99.0.{number + 1}:9847")
            if nodes and number < FLEET - 1:
                asked(node, "join", {"invite": nodes[0].ask("invite", "--trust")["link"], "leave_current": False})
            nodes.append(node)
            if number == 8:
                time.sleep(CALM_S)
                byte_s, percent = idle([pid_of(nodes[3])])
                links = sum(peer["link"] == "direct" for peer in nodes[3].peers())
                show(f"idle node with {links} links: memory", f"{resident_mb(pid_of(nodes[3])):.0f} MB")
                show(f"idle node with {links} links: processor", f"{percent:.2f} % of a core")
                show(f"idle node with {links} links: both ways, with headers", f"{byte_s:.0f} B/s")
        *others, last = nodes
        until(
            "everybody is live",
            lambda: all(sum(p["state"] == "live" for p in n.peers()) == FLEET - 2 for n in others),
            60,
        )
        time.sleep(CALM_S)
        found["idle"], found["percent"] = idle([pid_of(node) for node in others])
        link = others[0].ask("invite", "--trust")["link"]
        began_s = time.monotonic()
        asked(last, "join", {"invite": link, "leave_current": False})
        told_s = time.monotonic() - began_s
        found["joined"] = told_s + all_know(others, last.name, live=True)
        found["join itself"] = told_s
        time.sleep(CALM_S)
        victim, rest = others[5], [node for node in nodes if node is not others[5]]
        victim.kill()
        found["killed"] = all_know(rest, victim.name, live=False)
        time.sleep(5)
        silent, rest = rest[8], [node for node in rest if node is not rest[8]]
        lab.part([node.name for node in rest], [silent.name])
        found["silent"] = all_know(rest, silent.name, live=False)
        lab.heal()
    finally:
        network.close()
    return found


def pid_of(node: Node) -> int:
    assert node.process is not None
    return node.process.pid


class Serf:
    """Agents of serf on the same hosts, and when each of them said what it saw."""

    def __init__(self, lab: Lab, hosts: list[str]) -> None:
        self._lab = lab
        self.hosts = hosts
        self.agents: dict[str, subprocess.Popen[str]] = {}
        self.said: dict[tuple[str, str], dict[str, float]] = {}

    def start(self, host: str, address: str) -> None:
        command = [
            "serf",
            "agent",
            f"-node={host}",
            f"-bind={address}:7946",
            "-rpc-addr=127.0.0.1:7373",
            "-profile=lan",
        ]
        self.agents[host] = self._lab.start(host, *command)
        threading.Thread(target=self._read, args=(host, self.agents[host]), daemon=True).start()

    def _read(self, host: str, agent: subprocess.Popen[str]) -> None:
        assert agent.stdout is not None
        for line in agent.stdout:
            for word in ("Join", "Failed"):
                _, found, rest = line.partition(f"EventMember{word}: ")
                if found:
                    self.said.setdefault((word, rest.split()[0]), {}).setdefault(host, time.monotonic())

    def join(self, host: str, address: str) -> None:
        for _ in range(50):
            if self._lab.run(host, "serf", "join", address, check=False).returncode == 0:
                return
            time.sleep(0.1)
        raise RuntimeError("serf does not join")

    def all_said(self, word: str, of: str, hosts: list[str], began_s: float, time_s: float = 60) -> float:
        end_s = time.monotonic() + time_s
        while time.monotonic() < end_s:
            told = dict(self.said.get((word, of), {}))
            if set(hosts) <= told.keys():
                return max(told[host] for host in hosts) - began_s
            time.sleep(0.02)
        return float("inf")


def bench_serf(lab: Lab, hosts: list[str]) -> dict[str, float]:
    serf, found = Serf(lab, hosts), dict[str, float]()
    address = {host: f"10.99.0.{number}" for number, host in enumerate(hosts, start=1)}
    *others, last = hosts
    try:
        for host in hosts:
            serf.start(host, address[host])
        for host in others[1:]:
            serf.join(host, address[others[0]])
        time.sleep(CALM_S)
        pids = [serf.agents[host].pid for host in others]
        found["idle"], found["percent"] = idle(pids)
        began_s = time.monotonic()
        serf.join(last, address[others[0]])
        found["joined"] = serf.all_said("Join", last, others, began_s)
        time.sleep(SETTLE_S)
        began_s = time.monotonic()
        serf.agents[others[5]].kill()
        found["killed"] = serf.all_said("Failed", others[5], [h for h in hosts if h != others[5]], began_s)
        time.sleep(5)
        rest = [h for h in hosts if h not in (others[5], others[9])]
        began_s = time.monotonic()
        lab.part(rest, [others[9]])
        found["silent"] = serf.all_said("Failed", others[9], rest, began_s)
        lab.heal()
    finally:
        for agent in serf.agents.values():
            agent.kill()
            agent.wait()
    return found


def bench_fleet() -> None:
    reason = missing()
    if reason is not None:
        show("17 nodes", f"not measured: {reason}")
        return
    hosts = [f"h{number}" for number in range(FLEET)]
    with open_lab(*hosts) as lab, tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as text:
        found = bench_members(Path(text), lab, hosts)
    serf: dict[str, float] = {}
    if shutil.which("serf"):
        with open_lab(*hosts) as lab:
            serf = bench_serf(lab, hosts)
    for what, key, unit in (
        ("a joined member known to all", "joined", "s"),
        ("a killed one known to all", "killed", "s"),
        ("one whose packets are dropped known to all", "silent", "s"),
        ("an idle node, both ways, with headers", "idle", "B/s"),
        ("an idle node", "percent", "% of a core"),
    ):
        beside = f"serf {serf[key]:.2f}" if serf else "serf is not installed"
        show(f"{FLEET}: {what}", f"{found[key]:.2f} {unit}, {beside}")
    print(f"    (of the join, the exchange with the issuer and the move took {found['join itself']:.2f} s)")


# Many records ----------------------------------------------------------------------------------------------------


def fill(machine: Machine) -> None:
    """Give a founder's store certificates of fifty machines and two hundred lessons of each."""
    identity, now_ms = machine.identity, read_clock().wall_ms
    key, mesh = identity.node, identity.mesh
    records = []
    version = now_ms << 16
    for number in range(STORED // 200):
        other, owner = SigningKey(os.urandom(32)), SigningKey(os.urandom(32))
        lineage = node_id(other.public)
        body = CertificateBody(
            other.public,
            owner.public,
            lineage,
            f"m{number}",
            "ana",
            int(WORKING),
            node_id(key.public),
            os.urandom(8),
            now_ms // 1000 - 9,
            now_ms // 1000 + 9**6,
            None,
        )
        version += 1
        records.append(
            make(
                key,
                mesh,
                CERTIFICATE,
                lineage,
                version,
                issue(key, mesh, body, sign_owner(owner, mesh, lineage, other.public)),
            )
        )
        for lesson in range(200):
            version += 1
            records.append(make(other, mesh, LESSON, b"%d" % lesson, version, machine.sealer.seal(b"a short lesson")))
    machine.replica.stored_nowait(
        machine.database.write_now(lambda connection: store.put_records(connection, records, now_ms))
    )


async def join_with_many(folder: Path) -> float:
    async with open_machine(folder / "one", founder()) as one:
        fill(one)
        held = len(one.replica.categories.items(Category.HIVE))
        assert held == STORED, held
        began_s = time.monotonic()
        await invite(one, "two", folder / "two")
        process = member(folder / "two", watches=False)
        try:
            reader = Reader([process])
            counting = folder / "two" / "mesh.db"
            await _until(lambda: reader.up == 1)
            await _until(lambda: count_of(counting) >= STORED, 120)
            return time.monotonic() - began_s
        finally:
            process.kill()
            process.wait()


def count_of(path: Path) -> int:
    import apsw

    connection = apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READONLY)
    try:
        return int(connection.execute("SELECT count(*) FROM record WHERE lane=?", (Category.HIVE.value,)).get)
    finally:
        connection.close()


def bench_join() -> None:
    # Not at the top: the joining process would spend measured time on loading the test libraries.
    from tests.unit.mesh.replica.test_reconcile import item, level, pair

    with tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as text:
        took_s = trio.run(join_with_many, Path(text))
    show(f"joining with {STORED} records, start of the process included", f"{took_s:.1f} s")
    everything = {item(n) for n in range(STORED)}
    one, two = pair(
        {Category.HIVE: everything}, {Category.HIVE: everything - {item(n) for n in range(STORED - MISSED, STORED)}}
    )
    tally = level(one, two)
    trips = (tally.turns + 1) // 2
    show(f"rejoin after missing {MISSED} of {STORED}, by the core", f"{tally.bytes / 1000:.1f} KB, {trips} round trips")


PARTS: dict[str, Callable[[], None]] = {"records": bench_records, "join": bench_join, "members": bench_fleet}


def main(words: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("--part", choices=PARTS)
    parser.add_argument("--be", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--watch", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args(words)
    if options.be:
        trio.run(be_member, options.be, options.watch)
        return
    print(
        f"\na fleet of real processes; load of this machine before {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores"
    )
    for name, part in PARTS.items():
        if options.part in (None, name):
            part()
    print(f"  load at the end {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
