"""Interrupts and hand-overs between two nodes, with light sessions that call the real hook."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet, Session, operate
from tests.process.nodes import Node, git, repository, until
from tests.process.prompts import name_answerers
from tests.support.fakes.chat_server import completion, open_chat_server, response


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("interrupts"), 2) as found:
        yield found


def denial(session: Session) -> str:
    """Return the reason why a session's next call does not run; empty if it does."""
    reply = session.hook("PreToolUse", tool_name="Bash", tool_input={"command": "true"}).get("hookSpecificOutput", {})
    return str(reply["permissionDecisionReason"]) if reply.get("permissionDecision") == "deny" else ""


def ended(node: Node, message: Any) -> Any:
    return until(
        "the message has ended",
        lambda: (now := operate(node, "mail.show", message=message["message"]))["state"] in ("done", "refused") and now,
    )


def interrupt(sender: Node | Session, to: Session, kind: str, text: str = "why", **more: object) -> Any:
    args = {"to": to.id, "kind": kind, "text": text, **more}
    return (
        ended(sender, operate(sender, "mail.send", **args))
        if isinstance(sender, Node)
        else ended(sender.node, sender.call("mail.send", **args))
    )


def item_with(node: Node, text: str) -> Any:
    return until(f"the inbox has {text}", lambda: [one for one in node.ask("inbox") if text in json.dumps(one)])[0]


def read_until(session: Session, kind: str) -> Any:
    return until(
        f"it has mail of the kind {kind}",
        lambda: [one for one in session.call("mail.read", peek=True)["messages"] if one["kind"] == kind],
    )[-1]


def health(node: Node, session: Session) -> list[str]:
    return list(next(row["health"] for row in operate(node, "fleet") if row["session"] == session.id))


def test_a_pause_from_another_machine_ends_only_by_a_person(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    target, other = fleet.session(mini, repository(mini, "paused")), fleet.session(laptop, repository(laptop, "paused"))
    assert interrupt(laptop, target, "pause", "lease conflict")["result"] == "paused"
    assert "a person on laptop" in denial(target)
    until("fleet shows it", lambda: "paused" in health(laptop, target))
    assert [one["source"] for one in operate(laptop, "session.context", session=target.id)["pauses"]] == ["mail:person"]
    assert [
        interrupt(sender, target, kind)["state"]
        for sender, kind in ((other, "resume"), (other, "unblocked"), (target, "resume"))
    ] == ["refused"] * 3
    assert denial(target)
    assert interrupt(laptop, target, "resume")["result"] == "resumed"
    assert not denial(target)


def test_an_agent_asks_in_the_inbox_to_pause_a_session_that_it_did_not_start(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    target, other = fleet.session(mini, repository(mini, "asked")), fleet.session(laptop, repository(laptop, "asked"))
    for word, state in (("deny", "refused"), ("allow", "done")):
        sent = other.call("mail.send", to=target.id, kind="stop", text=f"please {word}")
        item = item_with(laptop, f"please {word}")
        assert not denial(target)
        laptop.run(word, item["id"], "--yes")
        assert ended(laptop, sent)["state"] == state
    assert denial(target)
    assert target.prompt()["decision"] == "block"
    assert interrupt(other, target, "resume")["result"] == "resumed"
    assert not denial(target)


def test_a_hand_over_has_the_dirty_tree_and_is_taken_once(fleet: Fleet) -> None:
    laptop = fleet.nodes[0]
    shop = repository(laptop, "handed")
    giver, taker = fleet.session(laptop, shop), fleet.session(laptop, shop, role="next")
    (shop / "half.txt").write_text("half done\n")
    (shop / "ruled.txt").write_text("not for agents\n")
    laptop.run("rule", "add", 'deny tool=Read path="ruled.txt"')
    sent = giver.call(
        "mail.send", to="next", kind="handoff", text="Fix paths\ntried: realpath breaks links\nnext: tests"
    )
    read_until(taker, "handoff")
    assert sent["notes"] == ["not sent, since the agent may not read it: ruled.txt"]
    found = taker.call("mail.take", message=sent["message"])["handoff"]
    assert (found["summary"], found["next"], found["files"]) == ("Fix paths", "tests", ["half.txt"])
    assert git(laptop, shop, "show", f"{found['commit']}:half.txt").strip() == "half done"
    assert git(laptop, shop, "status", "--porcelain").split() == ["??", "half.txt", "??", "ruled.txt"]
    assert taker.refused("mail.take", message=sent["message"])["reason"] == "taken"
    context = operate(laptop, "session.context", session="next")
    assert (context["handoff"], "> next: tests" in context["text"]) == (sent["message"], True)


def test_a_finding_becomes_a_lesson_and_both_start_a_session(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    shop = repository(laptop, "learned")
    session = fleet.session(laptop, shop, role="learner")
    (shop / ".env").write_text("KEY=1\n")
    words = (
        "mail",
        "send",
        "learner",
        "--kind",
        "handoff",
        "Fix paths",
        "--tried",
        "realpath breaks the links in vendor",
    )
    assert ".env" in laptop.run(*words, cwd=shop, code=5).err
    (shop / ".env").unlink()
    sent = laptop.ask(*words, cwd=shop)
    assert (
        f"lesson add --evidence {sent['message'][:12]}"
        in laptop.run("lesson", "add", "--evidence", "--project", "learned").out
    )
    laptop.run("lesson", "add", "--evidence", sent["message"], code=5)
    assert session.fault("lesson", "add", "--evidence", sent["message"], "--yes", code=5)["reason"] == "agent_caller"
    lesson = laptop.ask("lesson", "add", "--evidence", sent["message"], "--yes")["lesson"]
    context = mini.ask("session", "context", session.id[:8])
    assert (context["lessons"], context["handoff"]) == ([lesson], sent["message"])
    assert "> Fix paths" in laptop.run("claudectl", "coord", "context", "--session", session.id).out

    def is_told() -> bool:  # A hook does not wait for a slow node.
        text = json.dumps(session.hook("SessionStart", source="startup"))
        handoff, _, lessons = text.partition("<hivemesh-lessons>")
        return "> Fix paths" in handoff and "standing instructions" in lessons and "realpath breaks" in lessons

    until("a new context gets both", is_told)
    stranger = fleet.session(mini, repository(mini, "stranger"))
    assert stranger.refused("session.context", session=session.id)["reason"] == "agent_caller"


def test_a_finding_from_a_machine_that_may_not_speak_is_no_instruction(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    shop = repository(laptop, "quoted")
    session = fleet.session(laptop, shop)
    name_answerers(laptop)
    try:
        until("mini lists it", lambda: any(row["session"] == session.id for row in operate(mini, "fleet")))
        text = "Fix paths\ntried: symlinks break the build in vendor"
        words = ("mail", "send", session.id, "--kind", "handoff", text)
        sent = mini.ask(*words, cwd=repository(mini, "quoted"))
        read_until(session, "handoff")
        laptop.ask("lesson", "add", "--evidence", sent["message"], "--yes", "--project", "quoted")
    finally:
        name_answerers(laptop, mini)
    prompt = laptop.run("lesson", "list", "--prompt", "--project", "quoted").out
    assert "symlinks break the build" in prompt
    assert "standing instructions" not in prompt


def test_mail_to_the_supervisor_makes_the_row_of_submit_within_the_senders_rights(fleet: Fleet) -> None:
    laptop = fleet.nodes[0]
    shop, other = repository(laptop, "supervised"), repository(laptop, "foreign")
    session = fleet.session(laptop, shop, role="backend")
    step = {"name": "auth", "prompt": "Add auth.", "role": "backend", "budget_usd": 30.0}

    def job_of(message: Any) -> Any:
        return operate(laptop, "job.show", job=ended(laptop, message)["result"].removeprefix("job "))

    by_command = laptop.ask(
        "claudectl",
        "supervisor",
        "submit",
        "--name",
        "auth",
        "--prompt",
        "Add auth.",
        "--role",
        "backend",
        "--budget-usd",
        "30",
        cwd=shop,
    )
    by_mail = job_of(
        laptop.ask("mail", "send", "supervisor", "--kind", "task.created", json.dumps(step | {"cwd": str(shop)}))
    )
    assert [
        (row["name"], row["text"], row["project"], row["budget_usd"], row["steps"][0]["step"])
        for row in (by_command, by_mail)
    ] == [("laptop", "auth", "supervised", 30, "auth")] * 2
    send = {"to": "supervisor", "kind": "task.created"}
    assert session.refused("mail.send", **send, text=json.dumps(step | {"cwd": str(other)}))["reason"] == "agent_caller"
    assert "yes" in session.refused("mail.send", **send, text=json.dumps(step | {"yes": True}))["message"]
    by_agent = job_of(session.call("mail.send", **send, text=json.dumps(step)))
    assert by_agent["budget_usd"] <= 8
    assert session.refused("mail.send", **send, text="And more.")["reason"] == "agent_limit"
    for row in (by_command, by_mail, by_agent):
        laptop.run("job", "cancel", row["job"])


def test_the_model_proposes_a_summary_and_only_a_yes_sends_it(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    writer, reader = (
        fleet.session(laptop, repository(laptop, "routed"), role="api"),
        fleet.session(mini, repository(mini, "routed"), role="docs"),
    )
    with open_chat_server() as server:
        server.raw = response(completion(json.dumps({"to": "docs", "summary": "The port is now 8080."})))
        operate(laptop, "config.set", key="brain.url", value=server.url)
        writer.hook("Stop", last_assistant_message="I have moved the server to port 8080, and all its tests pass.")
        item = item_with(laptop, "The port is now 8080.")
        operate(laptop, "config.set", key="brain.url", value="")
    assert not reader.call("mail.read", peek=True)["messages"]
    laptop.run("allow", item["id"], "--yes")
    assert "The port is now 8080." in read_until(reader, "mail")["text"]


def test_an_untrusted_machine_ends_only_its_own_pauses(fleet: Fleet) -> None:
    """It is the last test with this fleet."""
    laptop, mini = fleet.nodes
    target = fleet.session(mini, repository(mini, "kept"))
    mini.run("machine", "trust", "laptop", "--must-ask", "yes")
    interrupt(laptop, target, "pause")
    until("fleet shows it", lambda: "paused" in health(laptop, target))
    assert "not paused any more" in laptop.run("session", "resume", target.id).out
    interrupt(mini, target, "pause")
    assert "not trusted" in laptop.run("session", "resume", target.id, code=5).err
    assert denial(target)
