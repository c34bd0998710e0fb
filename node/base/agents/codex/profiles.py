"""Reads the files that Codex's active permission profile denies, as patterns for the task's gate.

At home Codex's own sandbox hides them, which cannot be made inside HiveMesh's.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from node.base.agents.config import Collector, is_within, patterns_from_top, table
from node.base.agents.denials import Pairs, rule_path

DENIED_PATH = "path "
"""Start of such a denial. In its pattern ``//a`` is absolute, ``~/a`` is in the home and ``/a`` in the tree."""
_DENYING = ("deny", "none")
_WORKSPACE = (":workspace_roots", ":project_roots")


def denied_paths(found: Collector, layers: Sequence[Mapping[str, Any]]) -> list[str]:
    """List the denials of the profile that some files of settings select; a later file wins."""
    origin, patterns = found.origin, []
    entries = dict(_entries(layers, origin.start, origin.home))
    opened = [path for path, access in entries.items() if access not in _DENYING]
    for path in (path for path, access in entries.items() if access in _DENYING):
        if not path.startswith("/"):
            continue  # A place such as :root or :tmpdir; the task has its own.
        in_tree = patterns_from_top(path, origin.top) if origin.top else []
        if is_within(origin.start, path) and any(is_within(one, path) for one in opened):
            continue  # It closes what is around the workspace, as the task's sandbox does.
        patterns += [f"/{rest}" for rest in in_tree]
        if not is_within(path, origin.top):
            patterns.append(f"~{path.removeprefix(origin.home)}" if is_within(path, origin.home) else f"/{path}")
    return [DENIED_PATH + pattern for pattern in patterns]


def as_rules(denials: Sequence[str]) -> list[Pairs]:
    """Translate the denials for files."""
    return [{"path": rule_path(one.removeprefix(DENIED_PATH))} for one in denials if one.startswith(DENIED_PATH)]


def _entries(layers: Sequence[Mapping[str, Any]], start: str, home: str) -> Iterator[tuple[str, object]]:
    """Yield each path with its access, beginning with the profile that the others extend."""
    name, names = _last(layers, "default_permissions"), set()
    profiles: list[dict[str, Any]] = []
    while isinstance(name, str) and name not in names:
        names.add(name)
        parts = [table(table(layer.get("permissions")).get(name)) for layer in layers]
        name, profiles = _last(parts, "extends"), parts + profiles
    if ":workspace" in names:
        yield start, "write"
    for key, value in (item for one in profiles for item in table(one.get("filesystem")).items()):
        base = start if key in _WORKSPACE else re.sub("^~(?=/|$)", lambda _: home, key)
        for inner, access in (table(value) or {".": value}).items():
            yield posixpath.normpath(posixpath.join(base, inner)), access


def _last(tables: Sequence[Mapping[str, Any]], key: str) -> object:
    return next((one[key] for one in reversed(tables) if key in one), None)
