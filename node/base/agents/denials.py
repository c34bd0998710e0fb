"""Translates the denials that agents write as ``Tool`` or ``Tool(pattern)`` into the pairs of ``deny`` rules.

Where a rule cannot say the same, it denies more.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

Pairs = dict[str, str]

PERMISSION = re.compile(r"([\w.:*-]+)(?:\((.*)\))?", re.S)
_READING = ("Read", "Grep", "Glob")
_WRITING = ("Edit", "Write", "MultiEdit", "NotebookEdit", "apply_patch")


@dataclass(frozen=True, slots=True)
class ClosedPath:
    """A path that an agent's own sandbox closes for commands.

    Attributes:
        pattern: An absolute path, which may have wildcards.
        openings: Absolute patterns that are open again if they lie at or below it.
        is_readable: It is closed for writing; else for reading.
    """

    pattern: str
    openings: tuple[str, ...] = ()
    is_readable: bool = False


def has_wildcard(path: str) -> bool:
    """Check whether a path is a pattern."""
    return re.search(r"[*?\[]", path) is not None


def can_be_exception(pattern: str) -> bool:
    """Check that a rule's ``except=`` can hold a pattern; :func:`rule_path` would widen some."""
    return re.search(r"[?\[\\{|]", pattern) is None


def as_rules(permissions: Sequence[str]) -> list[Pairs]:
    """Translate permissions with Claude Code's names of tools."""
    rules: list[Pairs] = []
    relative: list[Pairs] = []
    for match in filter(None, map(PERMISSION.fullmatch, permissions)):
        tool, pattern = match[1], (match[2] or "*").strip()
        if tool == "url":
            rules.append({"url": pattern})
        elif pattern == "*":
            is_server = tool.startswith("mcp__") and tool.count("__") == 1
            rules.append({"tool": f"{tool}__*" if is_server else tool})
        elif tool == "Bash":
            rules.append(_command(pattern.removesuffix(":*").removesuffix(" *")))
        elif tool == "WebFetch":
            rules.append({"tool": tool, "url": pattern.removeprefix("domain:")})
        elif tool not in (*_READING, *_WRITING):
            rules.append({"tool": tool})
        elif pattern.startswith("!"):
            _add_exception(relative, "Read" if tool in _READING else "Edit", pattern[1:])
        else:
            rules.append({"tool": "Read" if tool in _READING else "Edit", "path": rule_path(pattern)})
            if not pattern.startswith(("/", "~")):
                relative.append(rules[-1])
    return rules


def _add_exception(rules: list[Pairs], tool: str, exception: str) -> None:
    """Add an exception to the relative patterns before it. As in git, none opens a file in a denied folder."""
    if not can_be_exception(exception) or exception.startswith(("/", "~")):
        return
    name = exception.removeprefix("./")
    for rule in rules:
        path = rule["path"].removeprefix("./")
        if rule["tool"] == tool and path.count("/") == name.count("/") and fnmatchcase(name, path):
            rule["except"] = "|".join(filter(None, (rule.get("except"), exception)))


def rule_path(pattern: str) -> str:
    """Convert a pattern in which ``//a`` is absolute and ``/a`` in the tree. Rules know only stars."""
    pattern = re.sub(r"(?:\\.|\?|\[[^\]/]*\]|\{[^}/]*\})+", "*", pattern)
    return re.sub("^/(?!/)", "./", pattern)


def _command(pattern: str) -> Pairs:
    """Translate a pattern for commands, which is plain text to an agent and shell syntax to a rule."""
    for quote in "'\"":
        if pattern.count(quote) % 2:
            pattern = pattern.replace(quote, "*")
    redirection = re.fullmatch(r"([^<>]*?)[0-9&]?(<|>)[<>&]*\s*([^\s<>]*).*", pattern, re.S)
    if redirection is None:
        return {"command": pattern}
    command, direction, target = redirection.groups()
    pairs = {"tool": "Read" if direction == "<" else "Edit", "path": target or "*"}
    return {"command": command, **pairs} if command.strip(" *:") else pairs
