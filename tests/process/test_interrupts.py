"""Interrupts, hand-overs and the steps of roles between two nodes, with light sessions that call the real hook."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.fakes.chat_server import completion, open_chat_server, response
from tests.process.coordination import Fleet, Session, open_fleet, operate
from tests.process.nodes import Node, git, repository, until


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("interrupts"), "laptop", "mini") as found:
        yield found


def denial(session: Session) -> str:
    """Return the reason why a session's next call does not run; empty if it does."""
    reply = session.hook("PreToolUse", tool_name="Bash", tool_input={"command": "true"}).get("hookSpecificOutput", {})
    return str(reply["permissionDecisionReason"]) if reply.get("permissionDecision") == "deny" else ""


def ended(node: Node, message: Any) -> Any:
    return until("the message has ended", lambda: (now := operate(node, "mail.show", message=message["message"]))["state"] in ("done", "refused") and now)


def interrupt(sender: Node | Session, to: Session, kind: str, text: str = "why", **more: object) -> Any:
    args = {"to": to.id, "kind": kind, "text": text, **more}
    return ended(sender, operate(sender, "mail.send", **args)) if isinstance(sender, Node) else ended(sender.node, sender.call("mail.send", **args))


def item_with(node: Node, text: str) -> Any:
    return until(f"the inbox has {text}", lambda: [one for one in node.ask("inbox") if text in json.dumps(one)])[0]


def read_until(session: Session, kind: str) -> Any:
    return until(f"it has mail of the kind {kind}", lambda: [one for one in session.call("mail.read", peek=True)["messages"] if one["kind"] == kind])[-1]


def health(node: Node, session: Session) -> list[str]:
    return list(next(row["health"] for row in operate(node, "fleet") if row["session"] == session.id))


def test_next_35_agents_b4_b18_d24_a_pause_from_another_machine_ends_only_by_a_person(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    target, other = fleet.session(mini, repository(mini, "paused")), fleet.session(laptop, repository(laptop, "paused"))
    assert interrupt(laptop, target, "pause", "lease conflict")["result"] == "paused"
    assert "a person on laptop" in denial(target)
    until("fleet shows it", lambda: "paused" in health(laptop, target))
    assert [one["source"] for one in operate(laptop, "session.context", session=target.id)["pauses"]] == ["mail:person"]
    assert [interrupt(sender, target, kind)["state"] for sender, kind in ((other, "resume"), (other, "unblocked"), (target, "resume"))] == ["refused"] * 3
    assert denial(target)
    assert interrupt(laptop, target, "resume")["result"] == "resumed"
    assert not denial(target)


@pytest.mark.soak
def test_next_35_an_agent_asks_in_the_inbox_to_pause_a_session_that_it_did_not_start(fleet: Fleet) -> None:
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


@pytest.mark.soak
def test_agents_b17_kinds_and_times_of_interrupts(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    target = fleet.session(mini, repository(mini, "kinds"), role="kinds")
    later = operate(laptop, "mail.send", to="kinds", kind="pause", text="after this turn", when="turn")
    for kind in ("nudge", "reroute", "compact", "unblocked"):
        laptop.run("send", "kinds", "--kind", kind, f"a {kind}")
        assert f"a {kind}" in read_until(target, kind)["text"]
    assert target.refused("mail.ack", message=later["message"])["reason"] == "agent_caller"
    assert not denial(target)
    target.call("mail.read")
    target.stop()
    assert ended(laptop, later)["result"] == "paused"
    assert laptop.run("mail", "ack", later["message"], code=None).code == 0
    assert laptop.ask("send", "kinds", "--kind", "resume", "--wait", "1m")["result"] == "resumed"
    assert "Go on" in read_until(target, "notice")["text"]
    target.call("claim.take", paths=["a.py"])
    assert [one["paths"] for one in laptop.ask("session", "context", "kinds")["claims"]] == [["a.py"]]
    assert interrupt(laptop, target, "release")["result"] == "claims freed: 1"
    asked = operate(laptop, "mail.send", to="kinds", kind="input", text="which port?")
    mini.run("answer", item_with(mini, "which port?")["id"], "8080")
    assert ended(laptop, asked)["result"] == "8080"
    assert "8080" in read_until(target, "answer")["text"]
    assert "one session or role" in laptop.run("send", "person", "--kind", "pause", "x", code=2).err


@pytest.mark.soak
def test_a_pause_holds_with_the_node_down_and_a_resume_waits_for_it(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    target = fleet.session(mini, repository(mini, "down"))
    interrupt(laptop, target, "pause")
    mini.kill()
    assert denial(target)
    sent = [operate(laptop, "mail.send", to=target.id, kind=kind, text=kind) for kind in ("resume", "stop", "resume", "pause")]
    mini.up("--runs", "mine")
    assert [ended(laptop, one)["result"] for one in sent] == ["resumed", "stopped", "resumed", "paused"]
    assert denial(target)
    assert target.prompt().get("decision") != "block"


def test_agents_b_check_9_b3_b15_a_hand_over_has_the_dirty_tree_and_is_taken_once(fleet: Fleet) -> None:
    laptop = fleet.nodes[0]
    shop = repository(laptop, "handed")
    giver, taker = fleet.session(laptop, shop), fleet.session(laptop, shop, role="next")
    (shop / "half.txt").write_text("half done\n")
    sent = giver.call("mail.send", to="next", kind="handoff", text="Fix paths\ntried: realpath breaks links\nnext: tests")
    read_until(taker, "handoff")
    found = taker.call("mail.take", message=sent["message"])["handoff"]
    assert (found["summary"], found["next"], found["files"]) == ("Fix paths", "tests", ["half.txt"])
    assert git(laptop, shop, "show", f"{found['commit']}:half.txt").strip() == "half done"
    assert git(laptop, shop, "status", "--porcelain").strip() == "?? half.txt"
    assert taker.refused("mail.take", message=sent["message"])["reason"] == "taken"
    context = operate(laptop, "session.context", session="next")
    assert (context["handoff"], "> next: tests" in context["text"]) == (sent["message"], True)


@pytest.mark.soak
def test_agents_b6_b7_a_finding_becomes_a_lesson_and_both_start_a_session(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    shop = repository(laptop, "learned")
    session = fleet.session(laptop, shop, role="learner")
    (shop / ".env").write_text("KEY=1\n")
    words = ("send", "learner", "--kind", "handoff", "Fix paths", "--tried", "realpath breaks the links in vendor")
    assert ".env" in laptop.run(*words, cwd=shop, code=5).err
    (shop / ".env").unlink()
    sent = laptop.ask(*words, cwd=shop)
    assert f"hive promote {sent['message'][:12]}" in laptop.run("hive", "promote", "--project", "learned").out
    laptop.run("hive", "promote", sent["message"], code=5)
    assert session.fault("hive", "promote", sent["message"], "--yes", code=5)["reason"] == "agent_caller"
    lesson = laptop.ask("hive", "promote", sent["message"], "--yes")["lesson"]
    context = mini.ask("session", "context", session.id[:8])
    assert (context["lessons"], context["handoff"]) == ([lesson], sent["message"])
    assert "> Fix paths" in laptop.run("claudectl", "coord", "context", "--session", session.id).out

    def is_told() -> bool:  # A hook does not wait for a slow node.
        text = json.dumps(session.hook("SessionStart", source="startup"))
        return "> Fix paths" in text and lesson in text

    until("a new context gets both", is_told)
    stranger = fleet.session(mini, repository(mini, "stranger"))
    assert stranger.refused("session.context", session=session.id)["reason"] == "agent_caller"


def job_until(node: Node, job: str, what: str, true: Any) -> Any:
    return until(what, lambda: true(row := operate(node, "job.show", job=job)) and row, 120)


def do_step(session: Session, known: list[str], text: str) -> Any:
    """Take the next step, write a file and acknowledge."""
    (message,) = until("it has a step", lambda: [one for one in session.call("mail.read", peek=True)["messages"] if one["kind"] == "task" and one["message"] not in known], 120)
    known.append(message["message"])
    assert session.refused("mail.ack", message=message["message"])["reason"] == "not_taken"
    session.call("mail.take", message=message["message"])
    (session.folder / f"{text}.txt").write_text(f"{text}\n")
    session.call("mail.ack", message=message["message"], result=f"wrote {text}")
    return message


def two_steps(role: str) -> str:
    first = f'[[task]]\nname = "a"\nrole = "{role}"\nprompt = "Write it."\nverify = "cat right.txt"\n'
    return first + '[[task]]\nname = "b"\nafter = ["a"]\nrun = "echo {{a.message}} > said.txt"\n'


@pytest.mark.soak
@pytest.mark.parametrize("where", [0, 1])
def test_agents_c18_a_step_is_done_by_its_roles_session_checked_and_tried_again(fleet: Fleet, where: int) -> None:
    laptop, holder, known = fleet.nodes[0], fleet.nodes[where], []
    shop = repository(laptop, f"steps{where}")
    session = fleet.session(holder, repository(holder, shop.name) if where else shop, role="backend")
    job = laptop.ask("job", "run", "-", "--detach", stdin=two_steps("backend"), cwd=shop)["job"]
    (session.folder / "before.txt").write_text("not of the step\n") if where else None
    assert "Write it." in do_step(session, known, "wrong")["text"]
    (session.folder / "prod.env").write_text("PASSWORD=mine\n") if where else None
    assert "was not accepted" in do_step(session, known, "right")["text"]
    row = job_until(laptop, job, "the job is ready", lambda row: row["state"] == "ready")
    assert (row["steps"][0]["name"], row["steps"][0]["attempt"]) == (holder.name, 2)
    line = f"refs/hivemesh/job/{job}/line"
    assert git(laptop, shop, "diff", "--name-only", "HEAD", line).split() == ["right.txt", "said.txt", "wrong.txt"]
    assert git(laptop, shop, "show", f"{line}:said.txt").strip() == "wrote right"
    laptop.run("job", "accept", job, "--yes")


@pytest.mark.soak
def test_agents_c18_a_taken_step_outlives_its_node_and_is_cancelled(fleet: Fleet) -> None:
    laptop = fleet.nodes[0]
    session = fleet.session(laptop, shop := repository(laptop, "outlived"), role="backend")
    job = laptop.ask("job", "add", "Write it.", "--role", "backend", "--detach", cwd=shop)["job"]
    message = read_until(session, "task")["message"]
    session.call("mail.take", message=message)
    laptop.kill()
    laptop.up("--runs", "mine")
    job_until(laptop, job, "it is still taken", lambda row: "taken by session" in (row["steps"][0]["reason"] or ""))
    assert [one["message"] for one in operate(laptop, "mail.sent")["messages"] if job[:12] in one["text"]] in ([], [message])
    laptop.run("job", "cancel", job)
    assert "it was cancelled" in read_until(session, "notice")["text"]


@pytest.mark.soak
def test_agents_c12_next_16_mail_to_the_supervisor_makes_the_row_of_submit_within_the_senders_rights(fleet: Fleet) -> None:
    laptop = fleet.nodes[0]
    shop, other = repository(laptop, "supervised"), repository(laptop, "foreign")
    session = fleet.session(laptop, shop, role="backend")
    step = {"name": "auth", "prompt": "Add auth.", "role": "backend", "budget_usd": 30.0}

    def job_of(message: Any) -> Any:
        return operate(laptop, "job.show", job=ended(laptop, message)["result"].removeprefix("job "))

    by_command = laptop.ask("supervisor", "submit", "--name", "auth", "--prompt", "Add auth.", "--role", "backend", "--budget-usd", "30", cwd=shop)
    by_mail = job_of(laptop.ask("send", "supervisor", "--kind", "task.created", json.dumps(step | {"cwd": str(shop)})))
    assert [(row["name"], row["text"], row["project"], row["budget_usd"], row["steps"][0]["step"]) for row in (by_command, by_mail)] == [("laptop", "auth", "supervised", 30, "auth")] * 2
    send = {"to": "supervisor", "kind": "task.created"}
    assert session.refused("mail.send", **send, text=json.dumps(step | {"cwd": str(other)}))["reason"] == "agent_caller"
    assert "yes" in session.refused("mail.send", **send, text=json.dumps(step | {"yes": True}))["message"]
    by_agent = job_of(session.call("mail.send", **send, text=json.dumps(step)))
    assert by_agent["budget_usd"] <= 8
    assert session.refused("mail.send", **send, text="And more.")["reason"] == "agent_limit"
    for row in (by_command, by_mail, by_agent):
        laptop.run("job", "cancel", row["job"])


@pytest.mark.soak
def test_agents_d7_the_model_proposes_a_summary_and_only_a_yes_sends_it(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    writer, reader = fleet.session(laptop, repository(laptop, "routed"), role="api"), fleet.session(mini, repository(mini, "routed"), role="docs")
    with open_chat_server() as server:
        server.raw = response(completion(json.dumps({"to": "docs", "summary": "The port is now 8080."})))
        operate(laptop, "config.set", key="brain.url", value=server.url)
        writer.hook("Stop", last_assistant_message="I have moved the server to port 8080, and all its tests pass.")
        item = item_with(laptop, "The port is now 8080.")
        operate(laptop, "config.set", key="brain.url", value="")
    assert not reader.call("mail.read", peek=True)["messages"]
    laptop.run("allow", item["id"], "--yes")
    assert "The port is now 8080." in read_until(reader, "mail")["text"]
