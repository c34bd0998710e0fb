"""A file for each call that has a snapshot and has not ended, by which later hooks and the node find its records."""

from __future__ import annotations

import os

from node.base.storage.checksummed import digest
from node.base.system.fast_json import dumps
from node.hooks.protocol import OPEN_CALLS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

OPEN_MAX = 64
"""Calls whose end is awaited; for a further one, the oldest stays without a snapshot after it."""


def _keys(report: Mapping[str, Any]) -> list[str]:
    given = report["tool_input"]
    subject = given.get("command") or given.get("file_path") or given
    parts = (report["session"], report["subagent"], dumps([report["tool"], subject]), report["call_id"])
    return [digest(part)[:12] for part in parts]


def _listed(store: str) -> dict[str, list[str]]:
    """Return the keys of each marker by its path, oldest first."""
    try:
        names = sorted(os.listdir(f"{store}/{OPEN_CALLS}"))
    except OSError:
        return {}
    return {f"{store}/{OPEN_CALLS}/{name}": name.split("-")[2:] for name in names if name[0] != "."}


def new_marker(store: str, report: Mapping[str, Any], name: str) -> str:
    """Return the path for the marker of a call with the name ``TIME-ID``, and make room for it."""
    for path in list(_listed(store))[: 1 - OPEN_MAX]:
        drop_marker(path)
    return "-".join([f"{store}/{OPEN_CALLS}/{name}", *_keys(report)])


def call_name(marker: str) -> str:
    """Return ``TIME-ID`` of a marker's call."""
    return "-".join(os.path.basename(marker).split("-")[:2])


def find_marker(store: str, report: Mapping[str, Any]) -> str:
    """Find the marker of a report's call by its id, or by its input, since a prompt has no id; else nothing."""
    keys, compared = _keys(report), slice(0, 4, 3) if report["call_id"] else slice(0, 3)
    return next((path for path, own in reversed(_listed(store).items()) if own[compared] == keys[compared]), "")


def drop_markers(store: str, report: Mapping[str, Any], *, with_subagents: bool) -> None:
    """Stop waiting for the calls of a turn that is over: they were refused or interrupted."""
    keys = _keys(report)[: 1 if with_subagents else 2]
    for path, own in _listed(store).items():
        if own[: len(keys)] == keys:
            drop_marker(path)


def drop_marker(path: str) -> None:
    """Delete a marker, which another hook may have deleted."""
    try:
        os.unlink(path)
    except OSError:
        return
