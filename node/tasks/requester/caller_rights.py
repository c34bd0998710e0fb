"""Holds the work that an agent starts to what its session may do: its mode, its denials, the rules and its network."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import replace

import trio

from mesh.base.errors import Refused
from node.base.agents.catalog import TASK_AGENTS, task_part
from node.base.agents.config import Collector
from node.base.operations.caller import CallingAgent
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import read_compiled
from node.hooks.gate.decide import quoted
from node.tasks.agent.config_files import ProjectFiles
from node.tasks.agent.denials import agent_gate, denial_of, origin_at
from node.tasks.agent.logins import login_folders
from node.tasks.state.context import TaskContext


async def check_caller(
    context: TaskContext, agent: CallingAgent, folder: str, commands: Sequence[str] = (), *, is_unseen: bool = False
) -> None:
    """Check that an agent may start work.

    Args:
        context: Shared dependencies of the task code.
        agent: The caller.
        folder: The folder whose tree is sent, or empty.
        commands: The shell lines that the work runs.
        is_unseen: No hook has read those lines, so nobody was asked where a rule asks.

    Raises:
        Refused: Its session is read-only, or may not run one of the commands.
    """
    if agent.is_read_only:
        raise Refused("this session is read-only, so it starts no work", reason="read_only", hint="ask your user")
    if commands:
        await trio.to_thread.run_sync(_check_commands, context, agent, _start(agent, folder), commands, is_unseen)


def _start(agent: CallingAgent, folder: str) -> str:
    return agent.start or folder or agent.folder or "/"


def _check_commands(
    context: TaskContext, agent: CallingAgent, folder: str, commands: Sequence[str], is_unseen: bool
) -> None:
    gate_dir, own = context.settings.gate_dir, agent_gate(context, agent.name, folder)
    for command in commands:
        given = {"command": command}
        if denial := denial_of(own, agent.name, folder, "Bash", given):
            raise Refused(
                f"your own settings deny this command, also on another machine: {quoted(denial)}",
                reason="agent_limit",
                hint="only your user can run it, or change those settings",
            )
        decision = check_call(
            gate_dir,
            read_compiled(gate_dir),
            agent=agent.name,
            session=agent.session,
            cwd=folder,
            tool="Bash",
            tool_input=given,
            remember=False,
            brakes=False,
        )
        if decision["verdict"] == "deny" or (decision["verdict"] == "ask" and is_unseen):
            raise Refused(decision["reason"], reason="agent_limit", hint="only your user can start this work")


def is_offline(context: TaskContext, agent: CallingAgent, folder: str) -> bool:
    """Tell whether a caller's own commands lack the internet, by its words or the settings of any login; blocks."""
    if agent.is_offline or agent.name not in TASK_AGENTS:
        return agent.is_offline
    origin = origin_at(context, _start(agent, folder))
    for login in login_folders(context, agent.name):
        found = Collector(ProjectFiles(origin.top), replace(origin, folder=os.path.realpath(login)))
        if task_part(agent.name).config().is_offline(found):
            return True
    return False
