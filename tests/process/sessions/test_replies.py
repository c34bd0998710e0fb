"""Replies from another machine and from phones, as the model of a plain Claude Code gets them."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from tests.process.nodes import Node, open_network, repository, until
from tests.process.terminals import ask
from tests.support.fakes.agents import Agents, Terminal, needs, open_agents
from tests.support.fakes.phones import Authority, Visitor
from tests.support.fakes.ports import free_port

pytestmark = needs("claude", "tmux")


@dataclass
class Scene:
    laptop: Node
    mini: Node
    agents: Agents
    phone: Visitor
    lesser_phone: Visitor

    def start(self, project: str) -> tuple[Terminal, str]:
        window = self.agents.terminal("claude", repository(self.mini, project), "--allowedTools", "Bash")
        window.prompt("SAY Shall I add tests?")
        return window, self.idle(project, "Shall I add tests?")

    def idle(self, project: str, last_words: str) -> str:
        """Wait for the end of a turn, and return its session."""

        def find() -> list[str]:
            rows = ask(self.laptop, "fleet", project=project, status="your_turn", without_git=True)
            return [row["session"] for row in rows if row["last_words"] == last_words]

        return until(f"it said {last_words}", find)[0]

    def say(self, session: str, text: str) -> Any:
        names = {"node": "mini", "agent": "claude", "session": session}
        return ask(self.laptop, "say.session", **names, text=text, typed=True)

    def prompts(self, text: str) -> int:
        """Wait until the model has read a text, and count the user's messages that are just this text."""
        until(f"the model has read {text!r}", lambda: self.agents.models.heard(text))
        most = 0
        for _, _, body in list(self.agents.models.seen):
            texts = []
            for message in (body or {}).get("messages", ()):
                if message["role"] != "user":
                    continue
                if isinstance(message["content"], str):
                    texts.append(message["content"].strip())
                else:
                    texts += [block.get("text", "").strip() for block in message["content"]]
            most = max(most, texts.count(text))
        return most


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with open_network(tmp_path_factory.mktemp("replies")) as network:
        laptop, mini, authority = network.node("laptop"), network.node("mini"), Authority(network.folder)
        authority.issue("127.0.0.1")
        laptop.environ["SSL_CERT_FILE"] = str(authority.file)
        laptop.settings += (
            f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
            f'key = "{authority.key_file}"\n'
        )
        with open_agents(mini) as agents:
            agents.skip_offer_of_auto_mode()
            laptop.up("--api", "127.0.0.1:0", wait=False)
            mini.up(wait=False)
            for node in (laptop, mini):
                node.facts = node.first_line()
            network.pair(laptop, mini)
            mini.run("init", "--yes", "--agent", "claude", "--answer-from", "laptop")
            phone = Visitor(ask(laptop, "dashboard.phone", full=True)["url"], authority).login()
            lesser = Visitor(
                ask(laptop, "dashboard.phone", say=True, start=True, manage=True)["url"], authority
            ).login()
            yield Scene(laptop, mini, agents, phone, lesser)


@pytest.fixture
def agreed(scene: Scene) -> Scene:
    ask(scene.mini, "config.set", key="sessions.reply_as_user", value="on")
    return scene


def test_a_yes_from_a_second_machine_and_from_a_phone_is_the_users_prompt(agreed: Scene):
    scene = agreed
    window, session = scene.start("shop")
    window.exit()
    window = scene.agents.terminal("claude", scene.mini.user / "shop", "--continue")
    window.type("half a thought")
    path = f"/api/sessions/{session}/say"
    until("the page has no warning", lambda: scene.phone.ask(path) == (200, {"approval_note": None, "steers": True}))
    assert "full control" in scene.lesser_phone.ask(path)[1]["approval_note"]

    sent = scene.say(session, "Yes")
    assert (sent["state"], sent["typed"], sent["approval_note"]) == ("delivered", True, None)
    assert scene.phone.ask(path, {"text": "Yes. Always use tabs in this project."})[1]["approval_note"] is None
    assert (scene.prompts("Yes. Always use tabs in this project."), scene.prompts("Yes")) == (1, 1)
    assert window.draft() == "half a thought"
    window.close()

    window, session = scene.start("blog")
    scene.say(session, "Never use yarn.")

    def lessons() -> str:
        ask(scene.mini, "hive.learn")
        return str(ask(scene.mini, "hive.lessons"))

    until("the machine's reply has taught", lambda: "yarn" in lessons())
    assert "use tabs" not in lessons()
    window.close()
