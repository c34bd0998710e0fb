"""A permission under a project's name is for one repository, and a restriction holds under all of its names."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.base.projects.clones import note_clones, restricted_names
from node.base.projects.git_programs import git_programs
from node.base.projects.identity import is_same, quick_identity
from node.base.projects.owners import FILE_NAME, assign, change_names, holds_in, is_for_another, read_names, subject_of
from node.base.projects.stored_by_name import CARRY, LessonsOfRepository, is_stored_for
from node.base.projects.work_tree import WorkTree

OURS, THEIRS = "r" + "1" * 12, "r" + "2" * 12


@pytest.fixture
def gate(tmp_path: Path) -> str:
    (tmp_path / "gate").mkdir()
    return str(tmp_path / "gate")


def clone(top: Path, origin: str) -> WorkTree:
    (top / ".git").mkdir(parents=True)
    (top / ".git/config").write_text(f'[remote "origin"]\nurl = https://example.invalid/{origin}\n')
    return WorkTree(str(top))


def test_a_permission_does_not_pass_to_a_namesake(tmp_path: Path, gate: str):
    ours, theirs = clone(tmp_path / "a/shop", "ana"), clone(tmp_path / "b/shop", "ben")
    plain = WorkTree(str(tmp_path / "shop"))
    assert [holds_in(gate, "shop", "push", tree) for tree in (ours, theirs, plain, ours)] == [True, False, False, True]
    assert not holds_in(gate, "shop", "publish", theirs), "among two, a person must choose"


def test_an_allow_line_is_not_for_the_task_of_a_namesake(gate: str):
    rule = {"id": "rule 1", "action": "allow", "project": "shop", "tool": "Bash"}
    assign(gate, "shop", [subject_of(rule)], "/shop", OURS)
    assert [is_for_another(read_names(gate), rule, one) for one in (OURS, THEIRS)] == [False, True]
    assert is_for_another(None, rule, OURS), "the file is damaged"


def test_a_damaged_file_permits_nothing_and_is_not_replaced_unasked(tmp_path: Path, gate: str):
    Path(gate, FILE_NAME).write_text("{")
    assert not holds_in(gate, "shop", "push", clone(tmp_path / "shop", "ana"))
    assert not is_stored_for(gate, "shop", CARRY, OURS)
    with pytest.raises(OSError, match="damaged"):
        change_names(gate, lambda names: None)
    assert Path(gate, FILE_NAME).read_text() == "{"


def test_private_files_and_lessons_do_not_go_to_a_namesake(gate: str):
    assert [is_stored_for(gate, "shop", CARRY, one) for one in (OURS, THEIRS)] == [True, False]
    note_clones(gate, [(OURS, "bank"), (THEIRS, "bank")])
    assert not is_stored_for(gate, "bank", CARRY, OURS), "among two, a person must choose"
    lessons = LessonsOfRepository(gate, "shop", OURS)
    assert [lessons.includes("shop", [one]) for one in (OURS, THEIRS)] == [True, False]
    assert not lessons.includes("other", [])


def test_common_first_files_prove_nothing():
    assert is_same(f"{OURS} p1", f"{OURS} p2")
    assert not is_same("p1 t1 m1", "p2 t1 m1")


def test_a_restriction_holds_in_a_clone_with_another_name(tmp_path: Path, gate: str):
    note_clones(gate, [(quick_identity(clone(tmp_path / "shop", "ana")), "shop")])
    assert restricted_names(gate, clone(tmp_path / "copy", "ana")) == ("copy", "shop")


def test_a_folder_that_only_points_at_a_repository_is_not_its_work_tree(tmp_path: Path):
    own = clone(tmp_path.resolve() / "shop", "ana")
    linked = Path(own.git_dir, "worktrees/one")
    linked.mkdir(parents=True)
    (linked / "commondir").write_text("../..")
    (linked / "gitdir").write_text(f"{own.top}-linked/.git")
    for name, git_dir, is_registered in (
        ("linked", linked, True),
        ("copy", linked, False),
        ("other", own.git_dir, False),
    ):
        top = Path(f"{own.top}-{name}")
        top.mkdir()
        (top / ".git").write_text(f"gitdir: {git_dir}")
        assert WorkTree(str(top)).is_registered() is is_registered


def test_a_hook_starts_no_git_that_a_work_tree_may_have_brought(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    folders = [tmp_path.resolve() / name for name in ("own", "shop/bin", "node_modules/.bin")]
    for folder in folders:
        folder.mkdir(parents=True)
        (folder / "git").touch(0o700)
    monkeypatch.setenv("PATH", ":".join(map(str, folders)))
    found = git_programs(str(tmp_path.resolve() / "shop"), [])
    assert [str(folder / "git") in found for folder in folders] == [True, False, False]
