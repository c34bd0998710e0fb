"""Which rooms a test file checks. Paths are relative to the repository."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).parents[3]
PACKAGES = frozenset({"mesh", "hive", "query"})
"""Each of these is one room. ``node`` has a room for each of its folders."""
ROOMS = PACKAGES | {"docs"} | {path.parent.name for path in ROOT.glob("node/*/__init__.py")}
FOLDER_ROOMS = {
    "browser": {"web"},
    "fuzz": {"base", "mesh"},
    "lan": {"machines", "mesh"},
    "manual": {"docs"},
    "released": {"base", "migrations"},
    "sim": {"hive", "mesh"},
}
"""The folders of ``tests/`` that do not mirror the source."""


def rooms_of(test_file: str) -> set[str]:
    """Return the rooms that a path names. Imports would not tell: most tests of whole nodes import every module."""
    folder = test_file.split("/")[1]
    return ROOMS.intersection(re.split(r"[/_.]", test_file)) | FOLDER_ROOMS.get(folder, set())


def mirrors_of(source: str) -> tuple[str, ...]:
    """Return the folders of unit and integration tests for the room in which a file or folder of the source lies."""
    parts = Path(source).parts[:2]
    if not parts or parts[0] in PACKAGES or parts[-1] not in ROOMS:
        parts = parts[:1]
    return tuple("/".join(("tests", kind, *parts)) for kind in ("unit", "integration"))
