"""Adds to a task which of its files and folders are private here. Programs such as ssh refuse a key that is not."""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Mapping
from dataclasses import replace
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.codec import encode
from node.base.git.empty_folders import folders_above
from node.base.git.restricted import USUAL_MODES
from node.base.git.untracked import looks_secret
from node.base.messages.extra_files import some_paths
from node.base.messages.private_paths import SHARED_RIGHTS, pack_masks
from node.base.messages.tasks import TaskSpec
from node.base.system.files import opened_user_folder
from node.tasks.requester.tree_layout import SPEC_BYTES_MAX
from node.tasks.state.left_output import folders_of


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
