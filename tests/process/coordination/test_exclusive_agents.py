"""Exclusive claims with the real agents."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

from tests.fakes.agents import needs
from tests.features.coordination.test_exclusive import clones, free, take
from tests.process.coordination import Fleet, machines, open_fleet, operate
from tests.process.coordination.test_exclusive import listed, restart
from tests.process.nodes import until

pytestmark = needs("claude", "codex", "tmux")
EDITS = {"claude": ("--permission-mode", "acceptEdits"), "codex": ("--sandbox", "workspace-write")}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("keeper"), *machines(3), real=True) as running:
        yield running


def claim(path: str, **more: object) -> str:
    return "MCP claim_paths " + json.dumps({"paths": [path], "mode": "exclusive", **more})


def cast(fleet: Fleet) -> dict[str, str]:
    """Give each of the last two machines an agent."""
    return {node.name: agent for node, agent in zip(fleet.nodes[-2:], EDITS, strict=True)}


def play(fleet: Fleet, name: str, agent: str, folder: Path, *steps: str) -> None:
    fleet.agents[name].headless(agent, folder, "\n".join(steps), *EDITS[agent])


def test_two_agents_ask_at_once_and_only_one_writes(fleet: Fleet) -> None:
    every, agents = clones(*fleet.nodes), cast(fleet)
    here, folders = every[0], every[-2:]
    with ThreadPoolExecutor(2) as pool:
        steps = "HOLD start", claim("db"), "WRITE db/002.sql two", "HOLD end", "SAY over"
        runs = [
            pool.submit(play, fleet, name, agents[name], folder, *steps)
            for name, folder in zip(agents, folders, strict=True)
        ]
        services = [fleet.agents[name].models for name in agents]
        until("both are ready", lambda: all("start" in one.holding for one in services), 120)
        for one in services:
            one.release("start")
        until("one is denied", lambda: any(one.heard("is held exclusively by session") for one in services))
        until("the other has written", lambda: any((folder / "db/002.sql").exists() for folder in folders))
        [(holder, _)] = listed(fleet.nodes[0], here)
        for one in services:
            one.release("end")
        for run in runs:
            run.result()
    assert [name for name, folder in zip(agents, folders, strict=True) if (folder / "db/002.sql").exists()] == [holder]
    until("the claim ends with its session", lambda: not listed(fleet.nodes[0], here))


def test_without_the_keeper_both_agents_are_offered_a_soft_claim(fleet: Fleet) -> None:
    laptop, every = fleet.nodes[0], clones(*fleet.nodes)
    here, others = (
        every[0],
        [(fleet.nodes[index].name, agent, every[index]) for index, agent in zip((1, -1), EDITS, strict=True)],
    )
    free(laptop, first := take(laptop, here, "db"))
    address = operate(laptop, "status")["listen"][0]
    laptop.end()
    for name, agent, folder in others:
        fleet.agents[name].models.seen.clear()
        play(fleet, name, agent, folder, claim("db"), claim("db", mode="soft"), f"WRITE db/{agent}.sql two")
        assert fleet.agents[name].models.heard("a soft claim needs no keeper")
        assert (folder / f"db/{agent}.sql").exists()
    restart(laptop, address, *fleet.nodes[1:])
    for number, (name, agent, folder) in enumerate(others, 1):
        play(fleet, name, agent, folder, claim("db", wait_s=30))
        assert fleet.agents[name].models.heard(str(first["token"] + number))


def signal_all(pids: list[int], number: int) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def test_a_frozen_session_and_a_frozen_node_wake_and_are_denied(fleet: Fleet) -> None:
    """A third holder runs all the time, and keeps a claim of the same life."""
    every, agents = clones(*fleet.nodes), cast(fleet)
    laptop, (mini, tower), here, folders = fleet.nodes[0], fleet.nodes[-2:], every[0], every[-2:]
    take(laptop, here, "other")
    awake = fleet.session(laptop, here).call("claim.take", paths=["a.py"], mode="exclusive", minutes=1)
    terminals = [
        fleet.agents[name].terminal(agents[name], folder, *EDITS[agents[name]])
        for name, folder in zip(agents, folders, strict=True)
    ]
    for name, terminal in zip(agents, terminals, strict=True):
        terminal.prompt(claim(f"db/{name}.sql", minutes=1), "HOLD frozen", f"WRITE db/{name}.sql late", "SAY over")
        terminal.until("it holds", lambda name=name: (name, "held") in listed(laptop, here))
    processes = fleet.agents[mini.name].processes()
    processes.pop(mini.process.pid, None)
    # tmux would wake its pane.
    frozen = [*sorted(processes, key=lambda pid: "tmux" not in processes[pid]), tower.process.pid]
    try:
        signal_all(frozen, signal.SIGSTOP)
        laptop.run("claim", "add", "db", "--mode", "exclusive", "--wait", "5m", cwd=here, timeout_s=330)
    finally:
        signal_all(frozen, signal.SIGCONT)
        for name in agents:
            fleet.agents[name].models.release("frozen")
    for terminal in terminals:
        terminal.wait_said("over")
        terminal.close()
    for name, folder in zip(agents, folders, strict=True):
        assert not (folder / f"db/{name}.sql").exists()
        assert fleet.agents[name].models.heard("has run out")
    states = {one["claim"]: one["state"] for one in operate(laptop, "claim.list")["claims"]}
    assert states[awake["claim"]] == "held"
