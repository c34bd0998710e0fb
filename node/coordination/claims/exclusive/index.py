"""An index of claims by path, so that a request does not cost more with the number of claims."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from node.coordination.claims.paths import TOP, folded


def _above(path: str) -> Iterator[str]:
    while path != TOP:
        path = path.rpartition("/")[0] or TOP
        yield path


class PathIndex:
    """Finds the ids whose paths may overlap some others; it ignores letter case, so the caller compares
    them exactly.
    """

    def __init__(self) -> None:
        self._at: dict[str, set[str]] = {}
        self._below: dict[str, set[str]] = {}

    def _places(self, paths: Iterable[str]) -> Iterator[tuple[dict[str, set[str]], str]]:
        for path in map(folded, paths):
            yield self._at, path
            yield from ((self._below, folder) for folder in _above(path))

    def add(self, key: str, paths: Iterable[str]) -> None:
        """Add an id."""
        for table, path in self._places(paths):
            table.setdefault(path, set()).add(key)

    def remove(self, key: str, paths: Iterable[str]) -> None:
        """Remove an id with the paths that it was added with."""
        for table, path in self._places(paths):
            table.get(path, set()).discard(key)
            if not table.get(path):
                table.pop(path, None)

    def near(self, paths: Iterable[str]) -> list[str]:
        """List the ids at, above or below some paths."""
        found: set[str] = set()
        for path in map(folded, paths):
            found.update(
                self._at.get(path, ()),
                self._below.get(path, ()),
                *(self._at.get(folder, ()) for folder in _above(path)),
            )
        return sorted(found)
