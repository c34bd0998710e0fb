"""Reads the output of ``git ls-files -s -v -z``, without decoding the many entries that nobody asks for."""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right


class IndexListing:
    """The entries of an index. The *head* of an entry is its mode, object id and stage, separated by spaces.

    Attributes:
        files: Paths of all files and links, each once.
        links: Paths of the symbolic links among them.
        submodules: The commit of each submodule.
        conflicts: Paths with a merge conflict.
        marked: Git's tag of each file that it does not compare with the disk: ``S`` for skip-worktree, lower case for
            assume-unchanged.
    """

    def __init__(self, listed: bytes = b"") -> None:
        self._listed = listed
        self._lines = listed.split(b"\0")[:-1]
        self._tab = tab = self._lines[0].index(b"\t") if self._lines else 0
        self.files = self._paths = [line[tab + 1 :] for line in self._lines]
        self.links: list[bytes] = []
        self.submodules: dict[bytes, str] = {}
        self.conflicts: set[bytes] = set()
        self.marked: dict[bytes, bytes] = {}
        for line in [line for line in self._lines if line[:4] != b"H 10"]:
            (tag, mode, object_id, stage), path = line[:tab].split(b" "), line[tab + 1 :]
            if stage != b"0":
                self.conflicts.add(path)
            if mode == b"120000":
                self.links.append(path)
            if mode == b"160000":
                self.submodules[path] = object_id.decode()
            elif tag == b"S" or tag.islower():
                self.marked[path] = tag
        if self.submodules or self.conflicts:
            self.files = [path for path in dict.fromkeys(self._paths) if path not in self.submodules]

    def named(self, name: bytes) -> list[bytes]:
        """List the paths of the entries with a name, in any folder."""
        listed = self._listed
        ends = (found.end() - 1 for found in re.finditer(re.escape(name) + b"\0", listed))
        lines = (listed[listed.rfind(0, 0, end) + 1 : end] for end in ends)
        paths = (line[self._tab + 1 :] for line in lines)
        return [path for path in paths if path.rpartition(b"/")[2] == name]

    def differences(self, other: IndexListing) -> set[bytes]:
        """Return the paths at which another index has other entries, whatever their marks."""
        entries = {line[2:] for line in self._lines} ^ {line[2:] for line in other._lines}
        return {entry.partition(b"\t")[2] for entry in entries}

    def heads(self, path: bytes) -> list[bytes]:
        """Return the head of a path's entry, or in a conflict that of each side."""
        lines = self._lines[bisect_left(self._paths, path) : bisect_right(self._paths, path)]
        return [line[2 : self._tab] for line in lines]

    def object_id(self, path: bytes) -> bytes:
        """Return the object id of a listed path in hexadecimal digits; in a conflict, that of the last side."""
        return self.heads(path)[-1].split(b" ")[1]
