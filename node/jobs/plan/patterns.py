"""Patterns of paths in a repository, as in ``owns`` and ``protect``.

A pattern starts at the top of the repository. ``*`` and ``?`` match within a name, ``**`` matches any number of
folders, and a pattern that matches a folder matches everything in it. Brackets are ordinary characters, as in
``app/[id]/page.tsx``. The work is at most the product of the two lengths: nothing here backtracks further.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from itertools import takewhile

PATTERN_CHARS_MAX = 256
PAIRS_MAX = 128
"""Pairs of patterns in the same folders that are compared for two steps; with more, the steps take turns."""


def is_exact(pattern: str) -> bool:
    """Return whether a pattern is the plain name of one path."""
    return "*" not in pattern and "?" not in pattern and not pattern.endswith("/") and bool(names(pattern))


def is_in_tree(path: str) -> bool:
    """Return whether a path or pattern stays inside the work tree and out of git's own folder."""
    if path.startswith(("/", "~/")) or path == "~" or "\\" in path or not path.isprintable():
        return False
    return not any(name == ".." or name.casefold().rstrip(". ") == ".git" for name in path.split("/"))


def names(path: str) -> tuple[str, ...]:
    """Split a path or pattern into its names."""
    return tuple(name for name in path.split("/") if name not in ("", "."))


def names_exactly(owns: Iterable[str] | None, path: str) -> bool:
    """Return whether an entry of ``owns`` is this very path, without a wildcard."""
    return any(is_exact(entry) and names(entry) == names(path) for entry in owns or ())


def matches(pattern: str, path: str) -> bool:
    """Return whether a pattern matches a path or a folder above it."""
    return bool(pattern) and _match((*names(pattern), "**"), names(path), "**", _match_name)


def matches_any(patterns: Iterable[str], path: str) -> bool:
    """Return whether one of the patterns matches a path."""
    return any(matches(pattern, path) for pattern in patterns)


@lru_cache(maxsize=4096)
def overlap(one: str, other: str) -> bool:
    """Return whether some path matches both patterns.

    Against a pattern with ``**``, a last name with an extension counts as a file; else ``**/*.md`` would overlap
    everything.
    """
    first, second = names(one), names(other)
    return _intersect(_with_contents(first, second), _with_contents(second, first), "**", _overlap_names)


def owns_overlap(one: Sequence[str] | None, other: Sequence[str] | None) -> bool:
    """Return whether two steps may change the same path; None owns everything. Lists that are too costly to
    compare do.
    """
    if one is None or other is None:
        return (one is None or bool(one)) and (other is None or bool(other))
    return _lists_overlap(tuple(one), tuple(other))


@lru_cache(maxsize=4096)
def _lists_overlap(one: tuple[str, ...], other: tuple[str, ...]) -> bool:
    # Two patterns can overlap only if the plain folder of one lies in that of the other.
    folders = [(_plain_start(theirs), theirs) for theirs in other]
    pairs = []
    for mine in one:
        start = _plain_start(mine)
        pairs += [(mine, theirs) for folder, theirs in folders if folder.startswith(start) or start.startswith(folder)]
    return len(pairs) > PAIRS_MAX or any(overlap(*pair) for pair in pairs)


@lru_cache(maxsize=4096)
def _plain_start(pattern: str) -> str:
    return "".join(f"{name}/" for name in takewhile(is_exact, names(pattern)))


def _with_contents(pattern: tuple[str, ...], other: tuple[str, ...]) -> tuple[str, ...]:
    is_file = bool(pattern) and "." in pattern[-1][1:] and "**" in other
    return pattern if is_file else (*pattern, "**")


def _match_name(pattern: str, name: str) -> bool:
    if "*" not in pattern and "?" not in pattern:
        return pattern == name
    return _match(pattern, name, "*", lambda wanted, char: wanted in ("?", char))


def _overlap_names(one: str, other: str) -> bool:
    if is_exact(one):
        return _match_name(other, one)
    if is_exact(other):
        return _match_name(one, other)
    return _intersect(one, other, "*", lambda mine, theirs: mine == theirs or "?" in (mine, theirs))


def _match(pattern: Sequence[str], items: Sequence[str], star: str, fits: Callable[[str, str], bool]) -> bool:
    """Match a sequence; after a mismatch only the latest star takes one more item."""
    at = item = 0
    retry: tuple[int, int] | None = None
    while item < len(items):
        if at < len(pattern) and pattern[at] == star:
            at += 1
            retry = (at, item)
        elif at < len(pattern) and fits(pattern[at], items[item]):
            at, item = at + 1, item + 1
        elif retry is not None:
            at, item = retry = (retry[0], retry[1] + 1)
        else:
            return False
    return all(rest == star for rest in pattern[at:])


def _intersect(one: Sequence[str], other: Sequence[str], star: str, fits: Callable[[str, str], bool]) -> bool:
    """Return whether two patterns match a common sequence. With a star in both, only their two ends can differ."""
    if star not in one:
        return _match(other, one, star, fits)
    if star not in other:
        return _match(one, other, star, fits)
    for left, right in ((one, other), (one[::-1], other[::-1])):
        for mine, theirs in zip(left, right, strict=False):
            if star in (mine, theirs):
                break
            if not fits(mine, theirs):
                return False
    return True
