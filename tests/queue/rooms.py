"""Which rooms a source file belongs to, and which rooms a test file checks. Paths are relative to the repository."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
PACKAGES = frozenset({"mesh", "hive", "query"})
"""Each of these is one room. ``node`` has a room for each of its folders."""
ROOMS = PACKAGES | {"docs"} | {path.parent.name for path in ROOT.glob("node/*/__init__.py")}
FOLDER_ROOMS = {
    "browser": {"web"},
    "contract": {"base"},
    "fuzz": {"base", "mesh"},
    "homes": {"sessions"},
    "lan": {"machines", "mesh"},
    "manual": {"docs"},
    "released": {"base", "migrations"},
    "sim": {"hive", "mesh"},
}
"""The folders of ``tests/`` that do not mirror the source."""
ALSO_TESTED_BY = {
    "hive/shell/": {"hooks"},
    "node/base/agents/": {"sessions"},
    "node/base/git/": {"tasks"},
    "node/base/projects/": {"hooks"},
    "node/undo/": {"hooks"},
    "node/web/page/": {"query"},
}
"""Rooms, or folders of them, with the further rooms whose tests a change to them must run."""
COMMAND_ROOMS = {
    **dict.fromkeys(("run", "delegate", "say", "diff", "apply", "logs", "wait"), "tasks"),
    **dict.fromkeys(("allow", "deny", "rule"), "inbox"),
    **dict.fromkeys(("invite", "join", "doctor", "self"), "machines"),
    **dict.fromkeys(("mail", "claim"), "coordination"),
    **dict.fromkeys(("spend", "stop"), "limits"),
    "dashboard": "web",
    "fleet": "sessions",
    "lesson": "learning",
    "open": "terminals",
    "share": "query",
}
"""The commands that are not named like their room."""


def rooms_of(path: str) -> set[str]:
    """Return the rooms that a path names. Imports would not tell: most tests of whole nodes import every module."""
    further = [rooms for folder, rooms in ALSO_TESTED_BY.items() if path.startswith(folder)]
    return _own_rooms(path).union(*further)


def _own_rooms(path: str) -> set[str]:
    top, *rest = path.split("/")
    if top in PACKAGES:
        return {top}
    if top in ("docs", "README.md"):
        return {"docs"}
    if top == "pyproject.toml":
        return set(ROOMS)
    if path.startswith(("node/cli/commands/", "node/cli/shared/")):
        name = rest[2].removesuffix(".py")
        return ROOMS.intersection({"cli", name, f"{name}s", COMMAND_ROOMS.get(name)})
    if top == "node":
        return ROOMS.intersection(rest[:2]) or {"base"}
    if top == "tests":
        return ROOMS.intersection(re.split(r"[/_.]", path)) | FOLDER_ROOMS.get(rest[0], set())
    return set()


def is_test_file(path: str) -> bool:
    return path.startswith("tests/") and Path(path).match("test_*.py")
