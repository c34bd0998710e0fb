"""Gives a task's tree the folders and modes that git does not check out. It is untrusted, so no link is followed."""

from __future__ import annotations

import errno
import os
import stat
from contextlib import suppress
from pathlib import Path

from node.base.git.unpack import FOLDER_MODE
from node.base.messages.empty_folders import unpack_folders
from node.base.messages.private_paths import unpack_masks
from node.base.messages.tasks import TaskSpec
from node.base.system.files import inner_place, opened_folder

_IN_THE_WAY = (errno.ENOTDIR, errno.ELOOP)


def make_tree_folder(tree: Path, path: bytes) -> None:
    """Make sure of a folder in a tree; raises OSError if a link or a file is in the way."""
    with opened_folder(tree) as top, inner_place(top, path + b"/any", make=True, mode=FOLDER_MODE):
        pass


def make_empty_folders(tree: Path, spec: TaskSpec) -> None:
    """Create the empty folders that a task's offer lists; raises OSError if the disk fails."""
    for path in unpack_folders(spec.empty_folders):
        try:
            make_tree_folder(tree, path)
        except OSError as error:
            # An agent whose conversation goes on may have put a file there.
            if error.errno not in _IN_THE_WAY:
                raise


def make_private(tree: Path, spec: TaskSpec) -> None:
    """Take rights from the paths that a task's offer lists as private; those that the tree lacks are skipped."""
    with opened_folder(tree) as top:
        for path, mask in unpack_masks(spec.private_paths).items():
            with suppress(OSError), inner_place(top, os.fsencode(path)) as (at, name):
                mode = os.lstat(name, dir_fd=at).st_mode
                if mode & mask and not stat.S_ISLNK(mode):
                    os.chmod(name, stat.S_IMODE(mode) & ~mask, dir_fd=at)
