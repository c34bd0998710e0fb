"""Finds the files that an agent on this machine may not read, so that its commands do not get them elsewhere."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from functools import lru_cache

from node.base.agents.catalog import JOB_AGENTS, TASK_AGENTS
from node.base.git.repository import Repository
from node.hooks.gate.compiled import compile_rules
from node.tasks.agent.denials import agent_lines, compile_carried, denial_of, machine_lines, origin_at, received_lines
from node.tasks.requester.request import RunRequest
from node.tasks.requester.whole_folder import FOLDER_FILES_MAX
from node.tasks.state.context import TaskContext


def find_denied(
    context: TaskContext,
    repository: Repository,
    folders: Iterable[str],
    paths: list[str],
    agents: Collection[str] = TASK_AGENTS,
) -> list[str]:
    """Select the paths that the rules, or the settings of an agent in one of some folders, deny. It blocks.

    A call does not tell which agent makes it, so by default the denials of all hold.

    Raises:
        Refused: The denials cannot be read.
    """
    top = str(repository.top)
    lines = received_lines(context, top)
    for origin in (origin_at(context, folder) for folder in folders):
        lines += machine_lines(context, origin, repository.project, agents)
        for agent in agents:
            lines += agent_lines(context, agent, origin)
    return list(filter(_denial_test(top, tuple(dict.fromkeys(lines))), paths)) if lines else []


def denied_in_request(context: TaskContext, repository: Repository, request: RunRequest, paths: list[str]) -> list[str]:
    """Select the paths that a request's agent, or the agent that makes it, may not read."""
    top, spec = str(repository.top), request.agent or request.terminal
    folders = {str(request.cwd or top)}
    if request.calling_agent:
        return find_denied(context, repository, {*folders, request.calling_agent.folder or top}, paths)
    return find_denied(context, repository, folders, paths, [spec.agent]) if spec else []


def denied_in_job(context: TaskContext, repository: Repository, paths: list[str]) -> list[str]:
    """Select the paths that a job's agents may not read."""
    return find_denied(context, repository, [str(repository.top)], paths, JOB_AGENTS)


@lru_cache(2)
def _denial_test(top: str, lines: tuple[str, ...]) -> Callable[[str], bool]:
    """Return a test that remembers its results, since each run asks about the same thousands of paths."""
    rules = [rule for rule in compile_carried(lines) if rule["action"] == "deny" and "command" not in rule]
    compiled = {**compile_rules(()), "rules": rules}

    @lru_cache(FOLDER_FILES_MAX)
    def is_denied(path: str) -> bool:
        return bool(rules and denial_of(compiled, "", top, "Read", {"file_path": f"{top}/{path}"}))

    return is_denied
