"""Making, finishing, listing and removing work trees, with real git."""

from __future__ import annotations

import shlex
import shutil
import subprocess
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from mesh.base.errors import OurFault, Refused, Usage
from node.base.config.run_settings import RunSettings
from node.base.projects.work_tree import WorkTree
from node.terminals.checkouts import prepare
from node.terminals.checkouts.exclude import exclude
from node.terminals.checkouts.private_repository import CheckoutGit
from node.terminals.checkouts.uncommitted import find_uncommitted
from node.terminals.checkouts.worktrees import KEPT_REFS, Removal, Worktree, Worktrees
from node.undo.restore import restore
from tests.support.fakes.checkouts import User, write
from tests.support.fakes.job_lines import make_context
from tests.support.fakes.set_aside import undo


@pytest.fixture
def trees(user: User) -> Worktrees:
    settings = replace(
        RunSettings(), keep=(".venv", "~/.cache"), carry=(".env",), carry_folder=str(user.home / "carry")
    )
    return Worktrees(
        user.home / "checkouts",
        user.home / "repos/owner",
        user.environ,
        lambda: user.home / "trees",
        lambda: settings,
        lambda _: None,
        make_context(user.home),
    )


def fetched(user: User, shop: Path, kept: str | None) -> str:
    """Get a removed tree's work as the person is told to, and return its commit."""
    user.git(shop, "fetch", "-q", *shlex.split(str(kept)))
    return user.git(shop, "rev-parse", "FETCH_HEAD")


def start(user: User, tree: Worktree) -> str:
    """Run what a terminal would in a work tree, and return what it shows."""
    done = subprocess.run(
        [*tree.prefix, "echo", "started"], cwd=tree.path, env=user.environ, capture_output=True, text=True, check=True
    )
    assert done.stdout.endswith("started\n")
    return done.stderr


async def test_a_branch_begins_at_this_checkouts_head_or_at_a_named_commit_or_is_taken(
    user: User, trees: Worktrees
) -> None:
    shop = user.repository()
    first = user.git(shop, "rev-parse", "HEAD")
    user.git(shop, "checkout", "-q", "-b", "feature")
    second = user.commit(shop, {"c.txt": "three\n"})
    write(shop, {"a.txt": "uncommitted\n"})
    made = [
        await trees.add(shop / "src", "fix/a"),
        await trees.add(shop, "fix-a", "HEAD~"),
        await trees.add(shop, "main"),
    ]
    assert (
        [one.path for one in made]
        == [user.home / "trees/shop" / name for name in ("fix-a", "fix-a-2", "main")]
        == trees.paths()
    )
    assert [user.git(one.path, "rev-parse", "HEAD") for one in made] == [second, first, first]
    assert [user.git(one.path, "status", "-sb") for one in made] == ["## fix/a", "## fix-a", "## main"]
    assert (made[0].prefix, (made[0].path / "a.txt").read_text()) == ((), "one\n")
    assert [trees.find(text) for text in ("fix/a", f"{made[1].path}/", "feature", str(shop))] == [
        made[0].path,
        made[1].path,
        None,
        None,
    ]
    assert (await trees.add(made[0].path, "deeper")).path == user.home / "trees/shop/deeper"


def clone_with(user: User, *branches: str) -> Path:
    """Clone a repository whose further branches each have a file with their name."""
    origin = user.repository("origin")
    for name in branches:
        user.git(origin, "switch", "-q", "-c", name, "main")
        user.commit(origin, {"of": name})
    user.git(origin, "switch", "-q", "main")
    user.git(user.home, "clone", "-q", "origin", "shop")
    return user.home / "shop"


async def test_a_branch_of_a_remote_is_checked_out_and_tracked_as_by_git_switch(user: User, trees: Worktrees) -> None:
    shop = clone_with(user, "feature/pay", "named", "local", "base")
    user.git(shop, "branch", "-q", "local", "origin/local")
    user.git(shop, "update-ref", "refs/heads/local", "main")
    made = [await trees.add(shop, name) for name in ("feature/pay", "origin/named", "origin/local", "fresh")]
    made.append(await trees.add(shop, "mine", "origin/base"))
    assert [user.git(one.path, "status", "-sb") for one in made] == [
        "## feature/pay...origin/feature/pay",
        "## named...origin/named",
        "## local...origin/local [behind 1]",
        "## fresh",
        "## mine...origin/base",
    ]
    assert [(one.path / "of").read_text() for one in made[:2]] == [one.branch for one in made[:2]]
    assert [one.notes[0] for one in made[1:4]] == [
        "checked out origin/named as the branch named, which tracks it",
        "checked out the branch local, which tracks origin/local [behind 1]",
        f"made the new branch fresh from main ({user.git(shop, 'rev-parse', 'HEAD')[:8]})",
    ]


async def test_a_name_that_could_mean_other_work_is_not_guessed(user: User, trees: Worktrees) -> None:
    shop = clone_with(user, "both", "other")
    user.git(shop, "remote", "add", "-f", "ben", "../origin")
    user.git(shop, "branch", "other")
    for name, why in (
        ("both", "several remotes"),
        ("origin/unfetched", "does not know"),
        ("origin/other", "does not track"),
        ("origin/HEAD", "not a valid name"),
    ):
        with pytest.raises(Usage, match=why):
            await trees.add(shop, name)
    user.git(shop, "config", "checkout.defaultRemote", "ben")
    made = [await trees.add(shop, name) for name in ("both", "ben/new")]
    assert [user.git(one.path, "status", "-sb") for one in made] == ["## both...ben/both", "## ben/new"]


def with_submodules(user: User) -> Path:
    """Make a repository with a submodule that has one too, and a commit that was never pushed; their server is gone."""
    shop, lib, deep = (user.repository(name, files={".gitignore": ".env\n"}) for name in ("shop", "lib", "deep"))
    user.git(lib, "submodule", "-q", "add", "../deep")
    user.commit(lib, {})
    user.git(shop, "submodule", "-q", "add", "../lib", "vendor/lib")
    user.git(shop, "submodule", "-q", "update", "--init", "--recursive")
    user.commit(shop / "vendor/lib", {"a.txt": "unpushed\n"})
    user.commit(shop, {})
    for folder in (lib, deep):
        shutil.rmtree(folder)
    return shop


async def test_submodules_are_checked_out_without_their_server_and_go_with_the_tree(
    user: User, trees: Worktrees
) -> None:
    shop = with_submodules(user)
    tree = await trees.add(shop, "x")
    lib = tree.path / "vendor/lib"
    assert tree.notes[2:] == ("the terminal first checks out the submodules",)
    assert "not complete" not in start(user, tree)
    assert [(lib / name).read_text() for name in ("a.txt", "deep/a.txt")] == ["unpushed\n", "one\n"]
    assert user.git(lib, "remote", "get-url", "origin") == str(user.home / "lib")
    assert [user.git(top, "status", "-s") for top in (tree.path, shop)] == ["", ""]
    user.git(lib / "deep", "switch", "-q", "-c", "work")
    user.commit(lib / "deep", {"a.txt": "only here\n"})
    with pytest.raises(Refused, match="another repository"):
        await trees.remove(tree.path, force=True)
    user.git(lib / "deep", "reset", "-q", "--hard", "HEAD~")
    write(lib, {".env": "KEY=1\n"})
    copy = (await trees.remove(tree.path, force=False)).copy
    assert copy is not None
    assert (tree.path.exists(), any(name.endswith("vendor/lib/.env") for name in copy.files)) == (False, True)
    assert user.git(shop / "vendor/lib/deep", "rev-parse", "--show-toplevel") == str(shop / "vendor/lib/deep")


async def test_a_submodule_that_cannot_be_had_is_named_and_the_hook_and_setup_still_run(
    user: User, trees: Worktrees
) -> None:
    shop = with_submodules(user)
    user.git(shop, "submodule", "deinit", "-f", "--all")
    shutil.rmtree(shop / ".git/modules")
    user.commit(shop, {".hivemesh/setup": "echo setup >>$HOME/runs\n"})
    write(shop, {".git/hooks/post-checkout": 'echo "$PWD $*" >>$HOME/runs\n'})
    (shop / ".git/hooks/post-checkout").chmod(0o755)
    tree, plain = await trees.add(shop, "x"), await trees.add(shop, "y", setup=False)
    assert not (user.home / "runs").exists(), "the node itself runs no hook"
    assert "git submodule update --init --recursive" in start(user, tree)
    start(user, plain)
    words = f"{'0' * 40} {user.git(shop, 'rev-parse', 'HEAD')} 1"
    assert (user.home / "runs").read_text() == f"{tree.path} {words}\nsetup\n{plain.path} {words}\n"


async def test_what_a_tree_lacks_is_said(user: User, trees: Worktrees) -> None:
    shop = user.repository(files={".gitattributes": "a.txt filter=lfs\n"})
    write(shop, {".env": "KEY=1\n"})
    pointers, variables = (await trees.add(shop, "x")).notes[2:]
    assert ("git lfs pull" in pointers, ".worktreeinclude" in variables) == (True, True)
    write(
        user.home,
        {".gitconfig": '[filter "lfs"]\nsmudge = test "$GIT_LFS_SKIP_SMUDGE" && cat\nclean = cat\nrequired\n'},
    )
    offline = await trees.add(shop, "y")
    assert "not set up" in start(user, offline)
    assert (offline.path / "a.txt").read_text() == "one\n", "the pointer stays"


async def test_mistakes_make_nothing(user: User, trees: Worktrees) -> None:
    shop = user.repository()
    user.git(shop, "branch", "old")
    for branch in ("-b", "HEAD", "@", "a..b", "../x", "a b", "a\nb", "a//b", "@{-1}", "x" * 201, "x\udcff", ""):
        with pytest.raises(Usage, match="not a valid name"):
            await trees.add(shop, branch)
    for branch, start_at in (("x", "nope"), ("x", "--all"), ("x", "HEAD:a.txt"), ("x", "a\0"), ("old", "HEAD")):
        with pytest.raises(Usage, match="--from"):
            await trees.add(shop, branch, start_at)
    with pytest.raises(Refused, match=f"checked out in {shop}$"):
        await trees.add(shop, "main")
    with pytest.raises(Refused, match="git cannot make"):
        await trees.add(shop, "old/below")
    with pytest.raises(Usage, match="needs a git repository"):
        await trees.add(user.home, "x")
    user.git(user.home, "init", "-q", "empty")
    with pytest.raises(Usage, match="no commit"):
        await trees.add(user.home / "empty", "x")
    assert (user.git(shop, "branch", "--format=%(refname:short)").split(), trees.paths()) == (["main", "old"], [])
    shutil.rmtree(user.home / "trees")
    write(user.home, {"trees": "a file"})
    with pytest.raises(OurFault, match="cannot be made"):
        await trees.add(shop, "x")


async def test_filters_run_in_the_terminal_and_not_in_the_node(user: User, trees: Worktrees) -> None:
    write(user.home, {".gitconfig": '[filter "up"]\nsmudge = tr a-z A-Z\nclean = tr A-Z a-z\n'})
    tree = await trees.add(user.repository(files={".gitattributes": "a.txt filter=up\n"}), "x")
    assert (tree.path / "a.txt").read_text() == "one\n"
    assert start(user, tree) == ""
    assert ((tree.path / "a.txt").read_text(), (tree.path / "src/b.txt").read_text()) == ("ONE\n", "two\n")
    assert (await trees.remove(tree.path, force=False)).kept is None


@pytest.mark.parametrize("kind", ["sha256", "sparse", "partial", "crlf"])
async def test_unusual_repositories_get_a_clean_tree_whose_work_is_kept(
    user: User, trees: Worktrees, kind: str
) -> None:
    shop = user.repository(
        "shop",
        *["--object-format=sha256"] * (kind == "sha256"),
        files={".gitattributes": "*.txt eol=crlf\n" * (kind == "crlf")},
    )
    if kind == "sparse":
        user.git(shop, "sparse-checkout", "set", "--cone", "--sparse-index", "docs")
    if kind == "partial":
        user.git(shop, "config", "uploadpack.allowFilter", "true")
        user.git(user.home, "clone", "-q", "--filter=blob:none", "--no-checkout", f"file://{shop}", "partial")
        shop = user.home / "partial"
    tree = await trees.add(shop, "x")
    start(user, tree)
    assert (user.git(tree.path, "status", "-s"), (tree.path / "src").exists()) == ("", kind != "sparse")
    assert (tree.path / "a.txt").read_bytes() == (b"one\r\n" if kind == "crlf" else b"one\n")
    write(tree.path, {"a.txt": "edited\n", "other/new": "new\n"})
    kept = (await trees.remove(tree.path, force=True)).kept
    assert user.git(shop, "diff", "--name-status", "x", fetched(user, shop, kept)).split() == [
        "M",
        "a.txt",
        "A",
        "other/new",
    ]


async def test_removal_is_refused_with_work_and_force_keeps_all_of_it_like_a_stash(
    user: User, trees: Worktrees
) -> None:
    shop = user.repository(files={".gitignore": "*.log\n", "hidden": "old\n", "swap": "file\n"})
    path = (await trees.add(shop, "x")).path
    write(path, {"a.txt": "staged\n"})
    user.git(path, "add", "a.txt")
    user.git(path, "update-index", "--assume-unchanged", "hidden")
    for name in ("src/b.txt", "swap"):
        (path / name).unlink()
    write(path, {"a.txt": "edited\n", "hidden": "new\n", "new/-x y": "new\n", "swap/inner": "", "build.log": ""})
    (path / "link").symlink_to("/etc/passwd")
    for attempt in (trees.check_removal, trees.remove):
        with pytest.raises(Refused, match="uncommitted work in 7 files"):
            await attempt(path, force=False)
    kept = (await trees.remove(path, force=True)).kept
    assert kept is not None
    assert f" {KEPT_REFS}/x-" in kept
    assert (path.exists(), trees.paths(), user.git(shop, "worktree", "list").count("\n")) == (False, [], 0)
    user.git(shop, "gc", "-q", "--prune=now")
    kept = fetched(user, shop, kept)
    assert [user.git(shop, "show", f"{kept}{name}") for name in (":a.txt", "^2:a.txt", ":hidden", ":link")] == [
        "edited",
        "staged",
        "new",
        "/etc/passwd",
    ]
    user.git(shop, "checkout", "-q", "x")
    user.git(shop, "stash", "apply", kept)
    user.git(shop, "add", "-A")
    assert user.git(shop, "ls-files").split("\n") == [".gitignore", "a.txt", "hidden", "link", "new/-x y", "swap/inner"]


async def test_a_tree_that_undo_brings_back_is_listed_again(user: User, trees: Worktrees) -> None:
    path = (await trees.add(user.repository(files={".gitignore": ".env\n"}), "x")).path
    write(path, {".env": "KEY=1\n"})
    copy = (await trees.remove(path, force=False)).copy
    assert copy is not None
    assert trees.paths() == []
    restore(copy.folder.rpartition("/")[0], copy)
    assert trees.paths() == [path]


async def test_conflicts_and_commits_on_no_branch_are_kept(user: User, trees: Worktrees) -> None:
    """Clean-up never drops a commit."""
    shop = user.repository()
    merging, detached = (await trees.add(shop, "x")).path, (await trees.add(shop, "y")).path
    user.commit(shop, {"a.txt": "theirs\n"})
    user.commit(merging, {"a.txt": "ours\n"})
    user.git(merging, "merge", "main", check=False)
    assert "<<<<<<<" in user.git(
        shop, "show", f"{fetched(user, shop, (await trees.remove(merging, force=True)).kept)}:a.txt"
    )
    user.git(detached, "checkout", "-q", "--detach")
    commit = user.commit(detached, {"c.txt": ""})
    with pytest.raises(Refused, match="on no branch"):
        await trees.remove(detached, force=False)
    assert (
        user.git(shop, "rev-parse", f"{fetched(user, shop, (await trees.remove(detached, force=True)).kept)}^")
        == commit
    )


async def test_force_removes_nothing_that_cannot_be_kept_or_that_is_not_ours(user: User, trees: Worktrees) -> None:
    shop, _ = user.repository(), user.repository("lib")
    user.git(shop, "submodule", "-q", "add", "../lib")
    user.git(shop, "commit", "-q", "-m", "lib")
    user.git(shop, "worktree", "add", "-q", "../foreign")
    filled, nested, locked, empty = [
        (await trees.add(shop, name)).path for name in ("filled", "nested", "locked", "empty")
    ]
    user.git(filled, "submodule", "-q", "update", "--init")
    write(filled, {"lib/a.txt": "edited\n"})
    user.git(nested, "init", "-q", "inner")
    user.git(shop, "worktree", "lock", str(locked))
    for path, reason in (
        (filled, "nested"),
        (nested, "nested"),
        (locked, "locked"),
        (user.home / "foreign", "no_worktree"),
        (shop, "no_worktree"),
    ):
        with pytest.raises(Refused) as refused:
            await trees.remove(path, force=True)
        assert (refused.value.reason, (path / "a.txt").exists()) == (reason, True)
    assert await trees.remove(empty, force=False) == Removal()


async def test_a_repository_in_a_folder_with_tracked_files_is_not_removed(user: User, trees: Worktrees) -> None:
    path = (await trees.add(user.repository(files={"src/deep/er/c.txt": ""}), "x")).path
    user.git(path / "src/deep", "init", "-q")
    with pytest.raises(Refused, match=r"another repository.*'src/deep'"):
        await trees.remove(path, force=True)


async def test_a_tree_that_was_deleted_by_hand_releases_its_branch(user: User, trees: Worktrees) -> None:
    shop = user.repository()
    path = (await trees.add(shop, "x")).path
    shutil.rmtree(path)
    assert (trees.paths(), await trees.remove(path, force=False)) == ([], Removal())
    with pytest.raises(Refused) as refused:
        await trees.add(shop, "x")
    assert "git worktree prune" in refused.value.hint


async def test_making_listing_and_removing_run_nothing_that_the_repository_names(user: User, trees: Worktrees) -> None:
    shop = user.repository(files={".gitattributes": "* filter=x\n"})
    user.make_hostile(shop / ".git")
    path = (await trees.add(shop, "x")).path
    write(path, {"a.txt": "eno\n", "new": "new"})
    assert (await trees.summary(path)).changed == 2
    assert (await trees.remove(path, force=True)).kept
    assert not user.canary.exists()


async def test_merged_is_what_the_main_checkout_contains(user: User, trees: Worktrees) -> None:
    shop = user.repository()
    path = (await trees.add(shop, "x")).path
    user.commit(path, {"c.txt": ""})
    found = await trees.summary(path)
    assert (found.branch, found.project, found.changed, found.merged) == ("x", "shop", 0, False)
    user.git(shop, "merge", "-q", "x")
    assert (await trees.summary(path)).merged
    shutil.rmtree(shop)
    found = await trees.summary(path)
    assert (found.changed, found.merged) == (None, None)
    with pytest.raises(Refused, match="lost its repository"):
        await trees.remove(path, force=True)


async def test_excluded_paths_are_literal(user: User) -> None:
    shop = user.repository()
    write(shop, dict.fromkeys(("a*", "ab", "[x] ", "src/a*"), ""))
    exclude(WorkTree(str(shop)), [b"a*", b"[x] "])
    async with CheckoutGit(user.home / "private", user.environ, 60).open_private(WorkTree(str(shop))) as private:
        assert (await find_uncommitted(private)).written == [b"ab", b"src/a*"]


async def test_work_that_a_stopped_rebase_has_put_aside_is_not_removed(user: User, trees: Worktrees) -> None:
    path = (await trees.add(user.repository(), "x")).path
    (path / "a.txt").write_text("mine")
    user.git(path, "-c", "sequence.editor=echo break >", "rebase", "-q", "-i", "--autostash", "HEAD")
    with pytest.raises(Refused, match="stopped rebase"):
        await trees.remove(path, force=True)
    user.git(path, "rebase", "--abort")
    assert (path / "a.txt").read_text() == "mine"


@pytest.mark.parametrize("force", [False, True])
async def test_ignored_files_and_an_ignored_clone_are_set_aside_and_come_back(
    user: User, trees: Worktrees, force: bool
) -> None:
    shop = user.repository(files={".gitignore": ".env\nlib/\nbuild/\n"})
    path = (await trees.add(shop, "x")).path
    write(path, {".env": "KEY=1\n", "build/results.csv": "1,2", **({"a.txt": "edited\n"} if force else {})})
    user.git(path, "clone", "-q", str(shop), "lib")
    commit = user.commit(path / "lib", {"unpushed": "1\n"})
    copy = (await trees.remove(path, force=force)).copy
    assert not path.exists()
    assert copy == undo(user.home / "undo")
    assert {".env", "lib/.git/"} <= set(copy.files)
    assert ((path / ".env").read_text(), (path / "build").exists(), user.git(path / "lib", "rev-parse", "HEAD")) == (
        "KEY=1\n",
        True,
        commit,
    )
    assert user.git(path, "status", "-s").strip() == ("M a.txt" if force else "")


INCLUDE = "# for each tree\n.env*\n!.env.production\n/config/keys/\nnotes.txt\ngrüße *.ini\nlink\n"


@pytest.mark.parametrize(
    "content",
    [INCLUDE.encode(), INCLUDE.replace("\n", " \r\n").encode("utf-8-sig"), INCLUDE.encode("utf-16")],
    ids=["plain", "windows", "powershell"],
)
async def test_the_files_that_are_both_listed_and_ignored_are_copied(user: User, trees: Worktrees, content: bytes):
    ignored = ".env*\nconfig/\n*.ini\nlink\nbuild/\n"
    shop = user.repository(files={".gitignore": ignored})
    write(shop, {".env.example": "tracked"})
    user.git(shop, "add", "-f", ".env.example")
    user.git(shop, "commit", "-qm", "example")
    wanted = {".env": "1", "new/.env.local": "2", "config/keys/a/b.pem": "3", "grüße aus Köln.ini": "4"}
    write(shop, wanted | dict.fromkeys((".env.production", ".env.example", "config/c", "notes.txt", "build/x"), "no"))
    (shop / "link").symlink_to(shop / ".env")
    (shop / ".worktreeinclude").write_bytes(content)

    tree = await trees.add(shop, "fix")
    copied = user.git(tree.path, "ls-files", "--others", "-z").split("\0")[:-1]
    assert {name: (tree.path / name).read_text() for name in copied} == wanted
    assert (user.git(tree.path, "status", "--porcelain"), (tree.path / ".env.example").read_text()) == ("", "tracked")
    assert "not copied (a link or a repository): link" in tree.notes


async def test_included_files_follow_no_link_of_the_branch_and_are_never_copied_in_part(
    user: User, trees: Worktrees, monkeypatch: pytest.MonkeyPatch
):
    shop = user.repository(files={".worktreeinclude": "*.key\n"})
    (outside := user.home / "outside").mkdir()
    user.git(shop, "checkout", "-qb", "hostile")
    (shop / "conf").symlink_to(outside)
    user.commit(shop, {})
    user.git(shop, "checkout", "-q", "main")
    user.commit(shop, {".gitignore": "*.key\n"})
    write(shop, {"conf/a.key": "secret", "b.key": "secret"})

    tree = await trees.add(shop, "hostile")
    assert (list(outside.iterdir()), any("conf/a.key" in note for note in tree.notes)) == ([], True)
    assert (tree.path / "b.key").exists()
    assert user.git(tree.path, "status", "--porcelain") == "", "this branch does not ignore it by itself"

    monkeypatch.setattr("node.terminals.checkouts.include.INCLUDED_FILES_MAX", 1)
    tree = await trees.add(shop, "many")
    assert (list(tree.path.rglob("*.key")), any("none is copied" in note for note in tree.notes)) == ([], True)


SETUP = (
    "# hivemesh: lock deps.lock\necho ran >>$HOME/runs\n[ ! -e $HOME/fail ] || exit 3\nmkdir .venv\n"
    "echo $PWD >.venv/place\n"
)


@pytest.fixture
def finish(user: User, monkeypatch: pytest.MonkeyPatch) -> Callable[[Worktree], Awaitable[None]]:
    """Finish a work tree as its terminal does, but without a new interpreter."""
    for name, value in user.environ.items():
        monkeypatch.setenv(name, value)
    monkeypatch.chdir(user.home)
    return lambda tree: trio.to_thread.run_sync(prepare.main, *tree.prefix[-4:])


async def test_the_setup_runs_once_for_two_trees_and_each_gets_the_carried_files(user: User, trees: Worktrees, finish):
    shop = user.repository(files={".hivemesh/setup": SETUP, "deps.lock": "1"})
    write(user.home, {"carry/shop/.env": "KEY=1"})
    both = await trees.add(shop, "one"), await trees.add(shop, "two")
    assert not (user.home / "runs").exists(), "the node itself runs no script"
    for tree in both:
        await finish(tree)
        assert [(tree.path / name).read_text() for name in (".venv/place", ".env")] == [f"{tree.path}\n", "KEY=1"]
        assert (user.git(tree.path, "status", "-s"), trees.prefix(tree.path)) == ("", ())
    assert (user.home / "runs").read_text() == "ran\n"


async def test_the_setup_runs_again_after_a_failure_and_for_a_new_lock_file(user: User, trees: Worktrees, finish):
    shop = user.repository(files={".hivemesh/setup": SETUP, "deps.lock": "1"})
    write(user.home, {"fail": ""})
    await finish(tree := await trees.add(shop, "one"))
    assert trees.prefix(tree.path) == tree.prefix
    (user.home / "fail").unlink()
    await finish(tree)
    user.commit(shop, {"deps.lock": "2"})
    await finish(await trees.add(shop, "two"))
    assert (user.home / "runs").read_text() == "ran\n" * 3
