"""Python packages that take their version from git."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.tasks.worker.git_version import has_git_version
from tests.support.fakes.trees import write


@pytest.mark.parametrize(("tool", "is_from_git"), [("setuptools-scm", True), ("setuptools", False)])
def test_any_manifest_of_the_tree_can_name_the_tool(tmp_path: Path, tool: str, is_from_git: bool):
    files = {"pyproject.toml": "", "libs/tax/setup.py": f"setup(setup_requires=['{tool}'])", "notes": "hatch-vcs"}
    write(tmp_path, files)
    sources = "".join(f"100644 blob {'0' * 40}\t{path}\0" for path in files)
    assert has_git_version(tmp_path, sources.encode()) == is_from_git
