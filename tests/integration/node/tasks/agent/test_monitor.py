"""Tests of agent tasks with real nodes and processes; the program ``claude`` is a script."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from node.base.messages.agents import AgentSpec
from node.tasks.requester.request import RunRequest
from node.tasks.service import Tasks
from node.tasks.state.task import Task, exit_code_of
from tests.support.fakes.machines import Fleet, Machine
from tests.unit.node.base.agents.test_credentials import claude

WORDS = ("type", "subtype", "is_error", "result", "total_cost_usd")


def result(text: str, *, error: bool = False, cost: float = 0.5) -> str:
    return json.dumps(dict(zip(WORDS, ("result", "success", error, text, cost), strict=True)))


def reply(name: str) -> str:
    usage = {"input_tokens": 1_000_000}
    return json.dumps(
        {"type": "assistant", "message": {"id": name, "model": "claude-opus-5-5", "usage": usage, "content": []}}
    )


@asynccontextmanager
async def pair(tmp_path: Path, script: str, **environ: str) -> AsyncIterator[tuple[Tasks, Machine]]:
    """A laptop, and a machine whose agent is a script."""
    program = tmp_path / "bin/claude"
    program.parent.mkdir()
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o755)
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    mini.environment = {
        "PATH": f"{program.parent}:/usr/bin:/bin",
        "HOME": str(tmp_path),
        "ANTHROPIC_API_KEY": "sk-1",
        **environ,
    }
    with trio.fail_after(30):
        async with laptop.up() as asks, mini.up():
            yield asks, mini


async def delegate(asks: Tasks, mini: Machine, **options: int) -> Task:
    spec = AgentSpec("claude", "fix it", **options)  # type: ignore[arg-type]
    begun = await asks.start(RunRequest(mini.node, [], agent=spec))
    return await asks.wait_final(begun.task.key)


async def test_the_prompt_is_standard_input_and_the_report_is_stored(tmp_path: Path):
    async with pair(tmp_path, f"cat >&2; echo '{result('Done.')}'") as (asks, mini):
        task = await delegate(asks, mini)
        told = b"".join([piece.data async for piece in asks.follow(task.key) if getattr(piece, "stream", 0) == 2])
        assert told == b"fix it"
        shown = asks.json(task)
        assert (task.state, shown["cost_usd"], shown["message"], shown["kind"], shown["prompt"]) == (
            "done",
            0.5,
            "Done.",
            "agent",
            "fix it",
        )


async def test_a_reported_failure_counts_more_than_the_exit_code(tmp_path: Path):
    async with pair(tmp_path, f"echo '{result('API Error', error=True)}'") as (asks, mini):
        task = await delegate(asks, mini)
        assert (task.state, task.reason, task.exit_code, exit_code_of(task)) == ("failed", "agent", 0, 1)
        assert "API Error" in task.detail


async def test_an_agent_over_its_budget_is_ended(tmp_path: Path):
    script = f"echo '{reply('a')}'; echo '{reply('b')}'; exec sleep 1000"
    async with pair(tmp_path, script) as (asks, mini):
        task = await delegate(asks, mini, budget_cents=399)
        assert (task.state, task.reason) == ("failed", "budget")


async def test_an_expired_login_is_renewed_by_the_agents_program(tmp_path: Path):
    """Tasks run on machines that nobody uses directly, and their logins expire within hours."""
    login = tmp_path / ".claude/.credentials.json"
    login.parent.mkdir()
    login.write_bytes(claude(expiresAt=1))
    fresh = tmp_path / "fresh"
    fresh.write_bytes(claude(expiresAt=1 << 46, accessToken="renewed"))
    script = (
        f'[ "$1" = auth ] && exec cp {fresh} {login}; grep -q renewed "$HOME/.claude/.credentials.json" && echo '
        f"'{result('Done.')}'"
    )
    async with pair(tmp_path, script, ANTHROPIC_API_KEY="") as (asks, mini):
        assert (await delegate(asks, mini)).state == "done"


@pytest.mark.parametrize(
    ("change", "reason"), [({"PATH": "/usr/bin:/bin"}, "no_agent"), ({"ANTHROPIC_API_KEY": ""}, "no_login")]
)
async def test_an_unavailable_agent_is_refused_before_the_start(tmp_path: Path, change: dict[str, str], reason: str):
    async with pair(tmp_path, "exit 0", **change) as (asks, mini):
        task = await delegate(asks, mini)
        assert (task.state, task.reason) == ("refused", reason)
