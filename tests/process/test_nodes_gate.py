"""Tests of the gate's learned part with the real hook and two real nodes."""

from __future__ import annotations

import json
import time
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.home.paths import control_address, find_home
from node.hooks.client import NodeClient
from node.hooks.protocol import hooks_address
from tests.fakes.transcripts import Claude
from tests.process.nodes import NEAR_S, Node, open_network, repository, until
from tests.process.prompts import Session, answer, decisions, name_answerers, proposals, reply, verb
from tests.released.installation import V0_1_0, Installation

ALLOWED = {"behavior": "allow"}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("gate")) as network:
        laptop, tower = network.mesh("laptop", "tower")
        name_answerers(laptop, tower)
        verb(laptop, "gate.mode", mode="auto")
        yield [laptop, tower]


def by_hand(session: Session, command: str, word: str = "allow") -> dict:
    """Answer a prompt in the inbox; gives its item."""
    hook, item = session.prompt(command=command), session.item(session.node, command=command)
    answer(session.node, item, word)
    assert reply(hook)["behavior"] == word
    return item


def write_yeses(session: Session, command: str, count: int, source: str = "user_temporary", *, failed: bool = False) -> None:
    """Write a transcript of approved calls, and have it read."""
    transcript = Claude(str(uuid.uuid4()), str(session.cwd), at_ms=int(time.time() * 1000) - 10_000 * count)
    transcript.prompt()
    for _ in range(count):
        decision = {"decision": "accept", "source": source, "reasonCode": "unknown"}
        transcript.result(transcript.call("Bash", {"command": command}), f"Exit code {failed:d}", failed=failed, permissionDecision=decision)
    transcript.write(session.node.user / ".claude")
    verb(session.node, "hive.learn")


def test_agents_d_check_7_d14_ten_yeses_propose_a_line_that_answers_in_its_project_once_accepted(nodes: list[Node]) -> None:
    laptop, tower = nodes
    shop, blog = (Session(laptop, repository(laptop, name)) for name in ("shop", "blog"))
    write_yeses(shop, "make lint", 9)
    assert not proposals(laptop, "shop")
    assert by_hand(shop, "make lint")["advice"]["advice"] == "allow"
    (item,) = until("a line is proposed", lambda: proposals(tower, "shop"))
    assert item["command"] == 'allow command="make lint" plain=yes project=shop'
    assert "only on laptop" in tower.run("allow", item["id"], code=5).err
    by_hand(shop, "make lint")
    laptop.run("allow", item["id"][:12])
    assert reply(shop.prompt(command="make lint")) == ALLOWED
    assert by_hand(blog, "make lint")["advice"] is None
    found = [(row["verdict"], row.get("person"), "answer_ms" in row) for row in decisions(laptop, "shop")]
    assert found == [("none", "allow", True), ("none", "allow", True), ("allow", None, False)]
    (line,) = verb(laptop, "gate.lines", project="shop")
    laptop.run("gate", "remove", line["id"][:6])
    by_hand(shop, "make lint")


def test_agents_d1_d16_a_deny_is_advice_on_the_other_machine_for_the_person_only(nodes: list[Node]) -> None:
    laptop, tower = nodes
    here, there = (Session(node, repository(node, "site")) for node in nodes)
    by_hand(here, "make deploy", "deny")
    until("tower has the lesson", lambda: [row for row in verb(tower, "hive.lessons") if row["scope"] == "project:site"])
    hook = there.prompt(command="make deploy")
    advice = there.item(laptop)["advice"]
    assert (advice["advice"], set(advice["because"][0]), there.item(tower)["advice"]) == ("deny", {"lesson", "owner", "text"}, advice)
    assert "advice: deny; you denied this once" in laptop.run("inbox").out
    assert {row["advice"] for row in tower.ask("inbox", cwd=there.cwd, CLAUDECODE="1")} == {None}
    reply(there.hook("SessionEnd"))
    assert reply(hook) is None
    found = laptop.ask("gate", "ask", "Bash", "make deploy", cwd=here.cwd)
    assert (found["verdict"], found["source"], found["because"][0]["id"]) == ("none", "evidence", advice["because"][0]["lesson"])
    assert 0.5 < found["confidence"] < 1
    assert [(one["answer"], one["subject"]) for one in found["examples"]] == [("deny", "make deploy")]


def test_security_next_12_forged_events_and_transcripts_only_propose(nodes: list[Node]) -> None:
    session = Session(laptop := nodes[0], repository(laptop, "forged"))
    write_yeses(session, "make deploy", 20)
    for _ in range(2):
        hook, _ = session.prompt(command="make deploy"), session.item(laptop)
        reply(session.hook("PostToolUse", command="make deploy"))
        assert reply(hook) is None
    (item,) = until("a line is proposed", lambda: proposals(laptop, "forged"))
    for words in (("allow", item["id"]), ("gate", "auto"), ("gate", "starter"), ("gate", "remove", "x")):
        assert "agent's session" in laptop.run(*words, code=5, CLAUDECODE="1").err
    by_hand(session, "make deploy")


@pytest.mark.soak
def test_agents_d_check_8_a_thousand_automatic_yeses_change_no_confidence(nodes: list[Node]) -> None:
    def belief() -> object:
        rows = [row for row in verb(laptop, "hive.lessons") if row["scope"] == "project:many"]
        lessons = [(row["positive"], row["negative"]) for row in rows if row["category"] in ("permission", "accuracy")]
        found = laptop.ask("gate", "ask", "Bash", "make lint", cwd=session.cwd)
        return lessons, found["confidence"], found["because"]

    session = Session(laptop := nodes[0], repository(laptop, "many"))
    write_yeses(session, "make lint", 10, failed=True)
    answer(laptop, until("a line is proposed", lambda: proposals(laptop, "many"))[0], "allow")
    before = belief()
    assert reply(session.prompt(command="make lint")) == ALLOWED
    client = NodeClient(hooks_address(control_address(find_home(str(laptop.home), {}))))  # Saves the start of each further hook.
    call = {"agent": "claude", "session": session.id, "cwd": str(session.cwd), "tool": "Bash", "tool_input": {"command": "make lint"}}
    for number in range(999):
        report = call | {"call_id": str(number), "decision": {"verdict": "none", "project": "many", "tool": "Bash"}}
        assert client.ask(report | {"name": "PermissionRequest"}, taken_s=NEAR_S, wait_s=NEAR_S)["verdict"] == "allow"
        client.tell(report | {"name": "PostToolUse"})
    write_yeses(session, "make lint", 1000, "hook")
    assert belief() == before


@pytest.mark.soak
def test_agents_d3_modes_and_lines_outlive_a_kill_and_leave_the_rules_alone(nodes: list[Node]) -> None:
    session = Session(tower := nodes[1], repository(tower, "modes"))
    assert tower.ask("gate")["mode"] == "advise"
    assert tower.run("gate", "auto", "--project", "modes").out.startswith("auto in modes: ")
    tower.run("allow", tower.ask("gate", "starter", "--project", "modes")["id"])
    tower.kill()
    tower.run("gate", "off", code=5, CLAUDECODE="1")
    assert {"mode": "off", "projects": {"modes": "auto"}}.items() <= tower.ask("gate", "off").items()
    tower.up()
    assert reply(session.prompt(command="pytest -q")) == ALLOWED
    assert verb(tower, "gate.mode", project="modes")["mode"] == "off"
    assert by_hand(session, "pytest -q")["advice"] is None
    assert reply(session.hook("PreToolUse", command="git push --force"))["permissionDecision"] == "ask"
    verb(tower, "gate.mode", mode="advise")


@pytest.mark.soak
def test_a_released_machine_lists_advised_prompts_and_can_only_deny_a_proposal(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, old = network.node("laptop").up(), Installation(tmp_path / "released", V0_1_0).given_to(network.node("old")).up()
        network.pair(laptop, old)
        name_answerers(laptop, old)
        session = Session(laptop, repository(laptop))
        write_yeses(session, "make lint", 10)
        (item,) = until("a line is proposed", lambda: verb(old, "inbox"))
        assert "proposes a line" in old.run("inbox").out
        assert "only on laptop" in old.run("allow", item["id"], code=5).err
        laptop.kill()
        laptop.up()
        until("it is proposed again", lambda: [(one["id"], one["digest"] != item["digest"]) for one in verb(old, "inbox")] == [(item["id"], True)])
        hook = session.prompt(command="make lint")
        assert "approved this" in json.dumps(session.item(laptop))
        old.run("allow", session.item(old)["id"])
        assert reply(hook) == ALLOWED
        old.run("deny", item["id"])
        assert (laptop.ask("gate")["proposed"], laptop.ask("gate", "lines")) == (0, [])


@pytest.mark.soak
@pytest.mark.parametrize("end", ["PostToolUseFailure", "Stop"])
def test_agents_d_check_7_from_ten_answers_in_the_inbox_to_a_correction(nodes: list[Node], end: str) -> None:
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
