"""The other names of a path: through symbolic links, and on disks that ignore case and some characters."""

from __future__ import annotations

import posixpath
import unicodedata
from collections.abc import Iterable

from mesh.base.errors import Refused

ALIASES_MAX = 64
"""Names through links that are followed for one path; further ones are ignored."""
FOLLOWED_MAX = 200_000
"""Links that are followed for all paths of one result; with more it is not merged."""


def folded(path: str) -> str:
    """Return a path in the form that all its spellings share on the disks of macOS and Windows."""
    if not path.isascii():
        path = "".join(char for char in unicodedata.normalize("NFKC", path) if unicodedata.category(char) != "Cf")
    return "/".join(name.rstrip(" .") for name in path.casefold().split("/"))


class Links:
    """The symbolic links of trees.

    Args:
        targets: Each link's path and its content.
    """

    def __init__(self, targets: Iterable[tuple[str, str]]) -> None:
        self._to: dict[str, set[str]] = {}
        self._through: dict[str, set[str]] = {}
        self._followed = 0
        for path, content in targets:
            target = posixpath.normpath(posixpath.join(posixpath.dirname(path), content))
            if target == "." or target.startswith(("/", "../")):
                continue
            self._to.setdefault(folded(target), set()).add(path)
            while target := posixpath.dirname(target):
                self._through.setdefault(folded(target), set()).add(path)

    def names(self, path: str) -> list[str]:
        """List a file's path, and all paths whose content changes with it; raises Refused beyond FOLLOWED_MAX."""
        found = [path]
        for name in found if self._to else ():
            parts = name.split("/")
            more = set(self._through.get(folded(name), ()))
            for count in range(1, len(parts) + 1):
                more |= {"/".join((link, *parts[count:])) for link in self._to.get(folded("/".join(parts[:count])), ())}
            self._followed += len(more)
            if self._followed > FOLLOWED_MAX:
                raise Refused("too many symbolic links lead to the changed files", reason="limit")
            found += sorted(more.difference(found))[: ALIASES_MAX - len(found)]
        return found
