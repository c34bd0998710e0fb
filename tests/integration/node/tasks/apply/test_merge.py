"""Tests of the snapshot of a work tree in any state of its index, and of a git that is too old to merge."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.git.bare import make_bare
from node.base.git.command import Git
from node.base.git.repository import find_repository
from node.tasks.apply.merge import TreeMerge
from tests.support.fakes.trees import git, make_repository, write


async def merging(folder: Path, environ: dict[str, str] | None = None) -> TreeMerge:
    own, strange = (
        Git(environ or dict(os.environ), time_limit_s=60, trusted_home=trusted) for trusted in (True, False)
    )
    repository = await find_repository(own, folder / "shop")
    assert repository is not None
    make_bare(folder / "back", sha256=False, alternates=[repository.objects])
    return TreeMerge(own, strange, folder / "back", repository)


async def test_the_snapshot_equals_the_work_tree(tmp_path: Path):
    """During a merge, with a stale lock, a nested repository and an intent-to-add entry; the repository stays
    unchanged.
    """
    shop = make_repository(tmp_path / "shop", {"a": "1\n", "b": "b\n", ".gitignore": "no\n"})
    git(shop, "checkout", "-q", "-b", "x")
    write(shop, {"a": "x\n"})
    git(shop, "commit", "-qam", "x")
    git(shop, "checkout", "-q", "-b", "y", "main")
    write(shop, {"a": "y\n"})
    git(shop, "commit", "-qam", "y")
    git(shop, "merge", "-q", "x", code=1)
    make_repository(shop / "nested", {"n": "n"})
    write(shop, {"new": "n\n", "meant": "m\n", "no": "ignored"})
    git(shop, "add", "-N", "meant")
    (shop / "b").unlink()
    (shop / ".git" / "index.lock").touch()
    index, objects = (shop / ".git" / "index").read_bytes(), git(shop, "count-objects")
    m = await merging(tmp_path)
    tree = await m.snapshot_tree()
    changes = {
        change.path: change.letter for change in await m.changes(await m.tree_of(git(shop, "rev-parse", "HEAD")), tree)
    }
    assert changes == {b"a": "M", b"b": "D", b"new": "A", b"meant": "A"}
    assert ((shop / ".git" / "index").read_bytes(), git(shop, "count-objects")) == (index, objects)


async def test_targets_of_links_count_as_run_files(tmp_path: Path):
    """A hook or an agent's directory is often a link to a file with an ordinary name."""
    shop = make_repository(
        tmp_path / "shop", {"tools/check": "1\n", "tools/claude/settings.json": "{}", "elsewhere": "1\n"}
    )
    (shop / ".git" / "hooks" / "pre-commit").symlink_to("../../tools/check")
    (shop / ".git" / "hooks" / "post-merge").symlink_to(tmp_path / "outside")
    (shop / ".claude").symlink_to("tools/claude")
    (shop / "docs").symlink_to("elsewhere")
    assert await (await merging(tmp_path)).find_run_later() == ("tools/check", "tools/claude")
    (shop / "hooks").symlink_to("tools")
    git(shop, "config", "core.hooksPath", "hooks")
    shutil.rmtree(tmp_path / "back")
    assert await (await merging(tmp_path)).find_run_later() == ("hooks", "tools", "tools/claude")


@pytest.mark.parametrize(("code", "reason"), [(129, "old_git"), (128, "git")])
async def test_an_old_or_failing_git_is_distinguished_from_a_conflict(tmp_path: Path, code: int, reason: str):
    make_repository(tmp_path / "shop", {"a": "1\n"})
    real = shutil.which("git")
    (tmp_path / "git").write_text(f'#!/bin/sh\ncase "$*" in *merge-tree*) exit {code};; esac\nexec {real} "$@"\n')
    (tmp_path / "git").chmod(0o755)
    m = await merging(tmp_path, {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"})
    tree = await m.snapshot_tree()
    with pytest.raises(Refused) as refused:
        await m.merge(tree, tree, tree)
    assert refused.value.reason == reason
