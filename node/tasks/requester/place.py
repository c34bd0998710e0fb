"""Describes the place in which a command was given, and words what still differs on its worker."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.printable import escaped_exactly
from node.base.git.snapshot import Snapshot
from node.base.git.unpack import list_tree
from node.base.messages.place import IN_EMPTY, NOT_AT_ALL, PLACE_PATH_BYTES_MAX, Place
from node.base.messages.tasks import TaskSpec
from node.tasks.environment.detect import upwards
from node.tasks.environment.languages import LANGUAGES, find_versions, installed_languages, series, used_languages
from node.tasks.environment.time_zone import zone_name, zone_rule
from node.tasks.state.builds import is_bare_folder, is_configured_build
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task


async def start_rule(context: TaskContext, wanted: int, start: bytes, snapshot: Snapshot, sent: Path) -> int:
    """Decide where a command starts if its folder is empty there; a sent one that is empty here too lacks nothing."""
    folder = os.fsdecode(start)
    if wanted != NOT_AT_ALL or not folder or not await run_sync(is_bare_folder, snapshot.repository.top / folder):
        return wanted
    is_sent = any((empty + b"/").startswith(start + b"/") for empty in snapshot.empty_folders)
    return IN_EMPTY if is_sent or await list_tree(context.isolated_git, sent, snapshot.commit, [folder]) else wanted


def zoned_place(spec: TaskSpec, shell: Mapping[str, str]) -> Place:
    """Add the time zone; ``shell`` has some of the caller's variables. It blocks."""
    return replace(spec.place, zone=zone_name(None), tz=zone_name(shell["TZ"]) if "TZ" in shell else "")


def own_place(context: TaskContext, spec: TaskSpec, top: Path, shell: Mapping[str, str]) -> Place:
    """Add all that a person's own machines learn. It blocks, and runs programs from the caller's PATH."""
    typed = Path(os.path.normpath(shell.get("PWD", "/")))
    aliases = [path for path in (typed, *typed.parents) if path.is_absolute() and os.path.realpath(path) == str(top)]
    paths = dict.fromkeys(map(bytes, (top, *aliases[:1])))
    path = shell.get("PATH", "")
    if path and not ("VIRTUAL_ENV" in shell or shell.get("CONDA_DEFAULT_ENV", "base") != "base"):
        # The worker activates the project's environment, as uv and Poetry do here.
        folders = upwards(os.fsdecode(spec.folder))
        path = ":".join([*(f"{top}/{folder}/{name}/bin" for folder in folders for name in (".venv", "venv")), path])
    languages = used_languages(spec) | installed_languages(spec)
    return replace(
        zoned_place(spec, shell),
        paths=tuple(alias for alias in paths if len(alias) <= PLACE_PATH_BYTES_MAX),
        term=escaped_exactly(shell.get("TERM", ""))[:16],
        versions=find_versions(context.shell, spec, languages, top, {**shell, "PATH": path}),
    )


def place_notes(task: Task, worker: str) -> Iterator[str]:
    """Yield a sentence for the time zone and for each version that an ended task did not have as here."""
    if task.ignored is None:
        return
    place, there = task.spec.place, task.ignored.zone
    here = place.tz or place.zone
    if here and there and zone_rule(here) not in ("", zone_rule(there)):
        yield f"the time zone is {there} on {worker}, and {here} here"
    for language, ours, theirs in zip(LANGUAGES, place.versions, task.ignored.versions, strict=False):
        if ours and theirs and series(ours) != series(theirs):
            yield f"{language} is {theirs} on {worker}, and {ours} here"


def way_to_make_folder(task: Task, run: Sequence[str], named: str = "") -> str:
    """Say how a task's folder, or a named one, is made; ``run`` starts a command in the same workspace, or is empty."""
    top = Path(os.fsdecode(task.origin))
    start = os.fsdecode(task.spec.folder)
    folders = [top / folder for folder in upwards(named or start)]
    build = next(filter(is_configured_build, folders[:-1]), folders[0])
    tools = {"CMakeLists.txt": ["cmake", "-B"], "meson.build": ["meson", "setup"]}
    if (build / "meson-private").exists():
        del tools["CMakeLists.txt"]
    elif (build / "build.ninja").exists():
        tools["CMakeLists.txt"].insert(1, "-GNinja")
    for source in folders[folders.index(build) + 1 :]:
        for manifest, words in tools.items():
            if not (source / manifest).exists():
                continue
            up, make = os.path.relpath(source, top / start), [*words, os.path.relpath(build, source)]
            line = shlex.join(make)
            if words[0] == "cmake":  # Unlike `meson test`, ctest builds nothing.
                line += f" && cmake --build {shlex.quote(make[-1])}"
                make = ["sh", "-c", line]
            command = shlex.join([*run, "--", *make])
            if not run:
                return f"start in {up}/, and begin the command with `{line}`"
            return f"to make it: {command}" if up == "." else f"to make it: (cd {shlex.quote(up)} && {command})"
    return "start in the project's top folder, with a command that makes it"
