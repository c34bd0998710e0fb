"""Unchanged ignored files stay in the worker's tree between runs, and nobody can tell but by the time saved."""

from __future__ import annotations

import os
import re
import shutil
import time
from pathlib import Path

import pytest

from node.tasks.requester import extra_store
from tests.fakes.trees import write
from tests.features.tasks.test_whole_folder import Person, machines, person
from tests.process.nodes import git, until

__all__ = ["machines", "person"]
DATA = {"data/a": "walrus-a", "data/deep/b": "walrus-b", "src/a.o": "walrus-o"}
STATES = "python3 -c \"import os; print([os.stat(p).st_ctime_ns for p in ('data/a', 'data/deep/b', 'src/a.o')])\""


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


def commits(person: Person) -> set[Path]:
    return set(person.laptop.home.glob("repos/*/*.with.git/refs/trees/*"))


def saved(person: Person) -> set[str]:
    """Return the contents of the files that the worker has set aside."""
    return {path.read_text() for path in person.mini.home.glob("undo/*/files/**/*") if path.is_file()}


def test_an_edit_neither_moves_them_nor_makes_a_new_commit(person: Person, top: Path):
    states, before = person.sh(top, STATES).out, commits(person)
    for edit in ({"src/a.c": "2"}, {"src/new.c": "1"}, {"src/a.c": "3"}):
        write(top, edit)
        assert person.sh(top, STATES).out == states
    assert commits(person) == before
    for options in ((), ("--fresh",)):
        assert person.sh(top, "ls -t src/*.c src/a.o", *options).out.split()[:2] == ["src/a.c", "src/new.c"]
    states = person.sh(top, STATES).out
    git(person.laptop, top, "rm", "-qf", "src/a.c")
    assert person.sh(top, f"{STATES}; cat src/a.o").out == f"{states}walrus-o", "it is no output of the deleted source"


def test_they_leave_before_a_run_without_them_and_are_never_output(person: Person, top: Path):
    assert (
        "left on mini: data/c (5B), out/ (5B), until" in person.sh(top, "mkdir out; echo made | tee out/c >data/c").err
    )
    task = person.laptop.ask("task", "list")[0]["task"]
    fetched = person.laptop.ask("apply", task, "--artifact", ".", cwd=top)
    assert [file["path"] for file in fetched["files"]] == ["data/c", "out/c"]
    (top / "data/c").unlink()
    shutil.rmtree(top / "out")
    assert (kept_tree(person, top) / "data/a").exists()
    assert person.files(top, "--no-ignored") == {"data/c", "out/c"}
    assert person.files(top) == {*DATA, "data/c", "out/c"}
    person.sh(top, "true", "--fresh")
    assert "made\n" in saved(person)
    person.sh(top, "kill -9 $$", code=None)
    assert saved(person).isdisjoint(DATA.values())


def test_a_change_by_a_run_stays_and_one_between_runs_is_saved_and_reset(person: Person, top: Path):
    person.sh(top, "printf run >data/a")
    (kept_tree(person, top) / "data/deep/b").write_text("walrus-B")
    (kept_tree(person, top) / "src/a.o").unlink()
    ran = person.sh(top, "cat data/a data/deep/b src/a.o")
    assert ran.out == "run" + "walrus-b" + "walrus-o"
    assert "changed between runs are reset: data/deep/b (saved there" in ran.err
    write(top, {"data/a": "home"})
    (top / "data/deep/b").unlink()
    (top / "data/deep").rmdir()
    assert (person.sh(top, "cat data/*").out, person.files(top)) == ("home", {"data/a", "src/a.o"})
    assert {"run", "walrus-B"} <= saved(person)

    person.sh(top, "printf again >data/a")
    write(top, {"data/a": "later"})
    copy = re.findall(r"hivemesh undo (\w+)", person.sh(top).err)[0]
    restored = kept_tree(person, top) / "data/a"
    person.mini.run("undo", copy, "--yes")
    assert (restored.read_text(), person.sh(top, "cat data/a").out) == ("again", "later")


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
    assert "by hand" in saved(person)
