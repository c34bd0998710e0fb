"""Gives a command the place in which it was given: its folder, the project's own path, and the time zone."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from mesh.base.errors import Refused
from mesh.base.printable import escaped_exactly
from node.base.config.sandbox_paths import is_below
from node.base.messages.place import IN_EMPTY, IN_TOP, NO_FOLDER
from node.base.messages.tasks import is_trusted_command
from node.tasks.environment.detect import upwards
from node.tasks.environment.languages import find_versions, used_languages
from node.tasks.environment.time_zone import zone_file, zone_name, zone_rule
from node.tasks.launcher.bwrap import SHARED_FOLDERS, SYSTEM_FOLDERS, SandboxSpec, is_system
from node.tasks.launcher.mounts import Bind
from node.tasks.state.builds import is_bare_folder
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.worker.listed_paths import delete_empty_folders, delete_paths
from node.tasks.worker.project_environment import WRAPPERS, load_environment, project_path, shown_binds, visible_path
from node.tasks.worker.tree_folders import make_tree_folder


def is_persons_command(context: TaskContext, task: Task) -> bool:
    """Check that this machine's owner gave a command in person, for code that they trust."""
    return is_trusted_command(task.spec) and context.is_persons(task)


def require_folder(context: TaskContext, task: Task) -> None:
    """Make or check the folder of a command that must not start elsewhere; raises Refused. It blocks."""
    rule, folder = task.spec.place.without_folder, os.fsdecode(task.spec.folder)
    tree = Path(os.path.realpath(context.folder_of(task.key)), "tree")
    if rule == IN_TOP:
        return
    if rule == IN_EMPTY:
        with suppress(OSError):
            make_tree_folder(tree, task.spec.folder)
            return
    elif os.path.realpath(tree / folder) == str(tree / folder) and not is_bare_folder(tree / folder):
        return
    machine = task.spec.cluster or context.directory.me.name
    raise Refused(f"{machine} has nothing in {escaped_exactly(folder)}/ yet", reason=NO_FOLDER)


def drop_empty_folder(tree: Path, task: Task) -> None:
    """Delete a start folder that stayed empty, in which a later ``ctest --test-dir`` would pass. It blocks."""
    folder = os.fsdecode(task.spec.folder)
    if is_bare_folder(tree / folder):
        with suppress(OSError):
            delete_paths(tree, [f"{folder}/Testing/Temporary"])
            delete_empty_folders(tree, upwards(f"{folder}/Testing")[:-1])


def home_paths(context: TaskContext, task: Task) -> list[str]:
    """List the paths that the project of a person's command has on its requester."""
    paths = map(os.fsdecode, task.spec.place.paths if is_persons_command(context, task) else ())
    return [path for path in paths if re.fullmatch(r"/[^/\0][^\0]*", path) and os.path.normpath(path) == path]


def named_in_command(task: Task, paths: Iterable[str]) -> list[str]:
    """Return those of some folders at or below which a word of a task's command lies."""
    command = os.fsdecode(b"\0".join(task.spec.argv))
    return [path for path in paths if re.search(rf"(^|[^\w.~-]|-\w){re.escape(path)}(?![\w.-])", command)]


def path_binds(context: TaskContext, task: Task, binds: Sequence[Bind]) -> list[Bind]:
    """List the mounts that show the tree at those of its paths at home that cover nothing."""
    shared = {inside for _, inside in SHARED_FOLDERS}
    seen = [*SYSTEM_FOLDERS, "/etc", "/proc", "/sys", "/dev", *(bind.target for bind in binds)]
    added = []
    for path in home_paths(context, task) if context.has_mounts else ():
        if not any(is_below(other, path) or (is_below(path, other) and other not in shared) for other in seen):
            added.append(Bind(str(context.folder_of(task.key) / "tree"), path, writable=True))
            seen.append(path)
    return added


def guard_binds(context: TaskContext, task: Task) -> list[Bind]:
    """Pin the way to such a path in ``/tmp`` during the setup, or bubblewrap would follow a link that it left there."""
    binds = []
    for path in home_paths(context, task) if context.has_mounts else ():
        for name, inside in SHARED_FOLDERS:
            for folder in (Path(path), *Path(path).parents):
                if Path(inside) in folder.parents:
                    source = context.folder_of(task.key) / name / folder.relative_to(inside)
                    source.mkdir(parents=True, exist_ok=True)
                    binds.append(Bind(str(source), str(folder), writable=True))
    return binds


def _takes_zone(context: TaskContext, task: Task) -> bool:
    place = task.spec.place
    is_wanted = context.sandbox != "none" and is_trusted_command(task.spec) and context.is_mine(task.key.requester)
    # Node ignores a rule in TZ. It does so at home too, but there it can read a system's zone that has no name.
    is_readable = bool(place.tz or zone_file(place.zone)) or zone_rule(place.zone) == "UTC0"
    return is_wanted and is_readable and bool(zone_rule(place.tz or place.zone))


def with_zone(context: TaskContext, task: Task, sandbox_spec: SandboxSpec) -> SandboxSpec:
    """Give a sandbox the requester's zone. TZ is set only if needed, since it would win over a project's ``.env``."""
    if not _takes_zone(context, task):
        return sandbox_spec
    place = task.spec.place
    file = zone_file(place.zone) if context.has_mounts else ""
    env = {name: value for name, value in sandbox_spec.env.items() if name != "TZ"}
    if place.tz or not file:
        env["TZ"] = place.tz or place.zone
    return replace(sandbox_spec, env=env, zone_file=file)


def zone_and_versions(context: TaskContext, task: Task) -> tuple[str, tuple[str, ...]]:
    """Return this machine's zone if an ended command had it, and the versions that it had. It blocks."""
    spec, folder = task.spec, context.folder_of(task.key)
    own = context.shell.variables() if spec.access.as_me else context.environment
    has_other_zone = _takes_zone(context, task) or re.search(rb"\bTZ=", b" ".join(spec.argv))
    zone = "" if has_other_zone else zone_name(own.get("TZ") or None)
    if not spec.place.versions:
        return zone, ()
    project = load_environment(folder)
    languages = used_languages(spec).difference(project.missing)
    path = project.path or own.get("PATH", "")
    if context.sandbox != "none":
        path = visible_path(context, path, [*project.binds, *shown_binds(context)])
    first = project_path(task, folder, str(folder / "tree"), str(folder / "home"), project)
    # A task can write in its own folders, so only those of the tree count, from which nothing is run.
    folders = [entry for entry in first if is_below(entry, str(folder / "tree"))]
    folders += sorted(
        (os.path.dirname(project.wrapped[key]) for key in languages & set(project.wrapped)), key=is_system
    )
    folders += [entry for entry in path.split(":") if entry != str(folder / WRAPPERS)]
    env = {**(own if spec.access.as_me else project.env), "PATH": ":".join(folders)}
    return zone, find_versions(context.shell, spec, languages, folder / "tree", env)
