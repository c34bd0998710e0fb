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
    "released": {"base"},
    "sim": {"hive", "mesh"},
}
"""The folders of ``tests/`` that do not mirror the source."""


def rooms_of(path: str) -> set[str]:
    """Return the rooms that a path names. Imports would not tell: most tests of whole nodes import every module."""
    top, *rest = path.split("/")
    if top in PACKAGES:
        return {top}
    if top in ("docs", "README.md"):
        return {"docs"}
    if top == "pyproject.toml":
        return set(ROOMS)
    if path.startswith("node/base/git/"):
        return {"base", "tasks"}
    if top == "node":
        # The commands of a room are in a folder of that name below node/cli.
        return ROOMS.intersection(rest[:2]) or {"base"}
    if top == "tests":
        return ROOMS.intersection(re.split(r"[/_.]", path)) | FOLDER_ROOMS.get(rest[0], set())
    return set()


def is_test_file(path: str) -> bool:
    return path.startswith("tests/") and Path(path).match("test_*.py")
