"""The real Codex, started by hand, whose login fails; phones of another machine answer."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from node.limits.outage import feature
from tests.features.fleet import open_network
from tests.features.web.test_phone import answer
from tests.process.nodes import Node, repository, until
from tests.process.terminals import ask
from tests.support.fakes.agents import Agents, needs, open_agents
from tests.support.fakes.phones import Authority, Visitor
from tests.support.fakes.ports import free_port

pytestmark = needs("claude", "codex", "tmux")
PHONES = {"plain": {}, "say": {"say": True}, "start": {"start": True}}


@dataclass
class Scene:
    laptop: Node
    mini: Node
    agents: Agents
    phones: dict[str, Visitor]

    def items(self, project: str) -> list[Any]:
        return [item for item in ask(self.laptop, "inbox") if (item["project"], item["mode"]) == (project, "decision")]

    def item(self, project: str, words: str) -> Any:
        until(f"an item says {words!r}", lambda: [words in item["what"] for item in self.items(project)] == [True])
        return self.items(project)[0]

    def tries(self, project: str) -> int:
        events = self.mini.lines("self", "events", "--since", "1h")
        return sum(event["event"] == "say.queued" and event["project"] == project for event in events)


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with pytest.MonkeyPatch.context() as patch, open_network(tmp_path_factory.mktemp("outage")) as network:
        patch.setattr(feature, "LOOK_S", 0.3)
        laptop, mini, authority = network.node("laptop"), network.node("mini"), Authority(network.folder)
        authority.issue("127.0.0.1")
        laptop.environ["SSL_CERT_FILE"] = str(authority.file)
        laptop.settings += (
            f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
            f'key = "{authority.key_file}"\n'
        )
        with open_agents(mini) as agents:
            with (mini.user / ".codex/config.toml").open("a") as config:
                config.write("request_max_retries = 0\nstream_max_retries = 0\n")
            mini.environ |= agents.environ
            mini.settings = 'terminals.allow = "mine"\n'
            network.pair(laptop.up("--api", "127.0.0.1:0"), mini.up())
            mini.run("init", "--yes", "--no-service")
            agents.trust_hooks()
            mini.run("config", "add", "sessions.answer_from", "laptop")
            phones = {
                name: Visitor(ask(laptop, "dashboard.phone", name=name, **consents)["url"], authority).login()
                for name, consents in PHONES.items()
            }
            yield Scene(laptop, mini, agents, phones)


def test_codex_goes_on_after_a_new_login(scene: Scene):
    models = scene.agents.models
    models.error = 401
    terminal = scene.agents.terminal("codex", repository(scene.mini, "codex"), "--no-daemon")
    terminal.prompt("SAY finished")
    item = scene.item("codex", "needs a new login on mini")
    models.error = 0
    assert [answer(scene.phones[name], item, "retry") for name in ("plain", "start", "say")] == [403, 403, 200]
    terminal.wait_said("finished")
    assert scene.tries("codex") == 1
    terminal.close()
