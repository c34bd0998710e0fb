"""Patterns of ``--artifact``, matched as git matches a ``:(glob)`` pathspec."""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Callable, Iterable
from unicodedata import normalize


def literal(path: str) -> str:
    """Return the pattern for exactly one path."""
    return re.sub(r"([*?\[\\])", r"\\\1", path)


def from_top(patterns: Iterable[str], folder: bytes) -> list[str]:
    """Rewrite patterns that begin in a folder of the tree so that they begin at its top."""
    return [posixpath.normpath(posixpath.join(literal(os.fsdecode(folder)), one)) for one in patterns]


def matcher(patterns: Iterable[str]) -> Callable[[str], bool]:
    """Return the test of a file's path against patterns from :func:`from_top`; raises ValueError for an invalid one."""
    from query.indexing.ignore_files import parse_pattern_untrusted

    tests, plain = [], []
    for text in patterns:
        if (pattern := parse_pattern_untrusted("/**" if text == "." else f"/{text}")) is None:
            raise ValueError("an artifact's pattern is too long")
        # As for git, only a name without wildcards stands for all files in a folder.
        has_wildcard = re.search(r"[*?\[]", re.sub(r"\\.", "", text))
        tests.append(pattern.matches_whole if has_wildcard else pattern.matches)
        if text == "." or re.fullmatch(r"[\w./-]+", text, re.ASCII):
            plain.append("" if text == "." else f"{text}/")
    starts = tuple(plain)

    def matches(path: str) -> bool:
        if f"{path}/".startswith(starts):  # This spares each file of a named folder the search.
            return True
        parts = tuple(normalize("NFC", path).split("/"))
        return any(test(parts) for test in tests)

    return matches
