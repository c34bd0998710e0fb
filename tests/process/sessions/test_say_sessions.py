"""The real agents with the plugins of ``init``: they load them, ``doctor`` proves them, and ``say`` reaches them from
another machine.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import partial
from typing import Any, NamedTuple

import pytest

from node.base.home.paths import find_home
from node.cli.client import call
from tests.process.nodes import Node, open_network, repository, until
from tests.support.fakes.agents import Agents, Terminal, needs, open_agents

pytestmark = needs("claude", "codex", "tmux")


class Scene(NamedTuple):
    """A laptop, and a machine with agents to which it may speak."""

    laptop: Node
    mini: Node
    agents: Agents

    def start(self, agent: str, project: str, *options: str) -> Terminal:
        return self.agents.terminal(agent, repository(self.mini, project), *options)

    def session(self, project: str, status: str) -> str:
        """Wait until both machines show a project's session in a status; returns its id.

        The laptop alone may still show the status from before the last turn.
        """
        wanted = {"project": project, "status": status, "without_git": True}
        for node in (self.mini, self.laptop):
            home = find_home(str(node.home), {})
            rows = until(f"{project} is {status}", partial(call, home, "fleet", wanted))
        return str(rows[0]["session"])

    def hold(self, terminal: Terminal, project: str) -> str:
        """Begin a turn that lasts until the project's name is released; returns the session's id."""
        terminal.prompt(f"HOLD {project}", "SAY released")
        terminal.until("the model is asked", lambda: project in self.agents.models.holding)
        return self.session(project, "working")

    def say(self, *words: str) -> Any:
        return self.laptop.ask("say", *words)


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with open_network(tmp_path_factory.mktemp("say")) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        with open_agents(mini) as agents:
            for node in (laptop, mini):
                node.up(wait=False)
            for node in (laptop, mini):
                node.facts = node.first_line()
            network.pair(laptop, mini)
            mini.run("init", "--yes", "--answer-from", "laptop")
            agents.trust_hooks()
            yield Scene(laptop, mini, agents)


def test_both_agents_list_the_plugin(scene: Scene):
    listed = scene.agents.run("claude", "plugin", "list").out
    assert "hivemesh@skills-dir" in listed
    assert "loaded" in listed
    [plugin] = json.loads(scene.agents.run("codex", "plugin", "list", "--json").out)["installed"]
    assert (plugin["pluginId"], plugin["enabled"]) == ("hivemesh@hivemesh", True)
    assert scene.mini.ask("init", "--check") == {"missing": []}


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_say_reaches_a_busy_session_after_its_turn_and_an_idle_one_at_once(scene: Scene, agent: str):
    terminal, models = scene.start(agent, agent), scene.agents.models
    session = scene.hold(terminal, agent)
    kept, dropped = scene.say(session[:13], f"SAY {agent} went on"), scene.say(session, "never mind, canary")
    assert (kept["state"], kept["by"], kept["name"]) == ("queued", "laptop", "mini")
    assert "end of its turn" in kept["reason"]
    assert scene.say("drop", dropped["message"])["state"] == "dropped"
    assert scene.say("list", session) == [kept]
    assert not models.heard(f"{agent} went on")
    models.release(agent)
    terminal.wait_said(f"{agent} went on")
    scene.session(agent, "your_turn")
    terminal.type("half a thought")
    assert scene.say(session, f"/exit \u00e4 $(x)\nSAY woken {agent}")["state"] == "delivered"
    scene.laptop.run("wait", session)
    assert models.heard(f"SAY woken {agent}")
    terminal.wait_said("woken")
    assert terminal.draft() == "half a thought"
    assert models.heard("Message from your user on laptop (hivemesh say):\n/exit \u00e4 $(x)")
    assert not models.heard("canary")
    turns = scene.laptop.ask("session", "show", session, "--turns")
    said = [turn["parts"][0]["text"] for turn in turns if turn["role"] == "user"]
    assert said[1:] == [f"SAY {agent} went on", f"/exit \u00e4 $(x)\nSAY woken {agent}"]
    rows = [row["event"] for row in scene.mini.lines("self", "events") if row.get("message") == kept["message"]]
    # A Stop hook does not wait for a node that is slow; then the session is woken.
    assert rows in (["say.queued", "say.delivered"], ["say.queued", "say.handed", "say.delivered"])
    terminal.close()


def test_doctor_proves_the_hooks_after_the_slash_commands_ran(scene: Scene):
    shop, models = repository(scene.mini), scene.agents.models
    assert scene.agents.headless("codex", shop, "$hivemesh:inbox $hivemesh:sessions").code == 0
    assert models.heard(f"--home {scene.mini.home} slash inbox")
    assert models.heard(f"--home {scene.mini.home} slash sessions")
    for name in ("inbox", "sessions"):
        models.seen.clear()
        assert scene.agents.headless("claude", shop, f"/hivemesh:{name}").out == "done\n"
        assert models.heard("Show the output to the user")
        assert not models.heard(f" slash {name}"), "the command's output has taken its place"
    rows = [row for row in scene.mini.ask("doctor") if row["check"] in ("plugin", "trust", "hooks", "gate")]
    assert [(row["check"], row["state"]) for row in rows] == [
        (check, "ok") for check in ("plugin", "hooks", "gate", "plugin", "trust", "hooks", "gate")
    ]


def test_say_needs_the_right_also_for_a_message_that_waits(scene: Scene):
    terminal = scene.start("claude", "long")
    session = scene.hold(terminal, "long")
    assert scene.mini.fault("say", session, "x", code=5, CLAUDECODE="1")["reason"] == "agent_caller"
    scene.say(session, "queued before the right ended")
    scene.mini.run("config", "set", "sessions.answer_from", "")
    try:
        error = scene.laptop.fault("say", session, "x", code=5)
        assert error["reason"] == "not_named"
        assert "hivemesh machine trust laptop" in error["message"]
        scene.mini.run("say", session, "SAY from here")
        scene.agents.models.release("long")
        terminal.wait_said("from here")
        assert not scene.agents.models.heard("before the right ended")
    finally:
        scene.mini.run("config", "set", "sessions.answer_from", "laptop")
    terminal.close()
