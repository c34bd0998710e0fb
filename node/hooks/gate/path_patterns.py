"""Matches a call's uses of paths against patterns that are absolute, below ``~``, or relative to a work tree."""

from __future__ import annotations

import os

from hive.shell.file_arguments import MOVES, WRITES_TREE
from node.base.projects.work_tree import is_within, resolved
from node.hooks.gate.call import Access, folded
from node.hooks.gate.patterns import match_path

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
        self._needles: dict[str, str] = {}
        self._steps = 0

    def reaches(self, pattern: str, access: Access, *, from_above: bool = False) -> bool:
        """Match widely: by the path's name or its target, in any case, or by a change of a whole folder above."""
        self._steps += 1
        if not self._steps % 32:
            self.check_time()
        if pattern not in self._anchors:
            self._anchors[pattern] = self._anchored(pattern)
            self._needles[pattern] = max(folded(pattern).lstrip("~").replace("/", "*").split("*"), key=len)
        anchors = () if access.is_unknown else self._anchors[pattern]
        for path in access.folded:
            if not anchors and self._needles[pattern] in path and self._reaches_anywhere(pattern, path):
                return True
            for base, folder, rest in anchors:
                if path.startswith(folder) and match_path(rest, path[len(folder) :]):
                    return True
                if folder.startswith(path) and (
                    from_above or access.use >= MOVES or (access.use == WRITES_TREE and len(path) > len(base) + 1)
                ):
                    return True
        return False

    def _reaches_anywhere(self, pattern: str, path: str) -> bool:
        """Match at any depth; for a single name, the folders above the session's tree do not count."""
        self.check_time()
        top = folded(self.tops[0]) + "/" if "/" not in pattern.strip("*/") else ""
        return match_path("**/" + folded(pattern).removeprefix("~"), path.removeprefix(top))

    def _anchored(self, pattern: str) -> list[tuple[str, str, str]]:
        """Split a pattern into base, literal folder and rest, for each base; one that matches at any depth has none.

        ``/a`` may also mean the top of a tree, ``//a`` cannot.
        """
        if pattern.startswith("**/") or ("/" not in pattern.rstrip("/") and pattern.rstrip("/") not in ("~", ".", "")):
            return []
        start, rest = _split(pattern)
        bases = (
            [self.home]
            if pattern[0] == "~"
            else [""]
            if pattern[:2] == "//"
            else ["", *self.tops]
            if pattern[0] == "/"
            else self.tops
        )
        return [
            (folded(base), folded(folder).rstrip("/") + "/", folded(rest))
            for base in bases
            for folder in _spellings(base.rstrip("/"), start)
        ]

    def holds(self, pattern: str, path: str) -> bool:
        """Match a resolved path strictly; a relative pattern covers only the session's own tree, and not
        its ``.git``.
        """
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


def _spellings(base: str, start: str) -> list[str]:
    """List a pattern's folder, and its target if there is a link in it."""
    folder = f"{base}/{start}"
    for name in start.split("/"):
        base += "/" + name
        if not os.path.lexists(base):
            break
        if name == ".." or os.path.islink(base):
            return [folder, resolved(folder)]
    return [folder]
