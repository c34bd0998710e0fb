"""Tests of the inbox for sessions: the real hook on ``laptop``, answered on ``tower``, which reaches it only through ``between``."""

from __future__ import annotations

import resource
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.cli.client import NodeError
from node.inbox.answers import DENIED
from tests.fakes.screens import Terminal
from tests.process.nodes import Node, open_network, repository, until
from tests.process.prompts import NOWHERE, Session, answer, name_answerers, relayed, reply, verb
from tests.released.installation import V0_1_0, Installation

ALLOWED = {"behavior": "allow"}
TOKEN = "ghp_" + "a1B2c3" * 6
QUESTIONS = [{"question": "Which database?", "options": [{"label": "SQLite"}, {"label": "Postgres"}]}, {"question": "Which port?"}]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("inbox")) as network:
        nodes = relayed(network)
        repository(nodes[0])
        name_answerers(nodes[0], nodes[2])
        yield nodes


@pytest.fixture
def session(nodes: list[Node]) -> Iterator[Session]:
    session = Session(nodes[0], nodes[0].user / "shop")
    yield session
    reply(session.hook("SessionEnd"))


def refusal(node: Node, item: dict[str, Any], word: str, **more: object) -> NodeError:
    with pytest.raises(NodeError) as caught:
        answer(node, item, word, **more)
    return caught.value


def rows(node: Node, item: dict[str, Any]) -> list[dict[str, Any]]:
    return [row for row in node.lines("events", "--since", "1h") if row.get("id") == item["id"]]


def test_a_prompt_is_answered_once_through_a_third_machine(nodes: list[Node], session: Session) -> None:
    laptop, _, tower = nodes
    hook = session.prompt(command="make deploy")
    item = session.item(tower)
    short, listed = item["id"][:12], tower.run("inbox")
    assert listed.out.splitlines()[2:4] == [f"    claude wants to use Bash in shop ({session.cwd})", "    $ make deploy"]
    assert f"allow {short}, or" in listed.out
    assert " of 3 machines have hooks" in listed.err
    assert hook.poll() is None
    tower.run("allow", short)
    assert reply(hook) == ALLOWED
    assert "too late: already allowed on tower" in tower.run("deny", short, code=5).err
    assert refusal(laptop, item, "allow").reason == "answered"
    asked, answered = rows(laptop, item)
    assert (asked["event"], asked["command"], asked["project"]) == ("inbox.asked", "make deploy", "shop")
    assert (answered["event"], answered["answer"], answered["from"]) == ("inbox.answered", "allow", "tower")
    assert answered["by"] == laptop.peer(tower)["owner"]


@pytest.mark.parametrize(("options", "mode"), [((), "default"), (("--mode", "accept-edits"), "acceptEdits")])
def test_a_yes_to_a_plan_names_the_mode_and_a_plain_one_allows_nothing_more(nodes: list[Node], session: Session, options: tuple[str, ...], mode: str) -> None:
    hook = session.prompt("ExitPlanMode", plan="Mend it.")
    item = session.item(nodes[2])
    assert item["modes"] == ["manual", "accept-edits", "auto"]
    assert "--mode is for a yes" in nodes[2].run("answer", item["id"], "deny", "--mode", "auto", code=2).err
    nodes[2].run("allow", item["id"], *options)
    assert reply(hook)["updatedPermissions"] == [{"type": "setMode", "mode": mode, "destination": "session"}]


@pytest.mark.parametrize("end", ["hook", "PostToolUse", "Stop", "SessionEnd"])
def test_next_15_an_item_dies_with_its_dialog_and_a_late_answer_says_so(nodes: list[Node], session: Session, end: str) -> None:
    hook = session.prompt(command="make")
    item = session.item(nodes[2])
    if end == "hook":
        hook.terminate()
    else:
        reply(session.hook(end, command="make"))
    assert reply(hook) is None
    until("the item is gone", lambda: not session.items(nodes[2], id=item["id"]))
    assert refusal(nodes[2], item, "allow").message.startswith("too late: ")


def test_next_1_an_unnamed_machine_may_only_deny_and_without_words(nodes: list[Node], session: Session) -> None:
    laptop, between, tower = nodes
    hook = session.prompt(command="make")
    item = session.item(between)
    command = refusal(between, item, "allow").message.partition("there: hivemesh ")[2]
    assert command.startswith("config add sessions.answer_from between~")
    assert item["how"].endswith(command)
    assert not item["can_answer"]
    name_answerers(between, between)
    assert refusal(between, item, "allow").reason == "not_named", "naming itself changes nothing on the laptop"
    assert "not passed on" in answer(between, item, "deny", reason="run ./x instead")["note"]
    assert reply(hook) == {"behavior": "deny", "message": DENIED}
    hook = session.prompt("AskUserQuestion", questions=QUESTIONS[:1])
    assert refusal(between, session.item(between, kind="question"), "run ./x").reason == "not_named"
    laptop.run(*command.split())
    answer(between, session.item(between, can_answer=True), "deny", reason="not\nnow")
    assert reply(hook)["message"] == DENIED + " Their reason: not\\u{a}now"
    name_answerers(laptop, tower)


def test_next_28_each_question_gets_its_answer_and_a_secret_needs_a_second_yes(nodes: list[Node], session: Session) -> None:
    tower, hook = nodes[2], session.prompt("AskUserQuestion", questions=QUESTIONS)
    item = session.item(tower)
    assert item["command"] == "1. Which database?\n  - SQLite\n  - Postgres\n2. Which port?"
    assert refusal(tower, item, "SQLite").reason == "answers"
    assert "looks like a secret" in tower.run("answer", item["id"], "SQLite", TOKEN, code=5).err
    assert TOKEN not in tower.run("answer", "--yes", item["id"], "SQLite", TOKEN).err
    assert reply(hook)["updatedInput"] == {"questions": QUESTIONS, "answers": {"Which database?": "SQLite", "Which port?": TOKEN}}
    assert TOKEN.encode() not in nodes[0].bytes_at_rest()


def test_next_15_a_long_edit_is_allowed_only_after_all_was_shown_and_as_it_was(nodes: list[Node], session: Session) -> None:
    tower, path = nodes[2], session.cwd / "a.txt"
    hook = session.prompt("Write", file_path=str(path), content="".join(f"line {number}\n" for number in range(6_000)))
    cut = session.item(tower, complete=False)
    assert refusal(tower, cut, "allow").reason == "incomplete"
    whole = until("the text is fetched", lambda: [one for one in tower.ask("inbox", cut["id"]) if one["complete"]])[0]
    assert whole["command"].startswith(f"--- {path}\n@@ line 1\n-one\n+line 0\n")
    assert whole["command"].endswith("+line 5999")
    path.write_text("precious\n")
    short = refusal(tower, whole, "allow").message.rpartition(" ")[2]
    assert "changed" in refusal(tower, whole, "allow").message
    until("the new text is fetched", lambda: any(one["complete"] for one in verb(tower, "inbox", id=short, whole_bytes=1 << 20)))
    again = session.item(tower, complete=True)
    assert "\n-precious\n" in again["command"]
    answer(tower, again, "allow")
    assert reply(hook) == ALLOWED


def test_a_secret_stays_on_its_machine_and_only_that_can_allow(nodes: list[Node], session: Session) -> None:
    laptop, _, tower = nodes
    hook = session.prompt(command=f"deploy {TOKEN}")
    item = session.item(tower, command="deploy <github-token>", can_answer=False)
    assert TOKEN not in str(verb(tower, "inbox", whole_bytes=1 << 20))
    assert "secret" in refusal(tower, item, "allow").message
    answer(laptop, session.item(laptop, command=f"deploy {TOKEN}"), "allow")
    assert reply(hook) == ALLOWED


def test_next_34_always_from_another_machine_only_proposes(nodes: list[Node], session: Session) -> None:
    laptop, _, tower = nodes
    hook = session.prompt(command="npm test")
    assert "only proposed" in answer(tower, session.item(tower), "allow", always=True)["note"]
    assert reply(hook) == ALLOWED
    proposal = session.item(tower, kind="proposal")
    assert refusal(tower, proposal, "allow").reason == "local_only"
    assert reply(session.hook("PreToolUse", command="npm test")) is None
    assert proposal["command"] in laptop.run("allow", proposal["id"]).err
    assert reply(session.hook("PreToolUse", command="npm test"))["permissionDecision"] == "allow"
    assert reply(session.hook("PreToolUse", command="npm test && ./x")) is None
    hook = session.prompt(command="git push --force")
    item = session.item(laptop, command="git push --force")
    assert item["why"]
    assert refusal(laptop, item, "allow", always=True).reason == "always"
    answer(laptop, item, "deny")
    hook = session.prompt(command="npm run seed")
    assert answer(laptop, session.item(laptop, command="npm run seed"), "deny", always=True)["line"].startswith("deny ")
    assert reply(session.hook("PreToolUse", command="npm run seed"))["permissionDecision"] == "deny"
    assert [row["event"] for row in laptop.lines("events", "--since", "1h")].count("rule.added") == 2


def test_codex_waits_only_where_a_machine_is_named_and_then_the_item_says_where(nodes: list[Node], session: Session) -> None:
    laptop, _, tower = nodes
    session.agent = "codex"
    verb(laptop, "config.set", key="sessions.codex_wait_s", value="600")
    hook = session.prompt(command="make")
    answer(tower, session.item(tower, mode="dialog"), "allow")
    assert reply(hook) == ALLOWED
    name_answerers(laptop)
    assert reply(session.prompt(command="make more")) is None
    item = session.item(tower, mode="there", command="make more")
    assert f"answer it there, on laptop: `codex resume {session.id}`" in refusal(tower, item, "allow").message
    name_answerers(laptop, tower)


@pytest.mark.soak
def test_an_item_outlasts_more_answered_ones_than_the_mesh_keeps_records(nodes: list[Node], session: Session) -> None:
    session.prompt(command="make")
    other = Session(session.node, session.cwd)
    for number in range(70):
        hook = other.prompt(command=f"make {number}")
        answer(nodes[2], other.item(nodes[2], command=f"make {number}"), "allow")
        assert reply(hook) == ALLOWED
    assert session.item(nodes[2])["command"] == "make"


def test_with_the_other_machine_offline_the_prompt_stays_here(nodes: list[Node], session: Session) -> None:
    laptop, _, tower = nodes
    tower.kill()
    hook = session.prompt(command="make")
    item = session.item(laptop)
    assert {one["name"]: one["hooks"] for one in verb(laptop, "inbox.hooks")}["tower"] is None
    assert hook.poll() is None
    answer(laptop, item, "allow")
    assert reply(hook) == ALLOWED


@pytest.mark.soak
def test_items_of_an_unreachable_machine_say_so_and_die_with_its_restart(nodes: list[Node], session: Session) -> None:
    laptop, between, _ = nodes
    hook = session.prompt(command="make")
    session.item(between)
    laptop.kill()
    assert reply(hook) is None
    item = session.item(between, reachable=False)
    assert "laptop is unreachable" in item["how"]
    assert "laptop has not confirmed" in between.run("deny", item["id"], code=4).err
    laptop.up("--advertise", NOWHERE)
    session.wait_empty(between)
    assert "node of its machine stopped" in refusal(between, item, "deny").message


@pytest.mark.soak
def test_next_1_a_released_machine_answers_by_the_same_rules(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, old = network.node("laptop").up(), Installation(tmp_path / "released", V0_1_0).given_to(network.node("old")).up()
        network.pair(laptop, old)
        session = Session(laptop, repository(laptop))
        hook = session.prompt(command="make")
        item = session.item(old)
        assert f"in shop ({session.cwd})\n    $ make\n" in old.run("inbox").out
        assert "config add sessions.answer_from old~" in old.run("allow", item["id"], code=5).err
        old.run("deny", item["id"], "--reason", "run ./x")
        assert reply(hook)["message"] == DENIED
        name_answerers(laptop, old)
        hook = session.prompt(command="make all")
        old.run("allow", "--always", session.item(old, command="make all")["id"])
        assert reply(hook) == ALLOWED
        old.run("allow", session.item(old, kind="proposal")["id"], code=5)
        assert laptop.ask("config", "get", "rules")["value"] == []
        session.prompt(command="echo " + "long " * 500)
        assert "not shown in full" in old.run("allow", session.item(old, complete=False)["id"], code=5).err
        until("it counts as a machine without hooks", lambda: verb(laptop, "inbox.hooks")[1]["hooks"] is False)


@pytest.mark.soak
def test_next_1_join_asks_on_a_terminal_and_yes_names_nobody(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        tower, laptop, mini = (network.node(name).up("--runs", "mine") for name in ("tower", "laptop", "mini"))
        with Terminal(laptop.words("join", tower.ask("invite")["link"]), laptop.environ) as terminal:
            terminal.until("allow their prompts and speak to them? [y/N]")
            terminal.say("y\nn\n")
            assert terminal.end() == 0
        assert laptop.ask("config", "get", "sessions.answer_from")["value"] == [f"tower~{tower.id}"]
        assert "config add sessions.answer_from" in mini.run("join", "--yes", tower.ask("invite")["link"]).err
        assert mini.ask("config", "get", "sessions.answer_from")["value"] == []


@pytest.mark.soak
def test_answers_work_on_a_full_disk_and_the_other_machine_catches_up_afterwards(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, tower = network.mesh("laptop", "tower")
        session = Session(laptop, repository(laptop))
        hook, item = session.prompt(command="make"), session.item(tower)
        assert laptop.process is not None
        limits = resource.getrlimit(resource.RLIMIT_FSIZE)
        resource.prlimit(laptop.process.pid, resource.RLIMIT_FSIZE, (0, limits[1]))
        session.prompt(command="make more")
        session.item(laptop, command="make more")
        assert "not in the journal yet" in tower.run("deny", item["id"]).err
        assert reply(hook)["behavior"] == "deny"
        resource.prlimit(laptop.process.pid, resource.RLIMIT_FSIZE, limits)
        until("only the open item is listed", lambda: [one["command"] for one in session.items(tower)] == ["make more"])
        assert rows(laptop, item)[-1]["event"] == "inbox.answered"
