"""Finds the files that an agent on this machine may not read, so that its commands do not get them elsewhere."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import lru_cache

from node.base.agents.catalog import TASK_AGENTS
from node.base.git.repository import Repository
from node.hooks.gate.compiled import compile_rules
from node.tasks.agent.denials import agent_lines, compile_carried, denial_of, machine_lines, origin_at, received_lines
from node.tasks.requester.whole_folder import FOLDER_FILES_MAX
from node.tasks.state.context import TaskContext


def find_denied(context: TaskContext, repository: Repository, folders: Iterable[str], paths: list[str]) -> list[str]:
    """Select the paths that the rules, or the settings of an agent in one of some folders, deny. It blocks.

    A call does not tell which agent makes it, so the denials of all hold.

    Raises:
        Refused: The denials cannot be read.
    """
    top = str(repository.top)
    lines = received_lines(context, top)
    for origin in (origin_at(context, folder) for folder in folders):
        lines += machine_lines(context, origin, repository.project, TASK_AGENTS)
        for agent in TASK_AGENTS:
            lines += agent_lines(context, agent, origin)
    return list(filter(_denial_test(top, tuple(dict.fromkeys(lines))), paths)) if lines else []


@lru_cache(2)
def _denial_test(top: str, lines: tuple[str, ...]) -> Callable[[str], bool]:
    """Return a test that remembers its results, since each run asks about the same thousands of paths."""
    rules = [rule for rule in compile_carried(lines) if rule["action"] == "deny" and "command" not in rule]
    compiled = {**compile_rules(()), "rules": rules}

    @lru_cache(FOLDER_FILES_MAX)
    def is_denied(path: str) -> bool:
        return bool(rules and denial_of(compiled, "", top, "Read", {"file_path": f"{top}/{path}"}))

    return is_denied
