"""Ref stores keep commits apart from the clone, and take over the refs that it still has."""

from __future__ import annotations

import errno
import os
import shutil
from functools import partial
from pathlib import Path

import pytest

from mesh.base.errors import MeshError
from node.base.git.bare import cut_history, make_bare
from node.base.home.paths import find_home
from node.migrations.refs import take_over_refs
from node.tasks.state.ref_store import open_store, tidy_stores
from tests.support.fakes.job_lines import make_context
from tests.support.fakes.ref_stores import store_of, stored_refs
from tests.support.fakes.trees import git, make_repository, write

REF = "refs/hivemesh/result"


@pytest.fixture
def top(tmp_path: Path) -> Path:
    return make_repository(tmp_path / "shop", {"a": "first\n"})


def snapshot(top: Path, text: str) -> str:
    """Make a commit on no branch with one more file."""
    write(top, {"notes": text})
    git(top, "add", "notes")
    commit = git(top, "commit-tree", git(top, "write-tree"), "-p", "HEAD", "-m", "snapshot")
    git(top, "reset", "-q", "--hard")
    return commit


def rewrite_and_prune(top: Path) -> None:
    write(top, {"a": "rewritten\n"})
    git(top, "commit", "-qa", "--amend", "-m", "again")
    git(top, "reflog", "expire", "--expire=now", "--all")
    git(top, "gc", "-q", "--prune=now")


def objects(top: Path) -> str:
    return git(top, "cat-file", "--batch-all-objects", "--batch-check")


@pytest.mark.parametrize("is_shallow", [False, True])
async def test_a_commit_outlives_a_rewrite_a_gc_and_a_move_of_the_clone(tmp_path: Path, top: Path, is_shallow: bool):
    context = make_context(tmp_path)
    git(top, "commit", "-q", "--allow-empty", "-m", "second")
    if is_shallow:
        git(tmp_path, "clone", "-q", "--depth=1", f"file://{top}", "cut")
        top = tmp_path / "cut"
    await (await open_store(context, top)).change([f"update {REF}-first {snapshot(top, 'one')}"])
    write(top, {"b": "after the store began\n"})
    git(top, "add", "b")
    git(top, "commit", "-qm", "third")
    commit = snapshot(top, "two")
    await (await open_store(context, top)).change([f"update {REF} {commit}"])
    rewrite_and_prune(top)
    assert commit not in objects(top)
    top = top.rename(tmp_path / "moved")
    await tidy_stores(context)
    await (await open_store(context, top)).lend([commit])
    assert git(top, "show", f"{commit}:a", f"{commit}:notes") == "first\ntwo"
    assert stored_refs(tmp_path, top) == [REF, f"{REF}-first"]
    store = store_of(tmp_path, top)
    shutil.rmtree(top)
    git(store, "fsck", "--connectivity-only")


async def test_a_store_on_another_mount_gets_only_the_history_that_its_tasks_had(
    tmp_path: Path, top: Path, monkeypatch: pytest.MonkeyPatch
):
    def refuse(*_: object) -> None:
        raise OSError(errno.EXDEV, "another mount")

    monkeypatch.setattr(os, "link", refuse)
    context, first, side = make_context(tmp_path), git(top, "rev-parse", "HEAD"), snapshot(top, "side")
    git(top, "branch", "side", side)
    store, kept = await open_store(context, top), []
    for number in "23":
        git(top, "commit", "-q", "--allow-empty", "-m", number)
        make_bare(back := tmp_path / number, sha256=False, alternates=[top / ".git/objects"])
        cut_history(back, [bytes.fromhex(git(top, "rev-parse", "HEAD"))])
        kept.append(snapshot(top, number))
        await store.change([f"update {REF}-{number} {kept[-1]}"], back)
    # A job's commit, and then a task whose history ends at it.
    base = snapshot(top, "job")
    await store.change([f"update {REF}-job {base}"])
    cut_history(back, [bytes.fromhex(base)])
    await store.change([f"update {REF}-step {base}"], back)
    assert [commit for commit in (first, side) if commit in objects(store.git_dir)] == []
    shutil.rmtree(top)
    await tidy_stores(context)
    git(store.git_dir, "fsck", "--connectivity-only")
    assert [git(store.git_dir, "show", f"{commit}:a", f"{commit}:notes") for commit in kept] == ["first\n2", "first\n3"]
    assert git(store.git_dir, "rev-list", "--count", base) == "2"


async def test_refs_and_their_reflogs_move_out_of_the_clone_and_replace_nothing(tmp_path: Path, top: Path):
    context = make_context(tmp_path)
    stored, same_name, logged, newest = (snapshot(top, text) for text in "1234")
    await (await open_store(context, top)).change([f"update {REF} {stored}"])
    git(top, "update-ref", REF, same_name)
    for commit in (logged, newest):
        git(top, "update-ref", "--create-reflog", "refs/hivemesh/superseded", commit)
    git(top, "branch", "mine", newest)
    refs = await (await open_store(context, top)).read("refs/hivemesh")
    assert (refs[REF], refs["refs/hivemesh/superseded"]) == (stored, newest)
    assert {same_name, logged} < set(refs.values())
    assert (stored_refs(tmp_path, top), git(top, "rev-parse", "mine")) == (list(refs), newest)


async def test_refs_stay_in_the_clone_during_a_trial_and_if_they_are_another_homes(
    tmp_path: Path, top: Path, monkeypatch: pytest.MonkeyPatch
):
    context, commit = make_context(tmp_path), snapshot(top, "only")
    git(top, "update-ref", REF, commit)
    with monkeypatch.context() as patch:
        patch.setattr("node.migrations.refs.IS_TRIAL", True)
        assert await (await open_store(context, top)).read(REF) == {REF: commit}
    context.stores.take_over = partial(take_over_refs, home=find_home(str(tmp_path / "other"), {}))
    assert await (await open_store(context, top)).read(REF) == {}
    assert (git(top, "rev-parse", REF), (tmp_path / "results").exists()) == (commit, False)


async def test_a_ref_stays_in_the_clone_if_its_copy_is_incomplete(tmp_path: Path, top: Path):
    context = make_context(tmp_path)
    await (await open_store(context, top)).change([f"update {REF}-first {snapshot(top, 'one')}"])
    blob, commit = git(top, "rev-parse", "HEAD:a"), snapshot(top, "two")
    (store_of(tmp_path, top) / ".git/objects" / blob[:2] / blob[2:]).unlink()
    git(top, "update-ref", REF, commit)
    with pytest.raises(MeshError, match="incomplete"):
        await open_store(context, top)
    assert git(top, "rev-parse", REF) == commit


async def test_the_objects_of_a_deleted_ref_go_and_then_the_store(tmp_path: Path, top: Path):
    context, kept = make_context(tmp_path), snapshot(top, "kept")
    store = await open_store(context, top)
    await store.change([f"update {REF} {kept}"])
    secret = snapshot(top, "hunter2")
    await store.change([f"update {REF}-secret {secret}"])
    await store.change([f"delete {REF}-secret"])
    await tidy_stores(context)
    found = objects(store_of(tmp_path, top))
    assert (kept in found, git(top, "rev-parse", f"{secret}:notes") in found) == (True, False)
    await store.change([f"delete {REF}"])
    await tidy_stores(context)
    assert not store_of(tmp_path, top).exists()
