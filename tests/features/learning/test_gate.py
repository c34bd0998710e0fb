"""The gate's learned advice and proposals, with the real hook and two nodes."""

from __future__ import annotations

import json
import time
import uuid
from collections.abc import Iterator

import pytest

from node.base.home.paths import control_address, find_home
from node.hooks.client import NodeClient
from node.hooks.protocol import hooks_address
from tests.features.fleet import open_network
from tests.process.nodes import NEAR_S, Network, Node, repository, until
from tests.process.prompts import Session, answer, decisions, name_answerers, proposals, reply, verb
from tests.support.fakes.transcripts import Claude

ALLOWED = {"behavior": "allow"}


def start_nodes(network: Network) -> list[Node]:
    laptop, tower = network.mesh("laptop", "tower")
    name_answerers(laptop, tower)
    verb(laptop, "rule.mode", mode="auto")
    return [laptop, tower]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("gate")) as network:
        yield start_nodes(network)


def by_hand(session: Session, command: str, word: str = "allow") -> dict:
    """Answer a prompt in the inbox; gives its item."""
    hook, item = session.prompt(command=command), session.item(session.node, command=command)
    answer(session.node, item, word)
    assert reply(hook)["behavior"] == word
    return item


def write_yeses(
    session: Session, command: str, count: int, source: str = "user_temporary", *, failed: bool = False
) -> None:
    """Write a transcript of approved calls, and have it read."""
    transcript = Claude(str(uuid.uuid4()), str(session.cwd), at_ms=int(time.time() * 1000) - 10_000 * count)
    transcript.prompt()
    for _ in range(count):
        decision = {"decision": "accept", "source": source, "reasonCode": "unknown"}
        transcript.result(
            transcript.call("Bash", {"command": command}),
            f"Exit code {failed:d}",
            failed=failed,
            permissionDecision=decision,
        )
    transcript.write(session.node.user / ".claude")
    verb(session.node, "hive.learn")


def write_noes(session: Session, command: str, count: int) -> None:
    """Write a transcript of denied calls, and have it read."""
    transcript = Claude(str(uuid.uuid4()), str(session.cwd), at_ms=int(time.time() * 1000) - 10_000 * count)
    for _ in range(count):
        transcript.prompt()
        transcript.denied(transcript.call("Bash", {"command": command}))
    transcript.write(session.node.user / ".claude")
    verb(session.node, "hive.learn")


def test_ten_yeses_propose_a_line_that_answers_in_its_project_once_accepted(nodes: list[Node]) -> None:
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
    (line,) = verb(laptop, "rule.list.accepted", project="shop")
    laptop.run("rule", "remove", "--accepted", line["id"][:6])
    by_hand(shop, "make lint")


def test_a_deny_is_advice_on_the_other_machine_for_the_person_only(nodes: list[Node]) -> None:
    laptop, tower = nodes
    here, there = (Session(node, repository(node, "site")) for node in nodes)
    by_hand(here, "make deploy", "deny")
    until(
        "tower has the lesson", lambda: [row for row in verb(tower, "hive.lessons") if row["scope"] == "project:site"]
    )
    hook = there.prompt(command="make deploy")
    advice = there.item(laptop)["advice"]
    assert (advice["advice"], set(advice["because"][0]), there.item(tower)["advice"]) == (
        "deny",
        {"lesson", "owner", "text"},
        advice,
    )
    assert "advice: deny; you denied this once" in laptop.run("inbox").out
    assert {row["advice"] for row in tower.ask("inbox", cwd=there.cwd, CLAUDECODE="1")} == {None}
    reply(there.hook("SessionEnd"))
    assert reply(hook) is None
    found = laptop.ask("rule", "test", "Bash", "make deploy", cwd=here.cwd)
    assert (found["verdict"], found["source"], found["because"][0]["id"]) == (
        "none",
        "evidence",
        advice["because"][0]["lesson"],
    )
    assert 0.5 < found["confidence"] < 1
    assert [(one["answer"], one["subject"]) for one in found["examples"]] == [("deny", "make deploy")]


def test_only_a_person_on_its_machine_ends_the_rule_of_a_lesson(nodes: list[Node]) -> None:
    laptop, tower = nodes
    added = laptop.run("lesson", "add", "--deny", "Bash", "make wipe", "--all-projects")
    assert 'a rule on this machine: deny command="make wipe"' in added.err
    ((name, line),) = [(row["id"], row["line"]) for row in laptop.ask("rule", "list", "--accepted")]
    until("tower has the lesson", lambda: name in [row["lesson"] for row in verb(tower, "hive.lessons")])
    assert tower.ask("rule", "list") == []
    for words in (("remove", name, "--yes"), ("mute", name), ("accept", name, "--undo")):
        laptop.run("lesson", *words, code=5, CLAUDECODE="1")
    tower.run("lesson", "remove", name, "--yes")
    (item,) = until("it asks", lambda: [item for item in verb(laptop, "inbox") if line in item["command"]])
    laptop.run("allow", item["id"], code=5, CLAUDECODE="1")
    assert laptop.ask("rule", "test", "Bash", "make wipe")["verdict"] == "deny"
    laptop.run("allow", item["id"])
    assert laptop.ask("rule", "list") == laptop.ask("rule", "list", "--accepted") == []


def test_forged_events_and_transcripts_only_propose(nodes: list[Node]) -> None:
    session = Session(laptop := nodes[0], repository(laptop, "forged"))
    write_yeses(session, "make deploy", 20)
    for _ in range(2):
        hook, _ = session.prompt(command="make deploy"), session.item(laptop)
        reply(session.hook("PostToolUse", command="make deploy"))
        assert reply(hook) is None
    (item,) = until("a line is proposed", lambda: proposals(laptop, "forged"))
    for words in (
        ("allow", item["id"]),
        ("rule", "mode", "auto"),
        ("rule", "suggest", "--starter"),
        ("rule", "remove", "--accepted", "x"),
    ):
        assert "agent's session" in laptop.run(*words, code=5, CLAUDECODE="1").err
    by_hand(session, "make deploy")


def test_a_yes_against_the_advice_asks_for_one_more_and_a_failing_linter_for_none(nodes: list[Node]) -> None:
    laptop, _ = nodes
    session = Session(laptop, repository(laptop, "mill"))
    by_hand(session, "make deploy", "deny")
    until("the no is learned", lambda: [one for one in verb(laptop, "hive.lessons") if one["scope"] == "project:mill"])
    assert by_hand(session, "make deploy")["advice"]["advice"] == "deny"
    until(
        "the wrong advice is counted",
        lambda: [
            one
            for one in verb(laptop, "hive.lessons")
            if (one["scope"], one["category"]) == ("project:mill", "accuracy")
        ],
    )
    write_yeses(session, "make build", 10)
    write_yeses(session, "make lint", 11, failed=True)
    (item,) = until("a line is proposed", lambda: proposals(laptop, "mill"))
    assert item["command"] == 'allow command="make lint" plain=yes project=mill'
    laptop.run("deny", item["id"])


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
    for number in range(19):
        report = call | {"call_id": str(number), "decision": {"verdict": "none", "project": "many", "tool": "Bash"}}
        assert client.ask(report | {"name": "PermissionRequest"}, taken_s=NEAR_S, wait_s=NEAR_S)["verdict"] == "allow"
        client.tell(report | {"name": "PostToolUse"})
    write_yeses(session, "make lint", 20, "hook")
    assert belief() == before


@pytest.mark.parametrize("end", ["PostToolUseFailure", "Stop"])
def test_a_yes_in_the_inbox_counts_however_its_call_ends(nodes: list[Node], end: str) -> None:
    session = Session(laptop := nodes[0], repository(laptop, project := end.lower()))
    write_yeses(session, "make lint", 8)
    for _ in range(2):
        assert not proposals(laptop, project)
        reply(session.hook("PreToolUse", command="make lint"))
        by_hand(session, "make lint")
        reply(session.hook(end, command="make lint"))
    (item,) = until("a line is proposed", lambda: proposals(laptop, project))
    assert "10 times in a row" in str(item["advice"])
    answer(laptop, item, "deny")


def test_codex_gets_advice_as_a_message_for_the_person_and_not_for_its_model(nodes: list[Node]) -> None:
    session = Session(tower := nodes[1], repository(tower, "advised"), "codex")
    write_noes(session, "make deploy", 1)
    verb(tower, "config.set", key="sessions.codex_wait_s", value="1")
    said = json.loads(session.prompt(command="make deploy").communicate(timeout=NEAR_S)[0])
    assert list(said) == ["systemMessage"]
    assert "HiveMesh advises deny: you denied this" in said["systemMessage"]
    reply(session.hook("SessionEnd"))
