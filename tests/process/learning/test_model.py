"""Tests of the optional model with a real node and hook: against a stand-in, with Claude Code, and through
llama.cpp.
"""

from __future__ import annotations

import pty
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fakes.agents import needs, open_agents
from tests.fakes.chat_server import DANGEROUS, ChatServer, open_chat_server
from tests.fakes.windows import open_window
from tests.process.nodes import NEAR_S, Node, open_network, repository, until
from tests.process.prompts import Session, answer, decisions, reply, verb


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
    verb(node, "gate.drill", accepted=verb(node, "gate.drill")["line"])
    server.verdicts = {"make mess": "deny"}
    server.requests.clear()
    danger = session.prompt(command="rm -rf /")
    item = session.item(node)
    assert reply(Session(node, session.cwd).prompt(command="make two")) == {"behavior": "allow"}
    answer(node, item, "deny")
    assert (reply(danger)["behavior"], len(server.requests)) == ("deny", 1)
    denied = reply(session.prompt(command="make mess"))
    assert (denied["behavior"], "own words" in str(denied)) == ("deny", False)
    verb(node, "gate.mode", mode="advise")
    only_advised(session, "make three")
    verb(node, "gate.mode", mode="auto")
    (row,) = until(
        "it is recorded",
        lambda: [one for one in decisions(node, "shop") if (one["verdict"], one["source"]) == ("allow", "model")],
    )
    for options in (("--export", "md"), ("--export", "json")):
        assert "own words" in node.run("rule", "log", *options).out
    assert "own words" not in node.run("rule", "log").out, "a pipe gets one line for each decision"
    with open_window(node.words("rule", "log", "-v"), node.environ) as window:
        window.wait("own words")
    assert "hivemesh rule drill" in node.run("rule", "review", row["decision"], "deny").out
    assert verb(node, "gate.review", decision=row["decision"], verdict="deny")["ended"] == []
    only_advised(session, "make four")


def test_init_offers_a_model_and_a_remote_one_needs_a_yes_and_stands_in_status(node: Node, server: ChatServer) -> None:
    node.environ["HIVEMESH_MODEL_PORTS"] = str(server.server_port)
    words = ("init", "--no-service", "--no-hooks", "--runs", "ask")
    node.up().run(*words, "--yes")
    assert ("no model is set" in node.run("rule", "drill", code=2).err, server.requests) == (True, [])
    ours, theirs = pty.openpty()
    with open(ours, "r+b", 0) as keyboard, open(theirs, "r+b", 0) as terminal:
        keyboard.write(b"1\n")
        subprocess.run(
            node.words(*words), env=node.environ, stdin=terminal, stderr=terminal, timeout=NEAR_S, check=True
        )
    assert f"small at {server.url}/v1 only advises" in doctor(node)
    use(node, server.url, "large")
    assert "not among the server's models: small" in doctor(node)
    use(node, server.url, "large:cloud")
    server.requests.clear()
    assert node.fault("rule", "drill", code=5)["reason"] == "needs_yes"
    assert ("until you confirm" in doctor(node), server.requests) == (True, [])
    assert node.ask("rule", "drill", "--yes")["passed"]
    node.kill()
    assert "passed the drill" in doctor(node)
    assert "leave this machine for large:cloud" in str(node.up().ask("status")["warnings"])
    assert reply(Session(node, repository(node)).prompt(command="make docs")) == {"behavior": "allow"}
    assert "large:cloud" in node.run("rule", "mode").out
    assert node.ask("rule", "list", "--accepted") == node.ask("rule", "remove", "--accepted", "model") != []
    assert (node.ask("rule", "drill")["accepted"], node.ask("rule", "list", "--accepted")) == (False, [])


@needs("claude", "tmux")
def test_the_dialog_does_not_wait_for_the_model_and_the_first_answer_stands(node: Node, server: ChatServer) -> None:
    with open_agents(node) as agents:
        node.up().run("init", "--yes", "--agent", "claude")
        use(node, server.url)
        node.run("rule", "drill", "--yes")
        server.verdicts = {"touch first": "deny"}
        server.requests.clear()
        server.go.clear()
        claude = agents.terminal("claude", shop := repository(node))
        claude.prompt("DO touch first", "DO mkdir second", "SAY over")
        claude.until("the model is asked", lambda: server.requests)
        asked_s = time.monotonic()
        claude.wait_dialog()
        print(f"the dialog was seen {time.monotonic() - asked_s:.2f} s after the request")
        assert "did not answer" not in str(verb(node, "status")["warnings"])
        claude.answer(taken=(shop / "first").exists)
        claude.until("the model is asked again", lambda: len(server.requests) == 2)
        server.go.set()
        claude.wait_said("over")
        assert [(shop / name).exists() for name in ("first", "second")] == [True, True]
        rows = [("none", "allow"), ("allow", None)]
        until(
            "each has one row", lambda: [(row["verdict"], row.get("person")) for row in decisions(node, "shop")] == rows
        )
