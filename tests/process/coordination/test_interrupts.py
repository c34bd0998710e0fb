"""Interrupts, hand-overs and the steps of roles between two nodes, with light sessions that call the real hook."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.fakes.chat_server import completion, open_chat_server, response
from tests.fakes.ref_stores import store_of
from tests.features.coordination.test_interrupts import denial, ended, interrupt, item_with, read_until
from tests.process.coordination import Fleet, Session, open_fleet, operate
from tests.process.nodes import Node, git, repository, until


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("interrupts"), "laptop", "mini") as found:
        yield found


def test_kinds_and_times_of_interrupts(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    target = fleet.session(mini, repository(mini, "kinds"), role="kinds")
    later = operate(laptop, "mail.send", to="kinds", kind="pause", text="after this turn", when="turn")
    for kind in ("nudge", "reroute", "compact", "unblocked"):
        laptop.run("mail", "send", "kinds", "--kind", kind, f"a {kind}")
        assert f"a {kind}" in read_until(target, kind)["text"]
    assert target.refused("mail.ack", message=later["message"])["reason"] == "agent_caller"
    assert not denial(target)
    target.call("mail.read")
    target.stop()
    assert ended(laptop, later)["result"] == "paused"
    assert laptop.run("mail", "ack", later["message"], code=None).code == 0
    assert laptop.ask("mail", "send", "kinds", "--kind", "resume", "--wait", "1m")["result"] == "resumed"
    assert "Go on" in read_until(target, "notice")["text"]
    target.call("claim.take", paths=["a.py"])
    assert [one["paths"] for one in laptop.ask("session", "context", "kinds")["claims"]] == [["a.py"]]
    assert interrupt(laptop, target, "release")["result"] == "claims freed: 1"
    asked = operate(laptop, "mail.send", to="kinds", kind="input", text="which port?")
    mini.run("inbox", "answer", item_with(mini, "which port?")["id"], "8080")
    assert ended(laptop, asked)["result"] == "8080"
    assert "8080" in read_until(target, "answer")["text"]
    assert "one session or role" in laptop.run("mail", "send", "person", "--kind", "pause", "x", code=2).err


def test_a_pause_holds_with_the_node_down_and_a_resume_waits_for_it(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    target = fleet.session(mini, repository(mini, "down"))
    interrupt(laptop, target, "pause")
    mini.kill()
    assert denial(target)
    sent = [
        operate(laptop, "mail.send", to=target.id, kind=kind, text=kind)
        for kind in ("resume", "stop", "resume", "pause")
    ]
    mini.up("--runs", "mine")
    assert [ended(laptop, one)["result"] for one in sent] == ["resumed", "stopped", "resumed", "paused"]
    assert denial(target)
    assert target.prompt().get("decision") != "block"


def job_until(node: Node, job: str, what: str, true: Any) -> Any:
    return until(what, lambda: true(row := operate(node, "job.show", job=job)) and row, 120)


def do_step(session: Session, known: list[str], text: str) -> Any:
    """Take the next step, write a file and acknowledge."""
    (message,) = until(
        "it has a step",
        lambda: [
            one
            for one in session.call("mail.read", peek=True)["messages"]
            if one["kind"] == "task" and one["message"] not in known
        ],
        120,
    )
    known.append(message["message"])
    assert session.refused("mail.ack", message=message["message"])["reason"] == "not_taken"
    session.call("mail.take", message=message["message"])
    (session.folder / f"{text}.txt").write_text(f"{text}\n")
    session.call("mail.ack", message=message["message"], result=f"wrote {text}")
    return message


def two_steps(role: str) -> str:
    first = f'[[task]]\nname = "a"\nrole = "{role}"\nprompt = "Write it."\nverify = "cat right.txt"\n'
    return first + '[[task]]\nname = "b"\nafter = ["a"]\nrun = "echo {{a.message}} > said.txt"\n'


def test_a_step_is_done_by_its_roles_session_checked_and_tried_again(fleet: Fleet) -> None:
    (laptop, holder), known = fleet.nodes, []
    shop = repository(laptop, "steps")
    session = fleet.session(holder, repository(holder, shop.name), role="backend")
    job = laptop.ask("job", "start", "--file", "-", "--detach", stdin=two_steps("backend"), cwd=shop)["job"]
    (session.folder / "before.txt").write_text("not of the step\n")
    assert "Write it." in do_step(session, known, "wrong")["text"]
    (session.folder / "prod.env").write_text("PASSWORD=mine\n")
    assert "was not accepted" in do_step(session, known, "right")["text"]
    row = job_until(laptop, job, "the job is ready", lambda row: row["state"] == "ready")
    assert (row["steps"][0]["name"], row["steps"][0]["attempt"]) == (holder.name, 2)
    line = git(laptop, store_of(laptop.home, shop), "rev-parse", f"refs/hivemesh/job/{job}/line").strip()
    assert git(laptop, shop, "diff", "--name-only", "HEAD", line).split() == ["right.txt", "said.txt", "wrong.txt"]
    assert git(laptop, shop, "show", f"{line}:said.txt").strip() == "wrote right"
    laptop.run("job", "accept", job, "--yes")


def test_a_taken_step_outlives_its_node_and_is_cancelled(fleet: Fleet) -> None:
    laptop = fleet.nodes[0]
    session = fleet.session(laptop, shop := repository(laptop, "outlived"), role="backend")
    job = laptop.ask("job", "start", "--single", "Write it.", "--role", "backend", "--detach", cwd=shop)["job"]
    message = read_until(session, "task")["message"]
    session.call("mail.take", message=message)
    laptop.kill()
    laptop.up("--runs", "mine")
    job_until(laptop, job, "it is still taken", lambda row: "taken by session" in (row["steps"][0]["reason"] or ""))
    assert [one["message"] for one in operate(laptop, "mail.sent")["messages"] if job[:12] in one["text"]] in (
        [],
        [message],
    )
    laptop.run("job", "cancel", job)
    assert "it was cancelled" in read_until(session, "notice")["text"]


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
