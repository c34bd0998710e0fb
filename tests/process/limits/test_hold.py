"""Holds on whole nodes: nothing new starts anywhere, whatever happens to the machines."""

from __future__ import annotations

import json
import resource
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import apsw
import pytest

from mesh.base.errors import MeshError
from mesh.records.kinds import HOLD
from node.base.home.paths import find_home
from node.hooks.gate.pauses import PAUSES, read_brakes
from node.tasks.state.run_times import RunTimes
from tests.features.limits.test_hold import AGENT, linked, mesh, reaches, states, submit, up
from tests.process.nodes import Network, Node, repository, until
from tests.process.terminals import ask, open_terminal_network


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_terminal_network(tmp_path_factory.mktemp("hold")) as network:
        yield mesh(network, "laptop", "mini")


@pytest.fixture
def fleet(pair: list[Node]) -> Iterator[list[Node]]:
    yield pair
    for node in pair:
        until(f"{node.name} is free", lambda node=node: not ask(node, "hold.off")["holds"])
    until("both are free", lambda: states(pair[0]) == {"laptop": "free", "mini": "free"})


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with open_terminal_network(tmp_path) as found:
        yield found


def held(node: Node) -> bool:
    return bool(ask(node, "hold.status", brief=True)["held"])


def hold_all(node: Node, *others: Node, **options: object) -> None:
    ask(node, "hold.on", **options)
    until("all have confirmed", lambda: all(states(node)[one.name] == "held" for one in others))


def test_a_release_that_cannot_be_saved_is_refused(fleet):
    laptop, mini = fleet
    hold_all(laptop, mini)
    laptop.home.chmod(0o500)
    try:
        with pytest.raises(MeshError, match="read-only, so the hold stays"):
            ask(laptop, "hold.off")
    finally:
        laptop.home.chmod(0o700)
    assert states(laptop) == states(mini) == {"laptop": "held", "mini": "held"}


@pytest.mark.skipif(sys.platform != "linux", reason="needs prlimit")
def test_a_disk_that_refuses_the_write_keeps_the_hold(network):
    laptop, mini = mesh(network, "laptop", "mini")
    hold_all(laptop, mini)
    before = resource.prlimit(laptop.process.pid, resource.RLIMIT_FSIZE)
    size = (laptop.home / "tasks.db-wal").stat().st_size
    for database in ("mesh.db", "journal.db"):
        with closing(apsw.Connection(str(laptop.home / database))) as connection:
            connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
    resource.prlimit(laptop.process.pid, resource.RLIMIT_FSIZE, (size, before[1]))
    assert "tasks.db" in laptop.fault("fleet", "release", code=1)["message"]
    resource.prlimit(laptop.process.pid, resource.RLIMIT_FSIZE, before)
    assert states(laptop) == {"laptop": "held", "mini": "held"}


def test_a_persons_terminal_passes_and_an_agents_waits(network):
    laptop, mini = network.node("laptop"), network.node("mini")
    mini.settings = '[terminals]\nallow = "mine"\n'
    up(laptop, mini)
    network.pair(laptop, mini)
    if ask(mini, "status")["sandbox"] == "none":
        pytest.skip("no sandbox works here")
    shop = repository(laptop)
    assert laptop.ask("fleet", "hold", **AGENT)["holds"][0]["by_agent"]
    laptop.run("terminal", "new", "mini", cwd=shop)
    mini.run("terminal", "new")
    opening = laptop.begin("terminal", "new", "mini", cwd=shop, **AGENT)
    until("it says why", lambda: b"on hold" in (line := opening.stderr.readline()) or not line)
    until("it is accepted", lambda: ask(mini, "hold.status", here=True)["waiting"] == 1)
    assert ask(mini, "hold.off")["starting"] == 1
    laptop.finish(opening)


def test_kill_a_restored_store_and_a_damaged_one(network):
    laptop, mini = mesh(network, "laptop", "mini")
    hold_all(mini, mini, here=True)
    task = submit(laptop, mini)
    reaches(laptop, task, "accepted", "hold")
    laptop.kill()
    mini.kill()
    up(mini)
    reaches(mini, task, "accepted", "hold")
    mini.end()
    with closing(apsw.Connection(str(mini.home / "tasks.db"))) as connection:
        connection.execute("DELETE FROM hold")  # As in a backup from before the hold.
    up(mini)
    reaches(mini, task, "accepted", "hold")
    mini.end()
    store = mini.home / "tasks.db"
    store.write_bytes(store.read_bytes()[:4096] + b"\xff" * 30_000)
    assert "tasks.db is damaged" in mini.up(wait=False).first_line()["error"]["message"]
    mini.end(None)
    assert any(one["state"] == "fail" and "no task starts" in one["found"] for one in mini.ask("doctor", code=1))


def test_a_store_that_breaks_under_the_node_starts_nothing(network, tmp_path):
    laptop, mini = mesh(network, "laptop", "mini")
    with closing(apsw.Connection(str(mini.home / "tasks.db"))) as connection:
        connection.execute("ALTER TABLE hold RENAME TO away")
        task = submit(laptop, mini)
        reaches(laptop, task, "accepted", "unreadable")
        assert any(
            "no task starts, because the holds cannot be read" in one["found"] for one in mini.ask("doctor", code=0)
        )
        assert "tasks.db" in mini.fault("fleet", "release", code=1)["message"]
        connection.execute("ALTER TABLE away RENAME TO hold")
    reaches(laptop, task, "done")
    mini.end()
    up(mini)
    linked(laptop, mini)
    with (mini.home / "tasks.db").open("r+b") as store:
        store.write(b"\xff" * (mini.home / "tasks.db").stat().st_size)
    reaches(laptop, submit(laptop, mini, "touch", str(tmp_path / "ran")), "refused", "unreadable")
    assert any("tasks.db is damaged" in text for text in ask(mini, "status")["warnings"])
    assert any(one["state"] == "fail" and "no task starts" in one["found"] for one in mini.ask("doctor", code=1))
    assert not (tmp_path / "ran").exists()


def test_a_machine_that_was_away_holds_and_an_unseen_on_stays(network):
    laptop, mini = mesh(network, "laptop", "mini")
    mini.end()
    assert {one["name"]: one["state"] for one in laptop.ask("fleet", "hold")["machines"]} == {
        "laptop": "held",
        "mini": "unheard",
    }
    waiting = laptop.begin("run", "mini", "--no-tree", "--", "true")
    until("it says why", lambda: b"on hold" in (line := waiting.stderr.readline()) or not line)
    task = ask(laptop, "tasks")[0]["task"]
    began = time.monotonic()
    until("the time for reaching a machine has passed", lambda: time.monotonic() > began + RunTimes().reach_s + 1)
    up(mini)
    reaches(laptop, task, "accepted", "hold")
    mini.end()
    ask(laptop, "hold.on")
    laptop.end()
    up(mini)
    ask(mini, "cancel", task=task)
    assert not mini.ask("fleet", "release")["held"]
    up(laptop)
    until("both hold", lambda: states(laptop) == states(mini) == {"laptop": "held", "mini": "held"})
    ask(mini, "hold.off")
    until("both are free", lambda: states(laptop) == states(mini) == {"laptop": "free", "mini": "free"})


def test_a_hold_outlives_its_records_a_new_key_a_restored_home_and_its_author(network):
    tower, mini, laptop = mesh(network, "tower", "mini", "laptop")
    mini.end()
    shutil.copytree(mini.home, backup := network.folder / "backup", ignore=shutil.ignore_patterns("run"))
    hold_all(laptop, tower, reason="night")
    tower.run("machine", "remove", "laptop", "--yes")
    laptop.end()
    tower.end()
    with closing(apsw.Connection(str(tower.home / "mesh.db"))) as connection:
        connection.execute("UPDATE record SET expires_ms = 1 WHERE kind = ?", (HOLD,))
    up(tower, mini)
    until("mini holds", lambda: held(mini))
    mini.end()
    shutil.rmtree(mini.home)
    shutil.copytree(backup, mini.home)
    up(mini)
    until("the restored mini holds", lambda: any(one["reason"] == "night" for one in ask(mini, "hold.status")["holds"]))
    linked(tower, mini)
    tower.run("machine", "key", "rotate", "--yes")
    until(
        "tower confirms with its new key",
        lambda: tower.sees(mini) and states(mini) == states(tower) == {"tower": "held", "mini": "held"},
    )
    late = network.node("late")
    up(late)
    network.pair(tower, late)
    until("a machine that joins holds", lambda: held(late))
    ask(late, "hold.off")
    until("tower is free", lambda: not held(tower))


def test_an_agent_pauses_the_session_that_it_started_and_cannot_resume_it(network):
    laptop, mini, tower = (network.node(name) for name in ("laptop", "mini", "tower"))
    program = mini.user / "claude"
    program.write_text('#!/bin/sh\n[ "$1" = -p ] || exit 0\nexec sleep 600\n')
    program.chmod(0o755)
    mini.environ |= {"PATH": f"{mini.user}:{mini.environ['PATH']}", "ANTHROPIC_API_KEY": "sk-of-the-worker"}
    up(laptop, mini, tower)
    for joiner in (mini, tower):
        network.pair(laptop, joiner)
    task = laptop.ask("delegate", "mini", "--agent", "claude", "--no-tree", "--detach", "work", **AGENT)["task"]
    try:
        mini.run("allow", until("it asks", lambda: ask(mini, "inbox"))[0]["id"], "--yes")
        for node in (laptop, tower):
            until("it is listed", lambda node=node: any(one["session"] == task for one in ask(node, "fleet")))
        assert tower.fault("session", "pause", task, code=5, **AGENT)["reason"] == "agent_caller"
        assert laptop.ask("session", "pause", task, **AGENT)["held"]
        until("it is paused", lambda: task in json.dumps(read_brakes(find_home(str(mini.home), {}).gate_dir, PAUSES)))
        assert laptop.fault("session", "resume", task, code=5, **AGENT)["reason"] == "agent_caller"
    finally:
        ask(mini, "cancel", task=task)
        mini.run("wait", task, code=None)
