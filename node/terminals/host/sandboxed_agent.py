"""An interactive agent in a sandbox."""

from __future__ import annotations

from pathlib import Path

from mesh.base.errors import Refused
from node.tasks.agent.setup import AgentSetup
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task


def prepare_sandboxed_agent(context: TaskContext, task: Task, resume: str, cwd: Path, tree: Path, home: str) -> AgentSetup:
    """Prepare the home of a terminal's agent, and return its command."""
    raise Refused("an agent's terminal cannot be opened in a sandbox", reason="sandbox")
