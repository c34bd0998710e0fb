"""From a new installation beside a history to an agent on a second machine, with real agents and no setting."""

from __future__ import annotations

import json
import re
import time
import uuid
from pathlib import Path
from typing import Any

import pytest

from tests.process.lessons import curriculum, in_prompt
from tests.process.nodes import Node, git, open_network, repository, until
from tests.process.prompts import answer, name_answerers, verb
from tests.support.fakes import models
from tests.support.fakes.agents import needs, open_agents
from tests.support.fakes.learner import run
from tests.support.fakes.secrets import SHAPES
from tests.support.fakes.transcripts import Claude, Codex
from tests.support.fakes.windows import open_window

pytestmark = needs("claude", "codex")
QUESTION = "Below are the short messages"
LESSON = "Raise the version with each change."
TYPED = "and bump the version"
WITHHELD = (
    "output of a tool",
    "reply of an agent",
    "words in another project",
    "words for another provider",
    SHAPES[0],
)


def clone(node: Node) -> Path:
    shop = repository(node)
    git(node, shop, "remote", "add", "origin", "https://example.com/ana/shop")
    return shop


def write_session(agent: str, node: Node, folder: Path, *texts: str, provider: str = "local") -> None:
    at_ms = int(time.time() * 1000) - 3_600_000 + len(list(node.user.rglob("*.jsonl"))) * 60_000
    if agent == "claude":
        claude = Claude(str(uuid.uuid4()), str(folder), at_ms=at_ms)
        for text in texts:
            claude.prompt(text)
            claude.result(claude.call(arguments={"command": "ls"}), WITHHELD[0])
            claude.reply(WITHHELD[1])
        run(claude, "true").write(node.user / ".claude")
        return
    codex = Codex(str(uuid.uuid4()), str(folder), at_ms=at_ms, model_provider=provider)
    for text in texts:
        codex.start(text)
        codex.output(codex.call("ls"), WITHHELD[0])
        codex.reply(WITHHELD[1])
    codex.write(node.user / ".codex")


@pytest.fixture(autouse=True)
def _reading_model(monkeypatch: pytest.MonkeyPatch) -> None:
    """Have the scripted model cite the messages that it has really got."""

    def as_reader(body: dict[str, Any]) -> dict[str, Any]:
        said = json.dumps(body)
        cited = ",".join(re.findall(rf"> (\d+): {TYPED}", said))
        further = '{rule = "Feed a walrus.", messages = [1]}'
        step = f'SAY lesson = [{{rule = "{LESSON}", messages = [{cited}]}}, {further}]\n'
        reading = json.loads(said.replace(QUESTION, json.dumps(step)[1:-1]))
        return reading | {"tools": [{"name": "exec_command"}]} if reading != body else body

    for name in ("_messages", "_responses"):
        reply = getattr(models, name)
        monkeypatch.setattr(models, name, lambda body, hold, reply=reply: reply(as_reader(body), hold))


def test_a_typed_distill_asks_at_once_and_enter_sends_nothing(tmp_path: Path):
    with open_network(tmp_path) as network, open_agents(laptop := network.node("laptop")) as agents:
        laptop.environ |= agents.environ
        shop = clone(laptop)
        write_session("claude", laptop, shop, "deploy the cart", TYPED)
        laptop.up()

        def distil(*answers: tuple[str, str]) -> str:
            with open_window(laptop.words("lesson", "distill"), laptop.environ, shop) as window:
                for question, line in answers:
                    window.wait(question)
                    window.press(f"{line}\n")
                assert window.end() == 0
                return window.shown.decode()

        distil(("Let it read them?", ""))
        assert agents.models.seen == []
        ticks = ("Accept which?", "1: Feed a seal instead."), ("Which others?", "2")
        assert "accepted 2 of 2" in distil(("Let it read them?", "y"), *ticks)
        assert in_prompt(laptop, "shop", LESSON, "a seal", "walrus") == [LESSON, "a seal"]
        assert "new ones are read from" in distil()


def test_two_items_bring_a_historys_lessons_to_a_second_machine(tmp_path: Path):
    agent = "codex"
    with (
        open_network(tmp_path) as network,
        open_agents(laptop := network.node("laptop")) as agents,
        open_agents(mini := network.node("mini")) as agents_of_mini,
    ):
        laptop.environ |= agents.environ
        mini.environ |= agents_of_mini.environ
        shop = clone(laptop)
        for number in range(10):
            write_session(agent, laptop, shop, f"deploy page {number} with {SHAPES[0]}", TYPED)
        write_session(agent, laptop, repository(laptop, "blog"), WITHHELD[2])
        write_session("codex", laptop, shop, WITHHELD[3], provider="ollama")
        network.pair(laptop.up(), mini.up())
        name_answerers(mini, laptop)  # As the answers of the tutorial do.
        mini.run("init", "--yes")
        agents_of_mini.trust_hooks()

        laptop.run("lesson", "add")
        laptop.run("--yes", "lesson", "distill")
        (offer,) = verb(laptop, "inbox")
        assert "Messages: 20, in 10 of your sessions" in offer["command"]
        assert agents.models.address.rpartition(":")[0] in offer["command"]
        (listed,) = until("mini lists it", lambda: verb(mini, "inbox"))
        assert mini.run("allow", listed["id"], code=5).err
        assert agents.models.seen == []

        answer(laptop, offer, "allow")
        (item,) = until("they are proposed", lambda: verb(laptop, "inbox", whole_bytes=1 << 20), 120)
        requests = [json.dumps(body) for _, _, body in agents.models.seen]
        assert sum(QUESTION in request and request.count(TYPED) == 10 for request in requests) == 1
        assert [text for text in WITHHELD if any(text in request for request in requests)] == []
        assert item["asked"][0]["choices"][0]["quotes"] == [TYPED]
        until("mini lists them", lambda: LESSON in json.dumps(verb(mini, "inbox", whole_bytes=1 << 20)))
        assert TYPED not in json.dumps(verb(mini, "inbox", whole_bytes=1 << 20))
        assert curriculum(laptop, "shop") == ""

        laptop.run("inbox", "answer", item["id"], "1")
        there = clone(mini)
        until("mini has the lesson", lambda: LESSON in mini.run("lesson", "list", "--prompt", cwd=there).out)
        assert agents_of_mini.headless(agent, there, "SAY hello").code == 0
        assert (agents_of_mini.models.heard(LESSON), agents_of_mini.models.heard("walrus")) == (True, False)
        assert verb(laptop, "lesson.status")["messages_read"][0]["messages"] == 20
