"""Tests of circuits: two machines that cannot be dialled work together through another person's machine, which can read
nothing.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator

import pytest

from tests.features.machines.test_circuits import Line, circuit, start_line
from tests.process.nodes import open_network, repository, until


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


def test_a_machine_that_does_not_relay_ends_what_it_carried(line: Line) -> None:
    until("a circuit stands", lambda: circuit(line.laptop, line.tower), 40)
    line.between.ask("config", "set", "relay", "off")
    until("it is gone", lambda: line.laptop.peer(line.tower)["link"] is None)
    line.between.ask("config", "set", "relay", "on")
