"""Finds the sources that are newer than the files of ``--with``. Those arrive last, and would look freshly built."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from trio.to_thread import run_sync

from node.base.git.command import Git
from node.base.git.unpack import list_tree
from node.base.messages.extra_files import NEWER_BYTES_MAX
from node.tasks.requester.extra_listing import Listing
from node.tasks.requester.ignored_here import has_secret_name, looks_like_settings
from node.undo.build_output import is_named_like_output


async def find_newer_sources(git: Git, sent: Path, tree: str, listing: Listing) -> tuple[bytes, list[str]]:
    """Return the value for ``ExtraFiles.newer``, and a note if that lacks some and a build is sent."""
    newest_first = sorted(listing.files, key=lambda path: -listing.files[path].st_mtime_ns)
    built = next(filter(_may_be_built, newest_first), None)
    if built is None:
        return b"", []
    sources = list(await list_tree(git, sent, tree, ["."]))
    newer = await run_sync(_written_after, listing.top, sources, listing.files[built].st_mtime_ns)
    packed = newer[: newer.rfind(b"\0", 0, NEWER_BYTES_MAX) + 1]
    if packed != newer and is_named_like_output(built):
        return packed, ["many files are newer than the sent build, and make will not see all; build it again here"]
    return packed, []


def _may_be_built(path: str) -> bool:
    return not (path.startswith("../") or path.endswith(".log") or looks_like_settings(path) or has_secret_name(path))


def _written_after(top: Path, paths: list[str], after_ns: int) -> bytes:
    times_ns = {}
    for path in paths:
        with suppress(OSError):  # A commit or a sparse checkout has files that are not here.
            times_ns[path] = os.lstat(f"{top}/{path}").st_mtime_ns
    newer = [path for path, time_ns in times_ns.items() if time_ns > after_ns]
    return b"".join(os.fsencode(path) + b"\0" for path in sorted(newer, key=lambda path: -times_ns[path]))
