"""Collects the instructions and settings that are sent with an agent's task, and a note on those omitted."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from io import BytesIO
from pathlib import Path

import trio

from mesh.base.codec import encode
from mesh.base.crypto import content_id
from mesh.base.errors import OurFault, Refused
from mesh.base.printable import escaped_exactly, one_line
from node.base.agents.catalog import JOB_AGENTS, TASK_AGENTS, task_part
from node.base.agents.config import Collector, Origin, Unusable
from node.base.git.command import Git, GitFailed, split_paths
from node.base.git.repository import Repository, find_repository
from node.base.git.snapshot import LISTED_BYTES_MAX, explain
from node.base.git.unpack import list_tree
from node.base.messages.agent_config import (
    INSTRUCTIONS_BYTES_MAX,
    PERMISSIONS_BYTES_MAX,
    SETTINGS_BYTES_MAX,
    AgentConfig,
    ConfigFile,
    ConfigOffer,
)
from node.base.messages.extra_files import some_paths
from node.base.messages.tasks import is_from_plain_folder
from node.base.operations.caller import CallingAgent
from node.hooks.gate.patterns import TREE
from node.tasks.agent.config import CONFIG, load_config
from node.tasks.agent.config_files import ProjectFiles
from node.tasks.agent.denials import (
    agent_lines,
    bounded,
    closes_reading,
    closes_writing,
    compile_carried,
    denial_lines,
    load_inheritance,
    machine_lines,
    origin_at,
    portable_lines,
    read_denials,
    received_lines,
    sandbox_lines,
    with_tree_mark,
)
from node.tasks.agent.denied_hosts import closes_host
from node.tasks.agent.logins import login_folder
from node.tasks.requester.files.extra_files import git_for
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED, Task
from node.tasks.state.terminal_spec import agent_of
from node.tasks.step import step_files

KINDS_NAMED_MAX = 24
"""Kinds of things that the line about what was left out names; further ones are counted."""


@dataclass(frozen=True, slots=True)
class ConfigSource:
    """The place and the terms for which an agent's configuration is collected.

    Attributes:
        repository: The work tree; None for a task without one.
        folder: Folder in which the agent starts, from its top.
        commit: Commit that has the project's files, in ``git_dir``; empty for the work tree.
        is_own, is_auto, is_review: See :class:`Origin`.
        by_agent: An agent asks, which may have made the ignored links of the tree.
        is_job: HiveMesh may have chosen the agent, so it has the denials of the others too, as with ``by_agent``.
        project: The task's project.
    """

    repository: Repository | None
    folder: bytes = b""
    commit: str = ""
    git_dir: Path | None = None
    is_own: bool = True
    is_auto: bool = False
    is_review: bool = False
    by_agent: bool = False
    is_job: bool = False
    project: str = ""


async def with_agent_config(
    context: TaskContext,
    task: Task,
    repository: Repository | None,
    commit: str = "",
    attached: Sequence[ConfigFile] = (),
    caller: CallingAgent | None = None,
) -> tuple[Task, tuple[str, ...]]:
    """Store the configuration for a new task, if it has an agent with a home of its own, or is an agent's command.

    Args:
        context: Shared dependencies of the task code.
        task: A task that is not recorded yet, with its folder, its tree and the limits of a calling agent.
        repository: Its work tree, or None.
        commit: Commit from which the project's files come; empty for the work tree.
        attached: Files from outside the tree.
        caller: The agent that asks for it.

    Returns:
        The task that announces it, and at most one note for the user.

    Raises:
        Refused: The settings exceed a limit.
        OurFault: The disk cannot be written.
    """
    spec = task.spec
    if not agent_of(spec):
        return await _with_closed_paths(context, task, caller), ()
    if spec.terminal is not None and spec.tree is None:
        return task, ()
    config, line = await collect_config(context, agent_of(spec), _source_of(context, task, repository, commit))
    return await _store(context, task, replace(config, attached=tuple(attached))), (line,) if line else ()


async def _with_closed_paths(
    context: TaskContext, task: Task, caller: CallingAgent | None, earlier: Sequence[str] = ()
) -> Task:
    """Store the lines that close files of the tree or hosts for an agent's command, if there are any."""
    lines = list(earlier)
    if task.agent_depth and task.spec.tree is not None and task.spec.step is None:
        lines += await trio.to_thread.run_sync(_lines_of_caller, context, task, caller)
    rules = compile_carried(lines)
    closing = [rule["text"] for rule in rules if closes_reading(rule) or closes_writing(rule) or closes_host(rule)]
    return await _store(context, task, AgentConfig(rules=tuple(closing))) if closing else task


def _lines_of_caller(context: TaskContext, task: Task, caller: CallingAgent | None) -> list[str]:
    top = os.path.realpath(os.fsdecode(task.origin))
    # The paths of its sandbox begin where its session began, wherever it runs the command.
    start = os.path.realpath(caller.start or caller.folder or top) if caller else top
    origin = origin_at(context, start)
    if origin.top != top:
        origin = origin_at(context, top)
    agents = [caller.name] if caller and caller.name in TASK_AGENTS else list(TASK_AGENTS)
    lines = [*machine_lines(context, origin, task.spec.project, agents), *_inherited_lines(context, task)]
    lines += received_lines(context, origin.top, *([caller.session] if caller and caller.session else []))
    return lines + [line for agent in agents for line in agent_lines(context, agent, origin)]


async def with_earlier_config(context: TaskContext, task: Task, before: Task, *, is_retry: bool = False) -> Task:
    """Store the configuration for a follow-up, from the present work tree, or for a retry; raises as above.

    A retry, a task of a commit and one on another person's machine keep what they had, and get new denials too.
    """
    if not agent_of(task.spec):
        earlier_lines = load_config(context, before).rules if before.spec.agent_config else ()
        return await _with_closed_paths(context, task, None, earlier_lines)
    repository, top = None, Path(os.fsdecode(task.origin))
    if task.origin and await trio.Path(top).is_dir():
        repository = await find_repository(context.own_git_of(task), top)
    if repository is not None and is_from_plain_folder(before.spec):
        repository = replace(repository, repository_id=before.spec.repository)
    if before.spec.agent_config is None:
        return (await with_agent_config(context, task, repository, task.spec.tree or ""))[0]
    earlier, source = load_config(context, before), _source_of(context, task, repository, "")
    config, _ = await collect_config(context, agent_of(task.spec), source)
    if is_retry or earlier.is_of_commit or not source.is_own:
        config = replace(earlier, deny=_joined(earlier.deny, config.deny), rules=(*config.rules, *earlier.rules))
    return await _store(context, task, replace(config, attached=earlier.attached))


def _source_of(context: TaskContext, task: Task, repository: Repository | None, commit: str) -> ConfigSource:
    return ConfigSource(
        repository,
        task.spec.folder,
        commit,
        context.folder_of(task.key) / "sent",
        is_own=context.is_mine(task.worker),
        is_auto=task.spec.access.wants_auto,
        is_review=task.spec.step is not None and task.spec.step.read_only,
        by_agent=task.agent_depth > 0,
        is_job=task.spec.step is not None,
        project=task.spec.project,
    )


def _inherited_lines(context: TaskContext, task: Task) -> list[str]:
    """List the denials of a terminal's earlier agent, and of the task whose agent starts this one."""
    worked = [*context.store.live(WORKED), *context.store.terminals(WORKED)] if task.agent_caller else []
    parents = [other for other in worked if other.key.task == task.agent_caller]
    return [line for owner in (task, *parents) for line in load_inheritance(context.folder_of(owner.key))]


async def _store(context: TaskContext, task: Task, config: AgentConfig) -> Task:
    config = replace(config, rules=bounded((*config.rules, *_inherited_lines(context, task))))
    for what, size_bytes, bytes_max in (
        ("deny permissions", len("".join(config.deny).encode(errors="replace")), PERMISSIONS_BYTES_MAX),
        ("settings", len(config.settings), SETTINGS_BYTES_MAX),
    ):
        if size_bytes > bytes_max:
            message = f"the agent's {what} take more than the {bytes_max >> 10} KiB that a task can have"
            raise Refused(message, reason="limit", hint="remove some from your settings or the project's")
    try:
        await step_files.store(context, task, CONFIG, encode(config))
    except OSError as error:
        raise OurFault(f"the agent's settings cannot be stored: {error.strerror}", hint="check the disk") from error
    offer = ConfigOffer(tuple(file.name for file in config.attached))
    spec = replace(task.spec, agent_config=offer)
    if task.state == "queued":  # A terminal that another agent takes over has its tree already.
        spec = replace(spec, denials_id=_denials_id(config.rules))
    return replace(task, spec=spec)


def _denials_id(lines: Sequence[str]) -> bytes:
    closing = sorted(rule["text"] for rule in compile_carried(lines) if closes_reading(rule))
    return content_id("\n".join(closing).encode(), size=16) if closing else b""


async def collect_config(context: TaskContext, agent: str, source: ConfigSource) -> tuple[AgentConfig, str]:
    """Collect an agent's configuration; also returns the line about what stays behind, or an empty one.

    Raises:
        Refused: The files cannot be read.
    """
    origin = Origin(
        str(await trio.Path(context.shell.home).resolve()),
        str(await trio.Path(login_folder(context, agent, "")).resolve()),
        environment=context.environment,
        is_own=source.is_own,
        is_auto=source.is_auto,
        is_review=source.is_review,
    )
    listed, blobs = [], None
    try:
        if (repository := source.repository) is not None:
            top, common = repository.top, repository.objects.parent
            main_top = str(common.parent) if common.name == ".git" and common.parent != top else ""
            origin = replace(origin, top=str(top), start=str(top / os.fsdecode(source.folder)), main_top=main_top)
            words = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"]
            output = await git_for(context, repository).run(words, cwd=top, stdout_bytes_max=LISTED_BYTES_MAX)
            listed = split_paths(output)
            if source.commit:
                git, git_dir = context.isolated_git, source.git_dir or repository.git_dir
                blobs = _Blobs(git, git_dir, await list_tree(git, git_dir, source.commit, ["."]))
        return await trio.to_thread.run_sync(_collect, context, agent, source, origin, listed, blobs)
    except GitFailed as failed:
        raise explain(failed) from failed
    except OSError as error:
        name = escaped_exactly(os.fsdecode(error.filename or "a file"))
        raise Refused(f"{name} cannot be read for the agent: {error.strerror}", reason="path") from error


def _collect(
    context: TaskContext, agent: str, source: ConfigSource, origin: Origin, listed: list[str], blobs: _Blobs | None
) -> tuple[AgentConfig, str]:
    kind, by_agent = task_part(agent).config(), source.by_agent
    found = Collector(ProjectFiles(origin.top, listed, follows_own_links=not by_agent), origin)
    denials, rules = read_denials(agent, origin)  # Those of the work tree hold for every commit.
    deny = tuple(denials)
    if blobs is not None:
        found.files = ProjectFiles(origin.top, listed, blobs.entries, blobs.read, follows_own_links=not by_agent)
        deny = _joined(kind.denials(found), deny)
        rules += sandbox_lines(agent, found)
    rules += machine_lines(context, origin, source.project, JOB_AGENTS if by_agent else ())
    rules += received_lines(context, origin.top)
    # The agent itself would compare the paths in a command as text.
    with_paths = [rule for rule in kind.as_rules(deny) if TREE in with_tree_mark(rule.get("command", ""), origin)]
    rules += portable_lines(denial_lines([*kind.for_gate(deny), *with_paths]), origin)
    for other in JOB_AGENTS:
        if other != agent and (source.is_job or by_agent):
            rules += agent_lines(context, other, origin)
    config = replace(kind.collect(found), deny=deny, rules=tuple(rules), is_of_commit=blobs is not None)
    return config, left_out_line(found, may_add_auto=origin.is_own and not by_agent)


def _joined(earlier: Sequence[str], present: Sequence[str]) -> tuple[str, ...]:
    """Join two lists of denials. The present ones come last, where no exception among the others cancels them."""
    known = set(present)
    return (*(rule for rule in earlier if rule not in known), *present)


def left_out_line(found: Collector, *, may_add_auto: bool) -> str:
    """Name what an agent has at home and lacks in its task; empty if there is nothing."""
    parts = [one_line(f"{kind} {some_paths(names)}".strip(), 300) for kind, names in found.left_out.items()]
    if len(parts) > KINDS_NAMED_MAX:
        parts[KINDS_NAMED_MAX:] = [f"{len(parts) - KINDS_NAMED_MAX} more"]
    if found.needs_auto and not found.origin.is_review:  # One that only reads never runs anything.
        parts.append(", ".join(found.needs_auto) + (" (--auto adds these)" if may_add_auto else ""))
    where = "" if found.origin.is_own else " on another person's machine"
    return f"left out{where}: {'; '.join(parts)}" if parts else ""


@dataclass(slots=True)
class _Blobs:
    """Reads the files of a commit from a thread; those of a skill with one git command."""

    git: Git
    git_dir: Path
    entries: Mapping[str, str]
    known: dict[str, bytes] = field(default_factory=dict)

    def read(self, path: str) -> bytes:
        if path not in self.known:
            root, skills, rest = path.partition("/skills/")
            skill = f"{root}{skills}{rest.partition('/')[0]}/"
            self._fetch([path, *(name for name in self.entries if skills and name.startswith(skill) and name != path)])
        return self.known[path]

    def _fetch(self, paths: list[str]) -> None:
        run = partial(
            self.git.run,
            ["cat-file", "--batch=%(objectsize)"],
            git_dir=self.git_dir,
            feed="".join(f"{self.entries[path].split()[-1]}\n" for path in paths).encode(),
            stdout_bytes_max=INSTRUCTIONS_BYTES_MAX,
        )
        try:
            output = BytesIO(trio.from_thread.run(run))
        except Refused as refused:
            raise Unusable("the oversized") from refused
        self.known = {}
        for path in paths:
            size = output.readline().strip()
            if size.isdigit():
                self.known[path] = output.read(int(size) + 1)[:-1]
        if paths[0] not in self.known:
            raise Unusable("the unreadable")
