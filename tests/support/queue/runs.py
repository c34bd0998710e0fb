"""The folders of ``tests/`` that each run includes."""

from __future__ import annotations

from collections.abc import Iterable

from tests.support.queue.rooms import ROOT

RUNS = {
    "soak": ("soak",),
    "full": ("manual", "sim", "released", "lan", "browser", "process", "fuzz", "integration", "features"),
    "quick": ("smoke", "house", "unit"),
}
"""The folders that each run adds to the runs below it, the slowest first.

Workers take them in this order, so that no worker is left alone with a long file at the end.
"""
FOLDERS = [folder for folders in RUNS.values() for folder in folders]


def file_of(test: str) -> str:
    return test.partition("::")[0]


def folder_of(test: str) -> str:
    """Return the folder of ``tests/`` that a file or a test's id lies in."""
    return test.removeprefix("tests/").partition("/")[0]


def list_files(folders: Iterable[str]) -> list[str]:
    """List the test files of some folders of ``tests/``, relative to the repository."""
    paths = [path for folder in folders for path in sorted(ROOT.glob(f"tests/{folder}/**/test_*.py"))]
    return [path.relative_to(ROOT).as_posix() for path in paths]
