"""Installs the instructions and settings that came with a task into its home on the worker."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from mesh.base.codec import Malformed, decode_untrusted
from mesh.base.errors import Refused
from node.base.agents.catalog import task_part
from node.base.agents.config import EFFORT, MODEL, Collector, Installation, Origin, Target, is_plain_path, is_within
from node.base.agents.credentials import Login
from node.base.messages.agent_config import CONFIG_BYTES_MAX, AgentConfig, ConfigFile
from node.base.system.files import inner_place, opened_folder
from node.base.system.open_at import read_file
from node.tasks.agent.config_files import ProjectFiles
from node.tasks.agent.denials import (
    gate_rules,
    load_inheritance,
    sandbox_lines,
    store_inheritance,
    with_managed_denials,
)
from node.tasks.agent.hidden_paths import load_closed
from node.tasks.launcher.mounts import Bind
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.state.terminal_spec import agent_of

CONFIG = "configuration"
"""File in a task's folder, on both machines, with the encoded :class:`AgentConfig`."""
ATTACHED = "attached"
"""Folder in a task's home with the files from outside the tree."""


@dataclass(frozen=True, slots=True)
class InstalledConfig:
    """The effects of a configuration on an agent's start, beside the files in its home.

    Attributes:
        model: Model for a task that names none, or empty.
        effort: The same for the reasoning effort.
        binds: Further mounts for its sandbox.
        given: Paths of the files of ``--with`` that lie outside the tree, as the agent sees them.
        notes: Lines for the user about what this machine leaves out.
        rules: Compiled rules for its gate.
    """

    installation: Installation
    model: str
    effort: str
    binds: tuple[Bind, ...]
    given: tuple[str, ...]
    notes: tuple[str, ...]
    rules: list[dict[str, Any]]


def read_config_untrusted(data: bytes) -> AgentConfig:
    """Decode a configuration; raises Malformed."""
    config = decode_untrusted(AgentConfig, data, bytes_max=CONFIG_BYTES_MAX)
    if not all(is_plain_path(one.name) for one in (*config.files, *config.attached)):
        raise Malformed("a file for the agent has an invalid name")
    if (config.model and not MODEL.fullmatch(config.model)) or (config.effort and not EFFORT.fullmatch(config.effort)):
        raise Malformed("the agent's model or effort is invalid")
    return config


def load_config(context: TaskContext, task: Task) -> AgentConfig:
    """Read the stored configuration of a task that has one; raises Refused, since no task runs without its denials."""
    try:
        with context.opened(task) as at:
            return read_config_untrusted(read_file(at, CONFIG, CONFIG_BYTES_MAX))
    except (Malformed, OSError) as fault:
        message = f"the agent's settings for this task are no longer on {context.directory.me.name}"
        raise Refused(message, reason="agent_config", hint="start a new task") from fault


def config_of(context: TaskContext, task: Task, cwd: Path) -> AgentConfig:
    """Return the configuration of a task's agent that starts in a folder; raises Refused."""
    agent, folder = agent_of(task.spec), context.folder_of(task.key)
    if task.spec.agent_config:
        config = load_config(context, task)
    else:
        config = _config_in_tree(agent, folder / "tree", cwd)
        config = replace(config, rules=(*config.rules, *load_inheritance(folder)))
    if context.sandbox == "none":  # The agent reads this machine's files by itself.
        return config
    return with_managed_denials(context, agent, config, folder / "tree", cwd)


def install_config(
    context: TaskContext, task: Task, login: Login, cwd: Path, trees: Sequence[str], home: str
) -> InstalledConfig:
    """Write an agent's instructions into the home of a task in which nothing runs.

    Args:
        context: Shared dependencies of the task code.
        task: A task or terminal with an agent, whose tree is checked out.
        login: The agent's login.
        cwd: Folder in which the agent starts, outside the sandbox.
        trees: Paths of the tree for the agent, beginning with the usual one.
        home: Path of the home for the agent.

    Raises:
        Refused: The configuration is lost or invalid, or ``--auto`` has no sandbox.
        OSError: The home cannot be written.
    """
    spec, folder, me = task.spec, context.folder_of(task.key), context.directory.me.name
    agent, tree, notes = agent_of(spec), folder / "tree", []
    config = config_of(context, task, cwd)
    store_inheritance(folder, agent, config)
    is_review = spec.step is not None and spec.step.read_only
    is_auto = spec.access.wants_auto and not is_review
    if is_auto and context.sandbox == "none":
        if spec.access.auto:
            raise Refused(f"--auto needs a sandbox, and {me} has none", reason="sandbox")
        is_auto = False
        notes.append(f"the agent runs without this clone's usual --auto, because {me} has no sandbox")
    paths = list(dict.fromkeys((*trees, str(tree), os.path.realpath(tree))))
    start, is_own = str(cwd.relative_to(tree)), context.is_mine(task.key.requester)
    attached = [replace(one, name=f"{ATTACHED}/{one.name}") for one in config.attached]
    beside = [name for name in (spec.extra_files.names if spec.extra_files else ()) if name.startswith("../")]
    given = [f"{home}/{one.name}" for one in attached] + [os.path.normpath(f"{paths[0]}/{name}") for name in beside]
    target = Target(home, paths, start, given, partial(_list_files, tree), is_own, is_auto, is_review)
    installation = task_part(agent).config().install(config, target)
    write_home(folder / "home", (*installation.files, *attached))
    if spec.terminal is None:  # A terminal needs it again for a restart.
        (folder / CONFIG).unlink(missing_ok=True)
    model, effort = _chosen_model(task, config if is_own else AgentConfig(), login)
    if config.model and not model and not _names_model(task):
        notes.append(f"left out: the model {config.model}, because {me} uses another provider; --model names one")
    # In a terminal the person saves choices in these files.
    locked = installation.locked if is_auto or spec.terminal is None else ()
    binds = tuple(_locks(locked, f"{folder}/home", home, has_mounts=context.has_mounts))
    closed = load_closed(folder)
    if is_review:  # Its whole tree is read-only, and no exception may open a part.
        closed = replace(closed, read_only=(), writable=())
    binds += closed.binds(folder, (trees[0], str(tree)))
    notes += closed.notes()
    rules = gate_rules(agent, config)
    return InstalledConfig(installation, model or login.model, effort, binds, tuple(given), tuple(notes), rules)


def _names_model(task: Task) -> bool:
    named = task.spec.agent or task.spec.terminal
    return bool(named and named.model)


def _chosen_model(task: Task, config: AgentConfig, login: Login) -> tuple[str, str]:
    """Return the model and effort from home, unless the task names a model or this machine's provider may lack it."""
    has_own_server = task_part(agent_of(task.spec)).address in login.env
    is_known = has_own_server if config.has_own_server else login.model in ("", config.model)
    return (config.model, config.effort) if is_known and not _names_model(task) else ("", "")


def _locks(names: Sequence[str], outside: str, inside: str, *, has_mounts: bool) -> Iterator[Bind]:
    for home in dict.fromkeys((outside, inside)):
        # A folder that is a mount cannot be renamed to make room for another file.
        for parent in {os.path.dirname(name) for name in names} if has_mounts else ():
            yield Bind(f"{outside}/{parent}", f"{home}/{parent}", writable=True)
        yield from (Bind(f"{outside}/{name}", f"{home}/{name}") for name in names)


def _config_in_tree(agent: str, tree: Path, cwd: Path) -> AgentConfig:
    """Collect the tree's written instructions and denials, for an agent that takes over another's terminal."""
    origin = Origin(os.devnull, os.devnull, str(tree), str(cwd), is_own=False)
    found, kind = Collector(ProjectFiles(str(tree), listed=None), origin), task_part(agent).config()
    return replace(kind.collect(found), deny=tuple(kind.denials(found)), rules=tuple(sandbox_lines(agent, found)))


def _list_files(tree: Path, path: str) -> Iterator[str]:
    """Yield the files and links at or below a path of a tree, also behind its links to its own folders."""
    top, waiting, seen = os.path.realpath(tree), [path], set()
    while waiting:
        if "\0" in (path := waiting.pop()):
            continue
        real = os.path.realpath(tree / path)
        if not is_within(real, top):
            yield path
            # In the sandbox such a link may lead back to any file of the tree.
            if "" not in seen:
                seen.add("")
                yield from (os.path.relpath(f"{at}/{name}", top) for at, _, names in os.walk(top) for name in names)
        elif not os.path.isdir(real):
            if os.path.lexists(real):
                yield path
        elif real not in seen:
            seen.add(real)
            waiting += [f"{path}/{name}" for name in os.listdir(real)]


def write_home(home: Path, files: Iterable[ConfigFile]) -> None:
    """Replace files in a home in which a sandbox may have left links; raises OSError."""
    with opened_folder(home) as at:
        for one in files:
            with inner_place(at, one.name.encode(), make=True) as (inside, last):
                with suppress(FileNotFoundError):
                    os.unlink(last, dir_fd=inside)
                flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW
                fd = os.open(last, flags, 0o700 if one.is_executable else 0o600, dir_fd=inside)
            with os.fdopen(fd, "wb") as file:
                file.write(one.data)
