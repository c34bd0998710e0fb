"""Computes the cache key of a setup, and the names of its cache entries."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import chain, combinations
from pathlib import Path

from mesh.base.crypto import digest
from mesh.base.errors import Refused
from mesh.base.names import base32
from mesh.base.text import decode
from node.base.messages.tasks import SETUP_PATH
from node.base.system.files import inner_place, opened_folder, opened_inner
from node.base.system.open_at import open_file
from node.tasks.environment.installers import INSTALLERS, is_input
from node.tasks.environment.tree_files import read_linked, resolve
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.worker.extra_files import siblings_digest
from node.tasks.worker.install_outcomes import name_of
from node.tasks.worker.project_environment import ProjectEnvironment, has_own_setup, project_folder
from node.tasks.worker.setup_script import SETUP_BYTES_MAX, blob_id, lock_files

LOCK_BYTES_MAX = 64 << 20
"""Bytes of a list of requirements that are searched for the files that it includes."""
UNLOCKED_MS = 7 * 86_400_000
"""Longest use of cached dependencies that no lock file decides."""
SYSTEM_FILE = "/etc/os-release"
INPUT_DEPTH_MAX = 32
"""Levels of folders in which lock files and manifests count for the cache."""
_INCLUDED = re.compile(
    r"""(?m)^[ \t]*(?:-r|-c|--requirement|--constraint|eval_gemfile)[ \t=(]*(?:\\\s+)?(?:["']([^"'\n]+)|(\S+))"""
)
_INCLUDES_NOTHING = (".json", ".lock", ".yaml", ".toml", ".patch", ".whl", "gz", ".gem")
INPUTS_MAX = 100_000
"""Lock files, manifests and files included by them in one tree; a task with more is refused."""


def cache_key(context: TaskContext, task: Task, project: ProjectEnvironment, paths: Iterable[str] | None = None) -> str:
    """Return :func:`setup_key` for a task; raises Refused if its tree has another setup script than its offer."""
    spec = task.spec
    with opened_folder(context.folder_of(task.key) / "tree") as tree:
        # The task's command decides whether an install may fail, and all commands share the dependencies.
        installs = [replace(install, may_fail=False) for install in project.installs]
        content = read_linked(tree, SETUP_PATH, SETUP_BYTES_MAX + 1) if spec.setup else repr(installs).encode()
        if content is not None and len(content) > SETUP_BYTES_MAX:
            raise Refused(f"{SETUP_PATH} is larger than {SETUP_BYTES_MAX >> 10} KiB", reason="setup")
        if content is None or (spec.setup and blob_id(content, sha256=len(spec.setup) == 32) != spec.setup):
            raise Refused(f"{SETUP_PATH} in the task's tree differs from the one in its offer", reason="setup")
        week = 0 if all(install.is_locked for install in project.installs) else context.now_ms() // UNLOCKED_MS
        around = os.fsencode(project_folder(task) + (f"\0{project.key}\0{week}" if spec.auto_setup else ""))
        if (extra := spec.extra_files) is not None:
            folder = context.folder_of(task.key)
            # Nobody knows for which files a script has looked in vain. An installer's are found by their names.
            if has_own_setup(task):
                around += ascii((task.key.requester, extra.source, extra.paths, siblings_digest(folder))).encode()
            else:
                around += siblings_digest(folder).encode()
        # A user's own command may name a script, or a list of packages.
        own = " ".join(install.command for install in project.installs if install.tool not in INSTALLERS)
        named = [os.path.normpath(word).encode() for word in re.findall(r"[\w./-]+", own)]
        sandboxed = context.sandbox != "none"
        return setup_key(tree, content, around, project.keep, sandboxed=sandboxed, paths=paths, named=named)


def setup_key(
    tree: int,
    content: bytes,
    project: bytes,
    keep: Iterable[str],
    *,
    sandboxed: bool,
    paths: Iterable[str] | None = None,
    named: Iterable[bytes] = (),
) -> str:
    """Hash everything that decides what a setup makes in an open tree; ``paths`` lists its files if it also has build
    output, and ``named`` further files that count.
    """
    found = _find_inputs(tree, "") if paths is None else filter(_is_searched, filter(is_input, set(paths)))
    whole = hashlib.blake2b(digest_size=16, person=b"hivemesh-setup-2")
    rest = [project, *(name.encode() for name in keep), system_release(), b"walled" if sandboxed else b"bare"]
    for part in chain([content], _inputs(tree, found, [*lock_files(content), *named]), rest):
        whole.update(b"%d:" % len(part) + part)
    return base32(whole.digest())


def _inputs(tree: int, inputs: Iterable[str], named: list[bytes]) -> Iterator[bytes]:
    """Yield name and hash of the lock files and manifests of an open tree, and of the files that they include."""
    waiting, seen = [*sorted(inputs), *map(os.fsdecode, reversed(named))], set()
    while waiting:
        path = waiting.pop()
        if (place := (resolve(tree, os.path.dirname(path)), os.path.basename(path))) in seen:
            continue
        seen.add(place)
        try:
            with (
                inner_place(tree, os.fsencode(resolve(tree, path) or "")) as (at, name),
                os.fdopen(open_file(at, os.fsdecode(name)), "rb") as file,
            ):
                hashed = hashlib.file_digest(file, "blake2b").digest()
                file.seek(0)
                text = "" if path.endswith(_INCLUDES_NOTHING) else decode(file.read(LOCK_BYTES_MAX))
        except (OSError, ValueError):
            continue
        yield from (os.fsencode(path), hashed)
        included = dict.fromkeys(found[1] or found[2] for found in _INCLUDED.finditer(text))
        if len(seen) + len(waiting) + len(included) > INPUTS_MAX:
            raise Refused(f"the tree has more than {INPUTS_MAX:,} manifests and files included by them", reason="setup")
        waiting += [os.path.normpath(os.path.join(os.path.dirname(path), other)) for other in included]


def _find_inputs(at: int, folder: str) -> Iterator[str]:
    with os.scandir(at) as entries:
        names = [(entry.name, entry.is_dir(follow_symlinks=False)) for entry in entries]
    for name, is_folder in names:
        if not is_folder:
            yield from filter(is_input, [folder + name])
        elif _is_searched(f"{folder}{name}/"):
            with suppress(OSError), opened_inner(at, name) as inner:
                yield from _find_inputs(inner, f"{folder}{name}/")


def _is_searched(path: str) -> bool:
    folders = path.split("/")[:-1]
    return len(folders) <= INPUT_DEPTH_MAX and {".git", ".venv", "node_modules"}.isdisjoint(folders)


def system_release() -> bytes:
    """Describe this machine's operating system."""
    try:
        return Path(SYSTEM_FILE).read_bytes()
    except OSError:
        return b""


def entry_key(key: str, project: ProjectEnvironment) -> str:
    """Give an entry with deferred installs its own key. A workspace runs them later, and keeps its key."""
    deferred = [name_of(install) for install in project.installs if install.is_deferred]
    return base32(digest(ascii((key, deferred)).encode(), size=16, person=b"hivemesh-setup")) if deferred else key


def entry_names(task: Task, key: str) -> list[str]:
    """Return the name of a task's cache entry, and then those of usable entries with fewer sent files.

    An install may copy a sent file, so its entry serves no task that lacks one of them.
    """
    extra = task.spec.extra_files
    if extra is None or has_own_setup(task):
        return [key]
    choices = [extra.paths, *combinations(extra.paths, max(0, len(extra.paths) - 1))]
    parts = [ascii((key, task.key.requester, extra.source, paths)).encode() for paths in choices if paths]
    return [*(base32(digest(part, size=16, person=b"hivemesh-setup")) for part in parts), key]


def entry_of_commit(shared: Path, repository: str, key: str, commit: str) -> Path:
    """Return the path of an entry that serves only one commit."""
    of_commit = base32(digest(f"{key} {commit}".encode(), person=b"hivemesh-setup")[:16])
    return shared.with_name(f"{repository}-{of_commit}.env")
