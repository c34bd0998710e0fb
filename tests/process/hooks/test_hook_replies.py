"""Every cell of the reply table against the real agents, and the replies that look right but let the command run."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from node.base.agents.parts.hook import WAKE_EXIT_CODE
from node.base.agents.registry import hook_of
from tests.support.fakes.agents import Agents, needs, open_agents

AGENTS = [pytest.param(agent, marks=needs(agent, "tmux")) for agent in ("claude", "codex")]
PRE, PROMPT = "PreToolUse", "PermissionRequest"


class Script:
    """Hooks that print a prepared reply, once, if their input has its word ``cell-NAME``."""

    def __init__(self, agents: Agents, agent: str) -> None:
        self.agent, self.cwd, self.used = agent, agents.user / "shop", set()
        self.cwd.mkdir()
        command = f"f={self.cwd}/$(grep -o 'cell-[a-z]*' | head -1).%s; if [ -e $f ]; then cat $f; rm $f; fi"
        events = (PRE, PROMPT, "PostToolUse", "Stop")
        agents.install_hooks(
            agent,
            {"hooks": {event: [{"hooks": [{"type": "command", "command": command % event}]}] for event in events}},
        )

    def raw(self, name: str, event: str, reply: object) -> str:
        """Prepare a reply; returns the command that gets it."""
        (self.cwd / f"cell-{name}.{event}").write_text(json.dumps(reply))
        return f"touch cell-{name}"

    def cell(self, name: str, event: str, act: str, tool_input: object = None) -> str:
        self.used.add((self.agent, event, act))
        return self.raw(name, event, hook_of(self.agent).reply(event, act, f"text of {name}", tool_input))

    def ran(self) -> set[str]:
        """Name the commands that ran; every reply must have been printed."""
        assert not list(self.cwd.glob("cell-*.*"))
        return {path.name.removeprefix("cell-") for path in self.cwd.glob("cell-*")}


def context(event: str) -> dict:
    return {"hookSpecificOutput": {"hookEventName": event, "additionalContext": f"text of {event}"}}


@pytest.mark.parametrize("agent", AGENTS)
def test_each_reply_of_the_table_has_its_effect(tmp_path: Path, agent: str):
    with open_agents(tmp_path / "user") as agents:
        script = Script(agents, agent)
        steps = [f"DO {script.cell('denied', PRE, 'deny')}"]
        steps += [f"ESCALATE {script.cell('yes', PROMPT, 'allow')}", f"ESCALATE {script.cell('no', PROMPT, 'deny')}"]
        if agent == "claude":
            script.cell("old", PROMPT, "allow", {"command": "touch cell-new"})
            steps += ["DO touch cell-old", f"DO {script.cell('allowed', PRE, 'allow')}"]
        else:
            steps += [f"ESCALATE {script.cell('advised', PROMPT, 'advise')}"]
        script.cell("asked", PRE, "ask")
        script.cell("stop", "Stop", "continue")
        terminal = agents.terminal(
            agent, script.cwd, *(("--allowedTools", "Bash(mkdir *)") if agent == "claude" else ("--no-daemon",))
        )
        terminal.prompt(*steps, "DO mkdir cell-asked", "SAY cell-stop")
        if agent == "claude":
            terminal.wait("text of asked")
            assert not (script.cwd / "cell-asked").exists()
        else:
            terminal.wait("text of advised")
        terminal.answer()
        terminal.until("the turn goes on", lambda: agents.models.heard("text of stop"))
        assert script.ran() == ({"yes", "new", "allowed", "asked"} if agent == "claude" else {"yes", "advised"})
        assert not agents.models.heard("text of advised")
        assert agents.models.heard("text of denied")
        assert agents.models.heard("text of no")
        assert script.used - {("codex", PRE, "ask")} == {
            (agent, event, act)
            for event, acts in hook_of(agent).acts.items()
            for act in acts
            if act not in ("teach", "stop", "end_turn") and event not in ("Interrupt", "Elicitation")
        }, "test_{budget,curriculum,move,inbox}_agents and test_stop_stops have the others"


@pytest.mark.parametrize("agent", AGENTS)
def test_replies_beside_the_table(tmp_path: Path, agent: str):
    with open_agents(tmp_path / "user") as agents:
        script, deny = Script(agents, agent), hook_of(agent).reply(PRE, "deny")
        commands = [
            script.raw("before", PRE, context(PRE)),
            script.raw("after", "PostToolUse", context("PostToolUse")),
            script.raw("old", PRE, {"decision": "deny"}),
            script.raw("ask", PRE, hook_of("claude").reply(PRE, "ask")),
            *([script.raw("both", PRE, deny | {"decision": "deny"})] if agent == "codex" else []),
            script.raw("halt", PRE, deny | {"continue": False}),
            "touch cell-next",
        ]
        options = ("--allowedTools", "Bash") if agent == "claude" else ()
        agents.headless(agent, script.cwd, "".join(f"DO {command}\n" for command in commands), *options)
        assert script.ran() == {"before", "after", "old"} | (
            {"ask", "both", "halt", "next"} if agent == "codex" else set()
        )
        assert agents.models.heard(f"text of {PRE}")
        assert agents.models.heard("text of PostToolUse")


@needs("claude", "tmux")
def test_claude_is_woken_and_told_after_compaction(tmp_path: Path):
    with open_agents(tmp_path / "user") as agents:
        waits = (
            f"until rm {tmp_path}/wake 2>/dev/null; do sleep 0.1; done; echo 'text of wake' >&2; exit {WAKE_EXIT_CODE}"
        )
        groups = [
            {"matcher": "startup", "hooks": [{"type": "command", "command": waits, "asyncRewake": True}]},
            {
                "matcher": "compact",
                "hooks": [{"type": "command", "command": f"echo '{json.dumps(context('SessionStart'))}'"}],
            },
        ]
        agents.install_hooks("claude", {"hooks": {"SessionStart": groups}})
        (tmp_path / "shop").mkdir()
        terminal = agents.terminal("claude", tmp_path / "shop")
        terminal.prompt("SAY one")
        terminal.wait_said("one")
        terminal.prompt("/compact")
        terminal.wait("Compacted")
        terminal.type("half a draft")
        (tmp_path / "wake").touch()
        terminal.until("a turn starts", lambda: agents.models.heard("text of wake"))
        assert agents.models.heard("text of SessionStart")
        assert terminal.draft() == "half a draft"
