"""The optional model: how it is chosen and confirmed, and beside a person who answers the same prompt."""

from __future__ import annotations

from pathlib import Path

from tests.features.fleet import open_network
from tests.process.learning.test_model import doctor, use
from tests.process.nodes import repository, until
from tests.process.prompts import Session, answer, decisions, reply
from tests.support.fakes.chat_server import open_chat_server
from tests.support.fakes.screens import Terminal


def test_a_prompt_does_not_wait_for_the_model_and_the_first_answer_stands(tmp_path: Path) -> None:
    with open_chat_server() as server, open_network(tmp_path) as network:
        laptop = network.node("laptop").up()
        use(laptop, server.url)
        laptop.run("rule", "drill", "--yes")
        server.verdicts = {"touch first": "deny"}
        server.requests.clear()
        server.go.clear()
        session = Session(laptop, repository(laptop))
        first = session.prompt(command="touch first")
        until("the model is asked", lambda: server.requests)
        answer(laptop, session.item(laptop), "allow")
        assert reply(first)["behavior"] == "allow"

        second = session.prompt(command="mkdir second")
        until("the model is asked again", lambda: len(server.requests) == 2)
        server.go.set()
        assert reply(second) == {"behavior": "allow"}
        rows = [("none", "allow"), ("allow", None)]
        until(
            "each has one row",
            lambda: [(row["verdict"], row.get("person")) for row in decisions(laptop, "shop")] == rows,
        )


def test_init_takes_a_local_model_only_when_a_person_chooses_it(tmp_path: Path) -> None:
    with open_chat_server() as server, open_network(tmp_path) as network:
        node = network.node("laptop")
        node.environ["HIVEMESH_MODEL_PORTS"] = str(server.server_port)
        words = ("init", "--no-service", "--no-hooks", "--runs", "ask")
        node.up().run(*words, "--yes")
        assert ("no model is set" in node.run("rule", "drill", code=2).err, server.requests) == (True, [])
        with Terminal(node.words(*words), node.environ) as terminal:
            terminal.until("small")
            terminal.say("1\n")
            assert terminal.end() == 0
        assert f"small at {server.url}/v1 only advises" in doctor(node)
        use(node, server.url, "large")
        assert "not among the server's models: small" in doctor(node)


def test_a_remote_model_needs_a_yes_and_stands_in_status(tmp_path: Path) -> None:
    with open_chat_server() as server, open_network(tmp_path) as network:
        node = network.node("laptop").up()
        use(node, server.url, "large:cloud")
        assert node.fault("rule", "drill", code=5)["reason"] == "needs_yes"
        assert ("until you confirm" in doctor(node), server.requests) == (True, [])
        assert node.ask("rule", "drill", "--yes")["passed"]
        node.end()
        assert "passed the drill" in doctor(node)
        assert "leave this machine for large:cloud" in str(node.up().ask("status")["warnings"])
        assert reply(Session(node, repository(node)).prompt(command="make docs")) == {"behavior": "allow"}
        assert "large:cloud" in node.run("rule", "mode").out
        assert node.ask("rule", "list", "--accepted") == node.ask("rule", "remove", "--accepted", "model") != []
        assert (node.ask("rule", "drill")["accepted"], node.ask("rule", "list", "--accepted")) == (False, [])
