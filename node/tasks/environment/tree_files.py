"""Reads the files of a task's tree as the project's tools would: through links, and in the encodings of editors."""

from __future__ import annotations

import os
from contextlib import suppress

from node.base.system.files import inner_place, read_inner

LINKS_MAX = 40
"""Links that are followed for one path, as on Linux."""


def read_link(tree: int, path: str) -> str:
    """Return the content of a link in an open tree; empty for anything else."""
    with suppress(OSError, ValueError), inner_place(tree, os.fsencode(path)) as (at, name):
        return os.fsdecode(os.readlink(name, dir_fd=at))
    return ""


def resolve(tree: int, path: str) -> str | None:
    """Return a path of an open tree without links; None if they leave the tree or form a circle."""
    done: list[str] = []
    waiting, links = path.split("/")[::-1], 0
    while waiting:
        part = waiting.pop()
        if part in ("", "."):
            continue
        if part == "..":
            if not done:
                return None
            done.pop()
        elif target := read_link(tree, "/".join((*done, part))):
            links += 1
            if target.startswith("/") or links > LINKS_MAX:
                return None
            waiting += target.split("/")[::-1]
        else:
            done.append(part)
    return "/".join(done)


def read_linked(tree: int, path: str, bytes_max: int) -> bytes | None:
    """Read the start of a file of an open tree, through links that stay in the tree; None if there is none."""
    real = resolve(tree, path)
    return read_inner(tree, os.fsencode(real), bytes_max) if real else None


def list_names(tree: int, path: str) -> list[str]:
    """List a folder below an open one; a link or a missing folder is empty."""
    with suppress(OSError, ValueError), inner_place(tree, os.fsencode(f"{path}/any")) as (at, _):
        return os.listdir(at)
    return []
