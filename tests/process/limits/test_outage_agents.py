"""The real agents, started by hand, whose model service fails or which die; phones of another machine answer.

The nodes are threads of the test, so that it can shift the clock of the tries.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from mesh.base.clock import Now, read_clock
from node.limits.outage import feature
from node.web.tokens import ORDINARY_ONLY, Token
from tests.fakes.agents import Agents, needs, open_agents
from tests.fakes.phones import Authority, Visitor
from tests.fakes.ports import free_port
from tests.features.fleet import open_network
from tests.features.web.test_phone import answer
from tests.process.budgets import rules
from tests.process.nodes import Node, repository, until
from tests.process.terminals import ask

pytestmark = needs("claude", "codex", "tmux")
PHONES = {"plain": {}, "say": {"say": True}, "start": {"start": True}, "far": {"start": True}}


@dataclass
class Clock:
    shift_s: int = 0
    reads: int = 0

    def __call__(self) -> Now:
        self.reads += 1
        now = read_clock()
        return Now(now.wall_ms + self.shift_s * 1000, now.steady_s)

    def wait_looks(self) -> None:
        wanted = self.reads + 8
        until("the node has looked again", lambda: self.reads > wanted)


@dataclass
class Scene:
    laptop: Node
    mini: Node
    agents: Agents
    phones: dict[str, Visitor]
    clock: Clock

    def items(self, project: str) -> list[Any]:
        return [item for item in ask(self.laptop, "inbox") if (item["project"], item["mode"]) == (project, "decision")]

    def item(self, project: str, words: str) -> Any:
        until(f"an item says {words!r}", lambda: [words in item["what"] for item in self.items(project)] == [True])
        return self.items(project)[0]

    def row(self, project: str) -> Any:
        return ask(self.mini, "fleet", all=True, project=project)[0]

    def tries(self, project: str) -> int:
        events = self.mini.lines("self", "events", "--since", "1h")
        return sum(event["event"] == "say.queued" and event["project"] == project for event in events)


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    rights = Token.rights.fget
    clock = Clock()
    with pytest.MonkeyPatch.context() as patch, open_network(tmp_path_factory.mktemp("outage")) as network:
        relayed = property(lambda token: rights(token) | ({ORDINARY_ONLY} if token.name == "far" else set()))
        patch.setattr(Token, "rights", relayed)
        patch.setattr(feature, "read_clock", clock)
        patch.setattr(feature, "LOOK_S", 0.3)
        patch.setattr(feature, "pause_s", lambda tries: 600 * tries)
        laptop, mini, authority = network.node("laptop"), network.node("mini"), Authority(network.folder)
        authority.issue("127.0.0.1")
        laptop.environ["SSL_CERT_FILE"] = str(authority.file)
        laptop.settings += (
            f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
            f'key = "{authority.key_file}"\n'
        )
        with open_agents(mini) as agents:
            agents.skip_offer_of_auto_mode()
            agents.environ["CLAUDE_CODE_MAX_RETRIES"] = "0"
            with (mini.user / ".codex/config.toml").open("a") as config:
                config.write("request_max_retries = 0\nstream_max_retries = 0\n")
            mini.environ |= agents.environ
            mini.settings = 'terminals.allow = "mine"\n'
            network.pair(laptop.up("--api", "127.0.0.1:0"), mini.up())
            mini.run("init", "--yes", "--no-service")
            agents.trust_hooks()
            mini.run("config", "add", "sessions.answer_from", "laptop")
            phones = {
                name: Visitor(ask(laptop, "phone", name=name, **consents)["url"], authority).login()
                for name, consents in PHONES.items()
            }
            yield Scene(laptop, mini, agents, phones, clock)


def test_codex_goes_on_after_a_new_login(scene: Scene):
    models = scene.agents.models
    scene.clock.shift_s, models.error = 0, 401
    terminal = scene.agents.terminal("codex", repository(scene.mini, "codex"), "--no-daemon")
    terminal.prompt("SAY finished")
    item = scene.item("codex", "needs a new login on mini")
    models.error = 0
    assert answer(scene.phones["say"], item, "retry") == 200
    terminal.wait_said("finished")
    assert scene.tries("codex") == 1
    terminal.close()
    models.seen.clear()


def test_a_session_goes_on_after_an_outage_a_new_login_and_its_death(scene: Scene):
    agent = "claude"
    mini, models, phones, clock = scene.mini, scene.agents.models, scene.phones, scene.clock
    clock.shift_s = models.error = 0
    terminal = scene.agents.terminal(agent, repository(mini, agent))
    terminal.prompt("SAY ready")
    terminal.wait_said("ready")
    models.error = 429
    terminal.prompt("SAY finished")
    item = scene.item(agent, "service or the network failed")
    assert "the service is down" in item["command"]
    assert [answer(phones[name], item, "allow") for name in ("plain", "start", "say")] == [403, 403, 200]
    until("the first try has failed", lambda: models.heard(feature.GO_ON) and scene.tries(agent) == 1)
    until("its turn has ended", lambda: terminal.screen().count("the service is down") == 2)
    mini.end()
    mini.up()
    clock.wait_looks()
    assert scene.tries(agent) == 1

    with rules(mini, "limit tokens=1 per=session then=pause"):
        until("it is at the limit", lambda: "at_limit" in scene.row(agent)["health"])
        clock.shift_s = 900
        clock.wait_looks()
        assert scene.tries(agent) == 1
        mini.run("stop", item["session"])
    until("the limit is gone", lambda: "at_limit" not in scene.row(agent)["health"])
    clock.wait_looks()
    assert (scene.tries(agent), scene.items(agent)) == (1, [])
    mini.run("session", "resume", item["session"])
    until("the second try has failed", lambda: terminal.screen().count("the service is down") == 3)

    clock.shift_s = 25 * 3_600
    clock.wait_looks()
    models.error = 401
    assert answer(phones["say"], scene.item(agent, "service or the network failed"), "retry") == 200
    item = scene.item(agent, "needs a new login on mini")
    models.error = 0
    assert answer(phones["say"], item, "retry") == 200
    terminal.wait_said("finished")
    assert scene.tries(agent) == 4

    terminal.prompt(f"HOLD {agent}", "SAY continued")
    until("it works", lambda: agent in models.holding and scene.row(agent)["status"] == "working")
    # An agent may ask the model before it stores the prompt, and would then continue without it.
    folder = mini.user / ".claude/projects"
    until("it is stored", lambda: any(b"SAY continued" in path.read_bytes() for path in folder.rglob("*.jsonl")))
    terminal.kill()
    models.release(agent)
    item = scene.item(agent, "died during a turn on mini")
    assert [answer(phones[name], item, "continue") for name in ("say", "far", "start")] == [403, 403, 200]
    until("it has ended its work", lambda: scene.row(agent)["last_words"] == "continued", 70)

    mini.run("say", item["session"], f"Wait.\nHOLD {agent}-again")
    until("it works again", lambda: f"{agent}-again" in models.holding)
    answers = mini.home / "outages.json"
    before = answers.read_text()
    ask(mini, "terminal.close_all")
    until("it has ended", lambda: scene.row(agent)["status"] == "ended")
    if "died" in scene.row(agent)["health"]:
        until("the node has noted that the end was wanted", lambda: answers.read_text() != before)
    assert not scene.items(agent)
