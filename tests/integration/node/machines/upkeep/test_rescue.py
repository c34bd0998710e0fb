"""What exists nowhere else is saved outside the home, where plain git can use it."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from node.base.git.bare import make_bare, set_work_tree
from node.base.home.paths import find_home
from node.machines.upkeep import rescue
from node.machines.upkeep.purge import only_copies, purge_home
from node.undo.loss import Loss
from node.undo.save import set_aside
from tests.support.fakes.trees import git, make_repository, write

TASK = "a" * 16


def test_trees_and_set_aside_work_are_usable_after_a_purge(tmp_path: Path):
    home, shop = find_home(str(tmp_path / "home"), {}), make_repository(tmp_path / "shop", {"a": "one\n"})
    mirror, folder = home.repos_dir / ("o" * 26) / "x.git", home.tasks_dir / TASK
    write(
        tmp_path / "home",
        {
            "mesh.db": "",
            f"tasks/{'b' * 16}/log/0": "",
            f"tasks/{TASK}/tree/.git": f"gitdir: {folder}/repo\n",
            f"tasks/{TASK}/tree/new": "new\n",
            f"tasks/{TASK}/home/.claude/plans/a.md": "plan\n",
            f"tasks/{TASK}/home/.claude/.credentials.json": "login\n",
        },
    )
    git(tmp_path, "clone", "-q", "--bare", str(shop), str(mirror))
    make_bare(folder / "repo", sha256=False, alternates=[mirror / "objects"])
    set_work_tree(folder / "repo", None, sha256=False)
    git(folder / "tree", "checkout", "-q", git(shop, "rev-parse", "HEAD"))
    write(shop, {"notes": "mine\n"})
    git(shop, "branch", "lost", commit := git(shop, "commit-tree", "HEAD^{tree}", "-p", "HEAD", "-m", "lost"))
    copy = set_aside(
        home.undo_dir,
        Loss([str(shop / "notes")], work_tree=str(shop), refs=["refs/heads/lost"]),
        what="a test",
        by="you",
    )
    assert copy is not None
    assert [one.name for one in only_copies(home)] == [f"task-{TASK}", f"undo-{copy.id}"]

    (place := tmp_path / "saved").mkdir()
    for one in only_copies(home):
        rescue.rescue_one(home, one, place / one.name)
    assert purge_home(home) == []
    assert not (tmp_path / "home").exists()
    assert [git(place / f"task-{TASK}/tree", *words) for words in (["status", "-s"], ["show", "HEAD:a"])] == [
        "?? new",
        "one",
    ]
    assert [one.name for one in (place / f"task-{TASK}/home/.claude").rglob("*.*")] == ["a.md"]
    assert (place / f"undo-{copy.id}/files/notes").read_text() == "mine\n"
    git(shop, "branch", "-D", "lost")
    git(shop, "gc", "-q", "--prune=now")
    git(shop, "fetch", "-q", str(next(place.glob("*/*.bundle"))), "refs/*:refs/rescued/*")
    assert git(shop, "rev-parse", "refs/rescued/heads/lost") == commit


@pytest.mark.parametrize("has_hard_links", [True, False])
def test_a_file_that_becomes_a_link_while_it_is_saved_is_not_followed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_hard_links: bool
):
    def swap_and_link(source: Path, target: Path, *, follow_symlinks: bool) -> None:
        source.unlink()
        source.symlink_to(tmp_path / "secret")
        if not has_hard_links:
            raise OSError(errno.EXDEV, "another file system")
        # Some versions of Python follow no link on Linux, even when they are told to.
        link(source.resolve() if follow_symlinks else source, target, follow_symlinks=False)

    write(tmp_path, {"secret": "key", "tree/notes": "work"})
    link = os.link
    monkeypatch.setattr(os, "link", swap_and_link)
    rescue.link_tree(tmp_path / "tree", tmp_path / "saved")
    assert (tmp_path / "saved/notes").is_symlink()
