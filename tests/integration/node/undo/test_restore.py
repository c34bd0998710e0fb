"""What is set aside before real commands destroy it comes back exactly."""

from __future__ import annotations

import os
import random
import shutil
from pathlib import Path

import pytest

from mesh.base.errors import OurFault, Refused
from node.hooks.gate.call import Call
from node.hooks.undo.calls import discards_of
from node.hooks.undo.revisions import completed
from node.undo.loss import EDITED, IGNORED, UNTRACKED, Loss
from node.undo.restore import restore
from node.undo.save import set_aside
from node.undo.store import Copy, list_copies
from tests.support.fakes.destroyed import make_busy_tree, picture, shell

PRUNE = "git reflog expire --expire-unreachable=now refs/heads/main HEAD; git gc -q --prune=now"


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    return make_busy_tree(tmp_path.resolve() / "shop")


@pytest.fixture
def store(tmp_path: Path) -> str:
    return str(tmp_path / "undo")


def saved(store: str, loss: Loss, *, link: bool = False) -> Copy:
    copy = set_aside(store, loss, what="a test", by="pytest", link=link)
    assert copy is not None
    return copy


@pytest.mark.parametrize(
    ("command", "paths", "more"),
    [
        ("git reset -q --hard", [""], {"kinds": [EDITED], "staged": True}),
        ("git checkout -q .", [""], {"kinds": [EDITED]}),
        ("git restore --staged src/both.c", ["src/both.c"], {"kinds": [], "staged": True}),
        ("git rm -qrf src", ["src"], {"kinds": [EDITED], "staged": True}),
        ("git reset -q", [], {"staged": True}),
        ("git clean -qfdx", [""], {"kinds": [UNTRACKED, IGNORED]}),
        ("git stash drop -q stash@{1}", [], {"refs": ["stash@{1}"]}),
        ("git stash clear", [], {"refs": ["refs/stash"]}),
        ("rm -rf src docs", ["src", "docs"], {}),
        ("echo KEY= > .env", [".env"], {}),
        ("rm -rf docs; ln -s src docs", ["docs"], {}),
        ("rm .env; mkdir .env; echo x > .env/y", [".env"], {}),
    ],
)
def test_destroyed_work_comes_back_after_git_has_pruned_it(
    tree: Path, store: str, command: str, paths: list[str], more: dict
) -> None:
    before = picture(tree)
    copy = saved(store, Loss([f"{tree}/{name}" for name in paths], work_tree=str(tree), **more))
    assert picture(tree) == before
    shell(tree, f"{command}; {PRUNE}")
    assert picture(tree) != before

    assert restore(store, copy).problems == []
    assert picture(tree) == before
    assert restore(store, copy)[:3] == (None, [], [])
    assert picture(tree) == before


@pytest.mark.parametrize("link", [False, True])
def test_a_deleted_repository_comes_back_whole(tree: Path, store: str, link: bool) -> None:
    shell(tree, "git init -q local/clone; cd local/clone; echo x > x; git add x; git commit -qm unpushed")
    before, inner = picture(tree), picture(tree / "local/clone")
    copy = saved(store, Loss([str(tree.parent / "shop")]), link=link)
    shutil.rmtree(tree)

    assert restore(store, copy).problems == []
    assert (picture(tree), picture(tree / "local/clone")) == (before, inner)
    assert {".git/", "local/clone/.git/", ".env"} <= set(copy.files)


@pytest.mark.parametrize(
    "removal",
    ["git worktree remove --force ../fix", "rm -rf ../fix", "git worktree remove --force ../fix; git branch -qD fix"],
)
def test_a_linked_work_tree_comes_back_with_its_index(tree: Path, store: str, removal: str) -> None:
    fix = tree.parent / "fix"
    shell(
        tree,
        "git worktree add -q ../fix; cd ../fix; echo a > a; git add a; git commit -qm a; echo b >> a; git add a; "
        "echo c >> a; echo K > .env",
    )
    before = picture(fix)
    copy = saved(store, Loss([str(fix)]))
    shell(tree, f"{removal}; {PRUNE}")

    assert restore(store, copy).problems == []
    assert picture(fix) == before
    assert (copy.project, copy.files) == ("shop", (".env", "a"))


def test_a_linked_work_tree_comes_back_together_with_its_repository(tree: Path, store: str) -> None:
    fix = tree / "local/fix"
    shell(
        tree,
        "git worktree add -q local/fix; cd local/fix; echo a > a; git add a; git commit -qm a; echo b >> a; "
        "git add a; echo c >> a",
    )
    before = picture(tree), picture(fix)
    copy = saved(store, Loss([str(tree)]))
    shutil.rmtree(tree)

    assert restore(store, copy).problems == []
    assert (picture(tree), picture(fix)) == before


def test_the_commits_of_a_detached_work_tree_are_only_copies(tree: Path, store: str) -> None:
    fix = tree.parent / "fix"
    shell(tree, "git worktree add -q --detach ../fix; cd ../fix; echo a > a; git add a; git commit -qm a")
    before = picture(fix)
    copy = saved(store, Loss([str(fix)]))
    shell(tree, f"git worktree remove ../fix; {PRUNE}")

    assert restore(store, copy).problems == []
    assert picture(fix) == before


def test_a_deleted_branch_does_not_replace_a_new_one_of_its_name(tree: Path, store: str) -> None:
    lost = shell(tree, "git branch idea $(git commit-tree -p HEAD -m idea HEAD^{tree}); git rev-parse idea")
    copy = saved(store, Loss(work_tree=str(tree), refs=["refs/heads/idea"]))
    shell(tree, f"git branch -qD idea; {PRUNE}; git branch idea")

    assert restore(store, copy).notes == [
        f"refs/heads/idea exists again, so the saved one is refs/heads/idea-{copy.id}"
    ]
    assert shell(tree, f"git rev-parse idea-{copy.id}^{{commit}}") == lost
    assert shell(tree, "git rev-parse idea") == shell(tree, "git rev-parse HEAD")


def test_branches_that_one_line_deletes_do_not_vouch_for_each_other(tree: Path, store: str) -> None:
    shell(tree, "git branch idea $(git commit-tree -p HEAD -m idea HEAD^{tree}); git branch backup idea")
    before = picture(tree)
    copy = set_aside(
        store,
        [Loss(work_tree=str(tree), refs=[f"refs/heads/{name}"]) for name in ("idea", "backup")],
        what="both",
        by="pytest",
    )
    shell(tree, f"git branch -qD idea; git branch -qD backup; {PRUNE}")

    assert copy is not None
    assert restore(store, copy).problems == []
    assert picture(tree) == before


def test_a_conflict_comes_back_with_its_stages(tmp_path: Path, store: str) -> None:
    tree = tmp_path.resolve() / "merge"
    tree.mkdir()
    shell(
        tree,
        "git init -q -b main; echo 0 > f; git add f; git commit -qm 0; git switch -qc b; echo 1 > f; git commit -qam 1",
    )
    shell(tree, "git switch -q main; echo 2 > f; git commit -qam 2; git merge -q b || echo half resolved >> f")
    before = picture(tree)
    copy = saved(store, Loss([str(tree)], [EDITED], staged=True))
    shell(tree, "git reset -q --hard")

    restore(store, copy)
    assert picture(tree) == before


def test_what_would_be_overwritten_is_set_aside_first(tree: Path, store: str) -> None:
    copy = saved(store, Loss([str(tree)], [EDITED], staged=True))
    shell(
        tree,
        "git reset -q --hard; echo newer > src/both.c; git add src/both.c; echo newest > src/both.c; "
        "echo kept > src/deleted.c",
    )

    replaced = restore(store, copy).replaced
    assert replaced is not None
    assert (replaced.what, replaced.files) == (f"hivemesh undo {copy.id}", ("src/both.c", "src/deleted.c"))
    assert not (tree / "src/deleted.c").exists()
    restore(store, replaced)
    assert shell(tree, "git show :src/both.c; cat src/both.c src/deleted.c") == "newer\nnewest\nkept\n"


@pytest.mark.parametrize("days", [2, 15])
def test_the_copy_that_is_put_back_does_not_make_room_for_what_it_overwrites(
    tree: Path, store: str, days: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    copy = saved(store, Loss([f"{tree}/.env"]))
    os.rename(copy.folder, copy.folder.replace(str(copy.at_ms), str(copy.at_ms - days * 86_400_000)))
    monkeypatch.setattr("node.undo.store.COPIES_MAX", 1)
    (tree / ".env").write_text("new")

    assert restore(store, list_copies(store)[0]).replaced is not None
    assert (tree / ".env").read_text() == "KEY=1\n"


def test_nothing_is_written_through_a_link_that_replaced_the_tree(tree: Path, store: str, tmp_path: Path) -> None:
    copy = saved(store, Loss([f"{tree}/.env"]))
    shutil.rmtree(tree)
    (tmp_path / "other").mkdir()
    tree.symlink_to("other")

    with pytest.raises(Refused, match="leads elsewhere through a link"):
        restore(store, copy)
    assert list((tmp_path / "other").iterdir()) == []


@pytest.mark.parametrize("name", ["manifest.json", "files/.env"])
def test_a_damaged_copy_changes_nothing_and_names_its_files(tree: Path, store: str, name: str) -> None:
    copy = saved(store, Loss([f"{tree}/.env"]))
    Path(copy.folder, name).unlink()
    (tree / ".env").write_text("new")

    with pytest.raises(OurFault) as raised:
        restore(store, copy)
    assert raised.value.hint == f"its files are in {copy.folder}/files"
    assert (tree / ".env").read_text() == "new"


@pytest.mark.parametrize("seed", [1, 21, 22])
def test_random_work_survives_a_reset_and_a_clean(tmp_path: Path, store: str, seed: int) -> None:
    dice, tree = random.Random(seed), tmp_path.resolve() / "r"
    tree.mkdir()
    names = ["a", "b", "d", "d/a", "d/e", "d/e/f", "'x y'", "店铺", "'*'"]
    acts = [
        "echo {n} > {p}",
        "echo {n} >> {p}",
        "rm -rf {p}",
        "mkdir -p {p}",
        "chmod +x {p}",
        "ln -s nowhere/{n} {p}",
        "git add -A",
        "git add {p}",
        "git rm -r --cached {p}",
    ]
    for ending in ("git add -A; git commit -qm c --allow-empty", "true"):
        steps = [dice.choice(acts).format(n=dice.randrange(10), p=dice.choice(names)) + " || true" for _ in range(40)]
        shell(tree, "; ".join(["git init -q", *steps, ending, "echo 1 > last"]))
    before = picture(tree)
    line = "git reset -q --hard; git clean -qfd; git prune"
    losses = completed(discards_of(Call(str(tree), "Bash", {"command": line})), 600)
    copy = set_aside(store, losses, what="both", by="pytest")
    shell(tree, line)

    assert copy is not None
    assert restore(store, copy).problems == []
    after = picture(tree)
    assert {name: after.get(name) for name in before} == before
    assert all(after[name][1] is None for name in after.keys() - before.keys())  # only folders that the reset made
