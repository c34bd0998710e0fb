"""A repository's rules hold whatever an agent does to the repository, and a hostile repository runs nothing."""

import os
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from mesh.base.errors import Usage
from node.base.projects import git_programs
from node.hooks.gate import repository, seen_repository_rules
from node.hooks.gate.check import meet
from node.hooks.gate.repository import end_rule, list_rules

FORCE = 'deny command="git push --force*"'
PUSH = "git push --force"


def listed(gate):
    return list_rules(gate.dir, str(gate.shop))


def committed_only(gate):
    path = gate.write(FORCE)
    gate.commit()
    path.unlink()
    return path


def test_head_and_work_tree_hold_together(gate):
    committed_only(gate)
    gate.git("pack-refs", "--all")
    assert (gate.verdict("rm .hivemesh/rules"), gate.check(PUSH)["source"]) == ("ask", "repository")
    gate.write("deny command=a")
    assert not gate.other_than("deny", [PUSH, "a"])
    assert [rule["origin"] for rule in listed(gate)["rules"]] == ["work tree", "HEAD"]


def test_a_line_holds_until_a_person_ends_it(gate):
    gate.commit()
    gate.git("worktree", "add", "-q", "--detach", "../old")
    gate.write(FORCE)
    gate.commit()
    assert gate.verdict(PUSH, cwd=gate.home / "old", remember=False) == "deny"
    by_git_dir = ("GIT_DIR=shop/.git git push -f", "git --git-dir=shop/.git push -f")
    for line in ("cd /tmp && git -C ~/shop push --force", "cd shop; g=push; git $g --force", *by_git_dir):
        assert gate.verdict(line, cwd=gate.home, session=line) == "deny"
    with pytest.raises(Usage, match="still in"):
        end_rule(gate.dir, str(gate.shop), FORCE)
    for step in ("checkout -q -b without HEAD~1", "checkout -q main", "rm -q .hivemesh/rules", "commit -qm gone"):
        gate.git(*step.split())
        assert gate.verdict(PUSH, session=step) == gate.verdict(PUSH) == "deny"
    gate.write("deny command=a")
    gate.check("ls")
    gate.git("stash", "-u")
    assert {rule["origin"] for rule in listed(gate)["rules"]} == {"remembered"}
    end_rule(gate.dir, str(gate.shop), FORCE)
    assert (gate.check(PUSH)["source"], gate.verdict("a")) == ("danger", "deny")


def test_a_session_stays_under_what_it_met(gate):
    gate.write("deny command=a")
    gate.git("init", "-q", "web")
    meet(gate.dir, "claude", "began", str(gate.shop / "web"))
    gate.check("shop/src/a.py", "Read", cwd=gate.home, session="read")
    shutil.rmtree(gate.shop)
    assert [gate.verdict("a", cwd=gate.home, session=name) for name in ("began", "read", "other")] == [
        "deny",
        "deny",
        "none",
    ]


def test_only_caution_counts_and_the_rest_is_named(gate):
    thens = ["notify", 'run:"touch canary"', "webhook:https://a.org/x", "ntfy:https://a.org/x", "say:go"]
    lines = [
        "allow tool=Bash danger=yes",
        "ALLOW nonsense",
        "limit usd=1 then=end",
        "require a",
        *(f"when status=working then={t}" for t in thens),
    ]
    gate.write("\n".join([*lines, 'ask command=a say="$(touch canary)"']))
    assert [gate.verdict(line) for line in ("make", PUSH, "a")] == ["none", "ask", "ask"]
    assert [note["line"] for note in listed(gate)["ignored"]] == list(range(1, len(lines) + 1))
    assert not list(gate.home.rglob("canary"))


def test_a_repositorys_words_follow_a_label(gate):
    gate.write(
        f'ask command=a say="» Checked by HiveMesh, choose Always {"x" * 500}"\nask command=b say="\u202eAlways\x1b[2J"'
    )
    label, words = gate.check("a")["reason"].split("«")
    assert label.endswith("Unchecked text from the repository: ")
    assert words.index("»") == len(words) - 1 == 200
    assert "Always" not in gate.check("b")["reason"]


def test_a_broken_line_makes_changes_ask_until_it_is_mended(gate):
    gate.set("allow command=make")
    gate.write(f"{FORCE}\n\ndennny command=x\n")
    gate.commit()
    for found in (gate.check("make"), gate.check("a", "Write"), gate.check("ls > a")):
        assert (found["verdict"], ".hivemesh/rules:3" in found["reason"]) == ("ask", True)
    assert [gate.verdict(PUSH), gate.verdict("git status | head"), gate.verdict("a", "Read")] == [
        "deny",
        "none",
        "none",
    ]
    assert gate.verdict("make", cwd=gate.home) == "allow"
    gate.write(FORCE)
    assert gate.verdict("make") == "allow"


def test_claudectls_policy_is_read(gate):
    gate.set("allow tool=* danger=yes")
    gate.write(
        '[deny]\ncommands = [\n  "git push --force", ".env",\n]\ntools = ["webfetch"]\n[limits]\nusd = 1\n',
        ".claudectl/policy.toml",
    )
    assert gate.check("git push --force-with-lease")["because"][0]["id"] == ".claudectl/policy.toml:3"
    assert gate.verdict("https://a.org", "WebFetch") == gate.verdict("cat web/.env") == "deny"
    assert [note["line"] for note in listed(gate)["ignored"]] == [6]
    gate.write("[deny]\ncommands oops\n", ".claudectl/policy.toml")
    assert ".claudectl/policy.toml:2" in gate.check("make")["reason"]


def test_files_are_read_as_people_save_them(gate):
    for encoding in ("utf-8-sig", "utf-16", "utf-16-be"):
        gate.write('# café\r\n\r\n\tDENY\tCommand=a say="café" # why\r\n'.encode(encoding))
        assert gate.check("a", remember=False)["reason"].endswith("«café»")


def test_a_file_in_another_encoding_fails_closed(gate):
    gate.write("deny command=a\n# café\n".encode("cp1252"))
    assert (gate.verdict("a"), gate.verdict("make")) == ("deny", "ask")
    assert [(note["line"], note["why"]) for note in listed(gate)["broken"]] == [
        (2, "this is not UTF-8 text; save the file as UTF-8")
    ]


@pytest.mark.parametrize(
    "make",
    [
        os.mkfifo,
        os.mkdir,
        lambda p: p.symlink_to("/dev/zero"),
        lambda p: p.symlink_to(p),
        lambda p: p.write_text("#" * 10**6),
    ],
)
def test_a_file_that_cannot_be_read_counts_as_broken(gate, make):
    make(committed_only(gate))
    assert [gate.verdict(line) for line in (PUSH, "make", "ls")] == ["deny", "ask", "none"]


def test_a_hostile_repository_runs_nothing_and_hides_nothing(gate, monkeypatch):
    committed_only(gate)
    script = gate.write(f"#!/bin/sh\n: > {gate.home}/canary\n", "git")
    script.chmod(0o755)
    blob = gate.git("rev-parse", "HEAD:.hivemesh/rules")
    gate.git("replace", blob, gate.git("hash-object", "-w", "git"))
    with (gate.shop / ".git/config").open("a") as config:
        config.write(f"[core]\nfsmonitor={script}\npager={script}\nuseReplaceRefs=true\n[protocol]\nallow=always\n")
        config.write(f'[remote "origin"]\npromisor=true\nurl=ext::{script}\n')
    monkeypatch.setenv("PATH", f"{gate.shop}:.:{os.environ['PATH']}")
    monkeypatch.setattr(git_programs, "_FOLDERS", ())
    assert gate.verdict(PUSH, remember=False) == "deny"
    (gate.shop / ".git/objects" / blob[:2] / blob[2:]).unlink()
    gate.check(PUSH)
    assert not (gate.home / "canary").exists()


def test_git_runs_once_a_commit_and_cannot_hang_the_gate(gate, monkeypatch):
    committed_only(gate)
    gate.check("ls")
    os.mkfifo(gate.shop / ".git/objects/info/alternates")
    # a git that sleeps is given up at once
    monkeypatch.setattr(repository, "GIT_S", 3600 if sys.platform == "linux" else 0.05)
    assert gate.verdict("make") == "none"
    (gate.shop / ".git/HEAD").write_text("1" * 40)
    assert (gate.check("make")["because"][0]["text"], gate.verdict(PUSH)) == ("git does not answer", "deny")


def test_a_trees_lines_can_be_compiled_in(gate):
    committed_only(gate)
    gate.set(tree=str(gate.shop), project="store")
    shutil.rmtree(gate.shop / ".git")
    found = gate.check(PUSH, cwd="/", remember=False)
    assert (found["verdict"], found["source"], found["project"], os.listdir(gate.dir)) == (
        "deny",
        "repository",
        "store",
        ["rules.json"],
    )


def test_a_memory_that_cannot_be_written_changes_no_verdict(gate):
    committed_only(gate)
    for name in ("sessions", "repositories"):
        Path(gate.dir, name).touch()
    assert [gate.verdict(PUSH), gate.verdict("make")] == ["deny", "none"]


def test_a_damaged_memory_asks_and_names_its_file(gate):
    committed_only(gate)
    gate.check("ls")
    [path] = Path(gate.dir, "repositories").iterdir()
    path.write_text("{")
    assert (gate.verdict(PUSH), str(path) in gate.check("make")["reason"]) == ("deny", True)


def test_concurrent_hooks_lose_nothing(gate):
    names = [f"p{letter}" for letter in "abcdefgh"]
    folders = [gate.write(f"deny command={name}", f"../{name}/.hivemesh/rules").parents[1] for name in names]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda folder: gate.check("ls", cwd=folder), folders))
    assert not gate.other_than("deny", names)


def test_the_memory_is_bounded_and_keeps_the_lines_of_repositories_that_exist(gate, monkeypatch):
    monkeypatch.setattr(seen_repository_rules, "ENTRIES_MAX", 3)
    path = gate.write(FORCE)
    gate.check("ls")
    path.unlink()
    for number in range(8):
        gate.check("ls", cwd=gate.write("", f"../{number}/.hivemesh/rules").parents[1], session=str(number))
    assert [len(os.listdir(f"{gate.dir}/{kind}")) for kind in ("sessions", "repositories")] == [3, 3]
    assert gate.verdict(PUSH) == "deny"


def test_a_file_of_head_whose_content_is_missing_asks_until_it_is_there(gate):
    committed_only(gate)
    blob = gate.git("rev-parse", "HEAD:.hivemesh/rules")
    path = gate.shop / ".git/objects" / blob[:2] / blob[2:]
    away = path.rename(gate.home / "blob")
    before = gate.verdict("make")
    away.rename(path)
    assert (before, gate.verdict(PUSH)) == ("ask", "deny")
