"""What a work tree's removal keeps, and what a look at a checkout neither runs nor shows."""

from __future__ import annotations

import shlex
from pathlib import Path
from types import SimpleNamespace

import pytest

from mesh.base.errors import Refused
from node.base.config.run_settings import RunSettings
from node.base.home.paths import Home
from node.base.projects.work_tree import WorkTree
from node.terminals.checkouts import include, prepare, private_repository, worktrees
from node.terminals.checkouts.exclude import exclude
from node.terminals.checkouts.private_repository import CheckoutGit
from node.terminals.checkouts.session_diff import session_diff
from node.terminals.checkouts.task_tree import TaskTree, find_checkout
from node.terminals.checkouts.uncommitted import COPIED, is_plain_copy
from node.terminals.checkouts.worktrees import Worktrees
from tests.support.fakes.checkouts import User, write
from tests.support.fakes.job_lines import make_context
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.set_aside import undo
from tests.support.fakes.terminals import cause_of


@pytest.fixture
def user(tmp_path: Path) -> User:
    return User(tmp_path.resolve())


@pytest.fixture
def trees(user: User) -> Worktrees:
    home = user.home
    return Worktrees(
        home / "checkouts", home / "repos", user.environ, lambda: home / "trees", RunSettings, str, make_context(home)
    )


async def add_tree(user: User, trees: Worktrees, files: dict[str, str]) -> Path:
    trees.session_in = lambda _: None
    return (await trees.add(user.repository(files=files), "x")).path


async def test_untracked_hidden_and_ignored_files_are_not_lost_with_a_work_tree(user: User, trees: Worktrees):
    path = await add_tree(user, trees, {".gitignore": ".env\n"})
    write(path, {"new.txt": "untracked", ".env": "ignored"})
    assert await cause_of(trees.remove(path, force=False)) == "uncommitted"
    user.git(path, "update-index", "--assume-unchanged", "a.txt")
    write(path, {"a.txt": "hidden"})
    kept = (await trees.remove(path, force=True)).kept
    assert not path.exists()
    store, ref = shlex.split(kept)
    assert user.git(user.home, f"--git-dir={store}", "show", f"{ref}:new.txt", f"{ref}:a.txt") == "untrackedhidden"
    undo(user.home / "undo")
    assert [(path / name).read_text() for name in ("new.txt", ".env")] == ["untracked", "ignored"]


async def test_a_work_tree_stays_while_it_is_foreign_in_use_or_has_what_no_commit_holds(user: User, trees: Worktrees):
    path = await add_tree(user, trees, {})
    git_dir = Path(WorkTree(str(path)).git_dir)
    assert await cause_of(trees.remove(user.home / "shop", force=True)) == "no_worktree"
    for sign, cause in (
        (git_dir / "locked", "locked"),
        (git_dir / "MERGE_AUTOSTASH", "uncommitted"),
        (path / "src/.git", "nested"),
    ):
        sign.write_text("")
        assert await cause_of(trees.check_removal(path, force=True)) == cause
        sign.unlink()
    trees.session_in = lambda _: "a-session"
    assert await cause_of(trees.check_removal(path, force=False)) == "in_use"
    trees.session_in = lambda _: None
    user.git(path, "checkout", "-q", "--detach")
    user.git(path, "commit", "-q", "--allow-empty", "-m", "on no branch")
    assert await cause_of(trees.check_removal(path, force=False)) == "uncommitted"
    user.git(path, "init", "-q", "inner")
    assert await cause_of(trees.check_removal(path, force=True)) == "nested"


async def test_a_sessions_diff_runs_nothing_of_the_repository_and_shows_no_secret(user: User):
    shop = user.repository(files={".gitattributes": "* filter=x\n", "once.cfg": "committed by mistake\n"})
    user.git(shop, "rm", "-q", "--cached", "once.cfg")
    user.make_hostile(shop / ".git")
    write(shop, {".gitignore": "once.cfg\n", "a.txt": f"PGPASSWORD={CANARY} psql\n", "id_rsa": "named like a secret\n"})
    tasks = SimpleNamespace(store=SimpleNamespace(terminals=lambda _: []))
    watcher = SimpleNamespace(state_of=lambda _: SimpleNamespace(cwd=str(shop), started_ms=0))
    parts = await session_diff(Home(*[str(user.home)] * 3, one_folder=True), tasks, watcher, "claude", "s")
    diff = "".join(part.text for part in parts if part.kind == "text")
    assert "psql" in diff
    assert [text for text in (CANARY, "by mistake", "named like") if text in diff] == []
    assert not user.canary.exists()


def test_a_sandboxs_tree_cannot_name_another_repository(user: User):
    write(user.home, {"tasks/t/tree/.git/HEAD": "ref: refs/heads/main\n", "tasks/t/repo/HEAD": ""})
    assert find_checkout(f"{user.home}/tasks", f"{user.home}/tasks/t/tree").git_dir == f"{user.home}/tasks/t/repo"


async def test_the_settings_of_a_sandboxs_repository_hide_no_work(user: User):
    tree = user.repository("tree")
    write(user.home, {"outside": "new.txt\n", "tree/new.txt": "work"})
    user.git(tree, "init", "-q", "--separate-git-dir", str(user.home / "repo"))
    user.git(tree, "config", "core.excludesFile", str(user.home / "outside"))
    git = CheckoutGit(user.home / "private", user.environ, 60)
    async with git.open_private(TaskTree(str(tree))) as private:
        assert await private.paths("ls-files", "-z", "--others", "--exclude-standard") == [b"new.txt"]


async def test_only_ignored_plain_files_are_included_and_no_commit_takes_them(
    user: User, trees: Worktrees, monkeypatch
):
    shop = user.repository(files={".worktreeinclude": "*.cfg\n"})
    write(shop, {".gitignore": "key.cfg\nlink.cfg\n", "key.cfg": "key", "draft.cfg": ""})
    (shop / "link.cfg").symlink_to(shop / "key.cfg")
    path = (await trees.add(shop, "x")).path
    assert [file.name for file in path.glob("*.cfg")] == ["key.cfg"]
    assert user.git(path, "status", "--porcelain") == ""
    monkeypatch.setattr(include, "INCLUDED_FILES_MAX", 0)
    git = CheckoutGit(user.home / "private", user.environ, 60)
    assert (await include.copy_included(git, WorkTree(str(shop)), user.home))[0] == []


def test_finishing_a_work_tree_keeps_edited_files_and_runs_its_hook_once(user: User, monkeypatch):
    shop = user.repository(files={".gitattributes": "a.txt filter=x\n", prepare.SETUP_PATH: ""})
    write(shop, {"a.txt": "edited\n", f".git/{prepare.PENDING}": "filters hook\n"})
    hooks = []

    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.chdir(shop)
    monkeypatch.setattr(prepare, "_run_hook", lambda: hooks.append("ran"))
    monkeypatch.setattr(prepare, "_set_up", interrupt)
    for _ in range(2):
        prepare.main(str(shop), "", "keep", "0")
    assert ((shop / "a.txt").read_text(), hooks) == ("edited\n", ["ran"])


async def test_a_submodule_with_untracked_files_or_own_commits_is_no_plain_copy(user: User):
    shop, git = user.home / "shop", CheckoutGit(user.home / "private", user.environ, 60)
    (shop / ".git/modules").mkdir(parents=True)
    lib, tree = user.repository("shop/lib", "--separate-git-dir", f"{shop}/.git/modules/lib"), WorkTree(str(shop))
    assert not await is_plain_copy(git, tree, b"lib")
    write(shop, {f".git/modules/lib/{COPIED}": user.git(lib, "rev-parse", "HEAD")})
    assert await is_plain_copy(git, tree, b"lib")
    write(lib, {"new.txt": ""})
    assert not await is_plain_copy(git, tree, b"lib")


async def test_a_new_work_tree_takes_no_folder_that_exists_and_has_a_limit(user: User, trees: Worktrees, monkeypatch):
    write(user.home, {"trees/shop/x/mine.txt": ""})
    assert trees._reserve("shop", "x").name == "x-2"
    assert trees._reserve("shop", "../../y").parent == user.home / "trees/shop"
    monkeypatch.setattr(worktrees, "WORKTREES_MAX", 0)
    with pytest.raises(Refused, match="work trees"):
        trees._reserve("shop", "z")


def test_paths_are_not_excluded_through_a_link(user: User):
    write(user.home, {"victim": "mine\n", "shop/.git/HEAD": "ref: refs/heads/main\n"})
    (user.home / "shop/.git/info").mkdir()
    (user.home / "shop/.git/info/exclude").symlink_to(user.home / "victim")
    with pytest.raises(OSError, match="exclude"):
        exclude(WorkTree(str(user.home / "shop")), [b"a"])
    assert (user.home / "victim").read_text() == "mine\n"


async def test_a_link_to_a_folder_is_not_followed_when_a_private_repository_is_emptied(user: User):
    shop = user.repository()
    (shop / ".git/sharedindex.1").symlink_to(shop / "src")
    async with CheckoutGit(user.home / "private", user.environ, 60).open_private(WorkTree(str(shop))):
        [link] = user.home.glob("private/*/sharedindex.1")
    assert (link.is_symlink(), (shop / "src/b.txt").exists()) == (False, True)


async def test_a_repository_with_a_huge_or_odd_index_or_without_a_head_is_refused(user: User, monkeypatch):
    async def read() -> None:
        async with CheckoutGit(user.home / "private", user.environ, 60).open_private(tree):
            pass

    shop = user.repository()
    tree = WorkTree(str(shop))
    monkeypatch.setattr(private_repository, "INDEX_BYTES_MAX", 1)
    assert await cause_of(read()) == "limit"
    (shop / ".git/index").unlink()
    await read()
    (shop / ".git/index").mkdir()
    with pytest.raises(Refused, match="index is not a readable file"):
        await read()
    (shop / ".git/HEAD").write_text("damaged")
    with pytest.raises(Refused, match="git cannot read the repository"):
        await read()
