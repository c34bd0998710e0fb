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
from typing import Any

import apsw
import pytest

from mesh.base.errors import MeshError
from mesh.records.kinds import HOLD, PRESENCE
from node.gate.brakes import PAUSES, read_brakes
from node.home.paths import find_home
from node.sessions.sample import write_sample
from node.tasks.state.run_times import RunTimes
from tests.fakes.ports import free_port
from tests.process.budgets import Spender, items, rules
from tests.process.nodes import Network, Node, repository, until
from tests.process.terminals import ask, open_terminal_network
from tests.released.installation import V0_1_0, Installation

AGENT = {"CLAUDECODE": "1"}


def up(*nodes: Node) -> None:
    """Start nodes on their own ports, so that they find each other again."""
    for node in nodes:
        node.up("--runs", "mine", listen=f"127.0.0.1:{node.environ.setdefault('TEST_PORT', str(free_port()))}", wait=False)
    for node in nodes:
        node.facts = node.first_line()
        assert "fingerprint" in node.facts, node.facts


def linked(*nodes: Node) -> None:
    for node in nodes:
        until(f"{node.name} sees the others", lambda node=node: node.sees(*(one for one in nodes if one is not node)))


def mesh(network: Network, *names: str) -> list[Node]:
    nodes = [network.node(name) for name in names]
    write_sample(nodes[1].user / ".claude", nodes[1].user / ".codex", int(time.time() * 1000))
    up(*nodes)
    for joiner in nodes[1:]:
        joiner.ask("join", ask(nodes[0], "invite")["link"])
    linked(*nodes)
    return nodes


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


def states(node: Node) -> dict[str, str]:
    return {one["name"]: one["state"] for one in ask(node, "hold.status")["machines"]}


def held(node: Node) -> bool:
    return bool(ask(node, "hold.status", brief=True)["held"])


def hold_all(node: Node, *others: Node, **options: object) -> None:
    ask(node, "hold.on", **options)
    until("all have confirmed", lambda: all(states(node)[one.name] == "held" for one in others))


def submit(node: Node, worker: Node, *argv: str, cwd: Path | None = None) -> str:
    return str(ask(node, "run", node=worker.name, argv=list(argv or ["true"]), detach=True, tree=cwd is not None, cwd=cwd and str(cwd))["task"])


def reaches(node: Node, task: str, state: str, reason: str | None = None) -> dict[str, Any]:
    def look() -> Any:
        found = ask(node, "task", task=task)
        assert found["state"] == state or not found["ended_at"], found
        return (found["state"], found["reason"]) == (state, reason) and found

    return dict(until(f"the task is {state}", look))


def test_terminals_e1_e_check_1_nothing_new_starts_what_began_ends_and_off_counts(fleet, tmp_path):
    laptop, mini = fleet
    begun = submit(laptop, mini, "sh", "-c", f"until [ -e {tmp_path}/go ]; do sleep 0.05; done")
    reaches(laptop, begun, "running")
    assert "on hold: the fleet" in laptop.run("hold", "on", "--reason", "over\x1b[2J night").out
    until("mini has confirmed", lambda: states(laptop) == {"laptop": "held", "mini": "held"})
    there, back = submit(laptop, mini), submit(mini, laptop)
    assert "set by laptop" in reaches(laptop, there, "accepted", "hold")["detail"]
    reaches(mini, back, "accepted", "hold")
    waiting = laptop.begin("wait", there)
    assert b"waiting for mini: the fleet is on hold" in waiting.stderr.readline()
    (tmp_path / "go").touch()
    reaches(laptop, begun, "done")
    found = until("both are counted", lambda: (found := ask(mini, "hold.status"))["waiting"] == 2 and found)
    assert (found["held"], found["by"], bool(found["since"]), "\x1b" in found["reason"]) == (True, "laptop", True, False)
    assert "no task starts: the fleet is on hold" in ask(mini, "status")["warnings"][0]
    assert mini.fault("hold", "off", code=5, **AGENT)["reason"] == "agent_caller"
    ended = mini.ask("hold", "--release")
    assert (ended["held"], ended["starting"] in (1, 2)) == (False, True), "a machine that answers late is not counted"
    laptop.finish(waiting)
    reaches(mini, back, "done")
    assert ask(mini, "status")["warnings"] == []


def test_here_and_project_hold_no_more_than_they_name(fleet):
    laptop, mini = fleet
    ask(mini, "hold.on", here=True)
    ask(laptop, "hold.on", project="shop")
    task, of_shop = submit(laptop, mini), submit(mini, laptop, cwd=repository(mini))
    reaches(laptop, task, "accepted", "hold")
    reaches(mini, of_shop, "accepted", "hold")
    reaches(mini, submit(mini, laptop), "done")
    until("laptop knows it", lambda: states(laptop) == {"laptop": "free", "mini": "held"})
    ended = ask(mini, "hold.off")
    assert (ended["starting"], [one["project"] for one in ended["holds"]]) == (1, ["shop"])
    reaches(laptop, task, "done")
    assert ask(laptop, "hold.off", project="shop")["starting"] == 1
    reaches(mini, of_shop, "done")


def test_next_35_a_session_is_paused_on_its_machine_and_an_agent_has_to_ask(fleet):
    laptop, mini = fleet
    session = until("a session is listed", lambda: [one for one in ask(laptop, "fleet", all=True) if one["agent"] == "claude"])[0]["session"]
    event = {"hook_event_name": "PreToolUse", "session_id": session, "cwd": str(mini.user), "tool_name": "Bash", "tool_input": {"command": "ls"}}
    gate = Path(find_home(str(mini.home), {}).gate_dir)

    def paused() -> bool:
        return session in json.dumps(read_brakes(str(gate), PAUSES))

    assert "asked in the inbox" in laptop.fault("hold", "on", "--session", session[:8], code=5, **AGENT)["hint"]
    assert ask(laptop, "hold.status", brief=True)["holds"] == []
    (item,) = (one for one in ask(laptop, "inbox") if session in one["command"])
    laptop.run("allow", item["id"], "--yes")
    until("the session is paused", paused)
    assert '"deny"' in mini.run("hook", "--agent", "claude", "PreToolUse", stdin=json.dumps(event)).out
    reaches(laptop, submit(laptop, mini), "done")
    ask(laptop, "hold.off", session=session)
    until("the session goes on", lambda: not paused())


def test_terminals_e2_e_check_4_a_release_that_cannot_be_saved_is_refused(fleet):
    laptop, mini = fleet
    hold_all(laptop, mini)
    laptop.home.chmod(0o500)
    try:
        with pytest.raises(MeshError, match="read-only, so the hold stays"):
            ask(laptop, "hold.off")
    finally:
        laptop.home.chmod(0o700)
    assert states(laptop) == states(mini) == {"laptop": "held", "mini": "held"}


@pytest.mark.soak
@pytest.mark.skipif(sys.platform != "linux", reason="needs prlimit")
def test_terminals_e2_a_disk_that_refuses_the_write_keeps_the_hold(network):
    laptop, mini = mesh(network, "laptop", "mini")
    hold_all(laptop, mini)
    before = resource.prlimit(laptop.process.pid, resource.RLIMIT_FSIZE)
    size = (laptop.home / "tasks.db-wal").stat().st_size
    for database in ("mesh.db", "journal.db"):
        with closing(apsw.Connection(str(laptop.home / database))) as connection:
            connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
    resource.prlimit(laptop.process.pid, resource.RLIMIT_FSIZE, (size, before[1]))
    assert "tasks.db" in laptop.fault("hold", "off", code=1)["message"]
    resource.prlimit(laptop.process.pid, resource.RLIMIT_FSIZE, before)
    assert states(laptop) == {"laptop": "held", "mini": "held"}


@pytest.mark.soak
def test_a_persons_terminal_passes_and_an_agents_waits(network):
    laptop, mini = network.node("laptop"), network.node("mini")
    mini.settings = '[terminals]\nallow = "mine"\n'
    up(laptop, mini)
    network.pair(laptop, mini)
    if ask(mini, "status")["sandbox"] == "none":
        pytest.skip("no sandbox works here")
    shop = repository(laptop)
    assert laptop.ask("hold", "on", **AGENT)["holds"][0]["by_agent"]
    laptop.run("new", "mini", cwd=shop)
    mini.run("new")
    opening = laptop.begin("new", "mini", cwd=shop, **AGENT)
    until("it says why", lambda: b"on hold" in (line := opening.stderr.readline()) or not line)
    until("it is accepted", lambda: ask(mini, "hold.status", here=True)["waiting"] == 1)
    assert ask(mini, "hold.off")["starting"] == 1
    laptop.finish(opening)


@pytest.mark.soak
def test_terminals_e_check_2_e_check_3_kill_a_restored_store_and_a_damaged_one(network):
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


@pytest.mark.soak
def test_terminals_e_check_3_a_store_that_breaks_under_the_node_starts_nothing(network, tmp_path):
    laptop, mini = mesh(network, "laptop", "mini")
    with closing(apsw.Connection(str(mini.home / "tasks.db"))) as connection:
        connection.execute("ALTER TABLE hold RENAME TO away")
        task = submit(laptop, mini)
        reaches(laptop, task, "accepted", "unreadable")
        assert any("no task starts, because the holds cannot be read" in one["found"] for one in mini.ask("doctor", code=0))
        assert "tasks.db" in mini.fault("hold", "off", code=1)["message"]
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


@pytest.mark.soak
def test_terminals_e_check_5_e_check_6_a_machine_that_was_away_holds_and_an_unseen_on_stays(network):
    laptop, mini = mesh(network, "laptop", "mini")
    mini.end()
    assert {one["name"]: one["state"] for one in laptop.ask("drain")["machines"]} == {"laptop": "held", "mini": "unheard"}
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
    assert not mini.ask("undrain")["held"]
    up(laptop)
    until("both hold", lambda: states(laptop) == states(mini) == {"laptop": "held", "mini": "held"})
    ask(mini, "hold.off")
    until("both are free", lambda: states(laptop) == states(mini) == {"laptop": "free", "mini": "free"})


@pytest.mark.soak
def test_a_hold_outlives_its_records_a_new_key_a_restored_home_and_its_author(network):
    tower, mini, laptop = mesh(network, "tower", "mini", "laptop")
    mini.end()
    shutil.copytree(mini.home, backup := network.folder / "backup", ignore=shutil.ignore_patterns("run"))
    hold_all(laptop, tower, reason="night")
    tower.run("expel", "laptop", "--yes")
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
    tower.run("mesh", "rotate-key", "--yes")
    until("tower confirms with its new key", lambda: tower.sees(mini) and states(mini) == states(tower) == {"tower": "held", "mini": "held"})
    late = network.node("late")
    up(late)
    network.pair(tower, late)
    until("a machine that joins holds", lambda: held(late))
    ask(late, "hold.off")
    until("tower is free", lambda: not held(tower))


@pytest.mark.soak
def test_next_35_an_agent_pauses_the_session_that_it_started_and_cannot_resume_it(network):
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
        assert tower.fault("hold", "on", "--session", task, code=5, **AGENT)["reason"] == "agent_caller"
        assert laptop.ask("hold", "on", "--session", task, **AGENT)["held"]
        until("it is paused", lambda: task in json.dumps(read_brakes(find_home(str(mini.home), {}).gate_dir, PAUSES)))
        assert laptop.fault("hold", "off", "--session", task, code=5, **AGENT)["reason"] == "agent_caller"
    finally:
        ask(mini, "cancel", task=task)
        mini.run("wait", task, code=None)


def _records(node: Node) -> set[bytes]:
    with closing(apsw.Connection(str(node.home / "mesh.db"), flags=apsw.SQLITE_OPEN_READONLY)) as connection:
        connection.set_busy_timeout(5_000)
        return {id_ for (id_,) in connection.execute("SELECT id FROM record WHERE kind <> ?", (PRESENCE,))}


@pytest.mark.soak
def test_a_released_machine_is_named_gets_no_task_and_its_lanes_stay_level(network):
    laptop, mini = mesh(network, "laptop", "mini")
    old = Installation(network.folder / "installed", V0_1_0).given_to(network.node("old"))
    up(old)
    network.pair(laptop, old)
    linked(laptop, mini, old)
    ran = laptop.run("hold", "on")
    assert "old cannot hold" in ran.err
    assert "too old for holds" in mini.run("hold", "status").out
    with pytest.raises(MeshError, match="no room"):
        [ask(laptop, "hold.on", project=f"{number:064}") for number in range(99)]
    ask(laptop, "hold.off", project=f"{0:064}")
    until("mini has confirmed", lambda: states(laptop) == {"laptop": "held", "mini": "held", "old": "unheard"})
    tasks = {node: submit(node, old) for node in (laptop, mini)}
    for node, task in tasks.items():
        assert "too old" in reaches(node, task, "queued", "hold")["detail"]
    of_old = old.ask("run", "mini", "--no-tree", "--detach", "--", "true")["task"]
    until("old is told why", lambda: old.ask("task", of_old)["reason"] == "hold")
    assert len(old.ask("tasks")) == 1
    until("all are level", lambda: _records(laptop) == _records(mini) == _records(old))
    ask(mini, "hold.off")
    for node, task in tasks.items():
        reaches(node, task, "done")
    old.run("wait", of_old)
    ask(mini, "hold.off")
    until("all are level again", lambda: not ask(laptop, "hold.status")["holds"] and _records(laptop) == _records(mini) == _records(old))


@pytest.mark.soak
def test_off_ends_the_pause_of_a_rule_from_a_machine_that_may_speak(fleet):
    laptop, mini = fleet
    folder = repository(mini, "costly")
    with rules(mini, "when cost_usd=5 project=costly then=pause"):
        for typed_at in (mini, laptop):
            one = Spender(mini, folder).spend(2_000_000)
            until("it is paused", lambda one=one: items(mini, one.id[:8]))
            until("it is listed", lambda one=one: any(row["session"] == one.id for row in ask(laptop, "fleet", all=True)))
            assert one.call()[0] == "end_turn"
            if typed_at is laptop:
                assert "sessions.answer_from laptop" in laptop.fault("hold", "off", "--session", one.id[:8], "--yes", code=5)["message"]
                assert one.call()[0] == "end_turn"
                mini.ask("config", "add", "sessions.answer_from", "laptop")
            assert "not paused any more" in typed_at.run("hold", "off", "--session", one.id[:8], "--yes").out
            until("its item is gone", lambda one=one: not items(mini, one.id[:8]))
            assert one.spend(1).call()[0] == "none"
    mini.ask("config", "set", "sessions.answer_from", "")
