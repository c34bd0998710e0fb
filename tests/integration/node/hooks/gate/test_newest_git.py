"""Rules hold in the formats of a new git, also where the system's git cannot read them."""

import shutil

import pytest

from node.base.home.paths import find_home
from node.base.projects import committed_files, git_programs
from tests.features.hooks.test_hook_saves import hook
from tests.support.fakes.newest_git import use_newest_git

LEASE = "git push --force-with-lease"
PATIENT = (
    "from node.base.projects import committed_files; from node.hooks.gate import repository; "
    "committed_files.REF_S = repository.GIT_S = 60"
)


@pytest.fixture(autouse=True)
def two_gits(monkeypatch, tmp_path):
    use_newest_git(monkeypatch)
    old = tmp_path / "system/git"
    old.parent.mkdir()
    old.write_text("#!/bin/sh\nexit 128\n")
    old.chmod(0o755)
    monkeypatch.setattr(git_programs, "_FOLDERS", (str(old.parent),))
    monkeypatch.setattr(committed_files, "REF_S", 60)


def begin(gate, *options: str) -> None:
    shutil.rmtree(gate.shop / ".git")
    gate.git("init", "-q", "-b", "main", "--template=", *options)
    gate.set('deny branch=main command="git commit*"')


@pytest.mark.parametrize("options", ["--ref-format=reftable", "--ref-format=reftable --object-format=sha256", ""])
def test_branches_and_committed_rules_are_read(gate, options):
    begin(gate, *options.split())
    assert gate.verdict("git commit") == "deny"
    rules = gate.write('deny command="make deploy"')
    gate.commit()
    rules.unlink()
    linked = gate.home / "feature"
    gate.git("worktree", "add", "-q", "--relative-paths", str(linked))
    lines = ("make deploy", "git commit", LEASE, "touch x", "rm -rf ../feature/out")
    assert [gate.verdict(line) for line in lines] == ["deny", "deny", "ask", "none", "none"]
    assert [gate.verdict(line, cwd=linked) for line in lines] == ["deny", "none", "none", "none", "none"]

    gate.git("switch", "-qc", "side")
    gate.git("tag", "v1")
    gate.git("update-ref", "refs/remotes/origin/live", "HEAD")
    gate.git("symbolic-ref", "refs/remotes/origin/HEAD", "refs/remotes/origin/live")
    gate.git("pack-refs", "--all")
    assert gate.other_than("none", ["git commit", LEASE]) == []
    assert gate.other_than("ask", [f"{LEASE} origin v1", f"{LEASE} origin live"]) == []
    gate.git("switch", "-q", "--detach")
    assert gate.verdict("git commit") == "none"


def test_a_hook_finds_the_git_of_the_node_and_asks_without_any(gate, monkeypatch):
    begin(gate, "--ref-format=reftable")
    gate.commit()
    with monkeypatch.context() as agent:
        agent.setenv("PATH", "")
        reason = gate.check("touch x")["reason"]
    assert "newer git" in reason
    assert ".hivemesh" not in reason
    gate.check("ls")  # From here on the commit's rules are known.
    committed_files._ask_ref.cache_clear()
    with monkeypatch.context() as agent:
        agent.setenv("PATH", "")
        assert [gate.verdict("touch x"), gate.verdict("git commit")] == ["none", "ask"]
    git_programs.note_node_git(gate.dir)
    monkeypatch.setenv("PATH", "")
    assert hook(find_home(str(gate.data), {}), gate.shop, "git commit", change=PATIENT)["permissionDecision"] == "deny"


def test_the_hook_saves_a_stash_that_is_dropped_behind_a_wrapper(gate):
    begin(gate, "--ref-format=reftable")
    gate.commit()
    gate.write("only here", "a.txt")
    gate.git("stash", "-u")
    git_programs.note_node_git(gate.dir)
    reply = hook(find_home(str(gate.data), {}), gate.shop, "rtk git stash drop", change=PATIENT)
    assert "permissionDecision" not in reply
    assert "hivemesh undo" in reply["additionalContext"]
