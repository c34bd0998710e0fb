"""Holds on two machines: nothing new starts where one applies."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import apsw
import pytest
import trio

from node.base.home.paths import find_home
from node.base.peers.on_demand import OnDemandChannels
from node.base.peers.purposes import PURPOSE_OFFER
from node.hooks.gate.pauses import PAUSES, read_brakes
from node.sessions.sample import write_sample
from node.tasks.requester.tracker import TaskTracker
from tests.features.fleet import open_network
from tests.process.budgets import Spender, items, rules
from tests.process.nodes import Network, Node, repository, until
from tests.process.terminals import ask
from tests.support.fakes.ports import free_port

AGENT = {"CLAUDECODE": "1"}


def up(*nodes: Node) -> None:
    """Start nodes on their own ports, so that they find each other again."""
    for node in nodes:
        node.up(
            "--runs", "mine", listen=f"127.0.0.1:{node.environ.setdefault('TEST_PORT', str(free_port()))}", wait=False
        )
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
        joiner.ask("join", nodes[0].invite()["link"])
    linked(*nodes)
    return nodes


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("hold")) as network:
        yield mesh(network, "laptop", "mini")


@pytest.fixture
def fleet(pair: list[Node]) -> Iterator[list[Node]]:
    yield pair
    for node in pair:
        until(f"{node.name} is free", lambda node=node: not ask(node, "fleet.release")["holds"])
    until("both are free", lambda: states(pair[0]) == {"laptop": "free", "mini": "free"})


def states(node: Node) -> dict[str, str]:
    return {one["name"]: one["state"] for one in ask(node, "fleet.holds")["machines"]}


@pytest.fixture
def distrusted(fleet: list[Node]) -> Iterator[None]:
    """Mini has said no to laptop."""
    mini = fleet[1]
    mini.ask("machine", "trust", "laptop", "--must-ask", "yes")
    yield
    mini.ask("machine", "trust", "laptop", "--must-ask", "no")


@pytest.mark.usefixtures("distrusted")
def test_a_machine_that_got_a_no_releases_only_its_own_holds(fleet: list[Node]):
    laptop, mini = fleet
    ask(laptop, "hold.on")
    ask(laptop, "fleet.release")
    until("its own hold has ended", lambda: not ask(mini, "fleet.holds")["held"])
    ask(mini, "hold.on")
    assert "mini keeps it" in laptop.run("fleet", "release", code=5).err
    assert ask(mini, "fleet.holds")["held"]


@pytest.mark.usefixtures("distrusted")
def test_a_machine_that_got_a_no_reads_no_session(fleet: list[Node]):
    laptop = fleet[0]
    session = until("a session", lambda: [row["session"] for row in ask(laptop, "fleet", all=True)])[0]
    for words in (("session", "show", session, "--turns"), ("diff", session)):
        assert "is not trusted there" in laptop.run(*words, code=5).err


@pytest.mark.usefixtures("distrusted")
def test_a_view_and_a_search_name_the_machine_that_refuses(fleet: list[Node]):
    laptop = fleet[0]
    session = until("a session", lambda: [row["session"] for row in ask(laptop, "fleet", all=True)])[0]
    assert "is not trusted there" in laptop.run("session", "show", session).err
    found = laptop.ask("session", "search", "the")
    assert (found["hits"], [one["reason"] for one in found["partial"]]) == ([], ["refused"])


def submit(node: Node, worker: Node, *argv: str, cwd: Path | None = None) -> str:
    return str(
        ask(
            node,
            "run",
            node=worker.name,
            argv=list(argv or ["true"]),
            detach=True,
            tree=cwd is not None,
            cwd=cwd and str(cwd),
        )["task"]
    )


def reaches(node: Node, task: str, state: str, reason: str | None = None) -> dict[str, Any]:
    def look() -> Any:
        found = ask(node, "task", task=task)
        assert found["state"] == state or not found["ended_at"], found
        return (found["state"], found["reason"]) == (state, reason) and found

    return dict(until(f"the task is {state}", look))


def test_nothing_new_starts_what_began_ends_and_off_counts(fleet, tmp_path):
    laptop, mini = fleet
    begun = submit(laptop, mini, "sh", "-c", f"until [ -e {tmp_path}/go ]; do sleep 0.05; done")
    reaches(laptop, begun, "running")
    assert "on hold: the fleet" in laptop.run("fleet", "hold", "--reason", "over\x1b[2J night").out
    until("mini has confirmed", lambda: states(laptop) == {"laptop": "held", "mini": "held"})
    there, back = submit(laptop, mini), submit(mini, laptop)
    assert "set by laptop" in reaches(laptop, there, "accepted", "hold")["detail"]
    reaches(mini, back, "accepted", "hold")
    waiting = laptop.begin("wait", there)
    assert b"waiting for mini: the fleet is on hold" in waiting.stderr.readline()
    (tmp_path / "go").touch()
    reaches(laptop, begun, "done")
    found = until("both are counted", lambda: (found := ask(mini, "fleet.holds"))["waiting"] == 2 and found)
    assert (found["held"], found["by"], bool(found["since"]), "\x1b" in found["reason"]) == (
        True,
        "laptop",
        True,
        False,
    )
    assert "no task starts: the fleet is on hold" in ask(mini, "status")["warnings"][0]
    assert mini.fault("fleet", "release", code=5, **AGENT)["reason"] == "agent_caller"
    ended = mini.ask("fleet", "release")
    assert (ended["held"], ended["starting"] in (1, 2)) == (False, True), "a machine that answers late is not counted"
    laptop.finish(waiting)
    reaches(mini, back, "done")
    assert ask(mini, "status")["warnings"] == []


def test_a_hold_stops_an_offer_that_awaits_its_link(fleet, monkeypatch):
    laptop, mini = fleet
    waits, trackers = [], []

    def is_linked(tracker, node):
        trackers.append(tracker)
        return not waits

    with monkeypatch.context() as patch:
        # The link stays for the records; only the offer finds none.
        patch.setattr(TaskTracker, "_is_linked", is_linked)
        # Without a link, mini could not confirm the hold either. Once it has, the offer may leave.
        patch.setattr("node.limits.hold.service.has_taken", lambda *_: False)

        async def open_late(channels, node, purpose, request, *, bulk=False, real=OnDemandChannels.open_channel):
            if purpose == PURPOSE_OFFER.number:
                waits.append(trio.lowlevel.current_trio_token())
                await trio.sleep_forever()
            return await real(channels, node, purpose, request, bulk=bulk)

        patch.setattr(OnDemandChannels, "open_channel", open_late)
        task = submit(laptop, mini)
        until("the offer waits", lambda: waits)
        ask(laptop, "hold.on")
        until("it is taken back", lambda: ask(laptop, "task", task=task)["state"] == "queued")
    # The real confirmation may have come and gone while it was hidden.
    waits[0].run_sync_soon(trackers[0]._context.brakes.look_again)
    reaches(laptop, task, "accepted", "hold")
    ask(laptop, "fleet.release")
    reaches(laptop, task, "done")


def test_here_and_project_hold_no_more_than_they_name(fleet):
    laptop, mini = fleet
    ask(mini, "hold.on", here=True)
    ask(laptop, "hold.on", project="shop")
    task, of_shop = submit(laptop, mini), submit(mini, laptop, cwd=repository(mini))
    reaches(laptop, task, "accepted", "hold")
    reaches(mini, of_shop, "accepted", "hold")
    reaches(mini, submit(mini, laptop), "done")
    until("laptop knows it", lambda: states(laptop) == {"laptop": "free", "mini": "held"})
    ended = ask(mini, "fleet.release")
    assert (ended["starting"], [one["project"] for one in ended["holds"]]) == (1, ["shop"])
    reaches(laptop, task, "done")
    assert ask(laptop, "fleet.release", project="shop")["starting"] == 1
    reaches(mini, of_shop, "done")


def test_a_session_is_paused_on_its_machine_and_an_agent_has_to_ask(fleet):
    laptop, mini = fleet
    session = until(
        "a session is listed", lambda: [one for one in ask(laptop, "fleet", all=True) if one["agent"] == "claude"]
    )[0]["session"]
    event = {
        "hook_event_name": "PreToolUse",
        "session_id": session,
        "cwd": str(mini.user),
        "tool_name": "Bash",
        "tool_input": {"command": "ls"},
    }
    gate = Path(find_home(str(mini.home), {}).gate_dir)

    def paused() -> bool:
        return session in json.dumps(read_brakes(str(gate), PAUSES))

    assert "asked in the inbox" in laptop.fault("session", "pause", session[:8], code=5, **AGENT)["hint"]
    assert ask(laptop, "fleet.holds", brief=True)["holds"] == []
    (item,) = (one for one in ask(laptop, "inbox") if session in one["command"])
    laptop.run("allow", item["id"], "--yes")
    until("the session is paused", paused)
    assert '"deny"' in mini.run("hook", "--agent", "claude", "PreToolUse", stdin=json.dumps(event)).out
    reaches(laptop, submit(laptop, mini), "done")
    ask(laptop, "fleet.release", session=session)
    until("the session goes on", lambda: not paused())


def test_off_ends_the_pause_of_a_rule_from_a_machine_that_may_speak(fleet):
    laptop, mini = fleet
    folder = repository(mini, "costly")
    with rules(mini, "when cost_usd=5 project=costly then=pause"):
        for typed_at in (mini, laptop):
            one = Spender(mini, folder).spend(2_000_000)
            until("it is paused", lambda one=one: items(mini, one.id[:8]))
            until(
                "it is listed", lambda one=one: any(row["session"] == one.id for row in ask(laptop, "fleet", all=True))
            )
            assert one.call()[0] == "end_turn"
            if typed_at is laptop:
                assert (
                    "machine trust laptop" in laptop.fault("session", "resume", one.id[:8], "--yes", code=5)["message"]
                )
                assert one.call()[0] == "end_turn"
                mini.ask("config", "add", "sessions.answer_from", "laptop")
            assert "not paused any more" in typed_at.run("session", "resume", one.id[:8], "--yes").out
            until("its item is gone", lambda one=one: not items(mini, one.id[:8]))
            assert one.spend(1).call()[0] == "none"
    mini.ask("config", "set", "sessions.answer_from", "")


def test_no_task_starts_while_the_holds_cannot_be_read(fleet: list[Node]):
    laptop, mini = fleet
    with closing(apsw.Connection(str(mini.home / "tasks.db"))) as connection:
        connection.set_busy_timeout(30_000)
        connection.execute("ALTER TABLE hold RENAME TO away")
        try:
            task = submit(laptop, mini)
            reaches(laptop, task, "accepted", "unreadable")
            assert "no task starts, because the holds cannot be read" in str(ask(mini, "status")["warnings"])
            assert "tasks.db" in mini.fault("fleet", "release", code=1)["message"]
        finally:
            connection.execute("ALTER TABLE away RENAME TO hold")
    reaches(laptop, task, "done")


def test_a_machine_that_was_away_is_named_and_holds_the_task_that_waited_for_it(fleet: list[Node]):
    laptop, mini = fleet
    mini.end()
    try:
        machines = laptop.ask("fleet", "hold")["machines"]
        assert {one["name"]: one["state"] for one in machines} == {"laptop": "held", "mini": "unheard"}
        task = submit(laptop, mini)
    finally:
        up(mini)
    reaches(laptop, task, "accepted", "hold")
    ask(laptop, "fleet.release")
    reaches(laptop, task, "done")


def test_a_machine_that_joins_holds_and_a_hold_outlives_its_author(tmp_path: Path):
    with open_network(tmp_path) as network:
        tower, late = network.node("tower"), network.node("late")
        up(tower, late)
        ask(tower, "hold.on")
        network.pair(tower, late)
        until("the new machine holds", lambda: ask(late, "fleet.holds", brief=True)["held"])
        ask(tower, "fleet.release")
        ask(late, "hold.on", reason="night")

        def reasons() -> list[str]:
            return [one["reason"] for one in ask(tower, "fleet.holds", brief=True)["holds"]]

        until("tower has its hold", lambda: reasons() == ["night"])
        late.end()
        tower.run("machine", "remove", "late", "--yes")
        tower.end()
        up(tower)
        assert reasons() == ["night"]


def test_a_store_that_is_damaged_under_the_node_refuses_tasks_and_says_so(tmp_path: Path):
    with open_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        up(mini)
        mini.end()  # This moves the journal into the file.
        up(laptop, mini)
        network.pair(laptop, mini)
        with (mini.home / "tasks.db").open("r+b") as store:
            store.write(b"\xff" * (mini.home / "tasks.db").stat().st_size)
        reaches(laptop, submit(laptop, mini, "touch", str(tmp_path / "ran")), "refused", "unreadable")
        assert "tasks.db is damaged" in str(ask(mini, "status")["warnings"])
        assert not (tmp_path / "ran").exists()
