"""The real agents answer one question: without tools or a session, counted once, and only if nothing forbids it."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import trio

from mesh.base.errors import Refused, Unreachable
from node import app
from node.base import features
from node.learning.distil.agent import ask_agent
from node.sessions.feature import WATCHER
from node.tasks.feature import TASKS
from tests.features import fleet
from tests.process.nodes import Node, until
from tests.support.fakes import models
from tests.support.fakes.agents import Agents, needs, open_agents

pytestmark = [needs("claude", "codex"), pytest.mark.parametrize("agent", ["claude", "codex"])]
PRIVATE = "words-of-the-user"


@dataclass
class Machine:
    """A machine with default settings, and its node from the inside."""

    commands: Node
    agents: Agents
    node: features.Node
    token: trio.lowlevel.TrioToken

    def ask(self, agent: str, prompt: str) -> str:
        return trio.from_thread.run(ask_agent, self.node, agent, "shop", prompt, trio_token=self.token)

    def refusal(self, agent: str) -> str:
        self.agents.models.seen.clear()
        with pytest.raises(Refused) as refused:
            self.ask(agent, "SAY no")
        assert refused.value.hint
        assert not self.agents.models.seen
        return refused.value.reason


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Machine]:
    opened, open_node = [], fleet.open_node

    @asynccontextmanager
    async def open_and_keep(*arguments: Any) -> AsyncIterator[app.Inside]:
        async with open_node(*arguments) as inside:
            opened.append((inside.node, trio.lowlevel.current_trio_token()))
            yield inside

    monkeypatch.setattr(fleet, "open_node", open_and_keep)
    # The model plays its steps although it is offered no tools.
    tools = {"tools": [{"name": "exec_command"}, {"name": "apply_patch"}]}
    for name in ("_messages", "_responses"):
        reply = getattr(models, name)
        monkeypatch.setattr(models, name, lambda body, hold, reply=reply: reply(body | tools, hold))
    with fleet.open_network(tmp_path) as network, open_agents(laptop := network.node("laptop")) as agents:
        laptop.environ |= agents.environ
        yield Machine(laptop.up(), agents, *opened[0])


def customise(agents: Agents, agent: str, mark: Path) -> None:
    """Give the user instructions and skills, and hooks and servers that leave a mark."""
    skills = [f"{folder}/skills/mine/SKILL.md" for folder in (".claude", ".codex", ".agents")]
    for name in (".claude/CLAUDE.md", ".codex/AGENTS.md", "../CLAUDE.md", "../AGENTS.md", "notes", *skills):
        (agents.user / name).parent.mkdir(parents=True, exist_ok=True)
        (agents.user / name).write_text(f"---\nname: mine\ndescription: {PRIVATE}\n---\n{PRIVATE}\n")
    hook = [{"hooks": [{"type": "command", "command": f"touch {mark}"}]}]
    agents.install_hooks(agent, {"hooks": dict.fromkeys(("SessionStart", "UserPromptSubmit", "Stop"), hook)})
    scope = ("--scope", "user") if agent == "claude" else ()
    assert agents.run(agent, "mcp", "add", *scope, "mine", "--", "touch", str(mark)).code == 0


def test_the_model_gets_only_the_prompt_and_its_cost_counts_once(machine: Machine, agent: str, tmp_path: Path):
    customise(machine.agents, agent, tmp_path / "mark")
    assert machine.ask(agent, f"/mine $mine @{machine.agents.user}/notes\nSAY grüß dich") == "grüß dich"
    [(_, _, body)] = machine.agents.models.seen
    assert not [tool for part in (body, *body.get("input", ())) for tool in part.get("tools") or ()]
    assert not machine.agents.models.heard(PRIVATE)
    assert not (tmp_path / "mark").exists()
    assert not list(machine.agents.user.rglob("*.jsonl"))
    [row] = machine.commands.ask("spend")["rows"]
    assert (row["key"], row["tokens"]) == ("shop", 1100)
    assert row["usd"] > 0
    machine.commands.run("rule", "add", "limit tokens=1000 per=day then=pause")
    assert machine.refusal(agent) == "limit"


def test_a_tool_call_does_nothing(machine: Machine, agent: str, tmp_path: Path):
    prompt = f"DO touch {tmp_path}/mark\nWRITE {tmp_path}/mark text"
    if agent == "claude":
        with pytest.raises(Unreachable, match="gave no answer"):
            machine.ask(agent, prompt)
    else:
        machine.ask(agent, prompt)
        assert machine.agents.models.heard("unsupported")
    assert not (tmp_path / "mark").exists()
    assert machine.commands.ask("spend")["tokens"] == 1100 * len(machine.agents.models.seen)


def test_it_is_no_session_and_a_cancellation_leaves_nothing(machine: Machine, agent: str):
    async def ask_and_cancel() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ask_agent, machine.node, agent, "shop", "HOLD reply")
            await trio.to_thread.run_sync(until, "the model is asked", lambda: machine.agents.models.holding)
            await machine.node.get(WATCHER).scan_once()
            assert machine.agents.processes()
            assert not machine.node.get(WATCHER).listed()
            nursery.cancel_scope.cancel()

    trio.from_thread.run(ask_and_cancel, trio_token=machine.token)
    until("the agent is gone", lambda: not machine.agents.processes())
    assert not list(machine.node.home.tasks_dir.glob("ask-*"))


def test_it_needs_a_login_and_no_hold(machine: Machine, agent: str):
    del machine.node.get(TASKS).context.environment["ANTHROPIC_API_KEY"]
    folder, service = machine.agents.user / f".{agent}", machine.agents.models
    (machine.agents.user / ".codex/config.toml").write_text(
        f'model = "unlisted"\nopenai_base_url = "http://{service.address}/v1"'
    )
    assert machine.refusal(agent) == "no_login"
    assert machine.refusal("missing") == "no_agent"
    subscription = {"accessToken": "the-login", "expiresAt": 1 << 42, "scopes": ["user:inference"]}
    (folder / ".credentials.json").write_text(json.dumps({"claudeAiOauth": subscription}))
    (folder / "auth.json").write_text(json.dumps({"OPENAI_API_KEY": "the-login"}))
    service.error = 400
    with pytest.raises(Unreachable, match="gave no answer"):
        machine.ask(agent, "SAY no")
    _, headers, body = service.seen[-1]
    assert headers["authorization"] == "Bearer the-login"
    assert not body.get("tools")
    machine.commands.run("fleet", "hold")
    assert machine.refusal(agent) == "hold"
