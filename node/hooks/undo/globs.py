"""Finds the files that a path of a command line may mean, where it has wildcards or parts that are only known when it
runs.
"""

from __future__ import annotations

import os

from hive.shell.placeholders import DOWNLOAD, NAME, fits, is_glob, is_unknown, widened
from node.hooks.gate.danger import TEMPORARY

ENTRIES_MAX = 50_000
"""Entries of folders that are compared with one call's wildcards; after them a wildcard means its whole folder."""
SOME_OF = "/."
"""Ending of a folder that stands for unknown files in it."""
_DEEP = (NAME, "**")
"""Parts of a path that stand for any number of folders."""


class Globs:
    """Expands the paths of one call; ``top`` is the folder in which a path with an unknown start is looked for."""

    def __init__(self, top: str) -> None:
        self._top = top
        self._left = ENTRIES_MAX

    def expand(self, path: str) -> list[str]:
        """List existing paths that hold all which a path may mean."""
        if not path.startswith("/"):
            if not self._top:
                return []
            path = f"{self._top}/{path}"
        parts = path.replace(DOWNLOAD, "").split("/")
        # A quoted wildcard is an ordinary character, as in app/[id]/page.tsx.
        found = [path] if _exists(path) else []
        deep = next((at for at, part in enumerate(parts) if part in _DEEP or is_unknown(part)), len(parts))
        starts = self._matches(parts[:deep])
        if deep == len(parts):
            return list(dict.fromkeys(found + starts))
        name = widened(next((part for part in reversed(parts) if part.strip(".")), "*")).lower()
        # Temporary files, such as those of mktemp, are not worth saving.
        starts = [start for start in starts if start not in TEMPORARY and os.path.isdir(start)]
        return [
            one for start in starts for one in (self._search(start, name) if name.strip("*") else [start + SOME_OF])
        ]

    def counterparts(self, source: str, target: str) -> list[str]:
        """List what a copy of the folder ``source`` overwrites in the folder ``target``."""
        found, pairs = [], [(source, target)]
        while pairs:
            here, there = pairs.pop()
            for entry in self._entries(here):
                path = os.path.join(there, entry.name)
                if entry.is_dir(follow_symlinks=False) and os.path.isdir(path):
                    pairs.append((entry.path, path))
                elif _exists(path):
                    found.append(path)
            if self._left <= 0:
                return [target + SOME_OF]
        return found

    def _matches(self, parts: list[str]) -> list[str]:
        paths = [""]
        for part in parts[1:]:
            if not is_glob(part) and NAME not in part:
                paths = [f"{path}/{part}" for path in paths]
                continue
            from fnmatch import fnmatchcase  # slow to import

            pattern = part.replace(NAME, "*").replace("[^", "[!")
            entries = [entry for path in paths for entry in self._entries(path + "/")]
            if self._left <= 0:
                return [path + SOME_OF for path in paths]
            paths = [
                one.path
                for one in entries
                if fnmatchcase(one.name, pattern) and (one.name[0] != "." or part[0] in (".", NAME))
            ]
        return [path for path in paths if _exists(path)]

    def _search(self, start: str, name: str) -> list[str]:
        found, folders = [], [start]
        while folders:
            for entry in self._entries(folders.pop()):
                if fits(name, entry.name.lower()):
                    found.append(entry.path)
                elif entry.name != ".git" and entry.is_dir(follow_symlinks=False):
                    folders.append(entry.path)
            if self._left <= 0:
                return [start + SOME_OF]
        return found

    def _entries(self, folder: str) -> list[os.DirEntry[str]]:
        try:
            with os.scandir(folder) as listing:
                entries = [entry for entry, _ in zip(listing, range(self._left), strict=False)]
        except (OSError, ValueError):
            return []
        self._left -= len(entries)
        return entries


def _exists(path: str) -> bool:
    return bool(path) and os.path.lexists(path)
