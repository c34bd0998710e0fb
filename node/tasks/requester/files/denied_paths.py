"""Finds the files that an agent on this machine may not read, so that its commands do not get them elsewhere."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from functools import lru_cache

from node.base.agents.catalog import JOB_AGENTS, TASK_AGENTS
from node.base.config.gate_rules import parse_rule_untrusted
from node.base.git.repository import Repository
from node.hooks.gate.compiled import compile_rules
from node.tasks.agent.denials import (
    agent_lines,
    closes_reading,
    compile_carried,
    denial_of,
    machine_lines,
    origin_at,
    path_denial,
    received_lines,
)
from node.tasks.requester.files.whole_folder import FOLDER_FILES_MAX
from node.tasks.requester.request import RunRequest
from node.tasks.state.context import TaskContext


@dataclass(frozen=True, slots=True)
class Denial:
    """The reason why an agent may not read a file.

    Attributes:
        text: The denial as the person knows it, such as ``Read(./.env)`` or ``deny path=.env``.
        binds_commands: The agent's sandbox or a ``deny path=`` rule closes the file; else only its tools are denied.
    """

    text: str
    binds_commands: bool


def find_denied(
    context: TaskContext,
    repository: Repository,
    folders: Iterable[str],
    paths: list[str],
    agents: Collection[str] = TASK_AGENTS,
) -> dict[str, Denial]:
    """Select the paths that the rules, or the settings of an agent in one of some folders, deny. It blocks.

    A call does not tell which agent makes it, so by default the denials of all hold.

    Raises:
        Refused: The denials cannot be read.
    """
    top = str(repository.top)
    rules = received_lines(context, top)
    settings = []
    for origin in (origin_at(context, folder) for folder in folders):
        rules += machine_lines(context, origin, repository.project, agents)
        for agent in agents:
            settings += agent_lines(context, agent, origin)
    find = _denial_finder(top, tuple(rules), tuple(settings))
    return {path: denial for path in paths if (denial := find(path))}


def denied_in_request(
    context: TaskContext, repository: Repository, request: RunRequest, paths: list[str]
) -> dict[str, Denial]:
    """Select the paths that a request's agent, or the agent that makes it, may not read."""
    top, spec = str(repository.top), request.agent or request.terminal
    folders = {str(request.cwd or top)}
    if request.calling_agent:
        return find_denied(context, repository, {*folders, request.calling_agent.folder or top}, paths)
    return find_denied(context, repository, folders, paths, [spec.agent]) if spec else {}


def denied_in_job(context: TaskContext, repository: Repository, paths: list[str]) -> dict[str, Denial]:
    """Select the paths that a job's agents may not read."""
    return find_denied(context, repository, [str(repository.top)], paths, JOB_AGENTS)


@lru_cache(2)
def _denial_finder(top: str, rules: tuple[str, ...], settings: tuple[str, ...]) -> Callable[[str], Denial | None]:
    """Return a search that remembers its results, since each run asks about the same thousands of paths."""
    reading = [
        rule for rule in compile_carried((*rules, *settings)) if rule["action"] == "deny" and "words" not in rule
    ]
    closing = {**compile_rules(()), "rules": list(filter(closes_reading, reading))}
    compiled = {**closing, "rules": reading}

    @lru_cache(FOLDER_FILES_MAX)
    def find(path: str) -> Denial | None:
        line = denial_of(compiled, "", top, "Read", {"file_path": f"{top}/{path}"}) if reading else ""
        if not line:
            return None
        closing_line = path_denial(closing, "", top, "Read", path)
        line = closing_line or line
        return Denial(_as_setting(line) if line in settings else line, binds_commands=bool(closing_line))

    return find


def _as_setting(line: str) -> str:
    pairs = parse_rule_untrusted(line).pairs
    if "sandbox" in pairs:
        return f"{pairs['path']} in the agent's sandbox"
    return f"{pairs['tool']}({pairs['path']})" if "path" in pairs else pairs["tool"]
