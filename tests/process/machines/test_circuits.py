"""Tests of circuits: two machines that cannot be dialled work together through another person's machine, which can read
nothing.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from node.sessions.sample import write_sample
from tests.process.nodes import Network, Node, open_network, repository, until

NOWHERE = "127.0.0.1:1"


@dataclass
class Line:
    """Ana's laptop and tower reach each other only through Ben's machine."""

    network: Network
    laptop: Node
    between: Node
    tower: Node


def start_line(network: Network) -> Line:
    laptop, between, tower = (network.node(name) for name in ("laptop", "between", "tower"))
    write_sample(laptop.user / ".claude", laptop.user / ".codex", int(time.time() * 1000))
    for node in (laptop, between, tower):
        node.up(wait=False)
    for node in (laptop, between, tower):
        node.facts = node.first_line()
    network.pair(laptop, between, "--for", "ben")
    network.pair(laptop, tower)
    until("all are linked", lambda: between.sees(laptop, tower) and tower.sees(between))
    # They listen on other ports from now on and tell a false one, so that only what they dial themselves is
    # reached.
    for node in (laptop, tower):
        node.end()
    for node in (laptop, tower):
        node.up("--advertise", NOWHERE, "--runs", "mine", wait=False)
    for node in (laptop, tower):
        node.facts = node.first_line()
    until("both dialled the one between", lambda: between.sees(laptop, tower))
    until("a circuit stands", lambda: circuit(laptop, tower) and circuit(tower, laptop), 40)
    return Line(network, laptop, between, tower)


def circuit(at: Node, other: Node) -> bool:
    return at.peer(other).get("link") == "circuit"


@pytest.fixture(scope="module")
def line(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Line]:
    with open_network(tmp_path_factory.mktemp("line")) as network:
        yield start_line(network)


def held_in_memory(pid: int, needle: bytes) -> bool:
    """Whether a process of ours holds some bytes in any memory it can write."""
    with open(f"/proc/{pid}/maps") as maps, open(f"/proc/{pid}/mem", "rb", 0) as memory:
        for row in maps:
            bounds, rights = row.split()[:2]
            start, end = (int(bound, 16) for bound in bounds.split("-"))
            if rights.startswith("rw"):
                memory.seek(start)
                try:
                    if needle in memory.read(end - start):
                        return True
                except OSError:
                    continue
    return False


def test_runs_and_knowledge_go_through_and_nothing_stays_between(line: Line) -> None:
    """I11: neither its store, nor its log, nor its memory ever holds what the two say to each other."""
    canary = f"canary-{secrets.token_hex(12)}"
    folder = repository(line.laptop)
    (folder / "words.txt").write_text(f"{canary}\n" * 200)
    ran = line.laptop.run(
        "run", "tower", "--", "sh", "-c", f"cat words.txt; echo {canary} >&2; exit 7", cwd=folder, code=7
    )
    assert ran.out == f"{canary}\n" * 200
    assert canary in ran.err
    assert (
        len(line.laptop.run("run", "tower", "--no-tree", "--", "head", "-c", str(3 << 20), "/dev/zero").out) == 3 << 20
    )
    line.laptop.ask("lesson", "add")
    until("lessons are known there", lambda: line.tower.ask("lesson", "list"))
    sessions = {row["session"] for row in line.laptop.ask("fleet", "--all")}
    assert sessions
    until("sessions are seen there", lambda: {row["session"] for row in line.tower.ask("fleet", "--all")} == sessions)
    assert line.between.process is not None
    pid = line.between.process.pid
    assert held_in_memory(pid, b"between"), "the search itself is broken"
    assert not held_in_memory(pid, canary.encode())
    assert canary.encode() not in line.between.bytes_at_rest()
    assert circuit(line.laptop, line.tower)


def test_status_and_peers_say_through_whom(line: Line) -> None:
    (link,) = [link for link in line.laptop.ask("status")["links"] if link["name"] == "tower"]
    assert (link["kind"], link["via"], link["address"]) == ("circuit", "between", None)
    assert "laptop via between" in line.tower.run("status").out
    assert line.laptop.peer("tower")["state"] == "live"
    assert {link["kind"] for link in line.between.ask("status")["links"]} == {"direct"}


def test_a_machine_that_does_not_relay_ends_what_it_carried(line: Line) -> None:
    until("a circuit stands", lambda: circuit(line.laptop, line.tower), 40)
    line.between.ask("config", "set", "relay", "off")
    until("it is gone", lambda: line.laptop.peer(line.tower)["link"] is None)
    line.between.ask("config", "set", "relay", "on")
