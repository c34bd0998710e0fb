"""Reads the paths that Codex's own sandbox closes: by its active permission profile, and by requirements.

That sandbox cannot be made inside HiveMesh's. The rules are those that the real program shows;
tests/process/tasks/test_denial_table.py compares them with it.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from node.base.agents.codex.managed import SYSTEM_FOLDER
from node.base.agents.codex.sources import read_sources
from node.base.agents.config import Collector, Origin, is_within, table, texts
from node.base.agents.denials import ClosedPath, has_wildcard
from node.base.agents.parts.plugin import at
from node.base.system.processes import DARWIN

_DENYING = ("deny", "none")
_WORKSPACE = (":workspace_roots", ":project_roots")
_Layers = Sequence[Mapping[str, Any]]


def closed_paths(found: Collector) -> Iterator[ClosedPath]:
    """Yield the paths that commands may not read, or not write."""
    origin, sources = found.origin, read_sources(found)
    for requirements in sources.requirements:
        for path in texts(at(requirements, "permissions", "filesystem", "deny_read")):
            yield from _closed(_absolute(SYSTEM_FOLDER, path, origin), "deny", {}, origin)
    # A project that selects another profile does not end the person's denials.
    for project in ([], sources.project):
        layers = [*sources.defaults, sources.personal, *project, *sources.managed]
        name = _active_profile(layers, sources.requirements)
        # A place such as :root or :tmpdir has no path here; the task has its own.
        named = _entries(name, [*layers, *sources.requirements], origin)
        entries = {path: access for path, access in named if path.startswith("/")}
        if not any(is_within(origin.start, path) for path in entries):
            entries[origin.start] = "read"
        for path, access in entries.items():
            yield from _closed(path, access, entries, origin)


def _closed(path: str, access: object, entries: Mapping[str, object], origin: Origin) -> Iterator[ClosedPath]:
    if access == "write":
        return
    if has_wildcard(path.removeprefix(origin.top)):
        yield ClosedPath(path)  # A pattern can only deny, and has no exceptions.
        return
    writable = tuple(other for other, granted in entries.items() if granted == "write")
    if access in _DENYING:
        readable = [other for other, granted in entries.items() if granted == "read"]
        if not DARWIN:  # Linux opens a denied folder only for writing, or around the workspace.
            readable = [other for other in readable if is_within(origin.start, other)]
        yield ClosedPath(path, (*writable, *readable))
    # Where nothing of the tree is writable, the profile is a read-only mode, and a task may still edit its copy.
    if not is_within(origin.start, path) or any(is_within(other, origin.top) for other in writable):
        yield ClosedPath(path, writable, is_readable=True)


def _active_profile(layers: _Layers, requirements: _Layers) -> object:
    """Name the selected profile. A later ``sandbox_mode`` ends the selection, unless requirements list the profiles."""
    allowed = _last(requirements, "allowed_permission_profiles")
    name = _last(requirements, "default_permissions")
    if isinstance(allowed, dict):
        chosen = _last(layers, "default_permissions")
        return chosen if allowed.get(str(chosen)) is True else name
    for layer in layers:
        if "default_permissions" in layer or "sandbox_mode" in layer:
            name = layer.get("default_permissions")
    return name


def _entries(name: object, layers: _Layers, origin: Origin) -> Iterator[tuple[str, object]]:
    """Yield each path of a profile with its access, beginning with the profile that the others extend."""
    names = set()
    profiles: list[dict[str, Any]] = []
    while isinstance(name, str) and name not in names:
        names.add(name)
        parts = [table(table(layer.get("permissions")).get(name)) for layer in layers]
        name, profiles = _last(parts, "extends"), parts + profiles
    if ":workspace" in names:
        yield origin.start, "write"
    for key, value in (item for one in profiles for item in table(one.get("filesystem")).items()):
        base = origin.start if key in _WORKSPACE else _absolute("", key, origin)
        for inner, access in (table(value) or {".": value}).items():
            yield _absolute(base, inner, origin), access


def _absolute(base: str, path: str, origin: Origin) -> str:
    expanded = re.sub("^~(?=/|$)", lambda _: origin.home, path)
    return posixpath.normpath(posixpath.join(base, expanded)).removesuffix("/**")


def _last(tables: _Layers, key: str) -> object:
    return next((one[key] for one in reversed(tables) if key in one), None)
