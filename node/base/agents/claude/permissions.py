"""Moves the paths in Claude Code's permissions from the work tree at home to the tree of a task.

In its settings ``//a`` is absolute, ``~/a`` is in the home, ``/a`` depends on the file of settings, and other patterns
begin where the agent starts. On the way to the worker, ``/a`` begins at the top of the tree.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Sequence

from node.base.agents.config import Origin, is_within, patterns_from_top

_PATH_RULE = re.compile(r"(Read|Edit|Write|MultiEdit|NotebookEdit|Glob|Grep)\((.+)\)")


def portable_rules(rules: Sequence[str], base: str, origin: Origin) -> list[str]:
    """Convert the rules of one file of settings, in which ``/a`` begins at ``base``."""
    # An exception, as in Read(!sample.env), holds only against relative patterns.
    has_exceptions = any("(!" in rule for rule in rules)
    found = []
    for rule in rules:
        if (match := _PATH_RULE.fullmatch(rule)) is None or (has_exceptions and match[2][0] not in "/~"):
            found.append(rule)
        else:
            found += [f"{match[1]}({pattern})" for pattern in _portable(match[2], base, origin)]
    return found


def _portable(pattern: str, base: str, origin: Origin) -> Iterator[str]:
    if pattern.startswith(("//", "~/")):
        yield pattern
        if origin.top:
            absolute = pattern[1:] if pattern[0] == "/" else origin.home + pattern[1:]
            yield from (f"/{rest}" for rest in patterns_from_top(absolute, origin.top))
    elif pattern.startswith("/"):
        yield _from_top(base, origin) + pattern if is_within(base, origin.top) else f"~/.claude{pattern}"
    else:
        yield pattern
        # The tree has several paths, and a relative pattern holds only for the one in which the agent starts.
        if origin.top:
            folder, rest = base if is_within(base, origin.top) else origin.start, pattern.removeprefix("./")
            yield _from_top(folder, origin) + (f"/{rest}" if "/" in rest.rstrip("/") else f"/**/{rest}")


def _from_top(folder: str, origin: Origin) -> str:
    return escaped(folder.removeprefix(origin.top))


def placed_rules(rules: Iterable[str], trees: Sequence[str]) -> list[str]:
    """Convert portable rules into those for a tree with some paths."""
    found = []
    for rule in rules:
        match = _PATH_RULE.fullmatch(rule)
        if match and match[2].startswith("/") and not match[2].startswith("//"):
            found += [f"{match[1]}(/{posixpath.normpath(escaped(tree) + match[2])})" for tree in trees]
        else:
            found.append(rule)
    return found


def escaped(path: str) -> str:
    """Write a path as a pattern that matches only itself."""
    return re.sub(r"[*?\[\]\\]", r"\\\g<0>", path)
