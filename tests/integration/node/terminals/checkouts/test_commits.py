"""The commits of a session."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from node.base.projects.work_tree import WorkTree
from node.sessions.handlers import commits_json
from node.terminals.checkouts.diff import read_diff
from node.terminals.checkouts.private_repository import CheckoutGit
from node.terminals.checkouts.session_diff import SHOWN_BYTES_MAX, _commit_parts

START_S = 1_700_000_000
KEY = "ghp_" + "aB3dE5fG7h" * 4


def git(top: Path, *words: str, **environ: str) -> str:
    return subprocess.check_output(["git", "-C", top, *words], env=os.environ | environ, text=True).strip()


def commit(top: Path, name: str, text: str = "line\n", **environ: str) -> str:
    (top / name).write_text(text)
    git(top, "add", name)
    git(top, "commit", "-qm", name, **environ)
    return git(top, "rev-parse", "HEAD")


async def test_own_commits_are_shown_without_earlier_and_pulled_ones(tmp_path: Path):
    top = tmp_path / "shop"
    git(tmp_path, "init", "-q", "shop")
    git(top, "config", "user.name", "Ana")
    git(top, "config", "user.email", "ana@example.com")
    reader = CheckoutGit(tmp_path / "private", os.environ, 60)
    assert await _commit_parts(reader, WorkTree(str(top)), "", 1000 * START_S, set()) == []
    commit(top, "earlier", GIT_COMMITTER_DATE=f"{START_S - 1} +0000")
    commit(top, "pulled", GIT_COMMITTER_EMAIL="bob@example.com")
    pushed = commit(top, "pushed", GIT_COMMITTER_EMAIL="ana@example.com")
    patch = git(top, "show", "--format=")
    git(top, "update-ref", "refs/remotes/origin/main", pushed)
    base = commit(top, "secret", f"token {KEY}\n", GIT_COMMITTER_EMAIL="agent@example.com")
    commit(top, "large", "a line of text\n" * 10_000)
    (top / ".gitattributes").write_text("* diff=x\n")
    for name in ("diff.external", "diff.x.textconv", "core.fsmonitor"):
        git(top, "config", name, f"touch {tmp_path}/ran")

    shown = commits_json(await _commit_parts(reader, WorkTree(str(top)), "", 1000 * START_S, set()))
    assert [(row["subject"], row["cut"]) for row in shown] == [("pushed", False), ("secret", False), ("large", True)]
    assert (shown[0]["commit"], shown[0]["diff"].strip()) == (pushed, patch)
    assert sum(len(row["diff"]) for row in shown) <= SHOWN_BYTES_MAX
    assert KEY not in str(shown)
    assert not (tmp_path / "ran").exists()
    of_copy = commits_json(await _commit_parts(reader, WorkTree(str(top)), base, 0, set()))
    assert [(row["subject"], row["diff"]) for row in of_copy] == [("large", "")]


async def test_a_rule_that_is_not_checked_out_withholds_a_file_too(tmp_path: Path):
    top = tmp_path / "shop"
    git(tmp_path, "init", "-q", "shop")
    git(top, "config", "user.name", "Ana")
    git(top, "config", "user.email", "ana@example.com")
    (top / "api").mkdir()
    commit(top, "api/local.json", "walrus\n")
    commit(top, ".gitignore", "local.json\n")
    git(top, "sparse-checkout", "set", "--no-cone", "/api/")
    git(top, "rm", "-q", "--cached", "api/local.json")
    reader, withheld = CheckoutGit(tmp_path / "private", os.environ, 60), set()
    assert "walrus" not in str(await read_diff(reader, WorkTree(str(top)), "", withheld))
    assert withheld == {b"api/local.json"}


async def test_files_that_are_now_ignored_are_withheld_and_all_else_stays_whole(tmp_path: Path):
    top = tmp_path / "shop"
    git(tmp_path, "init", "-q", "shop")
    git(top, "config", "user.name", "Ana")
    git(top, "config", "user.email", "ana@example.com")
    private = ["a b.csv", 'ü"\n.csv', ":x.csv", "*.csv", "keys/deep", ".env", "staged.csv"]
    common = "".join(f"SETTING_{number}=on\n" for number in range(20))
    for name in (*private, "forced.csv", "credentials.json", "linked/file"):
        (top / name).parent.mkdir(exist_ok=True)
        (top / name).write_text("walrus\n" if name in private else f"public {name}\n")
    (top / ".env").write_text(f"{common}walrus\n")
    git(top, "add", "-A")
    git(top, "commit", "-qm", "all")
    git(top, "--literal-pathspecs", "rm", "-q", "--", *private[:-1], "linked/file")
    (top / "linked").symlink_to(tmp_path)
    commit(top, ".env.example", common)
    base = commit(top, ".gitignore", "*.csv\nkeys/\n.env\n")
    git(top, "rm", "-q", "--cached", "staged.csv")

    reader, tree, withheld = CheckoutGit(tmp_path / "private", os.environ, 60), WorkTree(str(top)), set()
    shown = str(
        [await _commit_parts(reader, tree, "", 1000 * START_S, withheld), await read_diff(reader, tree, "", withheld)]
    )
    assert withheld == set(map(os.fsencode, private))
    assert "walrus" not in shown
    for line in ("+public forced.csv", "+public credentials.json", "-public linked/file", "+SETTING_0"):
        assert line in shown
    assert b"-walrus" in (await read_diff(reader, tree, base, set()))[0]


async def test_the_subject_of_a_commit_is_shown_without_its_secret(tmp_path: Path):
    top = tmp_path / "shop"
    git(tmp_path, "init", "-q", "shop")
    git(
        top,
        "-c",
        "user.name=Ana",
        "-c",
        "user.email=ana@example.com",
        "commit",
        "-q",
        "--allow-empty",
        "-m",
        f"Use {KEY}",
    )
    reader = CheckoutGit(tmp_path / "private", os.environ, 60)
    [row] = commits_json(await _commit_parts(reader, WorkTree(str(top)), "", 1000 * START_S, set()))
    assert (row["subject"].startswith("Use "), KEY in row["subject"]) == (True, False)
