"""Reads the paths that Claude Code's own sandbox closes for commands.

The rules are those that the real program shows; tests/process/tasks/test_denial_table.py compares them with it.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from typing import Any

from node.base.agents.claude.sources import MANAGED, PROJECT, USER, Layer, read_layers
from node.base.agents.config import Collector, Origin, listed, table, texts
from node.base.agents.denials import ClosedPath, has_wildcard
from node.base.agents.parts.plugin import at
from node.base.system.processes import DARWIN


def is_sandboxed(layers: Sequence[Layer]) -> bool:
    """Tell whether commands run in the sandbox. A project's shared file can switch it on, but not off."""
    is_on = False
    for layer in layers:
        enabled = at(layer.values, "sandbox", "enabled")
        if enabled is True and layer.scope == MANAGED:
            return True
        if enabled is True or (enabled is False and layer.scope != PROJECT):
            is_on = enabled
    return is_on


def closed_paths(found: Collector) -> Iterator[ClosedPath]:
    """Yield the paths of the sandbox's own settings, and those of ``Read`` and ``Edit`` denials, which it adds."""
    origin = found.origin
    layers = read_layers(found)
    if not is_sandboxed(layers) or _is_disabled(layers):
        return
    for layer in layers:
        opening = _opening_layers(layer, layers)
        readable = [origin.start, *(path for other in opening for path in _paths(other, "allowRead", origin))]
        # Linux shows a writable folder whole.
        writable = [] if DARWIN else [path for other in opening for path in _paths(other, "allowWrite", origin)]
        denied_reads, exceptions = _permissions(layer, "Read", origin)
        for path in denied_reads:
            yield ClosedPath(path, (*readable, *writable, *exceptions))
        for path in _paths(layer, "denyRead", origin):
            yield ClosedPath(path, (*readable, *writable))
        for entry in listed(at(layer.values, "sandbox", "credentials", "files")):
            yield from (ClosedPath(_absolute(path, layer, origin), (origin.start,)) for path in _named(entry))
        for entry in listed(_filesystem(layer).get("deny")):
            if at(entry, "access") != "write":
                yield from (ClosedPath(_absolute(path, layer, origin), tuple(readable)) for path in _named(entry))
        denied_writes = [*_paths(layer, "denyWrite", origin), *_paths(layer, "deny", origin)]
        for path in (*denied_writes, *_permissions(layer, "Edit", origin)[0]):
            # On Linux it has mounts, which take no patterns.
            if DARWIN or not has_wildcard(path.removeprefix(origin.top)):
                yield ClosedPath(path, is_readable=True)


def _is_disabled(layers: Sequence[Layer]) -> bool:
    """Tell whether the sandbox leaves all files open."""
    scopes = (MANAGED,) if _is_mandated(layers) else (MANAGED, USER)
    return any(_filesystem(layer).get("disabled") is True for layer in layers if layer.scope in scopes)


def _opening_layers(denying: Layer, layers: Sequence[Layer]) -> list[Layer]:
    """Select the files whose exceptions hold against the denials of one."""
    managed = [layer for layer in layers if layer.scope == MANAGED]
    if any(_filesystem(layer).get("allowManagedReadPathsOnly") is True for layer in managed):
        return managed
    if _is_mandated(layers) and not denying.is_project:
        return [layer for layer in layers if not layer.is_project]
    return list(layers)


def _is_mandated(layers: Sequence[Layer]) -> bool:
    """Tell whether managed settings close a path, or let no command leave the sandbox."""
    for layer in layers:
        is_strict = at(layer.values, "sandbox", "allowUnsandboxedCommands") is False
        has_paths = not _filesystem(layer).keys().isdisjoint(("deny", "denyRead", "denyWrite"))
        denies_reads = any(rule.startswith("Read(") for rule in texts(at(layer.values, "permissions", "deny")))
        if layer.scope == MANAGED and (is_strict or has_paths or denies_reads):
            return True
    return False


def _filesystem(layer: Layer) -> dict[str, Any]:
    return table(at(layer.values, "sandbox", "filesystem"))


def _named(entry: object) -> list[str]:
    """Read an entry that is a path, or an object with one."""
    return texts([entry, table(entry).get("path")])


def _paths(layer: Layer, key: str, origin: Origin) -> list[str]:
    entries = listed(_filesystem(layer).get(key))
    return [_absolute(path, layer, origin) for entry in entries for path in _named(entry)]


def _permissions(layer: Layer, tool: str, origin: Origin) -> tuple[list[str], list[str]]:
    """List the paths that a file denies to a tool, and their exceptions. In the sandbox a bare name has no depth."""
    denied: list[str] = []
    exceptions: list[str] = []
    for rule in texts(at(layer.values, "permissions", "deny")):
        match = re.fullmatch(rf"{tool}\((!?)(.+)\)", rule)
        if match is None:
            continue
        pattern = match[2]
        if pattern.startswith("/") and not pattern.startswith("//"):
            pattern = f".{pattern}"
        elif layer.scope == USER and not pattern.startswith(("/", "~/")):
            pattern = f"{origin.start}/{pattern}"
        (exceptions if match[1] else denied).append(_absolute(pattern, layer, origin))
    return denied, exceptions


def _absolute(path: str, layer: Layer, origin: Origin) -> str:
    if path == "~" or path.startswith("~/"):
        path = origin.home + path[1:]
    joined = posixpath.join(layer.base, path).removesuffix("/**")
    return posixpath.normpath("/" + joined.lstrip("/"))
