"""Finds the agent's process among the parents of a hook."""

from __future__ import annotations

import os
from collections.abc import Sequence

from node.base.agents.registry import find_hook
from node.base.operations.caller import ProcessKey
from node.base.system.process_table import ProcessTable
from node.base.system.processes import LINUX, start_time
from node.hooks.protocol import PARENTS_MAX

_SHELLS = frozenset({"sh", "dash", "bash", "zsh", "fish", "ksh", "ash", "tcsh", "nu"})


def find_agent_process(table: ProcessTable, agent: str, parents: Sequence[int]) -> tuple[ProcessKey | None, bool]:
    """Find the nearest parent that is no shell, if it is the agent; a person's terminal must never count as one.

    Args:
        table: Reads processes.
        agent: Name of the agent.
        parents: The hook's parents, nearest first; the hook and its shell may have ended.

    Returns:
        The process or None, and True if its arguments show that it runs without a person.
    """
    for pid in parents if LINUX else _with_ancestors(parents):
        name, words = table.name(pid), table.command(pid)[0]
        if not words or name in _SHELLS:
            continue
        program = words[0]
        if os.path.basename(program) in ("node", "bun") or name in ("node", "bun"):
            program = next((word for word in words[1:] if not word.startswith("-")), program)
        if not (
            name.startswith(agent) or os.path.basename(program).startswith(agent) or f"/{agent}/versions/" in program
        ):
            break
        hook = find_hook(agent)
        return ProcessKey(pid, start_time(pid)), hook is not None and hook.is_headless(words[1:])
    return None, False


def _with_ancestors(parents: Sequence[int]) -> list[int]:
    """Complete the parents on a system without ``/proc``, where a hook knows only the nearest."""
    import psutil

    try:
        return [*parents, *(process.pid for pid in parents[-1:] for process in psutil.Process(pid).parents())][
            :PARENTS_MAX
        ]
    except psutil.Error:
        return []
