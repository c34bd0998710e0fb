"""Reads ``git status`` of a checkout through a private repository."""

from __future__ import annotations

import hashlib
import os
import re
from contextlib import suppress
from dataclasses import dataclass, field

import trio

from mesh.base.errors import MeshError
from mesh.base.printable import truncate
from node.base.messages.git import BRANCH_BYTES_MAX, COUNT_MAX, GitState
from node.base.projects.work_tree import WorkTree
from node.base.system.files import open_plain
from node.tasks.worker.setup_script import blob_id
from node.terminals.checkouts.private_repository import CheckoutGit, PrivateRepository

READ_S = 2.0
"""Seconds for one git command of a reading for ``fleet``."""
READ_BYTES_MAX = 512 << 20
"""Largest piece of memory that such a command may take."""
FILTERED_MAX = 2_000
"""Modified files of a checkout that are examined for differing only by a filter; further ones count as changed."""
HASHED_BYTES_MAX = 64 << 20
"""Bytes of files that one reading compares with their Git LFS pointers; further ones with a new time count as changed.
"""
_NAMED_AT_ONCE = 100
_DISTANCE = re.compile(rb"# branch\.ab \+(\d{1,18}) -(\d{1,18})")
_TIMES = re.compile(rb"([^\0]+)\0  ctime: (\d+):(\d+)\n  mtime: (\d+):(\d+)\n.*\n.*\n  size: (\d+).*\n")


@dataclass(slots=True)
class Status:
    """Parsed output of ``git status``.

    Attributes:
        modified: Object id in the index, by path, of the changed files that differ only on disk and only in content.
        converted: Files that are not counted, because they differ from the index only by a filter.
    """

    ahead: int | None = None
    behind: int | None = None
    changed: int = 0
    untracked: int = 0
    conflicts: int = 0
    modified: dict[bytes, bytes] = field(default_factory=dict)
    converted: frozenset[bytes] = frozenset()


def parse_status_untrusted(output: bytes) -> Status:
    """Parse the output of ``git status --porcelain=v2 --branch -z``; unknown entries are ignored."""
    status, entries = Status(), (found[0] for found in re.finditer(rb"[^\0]+", output))
    for entry in entries:
        kind = entry[:2]
        status.changed += kind in (b"1 ", b"2 ")
        status.untracked += kind == b"? "
        status.conflicts += kind == b"u "
        if kind == b"2 ":
            next(entries, None)  # the former name
        elif distance := _DISTANCE.fullmatch(entry):
            status.ahead, status.behind = (min(int(number), COUNT_MAX) for number in distance.groups())
        elif entry.startswith(b"1 .M ") and len(status.modified) < FILTERED_MAX:
            fields = entry.split(b" ", 8)
            if len(fields) == 9 and fields[4] == fields[5]:
                status.modified[fields[8]] = fields[7]
    return status


async def read_state(git: CheckoutGit, tree: WorkTree, now_ms: int) -> GitState:
    """Read the state of a checkout.

    Raises:
        Refused, OurFault: Git cannot read it.
    """
    async with git.open_private(tree) as private:
        found = await read_status(private)
        lines = await _changed_lines(private, found)
    branch = truncate(await git.branch(tree) or "", BRANCH_BYTES_MAX)
    return GitState(
        branch or None, found.ahead, found.behind, found.changed, found.untracked, found.conflicts, now_ms, *lines
    )


async def _changed_lines(private: PrivateRepository, status: Status) -> tuple[int | None, int | None]:
    """Count the added and the removed lines of tracked files. Files that only a filter changes would falsify that."""
    if not status.changed or status.converted or not private.head:
        return None, None
    try:
        output = await private.run("diff-index", "--numstat", "-M", "--ignore-submodules=all", private.head, "--")
    except MeshError:
        return None, None
    counts = re.findall(rb"^(\d+)\t(\d+)\t", output, re.MULTILINE)
    added, removed = (min(sum(int(pair[side]) for pair in counts), COUNT_MAX) for side in (0, 1))
    return added, removed


async def read_status(private: PrivateRepository) -> Status:
    """Run ``git status``. Without filters it takes converted files for changed whenever it reads them; that is
    corrected.
    """
    output = await private.run("status", "--porcelain=v2", "--branch", "-z", "--ignore-submodules=all")
    status = await trio.to_thread.run_sync(parse_status_untrusted, output)
    if private.has_filters and status.modified:
        names, entries = list(map(os.fsdecode, status.modified)), b""
        for start in range(0, len(names), _NAMED_AT_ONCE):
            entries += await private.run(
                "--literal-pathspecs", "ls-files", "-z", "--debug", "--", *names[start : start + _NAMED_AT_ONCE]
            )
        status.converted = await trio.to_thread.run_sync(
            _converted, os.fsencode(private.tree.top), entries, status.modified
        )
        status.changed -= len(status.converted)
    return status


def _converted(top: bytes, entries: bytes, modified: dict[bytes, bytes]) -> frozenset[bytes]:
    """Find the files that have the index's size and its times to the nanosecond, or the content that its LFS pointer
    names.
    """
    same, left_bytes = set(), HASHED_BYTES_MAX
    for name, *numbers in _TIMES.findall(entries):
        ctime_s, ctime_ns, mtime_s, mtime_ns, size = map(int, numbers)
        with suppress(OSError):
            now = os.lstat(path := os.path.join(top, name))
            if name not in modified or size not in (0, now.st_size % (1 << 32)):
                continue
            if (
                size
                and ctime_ns
                and (now.st_ctime_ns, now.st_mtime_ns) == (ctime_s * 10**9 + ctime_ns, mtime_s * 10**9 + mtime_ns)
            ):
                same.add(name)
            elif now.st_size <= left_bytes:
                left_bytes -= now.st_size
                if (
                    blob_id(_lfs_pointer(path, now.st_size), sha256=len(modified[name]) == 64).hex().encode()
                    == modified[name]
                ):
                    same.add(name)
    return frozenset(same)


def _lfs_pointer(path: bytes, size: int) -> bytes:
    handle, content = open_plain(os.fsdecode(path)), hashlib.sha256()
    if handle is None:
        raise OSError("not a plain file")
    with os.fdopen(handle, "rb") as file:
        for _ in range(0, size, 1 << 16):
            content.update(file.read(1 << 16))
    return f"version https://git-lfs.github.com/spec/v1\noid sha256:{content.hexdigest()}\nsize {size}\n".encode()
