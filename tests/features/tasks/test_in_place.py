"""Unchanged ignored files stay in the worker's tree between runs, and nobody can tell but by the time saved."""

from __future__ import annotations

import os
import time
from pathlib import Path

import pytest

from node.tasks.requester.files import extra_store
from tests.features.tasks.test_whole_folder import Person, machines, person
from tests.process.nodes import until
from tests.support.fakes.trees import write

__all__ = ["machines", "person"]
DATA = {"data/a": "walrus-a", "data/deep/b": "walrus-b", "src/a.o": "walrus-o"}


@pytest.fixture
def top(person: Person, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A project whose ignored files are older than its sources, after its first run."""
    monkeypatch.setattr(extra_store, "SETTLED_NS", 0)
    name = request.node.name[5:35].replace("_", "-")
    top = person.project(name, {"src/a.c": "1", "src/b.c": "1", f"{name}.txt": ""}, "data *.o out")
    write(top, DATA)
    for path in DATA:
        os.utime(top / path, (time.time() - 60,) * 2)
    person.sh(top)
    return top


def kept_tree(person: Person, top: Path) -> Path:
    """Wait until a project's workspace is put back, and return its tree."""
    return until("it is kept", lambda: list(person.mini.home.glob(f"repos/*/*.ws/tree/{top.name}.txt")))[0].parent


def saved(person: Person) -> dict[Path, str]:
    """Return the files that the worker has set aside, with their contents."""
    return {path: path.read_text() for path in person.mini.home.glob("undo/*/files/**/*") if path.is_file()}


def test_modes_follow_those_at_home(person: Person, top: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(os, "umask", lambda _: 0o022)  # As the command reads it.
    script = "ls -ld data data/a | cut -c 1-10"
    for folder_mode, file_mode, shown in (
        (0o700, 0o600, "drwx------ -rw-------"),
        (0o755, 0o644, "drwxr-xr-x -rw-r--r--"),
    ):
        (top / "data").chmod(folder_mode)
        (top / "data/a").chmod(file_mode)
        assert person.sh(top, script).out.split() == shown.split()


def test_without_its_record_a_workspace_is_not_used(person: Person, top: Path):
    (kept_tree(person, top).parent / "in-place").unlink()
    assert person.files(top, "--no-ignored") == set()


def test_a_file_that_was_changed_between_runs_is_saved_and_reset(person: Person, top: Path):
    (kept_tree(person, top) / "data/deep/b").write_text("by hand")
    ran = person.sh(top, "cat data/deep/b")
    assert (ran.out, "changed between runs are reset: data/deep/b" in ran.err) == ("walrus-b", True)
    assert "by hand" in saved(person).values()


def test_the_sent_files_leave_before_a_run_without_them_and_are_never_saved_as_output(person: Person, top: Path):
    earlier = saved(person)
    person.sh(top, "echo made > data/c")
    assert person.files(top, "--no-ignored", "--fresh") == set()
    assert [text for path, text in saved(person).items() if path not in earlier] == ["made\n"]
