"""Keeps carried files and installed folders out of commits, by lines in a repository's ``info/exclude``."""

from __future__ import annotations

import os
import re
from collections.abc import Collection

from node.base.projects.work_tree import WorkTree
from node.base.system.files import inner_place, opened_user_folder

HEADING = b"\n# Put into work trees by hivemesh\n"


def exclude(tree: WorkTree, paths: Collection[bytes]) -> None:
    """Have git ignore exactly these paths from the top of a tree.

    Raises:
        OSError: The file cannot be written.
    """
    if not paths:
        return
    with opened_user_folder(tree.common_dir) as common, inner_place(common, b"info/exclude", make=True) as (at, name):
        handle = os.open(name, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK, 0o644, dir_fd=at)
    lines = (b"/" + re.sub(rb"[\\*?[ ]", rb"\\\g<0>", path) + b"\n" for path in sorted(paths))
    with os.fdopen(handle, "ab") as file:
        file.write(HEADING + b"".join(lines))
