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
from tests.fakes.agents import Agents, Terminal, needs, open_agents
from tests.process.nodes import Node, open_network, repository, until
from tests.process.settle import settle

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


def test_a_persons_words_reach_codex_once_and_before_its_next_call(scene: Scene):
    terminal, models = scene.start("codex", "steered"), scene.agents.models
    folder, home = scene.mini.user / "steered", find_home(str(scene.laptop.home), {})

    def state(sent: Any) -> str:
        return call(home, "session.say.list", {"node": "mini", "message": sent["message"]})["messages"][0]["state"]

    def count(text: str) -> int:
        inputs = (body.get("input", ()) for _, _, body in list(models.seen) if body)
        return max(sum(one.get("role") == "user" and text in str(one) for one in items) for items in inputs)

    (folder / "second.sh").write_text("touch begun; until [ -e go ]; do sleep 0.1; done; touch second")
    terminal.prompt('TOOL exec_command {"cmd": "sh second.sh", "yield_time_ms": 30000}', "DO touch third")
    terminal.until("the second part runs", (folder / "begun").exists)
    session = scene.session("steered", "working")
    assert scene.say(session, "SAY later", "--as-prompt", "--after-turn")["state"] == "queued"
    sent = scene.say(session, "Skip the third part.\nSAY skipped", "--as-prompt")
    terminal.wait_said("later")
    assert (state(sent), count("Skip the third part."), (folder / "third").exists()) == ("delivered", 1, False)
    (folder / "go").touch()
    terminal.until("the command has run to its end", (folder / "second").exists)

    scene.session("steered", "your_turn")
    terminal.prompt("ESCALATE touch third")
    terminal.wait_dialog()
    sent = scene.say(scene.session("steered", "needs_you"), "SAY after the no", "--as-prompt")
    assert sent["state"] == "handed", sent["reason"]
    terminal.answer("Escape")
    terminal.wait_said("after the no")
    scene.session("steered", "your_turn")
    assert (state(sent), count("SAY after the no")) == ("delivered", 1)
    assert scene.laptop.fault("say", session, "/clear", "--as-prompt", code=5)["reason"] == "command"
    terminal.close()


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_a_session_works_while_its_command_or_a_foreign_stop_hook_runs_and_takes_messages(scene: Scene, agent: str):
    project, home = f"{agent}-later", find_home(str(scene.mini.home), {})
    folder, waiting = repository(scene.mini, project), "until [ -e {} ]; do sleep 0.1; done"
    hook = f"if [ -e slow ]; then touch in-hook; {waiting.format('hook-done')}; fi"
    scene.agents.install_hooks(agent, {"hooks": {"Stop": [{"hooks": [{"type": "command", "command": hook}]}]}})
    (folder / "build.sh").write_text(waiting.format("built"))
    options = ("--model", "claude-sonnet-4-6[1m]", "--allowedTools", "Bash") if agent == "claude" else ()
    terminal = scene.agents.terminal(agent, folder, *options)
    step = {
        "claude": 'TOOL Bash {"command": "sh build.sh", "run_in_background": true}',
        "codex": 'TOOL exec_command {"cmd": "sh build.sh", "yield_time_ms": 250}',
    }

    def rows(**wanted: Any) -> list[Any]:
        listed = call(home, "fleet", {"project": project, "without_git": True})
        return [row for row in listed if wanted.items() <= row.items()]

    terminal.prompt(step[agent], "SAY started")
    [row] = until("only its command runs", lambda: rows(status="working", background=True))
    assert row["context_pct"] == 0, "1,100 tokens would be 1% of 200,000"
    (folder / "slow").touch()
    assert scene.say(row["session"], "SAY taken")["state"] == "delivered"
    until("the other hook runs", lambda: (folder / "in-hook").exists() and rows(last_words="taken"))
    settle([scene.mini])  # The whole turn can fit between two readings of the agent's status file.
    assert [(row["status"], row.get("background")) for row in rows()] == [("working", None)]
    (folder / "hook-done").touch()
    until("only its command runs again", lambda: rows(status="working", background=True))
    (folder / "built").touch()
    scene.session(project, "your_turn")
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


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_say_outlasts_a_killed_node_and_an_interruption_and_is_refused_after_the_end(scene: Scene, agent: str):
    project, longest = f"kill-{agent}", f"{agent} " + "word " * 1_590 + "\nSAY survived"
    terminal = scene.start(agent, project)
    session = scene.hold(terminal, project)
    scene.say(session, longest)
    scene.mini.kill()
    assert "no answer from mini" in scene.laptop.run("say", "list").err
    scene.mini.up()
    scene.agents.models.release(project)
    terminal.wait_said("survived")
    assert scene.agents.models.heard(longest)
    assert scene.mini.ask("say", "list") == []
    until("the link is back", lambda: scene.laptop.sees(scene.mini))
    scene.session(project, "your_turn")

    terminal.prompt("ESCALATE touch x")
    terminal.wait_dialog()
    scene.session(project, "needs_you")
    assert "is waiting for an answer" in scene.say(session, "SAY after the no")["reason"]
    terminal.answer("Escape")
    terminal.wait_said("after the no")
    terminal.exit()
    scene.session(project, "ended")
    assert scene.laptop.fault("say", session, "x", code=5)["reason"] == "ended"


def test_say_reaches_an_idle_codex_without_the_background_server(scene: Scene):
    terminal = scene.start("codex", "alone", "--no-daemon")
    terminal.prompt("SAY ready")
    terminal.wait_said("ready")
    scene.say(scene.session("alone", "your_turn"), "SAY woken")
    terminal.wait_said("woken")
    terminal.close()


def test_say_needs_the_right_and_a_wake_up_that_claude_holds_back_is_not_called_delivered(scene: Scene):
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

    for turn in range(15):
        said = scene.say(scene.session("long", "your_turn"), f"SAY turn {turn}.")
        is_held_back = said["state"] != "delivered"
        if is_held_back:
            assert said["state"] == "handed", said["reason"]
            terminal.wait("wake limit")
            terminal.prompt("hello")
        terminal.wait_said(f"turn {turn}.")
        if is_held_back:
            break
    terminal.close()
