"""Reads the denials in opencode's settings, of version 1 and 2. There a later entry wins, and ``*`` matches slashes."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any

from node.base.agents.config import Collector, listed, table
from node.base.agents.plain_config import UNTRANSLATABLE, permission

_OUTSIDE = "external_directory"


def denials(found: Collector, layers: Sequence[dict[str, Any]]) -> Iterator[str]:
    """Yield the denials for all agents, and for those that a task runs."""
    agents = ["build", "general", *(str(layer.get("default_agent")) for layer in layers)]
    of_agents = [table(layer.get(key)).get(name) for layer in layers for key in ("agent", "agents") for name in agents]
    entries = [entry for settings in (*layers, *of_agents) for entry in _entries(table(settings))]
    for at, (tool, pattern, effect) in enumerate(entries, 1):
        # A sandbox shows nothing of what lies outside the project at home.
        if effect != "deny" or (tool, pattern) == (_OUTSIDE, "*"):
            continue
        if pattern == "*" and any(tool in ("*", later) and other != "deny" for later, _, other in entries[at:]):
            found.leave_out(UNTRANSLATABLE, f"{tool}, which has exceptions")
        if pattern != "*" and tool in ("read", "edit", _OUTSIDE):
            pattern = re.sub(r"/\*+", "/**/*", pattern.replace("$HOME", "~"))
            pattern = re.sub(r"^\*+/", "**/", re.sub("^/", "//", pattern))
        for name in ("read", "edit") if tool == _OUTSIDE else (tool,):
            yield permission("opencode", name, pattern)


def _entries(settings: dict[str, Any]) -> Iterator[tuple[str, str, object]]:
    """Yield tool, pattern and effect."""
    yield from ((tool, "*", "deny") for tool, is_on in table(settings.get("tools")).items() if is_on is False)
    for tool, effects in _by_name(settings.get("permission")).items():
        yield from ((tool, pattern, effect) for pattern, effect in _by_name(effects).items())
    for entry in map(table, listed(settings.get("permissions"))):
        yield str(entry.get("action", "*")), str(entry.get("resource", "*")), entry.get("effect")


def _by_name(value: object) -> dict[str, Any]:
    return {"*": value} if isinstance(value, str) else table(value)
