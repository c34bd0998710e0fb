"""The project and files of sessions and tasks."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.base.errors import Usage
from node.learning.prompts.work import session_work, task_work


@pytest.mark.parametrize(
    ("folder", "prompt", "files"),
    [
        ("", "fix the tests, e.g. in 1.2 and/or /etc/a.conf, ../b.py " + "x" * 5000, ()),
        (
            "",
            "see `./tests/a.py::test_b`, Makefile and tests/. Add new.go.",
            ("tests/a.py", "Makefile", "tests", "new.go"),
        ),
        ("tests", "fix a.py:12 and the Makefile", ("tests/a.py", "Makefile")),
        ("tests", "tidy up", ("tests",)),
    ],
    ids=["none", "named", "relative", "folder"],
)
def test_the_files_of_a_task(tmp_path: Path, folder: str, prompt: str, files: tuple[str, ...]) -> None:
    (tmp_path / "tests").mkdir()
    for name in ("tests/a.py", "Makefile"):
        (tmp_path / name).touch()
    assert task_work("shop", str(tmp_path), folder, prompt).files == files


def test_typed_files_are_inside_the_project(tmp_path: Path) -> None:
    assert session_work(str(tmp_path), "", ["./a/", f"{tmp_path}/b"]).files == ("a", "b")
    assert session_work(str(tmp_path), "", ["a", "."]).files == ()
    with pytest.raises(Usage, match="not inside"):
        session_work(str(tmp_path), "blog", ["../a"])
