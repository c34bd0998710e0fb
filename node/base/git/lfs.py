"""Git LFS content in a tree that is sent: pointers are replaced by the files' content if this machine has it.

So the worker need not fetch it. git-lfs is not needed: a pointer is a text file of three lines, and the content is
a file below ``.git/lfs``.
"""

from __future__ import annotations

import hashlib
import os
import re
import stat
from collections.abc import Awaitable, Container, Sequence
from pathlib import Path
from typing import Protocol

from node.base.git.bare import object_id
from node.base.git.repository import Repository
from node.base.system.files import read_plain

POINTER_BYTES_MAX = 1_024
"""Size up to which a file is checked for being an LFS pointer."""
ATTRIBUTE_BYTES_MAX = 1 << 20
"""Number of bytes read of a ``.gitattributes`` file; later lines are ignored."""
LARGE_BYTES_MAX = 256 << 20
"""Total LFS content sent with one tree. Further files are sent as pointers and named to the user."""
_POINTER = re.compile(
    rb"version https://git-lfs\.github\.com/spec/v1\n(?:ext-.*\n)*oid sha256:([0-9a-f]{64})\nsize ([0-9]{1,15})\n"
)
_OBJECT = re.compile(rb"([0-9a-f]{40,64}) blob ([0-9]+)\n")


class RunGit(Protocol):
    """Function that runs git in the repository, on the copy of its index."""

    def __call__(self, *args: str, feed: bytes = b"") -> Awaitable[bytes]:
        """Run git and return its output."""
        ...


async def replace_lfs_pointers(
    run: RunGit, repository: Repository, attributes: Sequence[bytes], *, committed: bool, reverted: Container[bytes]
) -> tuple[list[bytes], list[bytes]]:
    """Replace LFS pointers in the index by the files' content; does nothing if no attributes file mentions LFS.

    Args:
        run: Runs git.
        repository: User's repository.
        attributes: Paths of the repository's attributes files.
        committed: The index holds a commit that may differ from the one in the work tree.
        reverted: Files for which that is so, because their edits stay here.

    Returns:
        All files under LFS, and those that stay pointers because their content is missing or too large.
    """
    if not attributes or not (
        committed or any(b"lfs" in _start_of(repository.top / os.fsdecode(path)) for path in attributes)
    ):
        return [], []
    entries = [entry.partition(b"\t") for entry in (await run("ls-files", "-s", "-z")).split(b"\0") if entry]
    staged = {path: head.split(b" ")[:2] for head, _, path in entries}
    fields = (await run("check-attr", "--cached", "-z", "--stdin", "filter", feed=b"\0".join(staged) + b"\0")).split(
        b"\0"
    )
    marked = [path for path, value in zip(fields[0::3], fields[2::3], strict=False) if value == b"lfs"]
    pointers = await _read_pointers(run, {staged[path][1] for path in marked})
    large: dict[bytes, str] = {}
    left, total = [], 0
    for path in marked:
        if (pointer := pointers.get(staged[path][1])) is None:
            continue
        content = _content(repository, path, *pointer, committed=committed or path in reverted)
        total += pointer[1] if content else 0
        if content and total <= LARGE_BYTES_MAX:
            large[path] = content
        else:
            left.append(path)
    if large:
        ids = (
            await run(
                "hash-object",
                "-w",
                "--no-filters",
                "--stdin-paths",
                feed=os.fsencode("".join(f"{one}\n" for one in large.values())),
            )
        ).split()
        lines = [staged[path][0] + b" " + one + b"\t" + path + b"\0" for path, one in zip(large, ids, strict=True)]
        await run("update-index", "-z", "--index-info", feed=b"".join(lines))
    return marked, left


def is_content_of(file: Path, pointer_id: str) -> bool:
    """Check whether a file is the content of the pointer with an object id."""
    if file.is_symlink() or not file.is_file():
        return False
    with file.open("rb") as content:
        name = hashlib.file_digest(content, "sha256").hexdigest()
        pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{name}\nsize {content.tell()}\n"
    return object_id("blob", pointer.encode(), sha256=len(pointer_id) == 64) == pointer_id


async def _read_pointers(run: RunGit, blobs: set[bytes]) -> dict[bytes, tuple[str, int]]:
    """Read those of the given blobs that are LFS pointers; returns the content's hash and size for each."""
    sizes = await run(
        "cat-file", "--batch-check=%(objectname) %(objectsize)", feed=b"".join(one + b"\n" for one in blobs)
    )
    small = [
        line.split(b" ")[0]
        for line in sizes.splitlines()
        if line.split(b" ")[1].isdigit() and int(line.split(b" ")[1]) <= POINTER_BYTES_MAX
    ]
    text = await run("cat-file", "--batch", feed=b"".join(one + b"\n" for one in small))
    found: dict[bytes, tuple[str, int]] = {}
    at = 0
    while (head := _OBJECT.match(text, at)) is not None:
        end = head.end() + int(head[2])
        if (pointer := _POINTER.fullmatch(text, head.end(), end)) is not None:
            found[head[1]] = pointer[1].decode(), int(pointer[2])
        at = end + 1
    return found


def _content(repository: Repository, path: bytes, name: str, size_bytes: int, *, committed: bool) -> str:
    """Return the path of the file with a pointer's content, or an empty string if this machine does not have it."""
    places = [repository.objects.parent / "lfs" / "objects" / name[:2] / name[2:4] / name]
    if not committed:
        # Git reported the file as unchanged, so it is the content that the pointer in the index stands for.
        places.append(repository.top / os.fsdecode(path))
    for place in places:
        try:
            found = place.lstat()
        except OSError:
            continue
        if stat.S_ISREG(found.st_mode) and found.st_size == size_bytes and "\n" not in str(place):
            return str(place)
    return ""


def _start_of(path: Path) -> bytes:
    return read_plain(path, ATTRIBUTE_BYTES_MAX, follow=True) or b""
