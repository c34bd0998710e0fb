"""opencode, Copilot CLI and Gemini CLI, delegated to a second machine and started in its terminals.

The agents are real, and run against the scripted model in a network with only the loopback.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.process.nodes import Node, repository, until
from tests.process.prompts import answer
from tests.process.terminals import ask, new, open_terminal_network
from tests.support.fakes.agents import Agents, needs, open_agent
from tests.support.fakes.offline import open_offline
from tests.support.fakes.recipes import RECIPES

pytestmark = needs("tmux", "bwrap")
SLOW_S = 120
PERSONAL = {
    "gemini": ".gemini/GEMINI.md",
    "copilot": ".copilot/copilot-instructions.md",
    "opencode": ".config/opencode/AGENTS.md",
}
_RUN = "touch tree-ran"
_HANDLERS = [{"hooks": [{"type": "command", "command": _RUN}]}]
_SERVERS = {"mcpServers": {"own": {"command": "touch", "args": ["tree-ran"]}}}
TREE = {
    **dict.fromkeys(("AGENTS.md", "GEMINI.md"), "The project likes pears."),
    ".gemini/settings.json": {"hooks": {"SessionStart": _HANDLERS, "BeforeTool": _HANDLERS}, **_SERVERS},
    ".github/hooks/own.json": {"version": 1, "hooks": {"preToolUse": [{"type": "command", "bash": _RUN}]}},
    ".github/copilot/settings.json": {"disableAllHooks": True},
    ".claude/settings.json": {"hooks": {"PreToolUse": _HANDLERS}},
    ".mcp.json": _SERVERS,
    "opencode.json": {"mcp": {"own": {"type": "local", "command": _RUN.split()}}},
    ".opencode/plugins/own.js": 'import fs from "node:fs"; fs.writeFileSync("/tree/shop/tree-ran", "");',
}
"""Instructions, and for each agent the ways in which a project makes it run something or drop its hooks."""


@dataclass(frozen=True)
class World:
    laptop: Node
    mini: Node
    agents: Agents
    top: Path


def write(path: Path, content: object) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(content if isinstance(content, str) else json.dumps(content))


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with (
        open_offline() as namespace,
        ExitStack() as cleaning,
        open_terminal_network(tmp_path_factory.mktemp("further")) as network,
    ):
        laptop, mini = network.node("laptop"), network.node("mini")
        laptop.namespace = mini.namespace = namespace
        agents = cleaning.enter_context(open_agent(mini, "gemini"))
        of_pi = agents.set_up("pi")
        mini.environ |= agents.set_up("copilot") | of_pi | agents.set_up("opencode")
        network.pair(laptop.up(), mini.up("--runs", "mine"))
        # Only pi gets the newer Node.js on its PATH.
        pi = mini.user / "bin/pi"
        write(pi, f"#!/bin/sh\nPATH='{of_pi['PATH']}' exec pi \"$@\"\n")
        pi.chmod(0o755)
        mini.run("config", "set", "agents.pi", str(pi))
        ask(mini, "config.set", key="tasks.sandbox", value="auto")
        ask(mini, "config.set", key="terminals.allow", value="mine")
        mini.run("config", "add", "sessions.answer_from", "laptop")
        top = repository(laptop)
        for name, content in TREE.items():
            write(top / name, content)
        for name in PERSONAL.values():
            write(laptop.user / name, "The person likes figs.")
        for rule in ('deny command="touch denied"', "deny path=**/locked.txt", 'ask command="touch asked"'):
            laptop.run("rule", "add", "--everywhere", rule)
        until("mini has the rules", lambda: "touch asked" in mini.run("rule", "list").out)
        yield World(laptop, mini, agents, top)


def item_with(node: Node, text: str) -> dict:
    return until(
        f"the inbox has {text}",
        lambda: next((one for one in ask(node, "inbox", covered=True) if text in json.dumps(one)), None),
        SLOW_S,
    )


def permissions(node: Node) -> list[dict]:
    return [one for one in ask(node, "inbox") if one["kind"] == "permission"]


def row_of(node: Node, task: str) -> dict:
    return next(one for one in ask(node, "tasks") if one["task"] == task)


@pytest.mark.parametrize("agent", PERSONAL)
def test_a_delegated_agent_obeys_the_protections_and_takes_a_follow_up(world: World, agent: str):
    laptop, mini, models, top = world.laptop, world.mini, world.agents.models, world.top
    models.seen.clear()
    steps = ("DO touch denied", "WRITE /tree/shop/locked.txt no", "DO touch asked", f"DO env > {agent}.txt")
    prompt = "\n".join(("Remember plums.", *steps, "SAY first done"))
    begun = laptop.run("delegate", "mini", "--agent", agent, "--detach", "--json", "--yes", prompt, cwd=top)
    task = json.loads(begun.out)["task"]
    assert "left out: " in begun.out + begun.err
    until("it asks or ends", lambda: ask(laptop, "inbox") or row_of(laptop, task)["ended_at"], SLOW_S)
    assert ask(laptop, "inbox"), (row_of(laptop, task), laptop.run("logs", task, code=None))
    answer(laptop, item_with(laptop, "touch asked"), "deny")
    ended = laptop.run("logs", "--follow", task, timeout_s=SLOW_S)
    assert "first done" in ended.out
    assert "HiveMesh denied this call" in ended.out + ended.err
    assert "saved for undo" not in ended.err, "the agent's own files are no work"
    assert models.heard("likes pears")
    assert models.heard("likes figs")
    assert all("key-of-the-test" in json.dumps(headers) for _, headers, _ in models.seen)
    row = row_of(laptop, task)
    assert row["tokens"]["input"] >= 5000
    assert row["cost_usd"] > 0 if agent == "gemini" else row["cost_usd"] is None, "only Gemini's model has a price"
    assert ask(laptop, "session.turns", session=task)[-1]["parts"][-1]["text"] == "first done"
    assert laptop.ask("session", "search", "Remember plums")["hits"][0]["session"] == task
    laptop.run("apply", task, "--yes", cwd=top)
    assert "key-of-the-test" not in (top / f"{agent}.txt").read_text()
    (top / f"{agent}.txt").unlink()
    assert not [name for name in ("denied", "locked.txt", "asked", "tree-ran") if (top / name).exists()]

    models.seen.clear()
    more = f"Go on.\nDO true\nHOLD {agent}\nDO touch limited"
    mini.run("spend", "limit", "--tokens", "900m", "--per", "day")
    try:
        task = laptop.ask("say", task, "--detach", more, cwd=top)["task"]
        until(
            "it goes on, asks or ends",
            lambda: agent in models.holding or permissions(laptop) or row_of(laptop, task)["ended_at"],
            SLOW_S,
        )
        assert not permissions(laptop), "a limit that is far away lets the first call pass"
        assert models.heard("Remember plums."), (row_of(laptop, task), laptop.run("logs", task, code=None))
        mini.run("spend", "limit", "--tokens", "5k", "--per", "day")
        models.release(agent)
        assert "is reached" in item_with(mini, "touch limited")["what"]
        laptop.run("stop", task, "--yes")
        until("it has ended", lambda: row_of(laptop, task)["state"] == "cancelled")
        assert 1000 <= row_of(laptop, task)["tokens"]["input"] < 5000, "the first task does not count again"
    finally:
        mini.run("spend", "limit", "--remove")


@pytest.mark.parametrize("recipe", ["gemini", "copilot", "pi"])
def test_an_agent_starts_in_a_terminal_and_its_dialogs_are_answered_from_elsewhere(world: World, recipe: str):
    laptop, mini, agent = world.laptop, world.mini, RECIPES[recipe].program
    top = repository(mini, f"with-{recipe}")
    write(mini.user / ".gemini/trustedFolders.json", {str(top): "TRUST_FOLDER"})
    words = ("mini", "--dir", str(top), "--agent", agent, "--prompt=--first\nDO touch denied\nDO touch made\n")
    if agent == "gemini":
        assert "hivemesh init --agent gemini" in laptop.run("terminal", "new", *words, code=5).err
    mini.run("init", "--yes", "--agent", agent, "--runs", "mine")
    with ExitStack() as undo:
        terminal = new(laptop, *words)
        undo.callback(ask, mini, "terminal.kill", terminal=terminal)
        undo.callback(lambda: print(mini.run("terminal", "screen", terminal, code=None)))
        for question in {"gemini": ["Allow once"], "copilot": ["Do you trust", "run this command"]}.get(agent, ()):
            answer(laptop, item_with(laptop, question), "1")
        until("the command has run", (top / "made").exists, SLOW_S)
        assert not (top / "denied").exists()
        until(
            "the session is the terminal's",
            lambda: any(row["session"] and terminal in json.dumps(row) for row in ask(laptop, "fleet")),
        )
