"""Reads an index that this node's own git wrote (gitformat-index, version 2), and writes a changed copy.

Git records change times in nanoseconds, but usually compares only the seconds.
"""

from __future__ import annotations

import os
import re
import struct
from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from node.base.git.bare import with_checksum
from node.base.git.tree_check import BadTree, check_path

SUBMODULE_MODE = 0o160000
CACHED, HIDDEN, INTENDED = b"H", b"S", b"N"
"""Tags of an ordinary entry, of one whose file git does not look at (skip-worktree), and of one from ``git add -N``."""
_EXTENDED_FLAGS = {CACHED: b"", HIDDEN: b"\x40\0", INTENDED: b"\x20\0"}
_ENTRY = re.compile(rb"(?:\? |([HSN]) (100644|100755|120000|160000) ([0-9a-f]{40,64}) ([0-3])\t)([^\0]+)\0")
_HEADER = struct.Struct(">4sII")
_STAT = struct.Struct(">II12xII8xI")
_FIELD_MAX = (1 << 32) - 1


def read_index(index: Path, *, id_bytes: int) -> dict[str, bytes]:
    """Return the encoded entries of an index by path.

    Raises:
        OSError: The index cannot be read.
        ValueError: It is cut off, or has another version.
    """
    entries, start = read_entries(index, id_bytes=id_bytes), _STAT.size + id_bytes + 2
    paths = os.fsdecode(b"\0".join([entry[start:].partition(b"\0")[0] for entry in entries])).split("\0")
    return dict(zip(paths, entries, strict=False))


def read_entries(index: Path, *, id_bytes: int) -> list[bytes]:
    """Return the encoded entries of an index in the order of their paths; raises as :func:`read_index` does."""
    data, at, entries = index.read_bytes(), _HEADER.size, []
    if len(data) < at or (header := _HEADER.unpack_from(data))[:2] != (b"DIRC", 2):
        raise ValueError("not an index of version 2")
    start = _STAT.size + id_bytes + 2
    for _ in range(header[2]):
        end = at + ((data.index(0, at + start) - at + 8) & ~7)
        entries.append(data[at:end])
        at = end
    return entries


def update_times(index: Path, states: Mapping[bytes, os.stat_result], *, id_bytes: int) -> None:
    """Give some entries the times that their files have now. Git would first read each, and overlook small steps."""
    data, start, at = bytearray(index.read_bytes()[:-id_bytes]), _STAT.size + id_bytes, 0
    for path, state in sorted(states.items()):
        # A search is much faster than decoding all entries. The inode tells an entry from other bytes like its name.
        name, inode = min(len(path), 0xFFF).to_bytes(2) + path + b"\0", state.st_ino & _FIELD_MAX
        at = data.find(name, max(at, _HEADER.size + start))
        while at >= 0 and _STAT.unpack_from(data, at - start)[2] != inode:
            at = data.find(name, at + 1)
        if at >= 0:
            times = (*divmod(state.st_ctime_ns, 1_000_000_000), *divmod(state.st_mtime_ns, 1_000_000_000))
            struct.pack_into(">IIII", data, at - start, *(field & _FIELD_MAX for field in times))
    index.unlink()  # Ext4 writes an overwritten file to disk at once.
    index.write_bytes(with_checksum(bytes(data), id_bytes))


def mode_of(entry: bytes) -> int:
    """Return the mode of an encoded entry."""
    return int(_STAT.unpack_from(entry)[3])


def path_of(entry: bytes, *, id_bytes: int) -> bytes:
    """Return the path of an encoded entry."""
    return entry[_STAT.size + id_bytes + 2 :].rstrip(b"\0")


def with_path(entry: bytes, path: bytes, *, id_bytes: int) -> bytes:
    """Give an encoded entry another path."""
    return _encode_entry(entry[: _STAT.size + id_bytes], path)


def is_untouched(entry: bytes, found: os.stat_result) -> bool:
    """Check that a file is as git wrote it. Unlike the modification time, no program can set the change time."""
    changed_s, changed_ns, inode, _, size = _STAT.unpack_from(entry)
    return bool(
        found.st_ctime_ns == changed_s * 1_000_000_000 + changed_ns
        and found.st_ino & _FIELD_MAX == inode
        and found.st_size & _FIELD_MAX == size
    )


class IndexEntry(NamedTuple):
    """One entry of an index, without the state of its file.

    Attributes:
        tag: CACHED, HIDDEN or INTENDED.
        stage: 0, or in a conflict 1 to 3.
    """

    tag: bytes
    mode: int
    object_id: str
    stage: int


IndexChanges = dict[bytes, list[IndexEntry]]
"""The entries of an index at some paths: none for an untracked file, several for a conflict."""


def format_entries(changes: IndexChanges) -> bytes:
    """Encode entries in the form of ``git ls-files -s -v -z -o``."""
    lines = []
    for path, stages in sorted(changes.items()):
        if not stages:
            lines.append(b"? %s\0" % path)
        lines += [b"%s %o %s %d\t%s\0" % (one.tag, one.mode, one.object_id.encode(), one.stage, path) for one in stages]
    return b"".join(lines)


def parse_entries_untrusted(data: bytes, *, id_chars: int) -> IndexChanges:
    """Decode the result of :func:`format_entries`.

    Raises:
        BadTree: An entry or a path is not valid.
    """
    changes: IndexChanges = {}
    at = 0
    while at < len(data):
        found = _ENTRY.match(data, at)
        if found is None or (found[3] and len(found[3]) != id_chars):
            raise BadTree("the git state contains an invalid index entry")
        tag, mode, object_id, stage, path = found.groups()
        check_path(path)
        stages = changes.setdefault(path, [])
        if tag:
            stages.append(IndexEntry(tag, int(mode, 8), object_id.decode(), int(stage)))
        at = found.end()
    return changes


def changed_index(files: Sequence[bytes], changes: IndexChanges, *, id_bytes: int) -> bytes:
    """Encode an index. Unchanged entries keep the states of their files, so that git need not read those again.

    Args:
        files: Entries from :func:`read_entries`.
        changes: Entries that replace them.
        id_bytes: Length of an object id.
    """
    entries: list[bytes] = []
    version, done, key = 2, 0, partial(path_of, id_bytes=id_bytes)
    for path in sorted(changes):
        at = bisect_left(files, path, key=key)
        entries += files[done:at]
        done = bisect_right(files, path, key=key)
        before = files[at][: _STAT.size + id_bytes] if at < done else b""
        for one in changes[path]:
            raw, object_id = before, bytes.fromhex(one.object_id)
            if not raw.endswith(object_id) or mode_of(raw) != one.mode:
                raw = _STAT.pack(0, 0, 0, one.mode, 0) + object_id
            if one.tag != CACHED:
                version = 3
            entries.append(_encode_entry(raw, path, one.stage, _EXTENDED_FLAGS[one.tag]))
    entries += files[done:]
    data = _HEADER.pack(b"DIRC", version, len(entries)) + b"".join(entries)
    return with_checksum(data, id_bytes)


def _encode_entry(raw: bytes, path: bytes, stage: int = 0, extended: bytes = b"") -> bytes:
    flags = (0x4000 if extended else 0) | stage << 12 | min(len(path), 0xFFF)
    entry = raw + flags.to_bytes(2) + extended + path
    return entry + bytes(8 - len(entry) % 8)
