"""The state of usual, unusual and hostile repositories, read through a private repository."""

from __future__ import annotations

import hashlib
import os
import shutil
from contextlib import suppress
from pathlib import Path

import pytest

from mesh.base.errors import MeshError
from node.base.messages.git import GitState, git_json
from node.base.projects.work_tree import WorkTree
from node.terminals.checkouts.private_repository import CheckoutGit
from node.terminals.checkouts.status import parse_status_untrusted, read_state, read_status
from node.terminals.checkouts.task_tree import TaskTree, find_checkout
from tests.support.fakes.checkouts import CLEAN, User, write


def files_of(folder: Path) -> dict[Path, tuple[bytes, int]]:
    return {path: (path.read_bytes(), path.stat().st_mtime_ns) for path in folder.rglob("*") if path.is_file()}


async def test_counts_are_right_and_the_repository_stays_byte_equal(user: User) -> None:
    origin = user.repository("origin", files={".gitignore": "*.log\n", "c.txt": "three\n"})
    user.git(user.home, "clone", "-q", "origin", "shop")
    shop = user.home / "shop"
    user.commit(origin, {"theirs": ""})
    user.git(shop, "fetch", "-q")
    for name in ("mine", "more"):
        user.commit(shop, {name: name})
    user.git(shop, "mv", "c.txt", "? d.txt")
    write(
        shop,
        {
            "a.txt": "edited\n",
            "new/one": "",
            "new/two": "",
            "line\nbreak": "",
            "build.log": "",
            "mine.swp": "",
            "local": "",
        },
    )
    write(user.home, {".config/git/ignore": "*.swp\n", "shop/.git/info/exclude": "local\n"})
    os.utime(shop / "src/b.txt", (1, 1))
    (shop / ".git/index.lock").touch()
    before = files_of(shop / ".git")
    assert await user.state(shop) == ("main", 2, 1, 2, 2, 0)
    assert files_of(shop / ".git") == before
    assert files_of(user.home / "private") == {}


async def test_no_commit_a_detached_head_and_a_linked_work_tree(user: User) -> None:
    user.git(user.home, "init", "-q", "-b", "main", "empty")
    assert await user.state(user.home / "empty") == CLEAN
    write(user.home / "empty", {"staged": "", "loose": ""})
    user.git(user.home / "empty", "add", "staged")
    assert await user.state(user.home / "empty") == ("main", None, None, 1, 1, 0)
    shop = user.repository()
    user.git(shop, "worktree", "add", "-q", "-b", "fix/ü", "../linked")
    user.git(shop, "checkout", "-q", "--detach")
    write(user.home, {"linked/a.txt": "edited\n"})
    assert await user.state(shop) == (None, None, None, 0, 0, 0)
    assert await user.state(user.home / "linked") == ("fix/ü", None, None, 1, 0, 0)


async def test_a_private_repository_keeps_nothing_of_the_checkout_before(user: User) -> None:
    first, second = user.repository("first", "--object-format=sha256"), user.repository("second")
    write(user.home, {"first/.git/info/exclude": "new\n", "second/new": ""})
    (second / ".git/info/exclude").unlink(missing_ok=True)
    git = CheckoutGit(user.home / "private", user.environ, 60)
    assert [(await read_state(git, WorkTree(str(top)), 0)).untracked for top in (first, second, first)] == [0, 1, 0]
    assert len(os.listdir(user.home / "private")) == 1
    git.remove_leftovers()
    assert (await read_state(git, WorkTree(str(second)), 0)).untracked == 1


async def test_conflicts_are_counted_apart(user: User) -> None:
    shop = user.repository()
    user.git(shop, "checkout", "-q", "-b", "other")
    user.commit(shop, {"a.txt": "theirs\n", "c.txt": ""})
    user.git(shop, "checkout", "-q", "main")
    user.commit(shop, {"a.txt": "ours\n"})
    user.git(shop, "merge", "other", check=False)
    assert await user.state(shop) == ("main", None, None, 1, 0, 1)


@pytest.mark.parametrize(
    ("options", "command"),
    [
        (("--object-format=sha256",), ("gc", "-q")),
        ((), ("update-index", "--split-index")),
        ((), ("update-index", "--index-version=4", "--force-untracked-cache")),
        ((), ("sparse-checkout", "set", "--cone", "--sparse-index", "docs")),
        ((), ("sparse-checkout", "set", "--no-cone", "/a.txt")),
    ],
)
async def test_formats_of_objects_and_of_the_index(
    user: User, options: tuple[str, ...], command: tuple[str, ...]
) -> None:
    shop = user.repository("shop", *options)
    user.git(shop, *command)
    assert await user.state(shop) == CLEAN
    write(shop, {"a.txt": "edited\n"})
    before = files_of(shop / ".git")
    assert await user.state(shop) == ("main", None, None, 1, 0, 0)
    assert {path: found[0] for path, found in files_of(shop / ".git").items()} == {
        path: found[0] for path, found in before.items()
    }


async def test_a_shallow_clone_and_a_branch_whose_upstream_is_gone(user: User) -> None:
    user.commit(user.repository("origin"), {"c.txt": ""})
    user.git(user.home, "clone", "-q", "--depth=1", f"file://{user.home}/origin", "shop")
    user.commit(user.home / "shop", {"d.txt": ""})
    assert await user.state(user.home / "shop") == ("main", 1, 0, 0, 0, 0)
    user.git(user.home / "shop", "update-ref", "-d", "refs/remotes/origin/main")
    assert await user.state(user.home / "shop") == CLEAN


@pytest.mark.parametrize("by_attribute", [True, False])
async def test_converted_line_ends_are_no_change(user: User, by_attribute: bool) -> None:
    shop = user.repository(files={".gitattributes": "*.txt text eol=crlf\n"} if by_attribute else {})
    if not by_attribute:
        write(user.home, {".gitconfig": "[core]\nautocrlf = true\n"})
    (shop / "a.txt").unlink()
    user.git(shop, "checkout", "a.txt")
    assert (shop / "a.txt").read_bytes() == b"one\r\n"
    os.utime(shop / "a.txt", (1, 1))
    assert await user.state(shop) == CLEAN


async def test_a_file_that_its_lfs_pointer_names_is_no_change(user: User) -> None:
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{hashlib.sha256(b'large').hexdigest()}\nsize 5\n"
    write(user.home, {"pointer": pointer, ".gitconfig": f'[filter "lfs"]\nclean = cat {user.home}/pointer\n'})
    shop = user.repository(files={".gitattributes": "*.bin filter=lfs\n", "model.bin": "large"})
    os.utime(shop / "model.bin", (1, 1))
    assert await user.state(shop) == CLEAN
    write(shop, {"model.bin": "other"})
    assert await user.state(shop) == ("main", None, None, 1, 0, 0)


@pytest.mark.parametrize(
    ("branch", "shown"),
    [("$(touch`id`);'\"", "$(touch`id`);'\""), ("a\u202eb\x9b2J", "ab 2J"), ("é" * 120, "é" * 100), ("x\udcff", "x?")],
)
async def test_hostile_branch_names_stay_short_text(user: User, branch: str, shown: str) -> None:
    shop = user.repository()
    user.git(shop, "checkout", "-q", "-b", branch)
    read = (await user.state(shop))[0]
    assert isinstance(read, str)
    assert (git_json(GitState(read, None, None, 0, 0, 0, 0)) or {})["branch"] == shown


async def test_filter_and_fsmonitor_do_not_run(user: User) -> None:
    shop = user.repository(files={".gitattributes": "* filter=x\n"})
    user.make_hostile(shop / ".git")
    write(shop, {".git/info/attributes": "*.txt filter=x", "a.txt": "eno\n"})
    write(user.home, {".gitconfig": user.hostile_config()})
    assert await user.state(shop) == ("main", None, None, 1, 0, 0)
    assert not user.canary.exists()
    user.git(shop, "status")
    assert user.canary.exists(), "the user's own git status runs them"


async def test_nothing_runs_in_a_submodule_or_a_nested_repository(user: User) -> None:
    shop, _ = user.repository(), user.repository("lib", files={".gitattributes": "* filter=x\n"})
    user.git(shop, "submodule", "-q", "add", "../lib")
    user.git(shop, "commit", "-q", "-m", "lib")
    user.repository("shop/nested", files={".gitattributes": "* filter=x\n"})
    for git_dir in (".git/modules/lib", "nested/.git"):
        user.make_hostile(shop / git_dir)
    write(shop, {"lib/a.txt": "eno\n", "nested/a.txt": "eno\n"})
    assert await user.state(shop) == ("main", None, None, 0, 1, 0)
    assert await user.state(shop / "lib") == ("main", 0, 0, 1, 0, 0)
    assert not user.canary.exists()
    user.git(shop, "status")
    assert user.canary.exists(), "the user's own git status runs them"


async def test_a_configuration_swapped_during_the_look_does_not_apply(user: User) -> None:
    shop = user.repository()
    async with CheckoutGit(user.home / "private", user.environ, 60).open_private(WorkTree(str(shop))) as private:
        user.make_hostile(shop / ".git")
        write(user.home, {".gitconfig": user.hostile_config()})
        write(shop, {".gitattributes": "* filter=x\n", ".git/info/attributes": "* filter=x\n", "a.txt": "eno\n"})
        assert (await read_status(private)).changed == 1
    assert not user.canary.exists()


async def test_a_partial_clone_fetches_nothing(user: User) -> None:
    shop = user.repository()
    user.hostile_config()
    for key, value in (("url", "."), ("promisor", "true"), ("uploadpack", str(user.home / "program"))):
        user.git(shop, "config", f"remote.origin.{key}", value)
    user.git(shop, "config", "protocol.allow", "always")
    write(shop, {".git/refs/heads/main": "1" * 40})
    with pytest.raises(MeshError):
        await user.state(shop)
    assert not user.canary.exists()


@pytest.mark.parametrize("damage", ["index", "fifo", "HEAD", "gone"])
async def test_a_damaged_repository_is_a_typed_error(user: User, damage: str) -> None:
    user.git(user.home, "init", "-q")
    shop = user.repository()
    tree = WorkTree(str(shop))
    if damage == "fifo":
        (shop / ".git/index").unlink()
        os.mkfifo(shop / ".git/index")
    elif damage == "gone":
        shutil.rmtree(shop)
    else:
        write(shop, {f".git/{damage}": "garbage"})
    with pytest.raises(MeshError):
        await user.state(tree)


@pytest.mark.parametrize("name", [".git", "real/commondir", "real/HEAD", "real/shallow"])
async def test_a_nul_in_gits_own_files_is_no_crash(user: User, name: str) -> None:
    shop = user.repository("shop", f"--separate-git-dir={user.home}/real")
    path = (shop if name == ".git" else user.home) / name
    path.write_bytes((path.read_bytes().strip() if path.exists() else b".") + b"\0\xff")
    with suppress(MeshError):
        await user.state(shop)


async def test_the_tree_of_a_task_is_read_with_the_repository_beside_it(user: User) -> None:
    tasks, other = user.home / "tasks", user.repository("other")
    (tasks / "one").mkdir(parents=True)
    tree = user.repository(
        "tasks/one/tree", f"--separate-git-dir={tasks}/one/repo", files={".gitattributes": "* filter=x\n"}
    )
    user.git(tree, "config", "core.worktree", "/tree/shop")
    user.make_hostile(tasks / "one/repo")
    user.git(other, "checkout", "-q", "-b", "secret")
    write(tree, {".git": f"gitdir: {other}/.git\n", "a.txt": "eno\n"})
    found = find_checkout(str(tasks), str(tree / "src"))
    assert isinstance(found, TaskTree)
    assert await user.state(found) == ("main", None, None, 1, 0, 0)
    assert not user.canary.exists()
    for folder in (tasks, tasks / "one", tasks / "one/repo", user.home, other / "missing", "relative", "/a\0b"):
        assert find_checkout(str(tasks), str(folder)) is None
    assert getattr(find_checkout(str(tasks), str(other / "src")), "top", None) == str(other)


def test_the_former_name_of_a_renamed_file_is_no_entry() -> None:
    status = parse_status_untrusted(b"# branch.ab +99999999999 -0\x002 R. N... 1 1 1 a b R100 new\0u old\0? x\0")
    assert (status.ahead, status.changed, status.untracked, status.conflicts) == ((1 << 31) - 1, 1, 1, 0)
