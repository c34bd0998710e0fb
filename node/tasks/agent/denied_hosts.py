"""The hosts that an agent's own sandbox closes at home, and that a task's proxy therefore closes too."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from mesh.base.errors import Refused
from node.tasks.agent.config import CONFIG, load_config
from node.tasks.agent.denials import compile_carried, load_inheritance
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.state.terminal_spec import agent_of


def closes_host(rule: Mapping[str, Any]) -> bool:
    """Check whether a compiled rule keeps all commands from a host."""
    return "url" in rule and "sandbox" in rule


def denied_hosts(lines: Iterable[str], *, has_proxy: bool) -> tuple[str, ...]:
    """List the hosts that some lines close.

    Raises:
        Refused: There is one, and the task's commands could reach it without the proxy.
    """
    hosts = tuple(rule["url"].lower().strip("[]") for rule in compile_carried(lines) if closes_host(rule))
    if hosts and not has_proxy:
        raise Refused(
            f"the agent's settings deny the host {hosts[0]}, which needs a sandbox with a proxy",
            reason="sandbox",
            hint="delegate to a machine with a sandbox and tasks.network = on",
        )
    return hosts


def lines_of_task(context: TaskContext, task: Task) -> Iterable[str]:
    """Return the denials of a task whose agent is set up, or those that came with an agent's command."""
    folder = context.folder_of(task.key)
    if not agent_of(task.spec) and (folder / CONFIG).exists():
        return load_config(context, task).rules
    return load_inheritance(folder)
