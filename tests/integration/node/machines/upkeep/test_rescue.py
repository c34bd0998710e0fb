"""``init --purge`` leaves what exists nowhere else outside the home, where plain git can use it."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.base.errors import OurFault
from node.base.git.bare import make_bare, set_work_tree
from node.base.home.paths import find_home
from node.machines.upkeep import rescue
from node.machines.upkeep.purge import only_copies, purge_home
from node.undo.loss import Loss
from node.undo.save import set_aside
from tests.fakes.trees import git, make_repository, write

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

    places: list[Path] = []
    assert purge_home(home, places.append) == []
    [place] = places
    assert (place.parent, place.stat().st_mode & 0o777, (tmp_path / "home").exists()) == (tmp_path, 0o700, False)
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


def test_the_home_stays_if_its_work_cannot_be_moved(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    def fail(*_: object) -> None:
        raise PermissionError(13, "Permission denied")

    write(tmp_path / "home", {"mesh.db": "", f"tasks/{TASK}/tree/a": "work\n"})
    monkeypatch.setattr(rescue.shutil, "move", fail)
    with pytest.raises(OurFault, match="so the home stays"):
        purge_home(find_home(str(tmp_path / "home"), {}))
    assert (tmp_path / f"home/tasks/{TASK}/tree/a").exists()
