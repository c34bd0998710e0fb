"""Keeps installed dependencies as new as the files of the tree from which they were made.

Lock files and manifests are in the key of the setup cache. For all other files, each setup leaves a record of the tree
that it saw. A later task compares its own tree with that, and installs the affected packages again. A script or a
user's command cannot be run in part, so all of it runs again (decisions/0032).
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import astuple, dataclass, field, replace
from pathlib import Path
from posixpath import basename, dirname, join, normpath, splitext
from unicodedata import normalize

from mesh.base.printable import escaped_exactly
from mesh.base.text import decode
from node.base.git.command import split_paths
from node.base.git.snapshot import LISTED_BYTES_MAX
from node.base.messages.auto_setup import Install
from node.base.system.files import inner_place, opened_folder, read_inner
from node.base.system.remove import remove_name
from node.tasks.environment.detect import MAKE_VENV, upwards
from node.tasks.environment.installers import INSTALLERS, PYTHON, is_input
from node.tasks.environment.local_packages import COMPILED, METADATA_BYTES_MAX, ChangedTree, StalePackage, find_stale
from node.tasks.environment.packages import language_of
from node.tasks.environment.tree_files import list_names, read_linked
from node.tasks.worker.install_outcomes import FAILED, Outcomes, format_outcomes, parse_outcomes_untrusted
from node.tasks.worker.setup_script import OUTCOMES, RECORD, ignored_files, lock_files

LIST_TREE = ("ls-tree", "-r", "-z", "--full-tree")
"""Arguments of git that list a commit for a record."""
HEAD_LINE = "head "
"""Start of a line that is added to such a list, with a hash of HEAD and the tags in place of a file."""
_UV_LOCAL = re.compile(r'(?m)^name = "([\w.-]+)"\s+(?:version = .*\s+)?source = \{ (?:directory|editable|path) ')
_OF_SETUPTOOLS = ("bdist.", "temp.", "lib.", "scripts-")


@dataclass(frozen=True, slots=True)
class SetupRecord:
    """The tree that a setup saw.

    Attributes:
        sources: Output of :data:`LIST_TREE`.
        read: Files that a script or a user's command read, each ended by NUL; None if that is unknown.
        outcomes: The results of its installs.
    """

    sources: bytes
    read: bytes | None = None
    outcomes: Outcomes = field(default_factory=dict)

    @classmethod
    def load(cls, folder: Path) -> SetupRecord:
        """Read the record in a folder. A missing one lists nothing, so that every file counts as changed."""
        with suppress(OSError), opened_folder(folder) as at:
            sources = read_inner(at, f"{RECORD}/sources".encode(), 2 * LISTED_BYTES_MAX)
            read = read_inner(at, f"{RECORD}/read".encode(), LISTED_BYTES_MAX)
            outcomes = read_inner(at, f"{RECORD}/{OUTCOMES}".encode(), LISTED_BYTES_MAX)
            return cls(sources or b"", read, parse_outcomes_untrusted(outcomes or b""))
        return cls(b"")

    def save(self, folder: Path) -> None:
        """Write the record into a folder in which no task has written."""
        (folder / RECORD).mkdir(exist_ok=True)
        (folder / RECORD / "sources").write_bytes(self.sources)
        (folder / RECORD / OUTCOMES).write_bytes(format_outcomes(self.outcomes))
        if self.read is None:
            (folder / RECORD / "read").unlink(missing_ok=True)
        else:
            (folder / RECORD / "read").write_bytes(self.read)


@dataclass(frozen=True, slots=True)
class Reinstall(Install):
    """An install whose command was adapted to earlier files; ``shown`` is the line for its user."""

    shown: str = ""

    def __str__(self) -> str:
        return self.shown


def compare(tree: int, tops: Collection[str], before: bytes, now: bytes, *, was_written: bool) -> ChangedTree:
    """Compare two listings of a tree."""
    old, new = (set(split_paths(one)) for one in (before, now))
    has_moved = any(line.startswith(HEAD_LINE) for line in new - old)
    gone, come = _paths(old - new), _paths(new - old)
    links = _paths(line for line in new if line.startswith("120000")) if b"120000 " in now else set()
    return ChangedTree(tree, tops, _paths(new), links, sorted(gone | come), come - gone, was_written, has_moved)


def listed_files(sources: bytes) -> set[str]:
    """Return the paths in a listing of a tree."""
    return _paths(split_paths(sources))


def _paths(lines: Iterable[str]) -> set[str]:
    return {line.partition("\t")[2] for line in lines if not line.startswith(HEAD_LINE)}


def find_changed_input(
    tree: ChangedTree, script: bytes, read: bytes | None, at: int, installed: Mapping[str, str]
) -> str:
    """Return a changed file for which a script or a user's command must run again; empty if there is none.

    Args:
        tree: The tree and its changes.
        script: The script or command.
        read: From its record.
        at: As for :func:`find_stale`.
        installed: As for :func:`find_stale`.
    """
    is_ignored = _matcher(ignored_files(script))
    tree = replace(tree, changed=[path for path in tree.changed if not is_ignored(path)])
    names = re.findall(r"[\w./-]+", decode(script)) if read is None else os.fsdecode(read).split("\0")
    used, is_declared = set(map(normpath, names)), _matcher(lock_files(script))
    # Where it read all files of a kind, it would also read a new one.
    unread = {
        _kind(path) for path in tree.files if path not in used and path not in tree.added and path not in tree.links
    }
    whole = {_kind(path) for path in used if dirname(path) and not path.startswith(".hivemesh/")} - unread
    folders = {folder for folder, _ in whole} - {above for folder, _ in unread for above in upwards(folder)}
    for path in tree.changed:
        is_unseen = path in tree.added or path in tree.links
        if path in used or is_declared(path):
            return path
        if is_unseen and (_kind(path) in whole or not folders.isdisjoint(upwards(path))):
            return path
    # An installer may link files instead of reading them.
    return next((one.cause for one in find_stale(tree, at, installed) if one.is_copy or read is None), "")


def _kind(path: str) -> tuple[str, str]:
    return dirname(path), splitext(path)[1]


def _matcher(names: Iterable[bytes]) -> Callable[[str], bool]:
    """Read names as git reads patterns, from the top of the tree; one that starts with a star matches in any folder."""
    from query.indexing.ignore_files import parse_pattern_untrusted

    texts = (normpath(os.fsdecode(name)) for name in names)
    lines = (text if text.startswith("*") else f"/{text}" for text in texts)
    patterns = list(filter(None, map(parse_pattern_untrusted, lines)))
    return lambda path: any(pattern.matches(tuple(normalize("NFC", path).split("/"))) for pattern in patterns)


def find_changed_manifest(before: bytes, now: bytes) -> str:
    """Return a lock file or manifest in which two listings of a tree differ; empty if there is none."""
    differing = set(before.split(b"\0")).symmetric_difference(now.split(b"\0"))
    return min(filter(is_input, _paths(map(os.fsdecode, differing))), default="")


def forget_reads(tree: Path, sources: bytes) -> None:
    """Reset the access times of a tree's files, since most systems note only the first read after a write."""
    for path in listed_files(sources):
        with suppress(OSError):
            if (found := os.lstat(tree / path)).st_atime_ns > found.st_mtime_ns:
                os.utime(tree / path, ns=(0, found.st_mtime_ns), follow_symlinks=False)


def renew(
    tree: ChangedTree, installs: Sequence[Install], installed: Collection[str], reasons: Mapping[Install, str]
) -> tuple[Install, ...]:
    """Delete the stale packages in some folders of a tree, and list the installs that run on the rest.

    Args:
        tree: The tree and its changes.
        installs: Those of the task.
        installed: The folders of dependencies.
        reasons: Why an install runs again even without a stale package; empty if it does not.
    """
    stale = (
        list(find_stale(tree, tree.at, {path: path for path in installed})) if tree.changed or tree.has_moved else []
    )
    if any(path not in tree.files or COMPILED.search(path) for path in tree.changed):
        _delete(tree.at, _setuptools_output(tree.at, tree.files))
    again: list[Install] = []
    for install in installs:
        installer = INSTALLERS.get(install.tool)
        own = [one for one in stale if installer and _install_of(one, installs) == install]
        form = installer.again if installer else "{}"
        if reasons[install] == FAILED and not install.may_fail:  # This command does not build what that one left.
            form = form or "{}"
        if own:
            _delete(tree.at, (path for one in own for path in one.files if path not in tree.files))
            again.append(_reinstall(install, form, own))
        elif form and reasons[install]:
            command = form.format(install.command)
            if reasons[install] == FAILED or join(install.folder, ".venv/bin/pip") in tree.files:
                _discard_environment(tree.at, install, tree.files)
            if install.tool == "uv":  # It would not notice that a file of an earlier build is missing.
                command = _past_uv_cache(command, _uv_packages(tree.at, install), may_fail=install.may_fail)
            again.append(_adapted(install, command, _with_reason(install, reasons[install])))
    return tuple(again)


def _with_reason(install: Install, reason: str) -> str:
    return f"{reason}, so this runs again: {install}" if reason else str(install)


def _uv_packages(tree: int, install: Install) -> list[str]:
    """List the packages that uv builds from the tree."""
    lock = decode(read_linked(tree, join(install.folder, "uv.lock"), METADATA_BYTES_MAX) or b"")
    return _UV_LOCAL.findall(lock)


def _install_of(package: StalePackage, installs: Iterable[Install]) -> Install | None:
    by_folder = {one.folder: one for one in installs if language_of(one) == package.language}
    return next((by_folder[above] for above in upwards(package.folder) if above in by_folder), None)


def _reinstall(install: Install, form: str, stale: Sequence[StalePackage]) -> Install:
    command = form.format(install.command.removeprefix(f"{MAKE_VENV} && "))
    if install.tool == "uv":
        command = _past_uv_cache(command, (one.name for one in stale), may_fail=install.may_fail)
    elif install.tool == "pip" and any(one.cause.endswith((".gz", ".zip")) for one in stale):
        command = f"export PIP_NO_CACHE_DIR=1; {command}"
    if install.may_fail:  # A kept workspace must not take the rest for a finished install.
        folder = ".venv" if stale[0].language == PYTHON else "node_modules"
        command = f'({command}) || {{ code=$?; rm -rf {folder}; exit "$code"; }}'
    shown = f"{escaped_exactly(stale[0].cause)} changed, so {install.tool} installs its package again"
    return _adapted(install, command, shown)


def _adapted(install: Install, command: str, shown: str) -> Install:
    return replace(Reinstall(*astuple(install)), command=command, shown=shown)


def _past_uv_cache(command: str, names: Iterable[str], *, may_fail: bool) -> str:
    """Have uv build some packages again; by itself it does so only when their manifests change."""
    options = "".join(f" --reinstall-package={shlex.quote(name)}" for name in names)
    command += options
    if options and may_fail and " --locked" in command:
        # If the lock file is out of date, `uv run` goes on, and must not find the old builds either.
        command += f' || {{ code=$?; {command.replace(" --locked", " --frozen --quiet")}; exit "$code"; }}'
    return command


def install_afresh(top: Path, sources: bytes, installs: Iterable[Install], reason: str) -> tuple[Install, ...]:
    """Prepare a used tree for a whole install, and adapt the commands so that they take no old build from a cache.

    The first install prints the ``reason``, if there is one.
    """
    adapted: list[Install] = []
    files = listed_files(sources)
    with opened_folder(top) as tree:
        _delete(tree, _setuptools_output(tree, files))
        for install in installs:
            _discard_environment(tree, install, files)
            command = install.command
            if install.tool == "uv":
                command = _past_uv_cache(command, _uv_packages(tree, install), may_fail=install.may_fail)
            elif install.tool == "pip" and any(path.endswith(".tar.gz") for path in files):
                command = f"export PIP_NO_CACHE_DIR=1; {command}"  # It knows an archive's wheel by its path alone.
            adapted.append(_adapted(install, command, _with_reason(install, "" if adapted else reason)))
    return tuple(adapted)


def _discard_environment(tree: int, install: Install, sent: Collection[str]) -> None:
    """Delete the packages in an install's ``.venv``: pip would take a broken one, or itself, for installed."""
    packages = join(install.folder, ".venv/lib")
    if install.tool == "pip" and not any(path.startswith(f"{packages}/") for path in sent):
        _delete(tree, [packages])


def _setuptools_output(tree: int, files: Collection[str]) -> Iterator[str]:
    """Yield the folders from which setuptools would pack deleted modules, and objects that are older than a header."""
    for build in {join(dirname(path), "build") for path in files if basename(path) in ("setup.py", "pyproject.toml")}:
        names = [name for name in list_names(tree, build) if name.startswith(_OF_SETUPTOOLS)]
        for name in (*names, "lib") if names else ():
            if not any(f"{path}/".startswith(f"{build}/{name}/") for path in files):
                yield f"{build}/{name}"


def _delete(tree: int, paths: Iterable[str]) -> None:
    """Delete files and folders, and in a venv those that become empty, which Python would still import."""
    above: set[str] = set()
    for path in paths:
        with suppress(FileNotFoundError, NotADirectoryError), inner_place(tree, os.fsencode(path)) as (at, name):
            remove_name(at, os.fsdecode(name))
        above.update(folder for folder in upwards(dirname(path)) if "/site-packages/" in folder)
    for folder in sorted(above, reverse=True):
        with suppress(OSError), inner_place(tree, os.fsencode(folder)) as (at, name):
            os.rmdir(name, dir_fd=at)
