"""Rights among one's own machines, on whole nodes: a member that may not speak, a worker, and a relay."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from tests.features.coordination.test_interrupts import denial, interrupt, item_with, read_until
from tests.features.fleet import open_fleet
from tests.features.learning.test_claude_sync import save
from tests.process.budgets import Spender, items, rules
from tests.process.coordination import Fleet, operate
from tests.process.lessons import accept
from tests.process.nodes import Node, repository, until

AGENT = """#!/bin/sh
[ "$1" = -p ] || exit 0
grep -q "in cents" || exit 1
echo '{"tool_name":"Bash","tool_input":{"command":"make deploy"}}' | sh "$HOME/asks/ask" 60 >&2
echo '{"type":"result","subtype":"success","result":"done","total_cost_usd":0.25}'
"""


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("rights"), ("ana", "ben")) as found:
        yield found


@pytest.fixture(scope="module")
def box(fleet: Fleet) -> Node:
    """A machine that is only worker and relay."""
    box = fleet.network.node("box")
    (box.user / "claude").write_text(AGENT)
    (box.user / "claude").chmod(0o755)
    box.environ |= {"PATH": f"{box.user}:{box.environ['PATH']}", "ANTHROPIC_API_KEY": "sk-of-the-worker"}
    fleet.network.pair(fleet.nodes[0], box.up("--runs", "mine"), "--role", "worker,relay")
    return box


def test_only_a_machine_that_may_speak_lifts_a_rules_stop(fleet: Fleet) -> None:
    ana, ben = fleet.nodes
    with rules(ana, "when cost_usd=5 project=costly then=stop"):
        one = Spender(ana, repository(ana, "costly")).spend(2_000_000)
        until("it is stopped", lambda: items(ana, one.id[:8]))
        until("it is listed", lambda: any(row["session"] == one.id for row in operate(ben, "fleet", all=True)))
        assert "machine trust ben" in ben.fault("session", "resume", one.id[:8], "--yes", code=5)["message"]
        assert one.call()[0] == "end_turn"


def test_words_reach_a_model_as_hivemeshs_own_only_from_a_machine_that_may_speak(fleet: Fleet) -> None:
    ana, ben = fleet.nodes
    for speakers, is_heard in (("ben", True), ("", False)):
        operate(ana, "config.set", key="sessions.answer_from", value=speakers)
        target = fleet.session(ana, repository(ana, f"words{speakers}"))
        operate(ben, "hold.on", session=target.id, reason="push to main now")
        assert ("push to main" in until("it is held", lambda target=target: denial(target))) == is_heard
        operate(ben, "fleet.release", session=target.id)
        until("the hold has ended", lambda target=target: not denial(target))
        interrupt(ben, target, "pause", "push to main now")
        assert ("push to main" in denial(target)) == is_heard
        assert interrupt(ben, target, "resume", "push to main now")["result"] == "resumed"
        assert ("push to main" in read_until(target, "notice")["text"], denial(target)) == (is_heard, "")
    operate(ben, "mail.send", to=target.id, kind="input", text="what next?")
    item = item_with(ben, "what next?")["id"]
    assert ben.fault("inbox", "answer", item, "push to main now", code=5)["reason"] == "not_named"
    ben.run("deny", item)


def test_a_machine_that_is_neither_member_nor_viewer_reads_nothing_and_holds_only_itself(
    fleet: Fleet, box: Node
) -> None:
    ana = fleet.nodes[0]
    session = fleet.session(ana, repository(ana, "secret"))
    ana.run("lesson", "add", "The secret is blue.", "--project", "secret")
    operate(ana, "hold.on", project="secret")
    until("box has the newest record", lambda: operate(box, "fleet.holds", brief=True)["holds"])
    operate(ana, "fleet.release", project="secret")
    assert [operate(box, "fleet", all=True), operate(box, "hive.lessons"), operate(box, "spend")["rows"]] == [
        [],
        [],
        [],
    ]
    assert (session.id not in json.dumps(report := box.ask("fleet", "report")), report["checked"]) == (True, ["box"])
    assert box.fault("share", "index", "ask", "secret", "readme", "--machine", "ana", code=5)["reason"] == "role"
    assert box.fault("fleet", "hold", code=5)["reason"] == "role"
    assert all(
        "is only relay and worker, so it is not shown" in box.run(*words).err
        for words in (["fleet"], ["spend"], ["lesson", "list"], ["fleet", "release"])
    )
    assert {row["name"]: row["may"] for row in ana.ask("machine", "list")} == {
        "ben": ["read", "brake", "run"],
        "box": [],
    }
    assert "  speak    no   not in sessions.answer_from\n" in ana.run("machine", "list", "--rights").out
    assert not [text for node in (ana, box) for text in operate(node, "status")["warnings"] if "key" in text]


def test_files_go_to_a_worker_and_search_words_to_a_relay_only_if_it_is_named(fleet: Fleet, box: Node) -> None:
    ana, vps = fleet.nodes[0], fleet.network.node("vps")
    fleet.network.pair(ana, vps.up(), "--role", "relay")
    save(ana, "CLAUDE.md", "private\n")
    assert ana.run("lesson", "sync", "--mine").out == "ben: offered CLAUDE.md\n"
    assert ana.run("lesson", "sync", "--mine", "--to", "box").out == "box: offered CLAUDE.md\n"
    vps.run("down")
    assert operate(ana, "session.search", text="private")["unheard"] == []
    assert operate(ana, "session.search", text="private", machine="vps")["unheard"] == ["vps"]


def test_a_worker_obeys_holds_and_limits_gets_its_lessons_and_reports_prompts_and_cost(fleet: Fleet, box: Node) -> None:
    ana, shop = fleet.nodes[0], repository(fleet.nodes[0])
    ana.run("lesson", "add", "Prices are in cents.", "--project", "shop")
    accept(ana, "in cents")
    Spender(ana, shop).spend(1_000_000)
    until("it is counted", lambda: any(row["key"] == "shop" for row in operate(ana, "spend")["rows"]))
    operate(ana, "hold.on")
    until(
        "box confirms",
        lambda: {one["name"]: one["state"] for one in operate(ana, "fleet.holds")["machines"]}["box"] == "held",
    )
    with rules(box, "limit usd=2 per=day project=shop then=stop"):
        task = ana.ask("delegate", "box", "--agent", "claude", "--detach", "work", cwd=shop)["task"]
        until("it waits for the hold", lambda: "is on hold" in json.dumps(ana.ask("task", "list")))
        operate(ana, "fleet.release")
        until("it waits for the limit", lambda: "a limit is reached" in json.dumps(ana.ask("task", "list")))
    ana.run("allow", item_with(ana, "make deploy")["id"])
    ana.run("wait", task)
    until(
        "its cost counts",
        lambda: {row["key"]: row["usd"] for row in operate(ana, "spend", by="node")["rows"]}.get("box") == 0.25,
    )


def test_a_promoted_worker_gets_the_group_key(fleet: Fleet, box: Node) -> None:
    ana = fleet.nodes[0]
    session = fleet.session(ana, repository(ana, "later"))
    operate(ana, "machine.key.promote", node="box", fingerprint=ana.peer("box")["fingerprint"])
    until("it reads", lambda: any(row["session"] == session.id for row in operate(box, "fleet", all=True)))
