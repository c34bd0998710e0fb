"""Translates the denials that agents write as ``Tool`` or ``Tool(pattern)`` into the pairs of ``deny`` rules.

Where a rule cannot say the same, it denies more.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

Pairs = dict[str, str]

PERMISSION = re.compile(r"([\w.:*-]+)(?:\((.*)\))?", re.S)
_READING = ("Read", "Grep", "Glob")
_WRITING = ("Edit", "Write", "MultiEdit", "NotebookEdit", "apply_patch")


def as_rules(permissions: Sequence[str]) -> list[Pairs]:
    """Translate permissions with Claude Code's names of tools; their exceptions are dropped."""
    rules = []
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
        elif not pattern.startswith("!"):
            rules.append({"tool": "Read" if tool in _READING else "Edit", "path": rule_path(pattern)})
    return rules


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
