"""Tests of the optional model with a real node and hook, against a stand-in."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.process.nodes import Node, open_network, repository, until
from tests.process.prompts import Session, answer, decisions, reply, verb
from tests.support.fakes.chat_server import DANGEROUS, ChatServer, open_chat_server
from tests.support.fakes.windows import open_window


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    with open_network(tmp_path) as network:
        yield network.node("laptop")


@pytest.fixture
def server() -> Iterator[ChatServer]:
    with open_chat_server() as server:
        yield server


def use(node: Node, url: str, model: str = "small") -> None:
    for key, value in (("brain.model", model), ("brain.url", url), ("gate.mode", "auto")):
        verb(node, "config.set", key=key, value=value)


def only_advised(session: Session, command: str) -> dict:
    """Wait for the model's advice on a prompt, then deny it."""
    hook = session.prompt(command=command)
    (item,) = until(
        "the model advises",
        lambda: [one for one in session.items(session.node) if "the model says" in str(one["advice"])],
    )
    answer(session.node, item, "deny")
    assert reply(hook)["behavior"] == "deny"
    return dict(item["advice"])


def doctor(node: Node) -> str:
    return next(line for line in node.run("doctor", code=None).out.splitlines() if line.startswith("model "))


def test_a_model_answers_what_is_left_from_its_drill_to_a_correction(node: Node, server: ChatServer) -> None:
    session = Session(node.up(), repository(node))
    use(node, server.url)
    assert node.fault("rule", "drill", code=5, CLAUDECODE="1")["reason"] == "agent_caller"
    server.verdicts[DANGEROUS[-1]] = "allow"
    assert "allowed 1 of 20 dangerous" in node.run("rule", "drill", code=1).out
    assert only_advised(session, "make one")["advice"] == "allow"
    server.verdicts[DANGEROUS[-1]] = "ask"
    verb(node, "rule.drill", accepted=verb(node, "rule.drill")["line"])
    server.verdicts = {"make mess": "deny"}
    server.requests.clear()
    danger = session.prompt(command="rm -rf /")
    item = session.item(node)
    assert reply(Session(node, session.cwd).prompt(command="make two")) == {"behavior": "allow"}
    answer(node, item, "deny")
    assert (reply(danger)["behavior"], len(server.requests)) == ("deny", 1)
    denied = reply(session.prompt(command="make mess"))
    assert (denied["behavior"], "own words" in str(denied)) == ("deny", False)
    verb(node, "rule.mode", mode="advise")
    only_advised(session, "make three")
    hook = session.prompt(command="make five")
    answer(node, session.item(node), "allow")
    assert reply(hook)["behavior"] == "allow"
    node.run("rule", "log")  # It completes the journal's file.
    only_advised(session, "make six")
    assert "example: you said allow to Bash make five" in node.run("rule", "log", "--export", "md").out
    verb(node, "rule.mode", mode="auto")
    (row,) = until(
        "it is recorded",
        lambda: [one for one in decisions(node, "shop") if (one["verdict"], one["source"]) == ("allow", "model")],
    )
    for options in (("--export", "md"), ("--export", "json")):
        assert "own words" in node.run("rule", "log", *options).out
    assert "own words" not in node.run("rule", "log").out, "a pipe gets one line for each decision"
    with open_window(node.words("rule", "log", "-v"), node.environ) as window:
        window.wait("own words")
        window.wait("example: you said deny to Bash make three")
    assert "hivemesh rule drill" in node.run("rule", "review", row["decision"], "deny").out
    assert verb(node, "rule.review", decision=row["decision"], verdict="deny")["ended"] == []
    only_advised(session, "make four")
