"""Git on the worker prints what it prints in place, and results stay right."""

from __future__ import annotations

import hashlib
import random
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio

from tests.process.nodes import Node, open_network
from tests.support.fakes.launched import real_sandbox
from tests.support.fakes.ref_stores import stored_refs
from tests.support.fakes.trees import ENVIRON, git, make_repository, write

CHANGES = "git status --porcelain=v2; git diff; git diff --cached; git ls-files -s; git branch --show-current; "
LOOK = CHANGES + "git status --porcelain=v2 --branch; git describe --dirty --always; git log --format=%H; "
LOOK += "git rev-parse -q --verify MERGE_HEAD; true"
AGENT = """#!/bin/sh
# Stands in for Claude Code: it runs the first line of its prompt.
[ "$1" = -p ] || exit 0
mkdir -p "$HOME/.claude/projects/kept"
echo said >>"$HOME/.claude/projects/kept/0a1b2c3d-0000.jsonl"
sh -c "$(sed -n 1p)" >&2
echo '{"type":"system","subtype":"init","session_id":"0a1b2c3d-0000"}'
echo '{"type":"result","subtype":"success","result":"done","total_cost_usd":0.01}'
"""
LINES = "".join(f"{number}\n" for number in range(20))
NAMES = ("a", "b", "dir/c", "dir/new é", "dir.txt", 'odd"\tname', "new")
EDITS = (
    'echo "$2" >>"$1"',
    'echo "$2" >>"$1"; git add -- "$1"',
    'echo "$2" >>"$1"; git add -- "$1"; echo more >>"$1"',
    'echo "$2" >"$1.$2"; git add -N -- "$1.$2"',
    'echo "$2" >"$1.$2"; git add -N -- "$1.$2"; rm "$1.$2"',
    ': >"$1.$2"; git add -- "$1.$2"; rm "$1.$2"',
    'rm -r "$1"',
    'git rm -rf -- "$1"',
    'git rm -rf --cached -- "$1"',
    'git mv -- "$1" "moved$2"',
    'chmod +x "$1"',
    'touch "$1"',
    'rm -r "$1"; mkdir "$1"; echo "$2" >"$1/inner"',
    'rm -r "$1"; ln -s missing "$1"',
    'echo "$2" >"$2.log"; git add -f "$2.log"',
    'git commit -m "$2"',
    'git checkout -b "topic/é#$2"',
    "git checkout --detach",
)


@pytest.fixture(scope="module")
def laptop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    folder = tmp_path_factory.mktemp("dirty")
    write(folder, {"agents/claude": AGENT})
    (folder / "agents/claude").chmod(0o755)
    with open_network(folder) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        mini.environ |= {"PATH": f"{folder}/agents:{mini.environ['PATH']}", "ANTHROPIC_API_KEY": "sk-of-the-worker"}
        mini.settings = ""  # With the sandbox.
        network.pair(laptop.up(), mini.up("--runs", "mine"))
        yield laptop


@pytest.fixture
def shop(tmp_path: Path) -> Path:
    """A clone with a tag, one commit ahead of its upstream."""
    origin = make_repository(tmp_path / "origin", dict.fromkeys(NAMES[:3], LINES) | {".gitignore": "*.log\n"})
    here(origin, "git tag -am one v1; git commit --allow-empty -m two; git clone . ../shop")
    here(tmp_path / "shop", "git config user.name Ana; git config user.email a@b; git commit --allow-empty -m three")
    return tmp_path / "shop"


def here(top: Path, script: str, *arguments: str) -> str:
    words = ["sh", "-c", script, "sh", *arguments]
    environ = ENVIRON | {"GIT_ALLOW_PROTOCOL": "file"}
    return subprocess.run(words, cwd=top, env=environ, capture_output=True, text=True, check=False).stdout


def there(laptop: Node, top: Path, script: str, *options: str):
    return laptop.run("run", "mini", "--yes", *options, "--", "sh", "-c", script, cwd=top)


def newest(laptop: Node) -> str:
    return str(laptop.ask("task", "list")[0]["task"])


def compare(laptop: Node, top: Path, *options: str, script: str = LOOK) -> str:
    """Check that a script prints the same in both places and gives no result; returns the notes."""
    ran = there(laptop, top, script, *options)
    assert ran.out == here(top, script), ran.err
    assert stored_refs(laptop.home, top) == []
    assert "collected" not in ran.err
    return str(ran.err)


def test_git_prints_the_same_after_random_edits(laptop: Node, shop: Path):
    chance = random.Random(1)
    compare(laptop, shop, "--warm")
    for number, edit in enumerate(chance.sample(EDITS, len(EDITS)), 1):
        here(shop, edit, chance.choice(NAMES), str(number))
        if number % 3 == 0:
            compare(laptop, shop, "--warm")
    compare(laptop, shop, "--no-setup")


def test_the_setup_and_a_retry_see_the_same(laptop: Node, shop: Path):
    write(shop, {".hivemesh/setup": f"({LOOK}) >setup.log\n"})
    here(shop, EDITS[2], "a", "staged")
    expected = here(shop, LOOK)
    assert there(laptop, shop, "cat setup.log").out == expected
    compare(laptop, shop, "--no-setup")
    here(shop, "git commit -am later")
    laptop.run("task", "retry", task := newest(laptop))
    laptop.run("wait", task)
    assert laptop.run("logs", task).out == expected


@pytest.mark.parametrize(
    ("prepare", "note"),
    [
        ("rm -rf .git; git init -b first; git add a", ""),
        ("rm -rf .git; git init --object-format=sha256; git add a b; git commit -m one; git add -N dir", ""),
        ('rm -rf .git; git clone --depth 1 "file://$PWD/../origin" ../cut; mv ../cut/.git .', ""),
        ("echo local >>b; git update-index --assume-unchanged b", ""),
        (
            "git checkout -b other; echo 1 >b; git rm dir/c; git commit -am 1; git checkout main; "
            "echo 2 >b; echo 2 >dir/c; git commit -am 2; git merge other",
            "",
        ),
    ],
    ids=["no commit", "sha256", "shallow", "hidden", "conflict"],
)
def test_unusual_repositories(laptop: Node, shop: Path, prepare: str, note: str):
    here(shop, f"{prepare}; echo edited >>a")
    if "assume-unchanged" in prepare:
        laptop.run("task", "files", "--send", "b", cwd=shop)
    assert note in compare(laptop, shop)
    there(laptop, shop, "echo task >>a")
    laptop.run("apply", newest(laptop), cwd=shop)
    assert (shop / "a").read_text() == LINES + "edited\ntask\n"
    git(shop, "fsck", "--connectivity-only")


def test_a_partial_clone_keeps_its_changes_unless_it_lacks_files(laptop: Node, shop: Path):
    git(shop, "config", "uploadpack.allowFilter", "true")
    here(shop, "echo only >dir/only; git add -A; git commit -m only")
    git(shop.parent, "clone", "--filter=blob:none", "--sparse", f"file://{shop}", "part")
    here(part := shop.parent / "part", EDITS[2], "a", "staged")
    assert "shows your changes as committed" in there(laptop, part, "true").err
    git(part, "sparse-checkout", "disable")
    assert "another id" in compare(laptop, part, script=CHANGES)


def test_lfs_files_have_their_content_and_are_unchanged(laptop: Node, shop: Path):
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{hashlib.sha256(b'big').hexdigest()}\nsize 3\n"
    write(shop, {".gitattributes": "*.bin filter=lfs\n", "same.bin": pointer, "edited.bin": pointer})
    here(shop, "git add -A; git commit -m large; printf big >same.bin; printf other >edited.bin")
    ran = there(laptop, shop, "git status -s; git reset -q --hard; cat same.bin")
    assert ran.out == " M edited.bin\nbig"
    assert "other filters: edited.bin\n" in ran.err


def add_library(shop: Path) -> None:
    library = make_repository(shop.parent / "library", {"lib.c": LINES})
    here(library, "git tag -am seven v7; git commit --allow-empty -m later")
    here(shop, 'git submodule add "$1" vendor/lib; git submodule add "$1" unused; git commit -m library', str(library))
    git(shop, "submodule", "deinit", "unused")


@pytest.mark.parametrize(
    "script",
    [
        "edit; git add -A; git commit --amend -m task",
        "git stash -u; edit",
        "edit; git stash -u",
        "git checkout -b other; edit; git add -A; git commit -m task; git checkout main",
    ],
)
def test_the_users_changes_outlast_commits_and_stashes(laptop: Node, shop: Path, script: str):
    here(shop, "echo mine >>a; git rm b; echo mine >'new é'")
    before = git(shop, "status", "-s")
    edit = "edit() { { echo task; cat a; } >made.log; cp made.log a; git add -f made.log; }; "
    there(laptop, shop, edit + script)
    laptop.run("apply", newest(laptop), cwd=shop)
    assert (shop / "a").read_text() == f"task\n{LINES}mine\n"
    assert (shop / "made.log").exists()
    assert git(shop, "status", "-s") == before


def test_an_agents_setup_cannot_change_the_repository_of_a_submodule(laptop: Node, shop: Path):
    trio.run(real_sandbox, shop.parent)
    add_library(shop)
    setup = "git -C vendor/lib describe --abbrev=0 >seen; git -C vendor/lib config a.b changed; mv vendor moved; true"
    write(shop, {".hivemesh/setup": setup})
    prompt = "git -C vendor/lib config a.b >>seen; test -d vendor/lib/.git || echo moved >>seen"
    laptop.run("delegate", "mini", "--keep-dirty", "--yes", "--agent", "claude", prompt, cwd=shop)
    laptop.run("apply", newest(laptop), cwd=shop)
    assert (shop / "seen").read_text() == "v7\n"


def test_base_branches_that_have_gone_on_are_whole_and_no_part_of_a_result(laptop: Node, shop: Path):
    script = LOOK + "; git diff --stat main; git log --format=%s main origin/main; git branch"
    here(shop, "git checkout -b topic v1; git branch -u origin/main; echo 1 >>b; git commit -am mine; echo mine >>a")
    assert "lacks" not in compare(laptop, shop, "--warm", script=script)
    here(shop, "git checkout -m main; echo 2 >dir/c; git commit -m later dir/c; git checkout -m topic")
    compare(laptop, shop, "--warm", script=script + "; git pack-refs --all")
    cut = there(laptop, shop, "git branch --format='%(refname)'", "--warm", "--history", "2")
    assert cut.out == "refs/heads/topic\n"
    assert "origin/main there lacks" in cut.err
    before = git(shop, "diff", "HEAD")
    there(laptop, shop, "git stash; echo task >made")
    laptop.run("apply", newest(laptop), cwd=shop)
    assert ((shop / "made").exists(), git(shop, "diff", "HEAD")) == (True, before)


def test_a_hook_sees_what_is_being_committed(laptop: Node, shop: Path, tmp_path: Path):
    check = CHANGES + "git diff --cached --check"
    run = shlex.join(laptop.words("run", "mini", "--warm", "--", "sh", "-c", check))
    hook = f"#!/bin/sh\n({check}; echo $?) >{tmp_path}/here\n({run}; echo $?) >{tmp_path}/there\nexit 1\n"
    write(shop, {".git/hooks/pre-commit": hook})
    (shop / ".git/hooks/pre-commit").chmod(0o755)
    git(shop, "worktree", "add", "../linked")
    git(shop, "checkout", "-q", "--orphan", "first")
    for top in (shop, tmp_path / "linked"):
        here(top, "echo 'bad ' >>a; echo good >>b; git add b; echo more >>b; echo new >new; git add new; rm dir/c")
    for top, options, code in [
        (tmp_path / "linked", [], 0),
        (tmp_path / "linked", ["-a", "--amend"], 2),
        (tmp_path / "linked", ["b"], 0),
        (shop, ["a"], 2),
    ]:
        words = ["git", "commit", "-m", "x", *options]
        ran = subprocess.run(words, cwd=top, env=ENVIRON | laptop.environ, capture_output=True, text=True, check=False)
        at_home = (tmp_path / "here").read_text()
        assert at_home.endswith(f"\n{code}\n")
        assert (tmp_path / "there").read_text() == at_home, ran.stderr
