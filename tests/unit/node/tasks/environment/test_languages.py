"""The programs that a project could use, so that a new one on the worker discards only such builds."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.tasks.environment.languages import usable_programs
from tests.support.fakes.trees import write


@pytest.mark.parametrize(
    ("files", "usable"),
    [
        ({"a.c": ""}, set()),
        ({"a/b/package.json": "{}"}, {"pnpm"}),
        ({"Makefile": "a:\n\tnpx b"}, {"pnpm"}),
        ({"Makefile": "a:\n\tjava b"}, {"JAVA_HOME"}),
    ],
)
def test_a_program_counts_by_the_files_and_the_scripts(tmp_path: Path, files: dict[str, str], usable: set[str]):
    write(tmp_path, files)
    assert usable_programs(tmp_path, files) & {"pnpm", "JAVA_HOME"} == usable
