"""Tests of the gate's learned part with the real hook and two real nodes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from node.base.home.paths import control_address, find_home
from node.hooks.client import NodeClient
from node.hooks.protocol import hooks_address
from tests.features.learning.test_gate import ALLOWED, by_hand, start_nodes, write_yeses
from tests.process.nodes import NEAR_S, Node, open_network, repository, until
from tests.process.prompts import Session, answer, decisions, proposals, reply, verb


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("gate")) as network:
        yield start_nodes(network)


def test_many_automatic_yeses_change_no_confidence(nodes: list[Node]) -> None:
    def belief() -> object:
        rows = [row for row in verb(laptop, "hive.lessons") if row["scope"] == "project:many"]
        lessons = [(row["positive"], row["negative"]) for row in rows if row["category"] in ("permission", "accuracy")]
        found = laptop.ask("rule", "test", "Bash", "make lint", cwd=session.cwd)
        return lessons, found["confidence"], found["because"]

    session = Session(laptop := nodes[0], repository(laptop, "many"))
    write_yeses(session, "make lint", 10, failed=True)
    answer(laptop, until("a line is proposed", lambda: proposals(laptop, "many"))[0], "allow")
    before = belief()
    assert reply(session.prompt(command="make lint")) == ALLOWED
    # Saves the start of each further hook.
    client = NodeClient(hooks_address(control_address(find_home(str(laptop.home), {}))))
    call = {
        "agent": "claude",
        "session": session.id,
        "cwd": str(session.cwd),
        "tool": "Bash",
        "tool_input": {"command": "make lint"},
    }
    for number in range(99):
        report = call | {"call_id": str(number), "decision": {"verdict": "none", "project": "many", "tool": "Bash"}}
        assert client.ask(report | {"name": "PermissionRequest"}, taken_s=NEAR_S, wait_s=NEAR_S)["verdict"] == "allow"
        client.tell(report | {"name": "PostToolUse"})
    write_yeses(session, "make lint", 100, "hook")
    assert belief() == before


def test_modes_and_lines_outlive_a_kill_and_leave_the_rules_alone(nodes: list[Node]) -> None:
    session = Session(tower := nodes[1], repository(tower, "modes"))
    assert tower.ask("rule", "mode")["mode"] == "advise"
    assert tower.run("rule", "mode", "auto", "--project", "modes").out.startswith("auto in modes: ")
    tower.run("allow", tower.ask("rule", "suggest", "--starter", "--project", "modes")["id"])
    tower.kill()
    tower.run("rule", "mode", "off", code=5, CLAUDECODE="1")
    assert {"mode": "off", "projects": {"modes": "auto"}}.items() <= tower.ask("rule", "mode", "off").items()
    tower.up()
    assert reply(session.prompt(command="pytest -q")) == ALLOWED
    assert verb(tower, "gate.mode", project="modes")["mode"] == "off"
    assert by_hand(session, "pytest -q")["advice"] is None
    assert reply(session.hook("PreToolUse", command="git push --force"))["permissionDecision"] == "ask"
    verb(tower, "gate.mode", mode="advise")


@pytest.mark.parametrize("end", ["PostToolUseFailure", "Stop"])
def test_from_ten_answers_in_the_inbox_to_a_correction(nodes: list[Node], end: str) -> None:
    session = Session(laptop := nodes[0], repository(laptop, project := end.lower()))
    for _ in range(10):
        assert not proposals(laptop, project)
        reply(session.hook("PreToolUse", command="make lint"))
        by_hand(session, "make lint")
        reply(session.hook(end, command="make lint"))
    (item,) = until("a line is proposed", lambda: proposals(laptop, project))
    assert "10 times in a row" in str(item["advice"])
    answer(laptop, item, "allow")
    assert reply(session.prompt(command="make lint")) == ALLOWED
    (row,) = until("it is recorded", lambda: [one for one in decisions(laptop, project) if one["verdict"] == "allow"])
    verb(laptop, "gate.review", decision=row["decision"], verdict="deny")
    by_hand(session, "make lint")
