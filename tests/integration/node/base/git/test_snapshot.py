"""Tests of snapshots with submodules, nested repositories, sparse checkouts and given commits."""

from __future__ import annotations

import os
import subprocess
from functools import partialmethod
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.git.bare import SHARED_BYTES_MIN
from node.base.git.command import Git, GitFailed
from node.base.git.snapshot import explain, take_snapshot
from node.base.git.untracked import Choice, Uncommitted
from tests.integration.node.base.git.test_repository import find, make, own_git, sh, snap, state_of, unpack


def with_submodule(tmp_path: Path) -> Path:
    """A repository with a submodule, which has one itself."""
    inner = make(tmp_path / "inner", {"deep.txt": "deep\n"})
    library = make(tmp_path / "lib", {"lib.txt": "lib\n", "other": "1\n"})
    sh(library, "submodule", "add", "-q", str(inner), "in ner")
    sh(library, "commit", "-qm", "sub")
    app = make(tmp_path / "app", {"build.sh": "test -f vendor/lib.txt\n"})
    sh(app, "submodule", "add", "-q", str(library), "vendor")
    sh(app, "submodule", "update", "-q", "--init", "--recursive")
    sh(app, "commit", "-qm", "sub")
    return app


def shell(folder: Path, script: str) -> None:
    subprocess.run(["sh", "-c", script], cwd=folder, check=True)


async def test_submodules_are_sent_as_files(tmp_path: Path):
    """With changed and untracked files; nothing is fetched, and the submodules' repositories stay unchanged."""
    app = with_submodule(tmp_path)
    before = state_of(app)
    files = await unpack(await snap(app), tmp_path / "there")
    assert state_of(app) == before
    assert (files["vendor/lib.txt"], files["vendor/in ner/deep.txt"]) == ("lib", "deep")
    (app / "vendor" / "lib.txt").write_text("changed\n")
    (app / "vendor" / "in ner" / "new.txt").write_text("new\n")
    (app / "vendor" / ".hivemesh-0123456789abcdef-7~").write_text("a file that apply is writing\n")
    snapshot = await snap(app)
    assert [file.path for file in snapshot.untracked] == ["vendor/in ner/new.txt"]
    files = await unpack(snapshot, tmp_path / "again")
    assert (files["vendor/lib.txt"], files["vendor/in ner/new.txt"], files["vendor/other"]) == ("changed", "new", "1")
    committed = await unpack(await snap(app, ref="HEAD"), tmp_path / "committed")
    assert (committed["vendor/lib.txt"], "vendor/in ner/new.txt" in committed) == ("lib", False)


async def test_a_submodule_without_a_checkout_is_named(tmp_path: Path):
    app = with_submodule(tmp_path)
    sh(app / "vendor", "submodule", "deinit", "-q", "--all", "-f")
    snapshot = await snap(app)
    assert "vendor/in ner" in snapshot.notes[0]
    assert "submodule update --init" in snapshot.notes[0]
    assert set(await unpack(snapshot, tmp_path / "there")) == {
        "build.sh",
        ".gitmodules",
        "vendor/lib.txt",
        "vendor/other",
        "vendor/.gitmodules",
    }
    sh(app, "update-index", "--cacheinfo", f"160000,{'ab' * 20},vendor")
    sh(app, "commit", "-qm", "a commit nobody has")
    with pytest.raises(Refused, match="submodule vendor does not have the recorded commit abababababab") as refused:
        await snap(app, ref="HEAD")
    assert refused.value.reason == "submodule"


async def test_an_unreadable_folder_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    top = make(tmp_path / "top", {"a": "1\n"})
    (top / "locked").mkdir(mode=0)
    if os.geteuid() == 0:  # Root reads everything.
        monkeypatch.setattr(Git, "open", partialmethod(Git.open, wrap=("setpriv", "--bounding-set=-all")))
    notes = (await snap(top)).notes
    (top / "locked").rmdir()
    assert notes == ("folders that cannot be read are not sent: locked",)


async def test_a_nested_repository_is_left_out_and_named(tmp_path: Path):
    outer = make(tmp_path / "outer", {"a": "1\n"})
    make(outer / "work" / "inner", {"b": "2\n"})
    snapshot = await snap(outer)
    assert snapshot.notes == ("repositories inside this one are not sent: work/inner",)
    assert await unpack(snapshot, tmp_path / "there") == {"a": "1"}


async def test_a_given_commit_is_sent_instead_of_the_work_tree(tmp_path: Path):
    folder = make(tmp_path / "r", {"a": "1\n"})
    first = sh(folder, "rev-parse", "HEAD")
    (folder / "a").write_text("2\n")
    sh(folder, "commit", "-qam", "two")
    sh(folder, "tag", "-am", "x", "v2")
    (folder / "a").write_text("3\n")
    (folder / ".env").write_text("TOKEN=canary\n")
    for ref, expected in (("HEAD~1", "1"), (first[:10], "1"), ("v2", "2"), ("HEAD", "2"), ("", "3")):
        snapshot = await snap(folder, ref=ref, yes=not ref)
        assert (await unpack(snapshot, tmp_path / f"there{ref}"))["a"] == expected
        assert bool(snapshot.untracked) == (not ref)
    for ref in ("nowhere", "--all", "HEAD:a", "-x", "HEAD~9", "a..b"):
        with pytest.raises(Refused) as refused:
            await snap(folder, ref=ref)
        assert refused.value.reason == "ref"


async def test_a_sparse_checkout_is_sent_completely(tmp_path: Path):
    folder = make(tmp_path / "r", {"a": "1\n", "in/b": "2\n", "out/c": "3\n"})
    sh(folder, "sparse-checkout", "set", "--cone", "--sparse-index", "in")
    assert not (folder / "out").exists()
    (folder / "in" / "b").write_text("changed\n")
    assert await unpack(await snap(folder), tmp_path / "there") == {"a": "1", "in/b": "changed", "out/c": "3"}


async def test_equal_trees_give_equal_commits_at_any_time(tmp_path: Path):
    folder = make(tmp_path / "r", {"a": "1\n"})
    (folder / "a").write_text("2\n")
    first = (await snap(folder)).commit
    assert sh(folder, "log", "-1", "--format=%ct") in sh(tmp_path / "out-r" / "sent", "cat-file", "commit", first)
    assert (await snap(folder)).commit == first


async def test_a_large_file_in_two_snapshots_is_stored_once(tmp_path: Path):
    """An untracked data set must not fill the disk task by task; objects that the next tree does not contain are
    deleted.
    """
    folder, git = make(tmp_path / "r", {"a": "1\n"}), own_git(tmp_path)
    (folder / "data").write_bytes(os.urandom(2 * SHARED_BYTES_MIN))
    (folder / "gone").write_bytes(os.urandom(2 * SHARED_BYTES_MIN))
    repository = await find(folder)
    earlier = None
    large = []
    for name in ("one", "two", "three"):
        (tmp_path / name).mkdir()
        await take_snapshot(git, repository, tmp_path / name / "sent", yes=True, earlier=earlier)
        earlier = tmp_path / name / "sent"
        large.append(
            {path.stat().st_ino for path in earlier.glob("objects/??/*") if path.stat().st_size >= SHARED_BYTES_MIN}
        )
        (folder / "gone").unlink(missing_ok=True)
        (folder / "a").write_text(f"{name}\n")
    assert [len(one) for one in large] == [2, 1, 1]
    assert large[2] == large[1] < large[0]


async def test_an_edit_that_git_does_not_look_at_is_sent_and_named(tmp_path: Path):
    """Files marked skip-worktree or assume-unchanged, also by core.ignoreStat, and files under a clean filter."""
    names = ("skipped", "assumed", "both", "filtered", "ignored_stat")
    folder = make(
        tmp_path / "r",
        {
            **dict.fromkeys(names, "committed\n"),
            "same": "1\n",
            "gone": "1\n",
            ".gitattributes": "filtered filter=rot\n",
        },
    )
    sh(folder, "config", "filter.rot.clean", "tr a-z n-za-m")
    sh(folder, "config", "filter.rot.smudge", "tr a-z n-za-m")
    sh(folder, "add", "--renormalize", ".")
    sh(folder, "commit", "-qm", "encoded")
    for mark, paths in {
        "--skip-worktree": ("skipped", "both", "same", "gone"),
        "--assume-unchanged": ("assumed", "both"),
    }.items():
        sh(folder, "update-index", mark, *paths)
    sh(folder, "config", "core.ignoreStat", "true")
    sh(folder, "update-index", "--force-write-index", "--really-refresh")
    (folder / "gone").unlink()
    for name in set(names) - {"filtered"}:
        (folder / name).write_text("mine\n")
    past_ns = (folder / "filtered").stat().st_mtime_ns - 10**10
    os.utime(folder / "filtered", ns=(past_ns, past_ns))
    sh(folder, "update-index", "--refresh")
    before = sh(folder, "ls-files", "-s", "-v")
    unrecorded = []

    async def choose(files: Uncommitted) -> Choice:
        unrecorded.extend(files.unrecorded)
        return Choice()

    snapshot = await snap(folder, choose=choose)
    assert sh(folder, "ls-files", "-s", "-v") == before
    files = await unpack(snapshot, tmp_path / "there")
    assert {name: files[name] for name in names} == {**dict.fromkeys(names, "mine"), "filtered": "committed"}
    assert (files["same"], files["gone"]) == ("1", "1"), "a file outside a sparse checkout is sent as committed"
    assert sorted(unrecorded) == sorted(names)


@pytest.mark.parametrize(
    "act",
    [
        "rm mod; mkdir mod; echo x > mod/__init__.py",
        "rm -r pkg; echo x > pkg",
        "rm -r pkg; ln -s mod pkg",
        "rm mod; ln -s pkg mod",
        "rm mod; mkdir mod; git add -N .; echo x > mod/y",
    ],
)
async def test_a_file_that_became_a_directory_and_the_reverse(tmp_path: Path, act: str):
    folder = make(tmp_path / "r", {"mod": "1\n", "pkg/a": "2\n", "pkg/b/c": "3\n"})
    shell(folder, act)
    files = await unpack(await snap(folder), tmp_path / "there")
    expected = {
        str(path.relative_to(folder))
        for path in folder.rglob("*")
        if ".git" not in path.parts and (path.is_symlink() or path.is_file())
    }
    assert set(files) == expected


async def test_a_partial_and_sparse_clone_is_sent_as_far_as_it_is_here(tmp_path: Path):
    """``git clone --filter=blob:none --sparse``; nothing is fetched."""
    upstream = make(tmp_path / "up", {"one/a": "a\n", "two/b": "b\n", "t": "t\n"})
    sh(upstream, "config", "uploadpack.allowFilter", "true")
    sh(tmp_path, "clone", "-q", "--filter=blob:none", "--sparse", f"file://{upstream}", "r")
    folder = tmp_path / "r"
    sh(folder, "sparse-checkout", "set", "one")
    (folder / "one" / "a").write_text("changed\n")
    snapshot = await snap(folder)
    assert await unpack(snapshot, tmp_path / "there") == {"one/a": "changed", "t": "t"}
    assert (
        "1 files outside the sparse checkout are not sent, because this partial clone does not have them: two/b"
        in snapshot.notes
    )
    with pytest.raises(Refused) as refused:
        await unpack(await snap(folder, ref="HEAD"), tmp_path / "committed")
    assert (refused.value.reason, "git archive HEAD" in refused.value.hint) == ("incomplete", True)
    sh(folder, "archive", "-o", str(tmp_path / "all.tar"), "HEAD")
    assert set(await unpack(await snap(folder, ref="HEAD"), tmp_path / "fetched")) == {"one/a", "t", "two/b"}


def test_only_gits_messages_about_objects_count_as_missing_objects():
    assert (
        explain(
            GitFailed(128, "error: 'mod' appears as both a file and as a directory\nhint: missing --replace option?")
        ).reason
        == "git"
    )
    for text in (
        "fatal: unable to read 61780798228d17af2d34fce4cfbdf35556832472",
        "error: invalid object 100644 61780798 for 'b'",
        "fatal: bad object HEAD",
    ):
        assert explain(GitFailed(128, text)).reason == "incomplete"


@pytest.mark.parametrize("patterns", [("--no-cone", "/api/"), ("--cone", "api"), ("--sparse-index", "api")])
async def test_a_sparse_checkout_sends_what_git_does_not_ignore(tmp_path: Path, patterns: tuple[str, str]):
    rules = {".gitignore": "local.json\n*.sqlite\n!kept.sqlite\ncache/\n", "web/.gitignore": "key*\n"}
    app = make(tmp_path / "app", {**rules, "api/a.py": "1\n", "web/b.js": "1\n"})
    sh(app, "sparse-checkout", "set", *patterns)
    shell(app, "mkdir -p web api/new/cache; touch api/local.json api/kept.sqlite api/new/a.sqlite api/new/b web/key")
    listed = sh(app, "ls-files", "-o", "--exclude-standard").split()
    snapshot = await take_snapshot(own_git(tmp_path), await find(app), tmp_path / "sent", yes=True, with_layout=True)
    assert [file.path for file in snapshot.untracked] == listed == ["api/kept.sqlite", "api/new/b"]
    assert b"api/new/cache" not in snapshot.empty_folders
    assert "api/local.json" in (snapshot.ignored or ())
