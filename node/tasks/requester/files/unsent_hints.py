"""Hints for a person whose command failed on a file that exists here and was not sent."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Collection, Iterator
from contextlib import suppress
from itertools import product
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.errors import MeshError
from node.base.config.sandbox_paths import is_below
from node.base.git.repository import find_repository
from node.base.system.files import read_plain
from node.base.system.tree_paths import TreePaths
from node.tasks.requester.files.clone_answer import edit_answer, is_first_note, load_answer
from node.tasks.requester.files.folder_notes import mentioned_hint
from node.tasks.requester.files.path_dependencies import find_dependencies
from node.tasks.state.builds import is_configured_build
from node.tasks.state.context import TaskContext
from node.tasks.state.failure_clues import SEARCHED_BYTES, Clues, find_clues_untrusted, lines_about_lacks
from node.tasks.state.output_reader import read_tail
from node.tasks.state.task import Task

_REFUSED_ACCESS = re.compile(
    rb"(?i)permission denied|not permitted|read-only file system|\bE(ACCES|PERM|ROFS|CONNREFUSED|NETUNREACH)\b|"
    rb"connection refused|(can ?not|could ?not|couldn't|failed to) (connect|resolve host)|network is unreachable"
)
_ENV_BYTES_MAX = 1 << 20
_DEFINED = re.compile(r"(?m)^[\ufeff \t]*(?:export +)?(\w+) *=")


def _output_to_explain(context: TaskContext, task: Task) -> bytes | None:
    """Return the end of a failed command's output; None if it must get no hint."""
    spec = task.spec
    # Another person's machine could name any file in the output, to have it sent.
    if task.state != "failed" or not task.origin or spec.agent or spec.step or not context.is_mine(task.worker):
        return None
    if spec.access.isolated:  # So could code that the person does not trust.
        return None
    with context.opened(task) as at:
        return read_tail(at, task.output_bytes, SEARCHED_BYTES)


def _clues(context: TaskContext, task: Task) -> Clues:
    paths = TreePaths(task.spec.project, os.fsdecode(task.origin))
    return find_clues_untrusted(paths.replace(_output_to_explain(context, task) or b""))


def missing_build(context: TaskContext, task: Task) -> str:
    """Return the build folder that a failed command's output calls missing, and that exists here; else nothing."""
    top = Path(os.fsdecode(task.origin))
    paths = (os.path.relpath(top / os.fsdecode(task.spec.folder) / named, top) for named in _clues(context, task).paths)
    folders = (path.partition("/meson-private/")[0] for path in paths)  # Meson names a file of its own there.
    return next((path for path in folders if not path.startswith("..") and is_configured_build(top / path)), "")


async def unsent_hint(context: TaskContext, task: Task) -> str:
    """Name the unsent file that a failed command's output points to, and the flag that sends it; empty without one."""
    output = lines_about_lacks(_output_to_explain(context, task) or b"")
    top, start = Path(os.fsdecode(task.origin)), os.fsdecode(task.spec.folder)
    if hint := mentioned_hint(task.not_sent, output, start):
        return hint
    clues = _clues(context, task)
    with suppress(MeshError, OSError):  # The task's own result must reach the person, with or without a hint.
        for row in task.not_sent:
            is_settings = os.path.basename(row.path).startswith(".env")
            if is_settings and (name := _first_defined(top / row.path, clues.variables)):
                return _hint(top, start, row.path, f", which sets {name},")
        if clues.paths and (sibling := await _unsent_sibling(context, task, top, clues)):
            return _hint(top, start, sibling)
    return ""


async def sandbox_tip(context: TaskContext, task: Task) -> str:
    """Return a tip about the sandbox, once for each clone, if a failed command's output shows refused access."""
    output = _output_to_explain(context, task)
    is_explained = task.reason not in ("", "exit") or "--as-me" in task.detail
    if output is None or is_explained or not task.caps.sandbox or task.spec.cluster or _names_own_path(task):
        return ""
    with suppress(MeshError):
        if _REFUSED_ACCESS.search(output) and await is_first_note(context.store, task.origin, "refused access"):
            return "it ran isolated from your home and services there; if it needs them, add --as-me"
    return ""


def _names_own_path(task: Task) -> bool:
    """Check for a command that would read the worker's own clone with ``--as-me``."""
    return any(path in word for path in task.spec.place.paths for word in task.spec.argv)


async def take_as_me_offer(context: TaskContext, task: Task) -> bool:
    """Return True once for each clone, if a command has failed for a cause that only ``--as-me`` fixes.

    The answer counts as no until the next run brings a yes.
    """
    access = task.spec.access
    # Workers of all versions name the cause only in words.
    if "add --as-me" not in task.detail or not task.origin or task.spec.cluster or _names_own_path(task):
        return False
    if access.as_me or access.isolated or not context.is_mine(task.worker):
        return False
    with suppress(MeshError):  # The task's own result must reach the person, with or without an offer.
        repository = await find_repository(context.own_git, Path(os.fsdecode(task.origin)))
        if repository is not None and load_answer(context.store, repository).as_me is None:
            async with edit_answer(context, repository) as answer:
                answer.as_me = False
            return True
    return False


async def _unsent_sibling(context: TaskContext, task: Task, top: Path, clues: Clues) -> str:
    """Return the package or repository beside the work tree that a failure points to; else nothing."""
    sent = task.spec.extra_files.names if task.spec.extra_files else []
    unsent = await run_sync(lambda: list(_siblings(top, os.fsdecode(task.spec.folder), clues)))
    for path in await find_dependencies(context.own_git, top):
        if task.reason == "setup" or _names_package(clues, path) or any(is_below(path, folder) for folder in unsent):
            unsent.insert(0, path)
    return next((path for path in unsent if not any(is_below(path, folder) for folder in sent)), "")


def _siblings(top: Path, start: str, clues: Clues) -> Iterator[str]:
    """Yield the repositories beside the work tree in which a named path exists."""
    for named, folder in product(clues.paths, (start, "")):
        path = os.path.relpath(top / folder / named, top)
        if "node_modules" in path.split("/"):  # A workspace links its own packages there.
            path = os.path.relpath(os.path.realpath(top / path), os.path.realpath(top))
        sibling = "/".join(path.split("/")[:2])
        is_beside = sibling.startswith("../") and not (sibling.startswith("../.") or os.path.isabs(named))
        if is_beside and os.path.exists(top / path) and os.path.exists(top / sibling / ".git"):
            yield sibling


def _names_package(clues: Clues, path: str) -> bool:
    name = os.path.basename(path).replace("-", "_")
    return any(name in re.split(r"[/.]", clue.replace("-", "_")) for clue in clues.paths)


def _first_defined(file: Path, names: Collection[str]) -> str:
    defined = _DEFINED.findall(os.fsdecode(read_plain(file, _ENV_BYTES_MAX, follow=True) or b""))
    return next((name for name in names if name in defined), "")


def _hint(top: Path, start: str, path: str, remark: str = "") -> str:
    typed = shlex.quote(os.path.relpath(top / path, top / start))
    why = "it lies outside the repository" if path.startswith("../") else "git ignores it"
    return f"{typed}{remark} was not sent, because {why}; add --with {typed}"
