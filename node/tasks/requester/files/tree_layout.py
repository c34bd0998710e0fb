"""Adds a snapshot's empty folders and private paths to a task, and names what will differ on its worker.

Programs such as ssh refuse a key that is not private.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Mapping
from dataclasses import replace
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.codec import encode
from node.base.git.broken_links import without_provided
from node.base.git.empty_folders import folders_above
from node.base.git.restricted import USUAL_MODES
from node.base.git.snapshot import Snapshot
from node.base.git.untracked import looks_secret
from node.base.messages.empty_folders import pack_folders
from node.base.messages.extra_files import some_paths
from node.base.messages.private_paths import SHARED_RIGHTS, pack_masks
from node.base.messages.tasks import TaskSpec
from node.base.system.files import opened_user_folder
from node.tasks.state.left_output import folders_of

SPEC_BYTES_MAX = 54 * 1024
"""Size of a specification up to which folders are added, so that a very long command still fits into an offer."""


def with_tree_layout(spec: TaskSpec, snapshot: Snapshot) -> tuple[TaskSpec, list[str]]:
    """Return the specification with the snapshot's empty folders, and notes for the user."""
    notes = _link_notes(spec, snapshot)
    spec = replace(spec, empty_folders=b"")
    if not snapshot.empty_folders:
        return spec, notes
    packed, left_out = pack_folders(snapshot.empty_folders, SPEC_BYTES_MAX - len(encode(spec)))
    if left_out:
        names = some_paths([os.fsdecode(folder) for folder in left_out])
        notes.append(f"there are too many empty folders, so these are missing there: {names}; a file in each sends it")
    return replace(spec, empty_folders=packed), notes


def _link_notes(spec: TaskSpec, snapshot: Snapshot) -> list[str]:
    absolute = []
    relative = []
    for link in without_provided(snapshot.broken_links, spec.extra_files.names if spec.extra_files else ()):
        shown = f"{link.path} -> {link.target}"
        if link.needed.startswith("/"):
            absolute.append(shown)
        else:
            relative.append(shown)
    notes = []
    if relative:
        notes.append(f"these links lead to files that are not sent: {some_paths(relative)}; --with PATH sends them")
    if absolute:
        notes.append(f"these links are absolute, so they may not lead to your files there: {some_paths(absolute)}")
    return notes


async def with_private_paths(
    spec: TaskSpec, top: Path, paths: Collection[bytes], umask: int, further: Mapping[str, os.stat_result] = {}
) -> tuple[TaskSpec, list[str]]:
    """Return the specification with the private ones of a tree's ``paths`` and of the ``further`` files, and notes."""
    spec = replace(spec, private_paths=b"")
    unusual = [path for path, found in further.items() if found.st_mode & 0o777 not in USUAL_MODES]
    paths = [*paths, *map(os.fsencode, (*unusual, *folders_of(further) - {".."}))]
    masks = await run_sync(find_masks, top, paths, umask)
    if not masks:
        return spec, []
    packed, left_out = pack_masks(masks, SPEC_BYTES_MAX - len(encode(spec)))
    notes = [f"too many files are private, so these get the usual modes: {some_paths(left_out)}"] if left_out else []
    return replace(spec, private_paths=packed), notes


def find_masks(top: Path, paths: Collection[bytes], umask: int) -> dict[str, int]:
    """Find those of some paths, and of the folders above them, that have fewer rights than a umask gives.

    Those that look like secrets come first, and then the shortest.
    """
    masks = {}
    with opened_user_folder(top) as at:
        for path in (*paths, *folders_above(paths) - {b".."}):
            try:
                mode = os.lstat(path, dir_fd=at).st_mode
            except OSError:
                continue
            mask = ~mode & (SHARED_RIGHTS if mode & stat.S_IXUSR else stat.S_IRGRP | stat.S_IROTH)
            if not mask or stat.S_ISLNK(mode):
                continue
            # Under a strict umask, only its name tells a key from the other files.
            if mask & ~umask or looks_secret(os.fsdecode(path)):
                masks[os.fsdecode(path)] = mask
    return {path: masks[path] for path in sorted(masks, key=lambda path: (not looks_secret(path), len(path), path))}
