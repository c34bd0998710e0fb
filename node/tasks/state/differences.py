"""Compares the ignored files of a work tree with those of a workspace, and those of several workspaces."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from mesh.base.crypto import digest
from node.base.messages.ignored import (
    GROUP_PATH_BYTES_MAX,
    GROUP_PATHS_BYTES_MAX,
    GROUPS_MAX,
    IgnoredFiles,
    IgnoredGroup,
)
from node.tasks.state.left_output import parents

TOP = "./"
"""The group of all files of a tree."""

Kind = Literal["not_sent", "only_there", "different", "not_compared", "changed_there", "changed_elsewhere"]


@dataclass(frozen=True, slots=True)
class IgnoredFile:
    """An ignored file, or with a slash at the end of its path a folder that was not searched.

    Attributes:
        root: The outermost folder around it that has only ignored files, with a final slash; else its own path.
        content: Hash of its content; empty if it was not read.
        stamp: Changes when the file does.
        is_plain: It is a regular file.
    """

    root: str
    content: bytes
    stamp: bytes
    is_plain: bool


Files = Mapping[str, IgnoredFile]


@dataclass(frozen=True, slots=True)
class Difference:
    """A file, or some files of a folder, in which a workspace differs from the work tree.

    Attributes:
        stamp: Changes when the files of the work tree do. What a task writes there is what the same command would have
            written here, so it does not make a named difference a new one.
    """

    kind: Kind
    path: str
    files: int
    stamp: bytes = b""


@dataclass(frozen=True, slots=True)
class OtherPackage:
    """A package with its versions in an environment here and on the worker; None where it is missing."""

    environment: str
    name: str
    here: str | None
    there: str | None
    direct: bool


def by_root(files: Files) -> dict[str, list[str]]:
    """Group files by their ignored folders; a single file stands for itself."""
    groups = defaultdict[str, list[str]](list)
    for path, file in files.items():
        groups[file.root].append(path)
    return {paths[0] if len(paths) == 1 else root: paths for root, paths in groups.items()}


def summarize(files: Files, groups_max: int = GROUPS_MAX) -> tuple[IgnoredGroup, ...]:
    """List files for a report, in ever fewer groups until they fit."""
    groups = by_root(files)
    depth = max((path.count("/") for path in groups), default=0)
    while not _fits(groups, groups_max):
        groups = _folded(groups, depth)
        depth -= 1
    return tuple(
        IgnoredGroup(os.fsencode(path), len(paths), _content(files, paths)) for path, paths in sorted(groups.items())
    )


def _fits(paths: Collection[str], groups_max: int) -> bool:
    sizes = [len(os.fsencode(path)) for path in paths]
    is_short = max(sizes, default=0) <= GROUP_PATH_BYTES_MAX and sum(sizes) <= GROUP_PATHS_BYTES_MAX
    return is_short and len(paths) <= groups_max


def _folded(groups: Mapping[str, list[str]], depth: int) -> dict[str, list[str]]:
    """Join the groups that lie in the same folder of some depth."""
    folded = defaultdict[str, list[str]](list)
    for path, paths in groups.items():
        folders = path.split("/")[:-1]
        if depth == 0:
            folded[TOP] += paths
        elif len(folders) >= depth:
            folded["/".join(folders[:depth]) + "/"] += paths
        else:
            folded[path] += paths
    return folded


def _content(files: Files, paths: Collection[str]) -> bytes:
    if not all(files[path].content for path in paths):
        return b""
    return digest(*(os.fsencode(path) + b"\0" + files[path].content for path in sorted(paths)), size=16)


def _stamp(files: Files, paths: Iterable[str]) -> bytes:
    return digest(*(os.fsencode(path) + b"\0" + files[path].stamp for path in sorted(paths)), size=16)


def _groups_around(path: str) -> list[str]:
    """List the names of the groups that would contain a path, the innermost first."""
    return [path, *(f"{folder}/" for folder in parents(path.removesuffix("/"))), TOP]


def compare(here: Files, there: IgnoredFiles, run: bytes = b"") -> list[Difference]:
    """List the differences between the unsent files of a work tree and those of a workspace.

    ``run`` identifies the task. It is the stamp of the changes that the task misses, so that each run names them.
    """
    groups = {os.fsdecode(group.path): group for group in there.own}
    members = defaultdict[str, list[str]](list)
    for path in here:
        members[next((name for name in _groups_around(path) if name in groups), "")].append(path)
    unsent = {path: here[path] for path in members[""]}
    differences = [
        Difference("not_sent", name, len(paths), _stamp(here, paths)) for name, paths in by_root(unsent).items()
    ]
    for name, group in groups.items():
        # The file may lie in a folder that was not searched here.
        paths = members[name] or [folder for folder in _groups_around(name) if folder in here]
        content = _content(here, paths)
        if not paths:
            differences.append(Difference("only_there", name, group.files))
        elif not (content and group.content):
            differences.append(Difference("not_compared", name, group.files, _stamp(here, paths)))
        elif content != group.content:
            differences.append(Difference("different", name, group.files, _stamp(here, paths)))
    differences += [Difference("changed_there", os.fsdecode(group.path), group.files) for group in there.changed]
    for group in there.elsewhere:
        differences.append(Difference("changed_elsewhere", os.fsdecode(group.path), group.files, run))
    return sorted(differences, key=lambda difference: (difference.path.removesuffix("/").count("/"), difference.path))


def _contents(workspace: IgnoredFiles) -> dict[str, bytes]:
    return {os.fsdecode(group.path): group.content for group in (*workspace.own, *workspace.changed)}


def changed_since(earlier: IgnoredFiles, later: IgnoredFiles, written: Collection[str]) -> list[str]:
    """List the paths in which two lists of a workspace differ; one that was not read counts if it was ``written``."""
    before = _contents(earlier)
    after = _contents(later)
    touched = {group for path in written for group in _groups_around(path)}
    changed = []
    for path in before | after:
        is_written = path in touched or any(group in written for group in _groups_around(path))
        if before.get(path) != after.get(path) or (is_written and not after[path]):
            changed.append(path)
    # A folder's only file is listed by its own name, so it seems to vanish when a second one joins it.
    return [path for path in changed if not any(group in changed for group in _groups_around(path) if group != path)]


def compare_parts(workspaces: Sequence[IgnoredFiles]) -> dict[str, tuple[int | None, ...]]:
    """Find the paths that are not known to be the same in several workspaces.

    Returns:
        For each such path and each workspace, the number of the first one with the same content; None if it lacks the
        path.
    """
    contents = list(map(_contents, workspaces))
    differing = {}
    for path in sorted({path for content in contents for path in content}):
        hashes = [content.get(path) for content in contents]
        versions: list[int | None] = []
        for number, hashed in enumerate(hashes):
            if hashed is None:
                versions.append(None)
            else:
                versions.append(hashes.index(hashed) if hashed else number)
        if len(set(versions)) > 1:
            differing[path] = tuple(versions)
    return differing
