"""Finds the builds that a run has made, and drops those that its requester has declared outdated.

A build goes whole, with its tool's record: TypeScript trusts its ``.tsbuildinfo``, and does not look at its output.
From a folder of objects only the programs go, since make misses a changed header once its lists of headers are gone.
The tree is untrusted, so no link is followed. Call these in a thread.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Container, Iterable
from pathlib import Path
from posixpath import dirname, join

from node.base.config.sandbox_paths import is_below
from node.base.messages.ignored import BUILD_PATH_BYTES_MAX, BUILD_PATHS_BYTES_MAX, BUILDS_MAX, Build
from node.base.messages.workspace import WorkspaceSpec, build_name
from node.base.system.disk import read_start
from node.tasks.state.builds import build_of, is_data, is_in_build, is_marked, last_writes
from node.tasks.state.left_output import folders_of, parents
from node.tasks.worker.changed_files import OF_TYPESCRIPT, drop_changes, read_changed
from node.tasks.worker.listed_paths import delete_empty_folders, delete_paths, find_states, move_files
from node.tasks.worker.workspace.files import DEPENDENCIES
from node.tasks.worker.workspace.output import Found, find_output, list_files
from node.tasks.worker.workspace.state import WorkspaceState
from node.tasks.worker.workspace.tree import KeptTree
from node.tasks.worker.workspace_parts import CHANGED, DROPPED, WORKSPACE
from node.undo.build_output import is_program, is_tool_file

_RECORD = ".tsbuildinfo"
_RECORD_FOLDERS = (".cache", "node_modules/.cache", "node_modules/.tmp")
_OF_DEPENDENCY = re.compile(r"/(_?deps|[^/]*-prefix|vcpkg_installed|third[-_]party)/")
"""Folders whose programs were downloaded, or are made only once."""
_DATABASE_START = b"SQLite format 3\0"


def find_made(tree: KeptTree, tracked: Container[str], listed: Iterable[str], written: Iterable[str]) -> dict[str, int]:
    """Return the builds that a task's command wrote, each with a time after its start.

    Args:
        tree: The task's tree.
        tracked: Its tracked files and folders.
        listed: Its ignored files and folders.
        written: The files of builds that the command is known to have written; the folders of tools are searched.
    """
    started_ns = tree.started_ns()
    made = dict.fromkeys((build_of(path, tracked) for path in written), started_ns + 1)
    others = {build_of(path, tracked) for path in listed}.difference(made, tree.in_place, [""])
    for path, written_ns in last_writes(tree.path, sorted(others)[:BUILDS_MAX], skipped=tree.in_place).items():
        if written_ns > started_ns:
            made[path] = written_ns
    return {path: at_ns for path, at_ns in made.items() if 0 < len(os.fsencode(path)) <= BUILD_PATH_BYTES_MAX}


def with_made(built: dict[str, int], made: Iterable[str], serial: int) -> dict[str, int]:
    """Add the builds of a run to those of its workspace, and keep the newest ones that fit into a report."""
    serials = built | dict.fromkeys(made, serial)
    kept, left_bytes = {}, BUILD_PATHS_BYTES_MAX
    for path in sorted(serials, key=lambda path: (-serials[path], path.count("/"), path))[:BUILDS_MAX]:
        left_bytes -= len(os.fsencode(path))
        if left_bytes >= 0:
            kept[path] = serials[path]
    return kept


def without_built(paths: Iterable[str], state: WorkspaceState) -> list[str]:
    """Return those of some paths that are no part of a workspace's builds."""
    builds = {path for path, serial in state.built.items() if serial}
    others = (path for path in paths if is_data(path) or builds.isdisjoint((path, *parents(path))))
    return [path for path in others if not is_tool_file(path)]


def report_builds(built: dict[str, int]) -> tuple[Build, ...]:
    """List the builds of a workspace for a report."""
    return tuple(Build(os.fsencode(path), b"", 0, serial) for path, serial in built.items())


def note_detached(state: WorkspaceState, made: Collection[str], written: Collection[str], *, is_detached: bool) -> None:
    """Remember what a detached run wrote in builds, until a run in the foreground writes it."""
    detached = set(state.detached).difference(made, written)
    if is_detached:
        inside = tuple(f"{path}/" for path in made)
        # Compiled scripts must go with their record, once a later build has made that folder its own.
        detached.update(path for path in written if path.startswith(inside) and not path.endswith(OF_TYPESCRIPT))
        detached.update(made)
    state.detached = sorted(detached)


def drop_outdated_builds(tree: KeptTree, state: WorkspaceState, workspace: WorkspaceSpec) -> None:
    """Take the builds from before their cutoffs out of an updated tree; their output moves to DROPPED."""
    cutoffs = {cutoff.name: cutoff.serial for cutoff in workspace.cutoffs}
    serials = {path: serial for path, serial in state.built.items() if serial and path not in state.detached}
    outdated = [path for path, serial in serials.items() if serial < cutoffs.get(build_name(workspace, path), 0)]
    if not outdated:
        return
    # A setup script may have begun a build that runs have continued.
    sent = {*tree.sent_files(), *tree.in_place, *set(state.installed).difference(outdated)}
    for path in outdated:
        _drop(tree, path, sent, set(state.detached))
        state.built[path] = 0


def _drop(tree: KeptTree, build: str, sent: set[str], detached: set[str]) -> None:
    own = tree.folder / WORKSPACE
    output = find_output(tree.path, sent, {build})
    all_changed = read_changed(own)
    changed = [path for path in all_changed if is_below(path, build)]
    is_native = is_marked(f"{tree.path}/{build}")
    paths = [] if is_native else list(_list_below(tree, build, sent))
    if is_native or any(path.endswith(".o") and is_below(path, build) for path in (*paths, *changed, *tree.in_place)):
        paths = _programs(str(tree.path), output)
        changed = _programs(str(own / CHANGED), find_states(own / CHANGED, changed)) if (own / CHANGED).is_dir() else []
    elif not is_in_build(build, sent):  # A program, unless a folder has taken its name.
        paths, changed = ([path for path in listed if path == build] for listed in (paths, changed))
    else:
        package = dirname(build)
        paths += _find_records(tree, package, sent)
        of_package = [path for path in all_changed if not package or is_below(path, package)]
        # A record at home describes the output at home, so none of that may stay changed.
        if any(path.endswith(_RECORD) and _is_record_of(path, package) for path in of_package):
            changed += [path for path in of_package if path.endswith(OF_TYPESCRIPT)]

    def stays(top: Path, path: str) -> bool:
        if path in detached or is_data(path) or "/.next/cache/" in f"/{path}":
            return True
        return not (top / path).is_symlink() and read_start(str(top / path), len(_DATABASE_START)) == _DATABASE_START

    drop_changes(own, {path for path in changed if not stays(own / CHANGED, path)}, {})
    paths = [path for path in paths if not stays(tree.path, path)]
    if saved := output.keys() & paths:
        move_files(tree.path, own / DROPPED / "files", saved)
    delete_paths(tree.path, paths)
    delete_empty_folders(tree.path, [folder for folder in folders_of(paths) if is_below(folder, build)])


def _list_below(tree: KeptTree, start: str, sent: Container[str]) -> Found:
    """List the unsent files at or below a path, without dependencies and repositories inside it."""

    def is_skipped(path: str, name: str) -> bool:
        return not is_below(start, path) and (name in (*DEPENDENCIES, ".git") or not is_below(path, start))

    return list_files(tree.path, is_skipped, sent)


def _programs(top: str, found: Found) -> list[str]:
    own = {path: state for path, state in found.items() if not _OF_DEPENDENCY.search(path)}
    return [path for path, state in own.items() if is_program(f"{top}/{path}", state.st_mode)]


def _is_record_of(path: str, package: str) -> bool:
    return dirname(path) == package or any(is_below(path, join(package, name)) for name in _RECORD_FOLDERS)


def _find_records(tree: KeptTree, package: str, sent: set[str]) -> list[str]:
    """List the records that runs have left beside a package's builds, or in its caches."""
    caches = [join(package, name) for name in _RECORD_FOLDERS]
    on_the_way = {*caches, *folders_of(caches)}

    def is_skipped(path: str, name: str) -> bool:
        if name.endswith(_RECORD):
            return path in sent or not _is_record_of(path, package)
        return path not in on_the_way and not any(is_below(path, cache) for cache in caches)

    return [path for path in list_files(tree.path, is_skipped) if path.endswith(_RECORD)]
