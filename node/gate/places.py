"""Matches a call's uses of paths against patterns that are absolute, below ``~``, or relative to a work tree."""

from __future__ import annotations

import os

from hive.commands.file_arguments import MOVES, WRITES_TREE
from hive.commands.placeholders import is_unknown
from node.gate.call import Access
from node.gate.patterns import match_path
from node.gate.work_tree import is_within, resolved

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable


class Places:
    """Gives patterns their folders.

    Args:
        home: The user's home.
        tops: The work trees to which a pattern is relative; the session's own is first.
        check_time: Raises an error when matching has taken too long.
    """

    def __init__(self, home: str, tops: list[str], check_time: Callable[[], None] = lambda: None) -> None:
        self.check_time = check_time
        self.home = home
        self.tops = list(dict.fromkeys(tops))
        self._anchors: dict[str, list[tuple[str, str, str]]] = {}

    def reaches(self, pattern: str, access: Access, *, from_above: bool = False) -> bool:
        """Match widely: by the path's name or its target, in any case, or by a change of a whole folder above."""
        self.check_time()
        paths = {access.path.lower(), access.real.lower()}
        if pattern.startswith("**/") or ("/" not in pattern.rstrip("/") and pattern.rstrip("/") not in ("~", "")) or is_unknown(access.path):
            return self._reaches_anywhere(pattern.lower().removeprefix("~"), paths)
        for base, folder, rest in self._anchored(pattern):
            folder = folder.lower()
            for path in paths:
                if is_within(path, folder) and match_path(rest.lower(), path[len(folder) :]):
                    return True
                takes_all = from_above or access.use >= MOVES or (access.use == WRITES_TREE and len(path) > len(base))
                if takes_all and is_within(folder, path):
                    return True
        return False

    def _reaches_anywhere(self, pattern: str, paths: set[str]) -> bool:
        """Match at any depth; the names of the folders above the session's tree do not count."""
        needle = max(pattern.replace("/", "*").split("*"), key=len)
        top = self.tops[0].lower() + "/" if "/" not in pattern.strip("*/") else ""
        return any(needle in path and match_path("**/" + pattern, (path + "/").removeprefix(top)) for path in paths)

    def _anchored(self, pattern: str) -> list[tuple[str, str, str]]:
        """Split a pattern into base, literal folder and rest, for each base that it can have."""
        if pattern not in self._anchors:
            start, rest = _split(pattern)
            bases = [self.home] if pattern[0] == "~" else ["", *self.tops] if pattern[0] == "/" else self.tops
            folders = [(base, f"{base.rstrip('/')}/{start}".rstrip("/") or "/") for base in bases]
            self._anchors[pattern] = [(base, path, rest) for base, folder in folders for path in {folder, _target(base, start, folder)}]
        return self._anchors[pattern]

    def holds(self, pattern: str, path: str) -> bool:
        """Match a resolved path strictly; a relative pattern covers only the session's own tree, and not its ``.git``."""
        start, rest = _split(pattern if "/" in pattern.rstrip("/") or pattern[0] in "~/" else "**/" + pattern)
        if pattern[0] in "~/":
            folder = resolved(f"{self.home if pattern[0] == '~' else ''}/{start}")
        else:
            folder = f"{self.tops[0]}/{start}".rstrip("/")
        below = path[len(folder) :]
        return is_within(path, folder) and match_path(rest, below) and ".git" not in below.lower().split("/")


def _split(pattern: str) -> tuple[str, str]:
    parts = [part for part in pattern.removeprefix("~").split("/") if part not in ("", ".")]
    literal = next((at for at, part in enumerate(parts) if "*" in part), len(parts))
    return "/".join(parts[:literal]), "/".join(parts[literal:])


def _target(base: str, start: str, folder: str) -> str:
    """Resolve a pattern's folder; most have no link, which is quicker to see."""
    for name in start.split("/"):
        base += "/" + name
        if not os.path.lexists(base):
            break
        if name == ".." or os.path.islink(base):
            return resolved(folder)
    return folder
