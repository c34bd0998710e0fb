"""The script that collects a result, run on repositories in any state that a command may leave."""

from __future__ import annotations

import base64
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

import pytest

from node.base.git.command import Git
from node.base.messages.tasks import TaskSpec, has_result
from node.base.system.files import opened_folder
from node.tasks.agent.given_login import record_login
from node.tasks.state.result import HEAD_BYTES_MAX, ResultHeader, note_of, read_result_head_untrusted
from node.tasks.worker.collect_script import AUTHOR, SETTINGS, STATUS, collect_command, ignored_in
from tests.support.fakes.trees import git, make_repository, write

GIT = Git(os.environ, time_limit_s=60, trusted_home=False)


class Left(NamedTuple):
    """A task's folder after its command ended."""

    folder: Path
    sent: str

    @property
    def tree(self) -> Path:
        return self.folder / "tree"


@pytest.fixture
def left(tmp_path: Path) -> Left:
    """A checked-out tree with two commits and a detached HEAD."""
    shop = make_repository(tmp_path / "shop", {"a.txt": "one\n", "b.txt": "b\n", ".gitignore": "out/\n*.log\n"})
    write(shop, {"a.txt": "one\ntwo\n"})
    git(shop, "commit", "-qam", "two")
    git(tmp_path, "clone", "-q", "--separate-git-dir", str(tmp_path / "repo"), str(shop), str(tmp_path / "tree"))
    sent = git(shop, "rev-parse", "HEAD")
    git(tmp_path / "tree", "checkout", "-q", "--detach", sent)
    git(tmp_path / "tree", "branch", "-q", "-D", "main")
    # As in a task's repository; by these the script sees whether there may be branches.
    (tmp_path / "repo/refs/heads").rmdir()
    (tmp_path / "repo/packed-refs").unlink()
    shutil.rmtree(tmp_path / "repo/refs/remotes")
    return Left(tmp_path, sent)


def collect(left: Left, *, blocks: int | None = None) -> ResultHeader:
    """Gather, and take the pack into the repository the tree came from."""
    spec = TaskSpec(1, (b"x",), "", None, left.sent, 60)
    assert has_result(spec)
    words = list(collect_command(spec, str(left.folder)))
    if blocks is not None:
        words[7] = b"%d" % blocks
    env = GIT.environment(SETTINGS) | AUTHOR | {"TMPDIR": str(left.folder)}
    done = subprocess.run(words, cwd=left.tree, env=env, capture_output=True, check=False)
    assert done.returncode == 0, done.stderr.decode()
    head = read_result_head_untrusted(done.stdout[:HEAD_BYTES_MAX], id_chars=40)
    pack = done.stdout[head.size :]
    assert bool(pack) == bool(head.tip or head.unmerged)
    if pack:
        subprocess.run(
            ["git", "index-pack", "--stdin", "--fix-thin", "--strict"],
            cwd=left.folder / "shop",
            input=pack,
            capture_output=True,
            check=True,
        )
    return head


def files(left: Left, tip: str) -> list[str]:
    return git(left.folder / "shop", "-c", "core.quotePath=false", "ls-tree", "-r", "--name-only", tip).splitlines()


def parents(left: Left, tip: str) -> list[str]:
    return git(left.folder / "shop", "rev-parse", f"{tip}^@").splitlines()


LOGIN = b"a-login-of-no-known-form-0123456789"


def give_login(left: Left) -> None:
    with opened_folder(left.folder) as at:
        record_login(at, [LOGIN, b"ollama"])


def received(left: Left) -> bytes:
    command = ["git", "cat-file", "--batch-all-objects", "--batch"]
    return subprocess.run(command, cwd=left.folder / "shop", capture_output=True, check=True).stdout


def test_files_with_the_login_are_left_out_and_named(left: Left):
    give_login(left)
    (left.tree / "a.txt").write_bytes(b"token: " + LOGIN)
    (left.tree / "b.txt").unlink()
    (left.tree / "tab\tand é").write_bytes(b"\0\xff" + base64.b64encode(b"x" + LOGIN))
    write(left.tree, {"work.txt": "ollama\n"})
    head = collect(left)
    assert git(left.folder / "shop", "diff", "--name-status", left.sent, head.tip) == "D\tb.txt\nA\twork.txt"
    assert LOGIN not in received(left)
    assert (left.folder / "repo/LEFT_OUT").read_text().splitlines() == ["a.txt", r'"tab\tand \303\251"']


@pytest.mark.parametrize(
    "script",
    [
        "echo $1 >a.txt; git commit -qam one; echo clean >a.txt; git commit -qam two",
        "git commit -q --allow-empty -m $1",
        "git checkout -qb side; echo $1 >a.txt; git commit -qam one; git checkout -q --detach HEAD^",
        "touch $1",
    ],
)
def test_a_login_in_the_history_or_a_name_holds_the_result_back(left: Left, script: str):
    give_login(left)
    env = GIT.environment(SETTINGS) | AUTHOR
    subprocess.run(["sh", "-ec", script, "sh", LOGIN], cwd=left.tree, env=env, check=True)
    assert collect(left).fault == "login"
    assert LOGIN not in received(left)


def test_no_changes_give_no_result(left: Left):
    (left.tree / "out").mkdir()
    (left.tree / "out" / "ignored").write_text("x")
    (left.tree / "a.txt").touch()
    assert collect(left) == ResultHeader("", "", "", "", frozenset(), 19)


def test_a_change_in_the_same_second_as_the_checkout_is_collected(left: Left):
    """The file keeps its size, and the command ran on for longer, so only the content shows the change."""
    (left.tree / "a.txt").unlink()
    git(left.tree, "reset", "-q", "--hard")
    (left.tree / "a.txt").write_text("ONE\ntwo\n")
    while int(time.time()) <= int((left.tree / "a.txt").stat().st_mtime):
        time.sleep(0.01)
    assert git(left.folder / "shop", "diff", "--name-only", left.sent, collect(left).tip) == "a.txt"


def test_files_with_unusual_names_are_collected(left: Left):
    """Spaces, quotes, line breaks, invalid UTF-8, a leading dash."""
    odd = [b" two words", b"a\"quote'", b"line\nend", b"\xff\xfe", b"-rf", b"tab\there", b":(top)magic", b"*"]
    for name in odd:
        (left.tree / os.fsdecode(name)).write_text("x")
    head = collect(left)
    listed = subprocess.run(
        ["git", "ls-tree", "-r", "-z", "--name-only", head.tip],
        cwd=left.folder / "shop",
        capture_output=True,
        check=True,
    ).stdout
    assert set(odd) <= set(listed.split(b"\0"))
    assert parents(left, head.tip) == [left.sent]


@pytest.mark.parametrize(
    ("act", "more"),
    [
        (["commit", "--amend", "-qm", "amended"], 1),
        (["checkout", "-q", "--orphan", "elsewhere"], 0),
        (["reset", "-q", "--hard", "HEAD~1"], 0),
        (["checkout", "-q", "-b", "topic"], 0),
    ],
)
def test_the_result_commit_descends_from_the_sent_one(left: Left, act: list[str], more: int):
    """Also if HEAD was rewritten, is an orphan, was reset, or is on a branch."""
    git(left.tree, *act)
    write(left.tree, {"new.txt": "n\n"})
    head = collect(left)
    assert parents(left, head.tip)[0] == left.sent
    assert len(parents(left, head.tip)) == 1 + more
    assert "new.txt" in files(left, head.tip)


def test_a_reset_to_an_older_commit_is_collected(left: Left):
    git(left.tree, "reset", "-q", "--hard", "HEAD~1")
    assert (
        git(left.folder / "shop", "diff", "--shortstat", left.sent, collect(left).tip)
        == " 1 file changed, 1 deletion(-)"
    )


def test_commits_on_other_branches_and_stashes_are_collected(left: Left):
    git(left.tree, "checkout", "-q", "-b", "fix")
    write(left.tree, {"fix.txt": "f\n"})
    git(left.tree, "add", "-A")
    git(left.tree, "commit", "-qm", "a fix")
    fix = git(left.tree, "rev-parse", "HEAD")
    git(left.tree, "checkout", "-q", "--detach", left.sent)
    git(left.tree, "branch", "-q", "same")
    git(left.tree, "tag", "-am", "x", "odd")
    git(left.tree, "update-ref", "refs/heads/odd", left.sent)
    head = collect(left)
    assert (head.tip, parents(left, head.unmerged)) == ("", [left.sent, fix])
    write(left.tree, {"a.txt": "stashed\n"})
    git(left.tree, "stash", "-q")
    write(left.tree, {"b.txt": "changed\n"})
    head = collect(left)
    assert files(left, head.tip) == [".gitignore", "a.txt", "b.txt"]
    assert [
        git(left.folder / "shop", "log", "-1", "--format=%s", one).split(" ")[0]
        for one in parents(left, head.unmerged)[1:]
    ] == ["a", "WIP"]


def test_locks_broken_indexes_and_unfinished_merges_do_no_harm(left: Left):
    """An ``index.lock`` that a killed git left."""
    git(left.tree, "checkout", "-q", "-b", "x")
    write(left.tree, {"a.txt": "mine\n"})
    git(left.tree, "commit", "-qam", "mine")
    git(left.tree, "checkout", "-q", "-b", "y", left.sent)
    write(left.tree, {"a.txt": "theirs\n"})
    git(left.tree, "commit", "-qam", "theirs")
    git(left.tree, "merge", "-q", "x", code=1)
    (left.folder / "repo" / "index.lock").touch()
    assert "<<<<<<<" in git(left.folder / "shop", "show", f"{collect(left).tip}:a.txt")
    (left.folder / "repo" / "index").write_bytes(b"not an index")
    assert "<<<<<<<" in git(left.folder / "shop", "show", f"{collect(left).tip}:a.txt")


def test_nested_repositories_are_left_out_and_reported(left: Left):
    make_repository(left.tree / "vendor" / "lib", {"x": "x"})
    write(left.tree, {"new.txt": "n\n"})
    head = collect(left)
    assert files(left, head.tip) == [".gitignore", "a.txt", "b.txt", "new.txt"]
    assert note_of(head) == "repositories inside the tree were left out of the result"
    assert left_out(left) == ["vendor/lib"]
    (left.tree / "new.txt").unlink()
    assert collect(left).tip == ""


def test_a_nested_repository_without_a_commit_is_named(left: Left):
    git(left.tree, "init", "-q", "it's new")
    write(left.tree, {"it's new/work.txt": "w\n"})
    assert (collect(left).left, left_out(left)) == ({"files"}, ["it's new/"])


def test_every_stash_is_collected(left: Left):
    for text in ("first", "second"):
        write(left.tree, {"a.txt": text})
        git(left.tree, "stash", "-q")
    stashes = parents(left, collect(left).unmerged)[1:]
    assert [git(left.folder / "shop", "show", f"{one}:a.txt") for one in stashes] == ["second", "first"]


def left_out(left: Left) -> list[str]:
    return (left.folder / "repo" / "LEFT_OUT").read_text().splitlines()


def test_a_file_over_the_size_limit_is_left_out_and_named(left: Left):
    """The commits of the command and its other changes come back."""
    write(left.tree, {"a.txt": "committed\n"})
    git(left.tree, "commit", "-qam", "work")
    work = git(left.tree, "rev-parse", "HEAD")
    write(left.tree, {"new.txt": "n\n", "b.txt": "changed\n"})
    for name in ("large", "also large", ":(top)x"):
        (left.tree / name).write_bytes(os.urandom(40_000))
    head = collect(left, blocks=30)
    assert parents(left, head.tip) == [work]
    assert files(left, head.tip) == [".gitignore", "a.txt", "b.txt", "new.txt"]
    assert git(left.folder / "shop", "show", f"{head.tip}:b.txt") == "changed"
    assert (head.fault, sorted(left_out(left))) == ("", [":(top)x", "also large", "large"])
    assert (
        note_of(head) == "files that cannot be read, hold the agent's login or belong to another repository "
        "were left out of the result"
    )
    assert not list((left.folder / "repo").glob("objects/*/tmp_*"))


@pytest.mark.skipif(os.geteuid() != 0 or sys.platform != "linux", reason="needs root on Linux")
def test_a_file_for_which_the_disk_has_no_room_is_left_out_and_named(tmp_path: Path, request: pytest.FixtureRequest):
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4m", "none", tmp_path], check=True)
    request.addfinalizer(lambda: subprocess.run(["umount", tmp_path], check=True))
    left = request.getfixturevalue("left")
    write(left.tree, {"new.txt": "n\n"})
    (left.tree / "large").write_bytes(os.urandom(2_500_000))
    head = collect(left)
    assert files(left, head.tip) == [".gitignore", "a.txt", "b.txt", "new.txt"]
    assert (head.left, left_out(left)) == ({"files"}, ["large"])


def test_a_result_that_is_too_large_as_a_whole_brings_at_least_the_commits(left: Left):
    write(left.tree, {"a.txt": "committed\n"})
    git(left.tree, "commit", "-qam", "work")
    work = git(left.tree, "rev-parse", "HEAD")
    for name in ("1", "2", "3", " 4 "):
        (left.tree / name).write_bytes(os.urandom(9_000))
    (left.tree / "b.txt").unlink()
    head = collect(left, blocks=30)
    assert (parents(left, head.tip), files(left, head.tip)) == ([work], [".gitignore", "a.txt"])
    assert sorted(left_out(left)) == [" 4 ", "1", "2", "3"]


@pytest.mark.parametrize("attributes", ["*.rc working-tree-encoding=UTF-16LE\n", "*.rc filter=gone\n"])
def test_a_file_that_git_cannot_convert_is_left_out_and_named(left: Left, attributes: str):
    """An odd number of bytes in a UTF-16 file, and a required filter whose program is missing."""
    git(left.tree, "config", "filter.gone.clean", "no-such-program")
    git(left.tree, "config", "filter.gone.required", "true")
    write(left.tree, {".gitattributes": attributes, "x.rc": "abc", "a.txt": "fixed\n", "new/file": "n\n"})
    (left.tree / "b.txt").unlink()
    head = collect(left)
    assert files(left, head.tip) == [".gitattributes", ".gitignore", "a.txt", "new/file"]
    assert left_out(left) == ["x.rc"]


def test_unreadable_files_and_directories_are_named(left: Left, monkeypatch: pytest.MonkeyPatch):
    """Root can read everything, so a git before the real one adds what git prints for other users."""
    (left.folder / "bin").mkdir()
    messages = (
        "warning: could not open directory 'deep/er/': Permission denied\nerror: open(\"a b\"): Permission denied\n"
        "error: unable to index file 'a's b'\n"
    )
    (left.folder / "messages").write_text(messages)
    script = (
        f'#!/bin/sh\n{shutil.which("git")} "$@" || exit\n'
        f'case "$*" in *" status "*) head -n 1 {left.folder}/messages >&2 ;; esac\n'
        f'[ "$*" != "add -A --ignore-errors" ] || {{ cat {left.folder}/messages >&2; exit 1; }}\n'
    )
    (left.folder / "bin" / "git").write_text(script)
    (left.folder / "bin" / "git").chmod(0o755)
    monkeypatch.setitem(GIT._own, "PATH", f"{left.folder}/bin:{os.environ['PATH']}")  # type: ignore[arg-type]
    write(left.tree, {"new.txt": "n\n"})
    head = collect(left)
    assert (head.left, left_out(left)) == ({"files"}, ["deep/er/", "a's b"])
    assert "new.txt" in files(left, head.tip)


def test_a_deleted_repository_is_reported(left: Left):
    (left.folder / "repo").rename(left.folder / "gone")
    assert (
        note_of(collect(left)) == "the changes could not be collected: git could not read the work tree after the task"
    )


@pytest.mark.parametrize(
    ("script", "ignored"),
    [
        ("echo c >b.txt; chmod +x a.txt; touch ' x ' '!! y' '\"z' 'é\n' ./-n", set()),
        ("rm a.txt; mkdir -p a.txt/out; touch a.txt/new a.txt/out/x 'a b.log'", {"a.txt/out", "a b.log"}),
        ("mv a.txt c.txt; ln -s . link; mkdir logs; touch logs/a.log", {"logs/a.log"}),
        ("touch new é.log", None),
        ("ln -sf a.txt b.txt; touch a.log", None),
    ],
)
def test_one_scan_finds_what_git_add_would_and_the_ignored_files(left: Left, script: str, ignored: set[str] | None):
    subprocess.run(["sh", "-ec", script], cwd=left.tree, check=True)
    tip = collect(left).tip
    status = (left.folder / "repo" / STATUS).read_bytes()
    assert ignored_in(status) == ignored
    assert all(ignored_in(status[:size]) is None for size in range(len(status)))
    git(left.tree, "add", "-A")
    assert git(left.folder / "shop", "rev-parse", f"{tip}^{{tree}}") == git(left.tree, "write-tree")
