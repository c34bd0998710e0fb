"""Hints for a person whose command failed on a file that exists here and was not sent."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.errors import MeshError
from node.base.config.sandbox_paths import is_below
from node.base.git.command import GitFailed, split_paths
from node.base.git.repository import Repository, find_repository
from node.base.system.files import read_plain
from node.base.system.tree_paths import TreePaths
from node.tasks.environment.detect import upwards
from node.tasks.requester.agent_builds import lacking_note
from node.tasks.requester.clone_answer import changing_answer, is_first_note, load_answer
from node.tasks.requester.folder_notes import is_among, mentioned_hint
from node.tasks.requester.ignored_here import find_unsent, list_ignored
from node.tasks.requester.path_dependencies import find_dependencies
from node.tasks.state.builds import is_configured_build
from node.tasks.state.context import TaskContext
from node.tasks.state.failure_clues import SEARCHED_BYTES, Clues, find_clues_untrusted
from node.tasks.state.output_reader import read_tail
from node.tasks.state.task import Task

_MADE_THERE = frozenset((".git", ".venv", "venv", "node_modules", "__pycache__", "site-packages"))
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


async def unsent_hint(
    context: TaskContext, task: Task, not_in_folder: Mapping[str, str] | None, builds: Mapping[str, str]
) -> str:
    """Name the unsent file that a failed command's output points to, and the flag that sends it; empty without one.

    ``not_in_folder`` has the paths that were left out of a folder that was sent as it is. Of the missing
    ``builds``, all are named at once.
    """
    output = os.fsdecode(_output_to_explain(context, task) or b"")
    if hint := mentioned_hint(not_in_folder or {}, output, os.fsdecode(task.spec.folder)):
        return hint
    top = os.fsdecode(task.origin)
    clues = _clues(context, task)
    with suppress(MeshError, OSError):  # The task's own result must reach the person, with or without a hint.
        if (clues.paths or clues.variables) and (repository := await find_repository(context.own_git, Path(top))):
            return await _find_unsent(context, task, repository, clues, not_in_folder, builds)
    return ""


async def sandbox_tip(context: TaskContext, task: Task) -> str:
    """Say once for each clone that the sandbox may be the cause of a failure that shows refused access."""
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
    """Return True once for each clone, if a command has failed for a cause that only ``--as-me`` mends.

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
            async with changing_answer(context, repository) as answer:
                answer.as_me = False
            return True
    return False


async def _find_unsent(
    context: TaskContext,
    task: Task,
    repository: Repository,
    clues: Clues,
    not_in_folder: Mapping[str, str] | None,
    builds: Mapping[str, str],
) -> str:
    top, start = repository.top, os.fsdecode(task.spec.folder)
    extra = task.spec.extra_files
    sent = [name for name in extra.names if not (extra.is_whole and name == ".")] if extra else []
    is_whole = not_in_folder is not None or bool(extra and extra.is_whole)
    existing = await run_sync(lambda: list(dict.fromkeys(_existing(top, start, clues, sent))))
    unsent = [path for path in existing if path.startswith("../")]
    if inside := [f"./{path}" for path in existing if path not in unsent and not is_whole]:
        with suppress(GitFailed):  # It also fails if none is ignored.
            feed = os.fsencode("\0".join(inside))
            ignored = await context.own_git.run(["check-ignore", "--stdin", "-z"], cwd=top, feed=feed)
            unsent += [path.removeprefix("./") for path in split_paths(ignored)]
    if len(builds) > 1 and any(is_among(f"{path}/", builds) for path in unsent):
        return lacking_note(builds, task.spec.folder, may_advise=True)
    git = context.own_git
    listed = list(not_in_folder or ()) if is_whole else await list_ignored(git, git, top)
    ignored_files = await find_unsent(top, listed, context.ignored_hashes, sent)
    for path in sorted(ignored_files, key=lambda path: (path.count("/"), path)):
        is_settings = os.path.basename(path).startswith(".env")
        if is_settings and (name := _first_defined(top / path, clues.variables)):
            return _hint(top, start, path, f", which sets {name},")
    for offer in await find_dependencies(git, top):
        if any(is_below(offer.path, one) for one in sent):
            continue
        is_named = any(is_below(path, offer.path) for path in unsent) or _names_package(clues, offer.path)
        if is_named or task.reason == "setup":
            return _hint(top, start, offer.path)
    for root in sorted({file.root.removesuffix("/") for file in ignored_files.values()}):
        if any(is_below(path, root) for path in unsent):
            return _hint(top, start, root)
    return _hint(top, start, unsent[0]) if unsent else ""


def _existing(top: Path, start: str, clues: Clues, sent: Collection[str]) -> Iterator[str]:
    """Yield the named paths that exist in the work tree or in a repository beside it, from the top."""
    for named in clues.paths:
        for folder in (start, ""):
            path = os.path.relpath(top / folder / named, top)
            if "node_modules" in path.split("/"):  # A workspace links its own packages there.
                path = os.path.relpath(os.path.realpath(top / path), os.path.realpath(top))
            parts = path.split("/")
            if path in (".", "..") or _MADE_THERE.intersection(parts) or not os.path.exists(top / path):
                continue
            if parts[0] == "..":
                path = f"../{parts[1]}"
                if os.path.isabs(named) or parts[1].startswith(".") or not os.path.exists(top / path / ".git"):
                    continue
            is_built = any(is_configured_build(top / above) for above in upwards(path)[:-1])
            if not is_built and not any(is_below(path, one) for one in sent):
                yield path


def _names_package(clues: Clues, path: str) -> bool:
    name = os.path.basename(path).replace("-", "_")
    return any(name in re.split(r"[/.]", one.replace("-", "_")) for one in clues.paths)


def _first_defined(file: Path, names: Collection[str]) -> str:
    defined = _DEFINED.findall(os.fsdecode(read_plain(file, _ENV_BYTES_MAX, follow=True) or b""))
    return next((name for name in names if name in defined), "")


def _hint(top: Path, start: str, path: str, remark: str = "") -> str:
    typed = shlex.quote(os.path.relpath(top / path, top / start))
    why = "it lies outside the repository" if path.startswith("../") else "git ignores it"
    return f"{typed}{remark} was not sent, because {why}; add --with {typed}"
