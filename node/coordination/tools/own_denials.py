"""Applies the denials in an agent's own settings to the tool ``run``, whose command the agent itself does not check."""

from __future__ import annotations

from mesh.base.errors import Refused
from node.hooks.gate.decide import quoted
from node.tasks.agent.denials import agent_gate, denial_of
from node.tasks.state.context import TaskContext


def check_own_denials(context: TaskContext, agent: str, folder: str, command: str) -> None:
    """Check a command that an agent wants to run on a copy of its folder. It blocks.

    Raises:
        Refused: The agent's settings deny the command or a file that it uses, or they cannot be read.
    """
    if denial := denial_of(agent_gate(context, agent, folder), agent, folder, "Bash", {"command": command}):
        raise Refused(
            f"your own settings deny this command, also on another machine: {quoted(denial)}",
            reason="agent_limit",
            hint="only your user can run it, or change those settings",
        )
