"""Who shares a mirror, and what is never deleted from one."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from mesh.base.names import OwnerId
from node.base.git import mirror as module
from node.base.git.command import Git
from node.base.git.mirror import Mirror, Mirrors

ANA, BEN = OwnerId(b"a" * 16), OwnerId(b"b" * 16)
GIT = Git(os.environ, time_limit_s=60, trusted_home=False)


@pytest.fixture
def mirrors(tmp_path: Path) -> Mirrors:
    return Mirrors(tmp_path / "repos")


@pytest.fixture
async def mirror(mirrors: Mirrors) -> Mirror:
    async with mirrors.holding(mirrors.named(ANA, bytes(16)), dict, sha256=False) as held:
        return held


def test_two_people_share_no_mirror_and_two_machines_no_private_files(mirrors: Mirrors):
    assert mirrors.named(ANA, bytes(16)) != mirrors.named(BEN, bytes(16))
    assert mirrors.for_extra_files(ANA, b"one", b"tree") != mirrors.for_extra_files(ANA, b"other", b"tree")


async def test_a_mirror_is_dropped_only_when_nothing_uses_it(mirrors: Mirrors, mirror: Mirror):
    mirrors.drop(mirror.folder, {mirror.folder: set()}, is_urgent=True)
    with mirrors.keeping(mirror.folder):
        mirrors.drop(mirror.folder, {}, is_urgent=True)
    with mirrors.arriving(mirror):
        mirrors.drop(mirror.folder, {})
    assert mirror.folder.exists()
    mirrors.drop(mirror.folder, {})
    assert not mirror.folder.exists()


def test_the_results_for_a_folder_without_git_are_never_dropped(mirrors: Mirrors):
    folder = mirrors.for_plain_folder(ANA, bytes(16))
    (folder / "refs/hivemesh").mkdir(parents=True)
    (folder / "refs/hivemesh/task").touch()
    mirrors.drop(folder, {}, is_urgent=True)
    (folder / "refs/hivemesh/task").unlink()
    mirrors.drop(folder, {})
    assert not folder.exists()


async def test_a_damaged_mirror_is_made_anew_only_when_no_task_reads_it(mirrors: Mirrors, mirror: Mirror):
    mirror.mark_damaged()
    async with mirrors.holding(mirror, lambda: {mirror.folder: set()}, sha256=False) as held:
        assert held is None
        assert mirror.damaged
    async with mirrors.holding(mirror, dict, sha256=False) as held:
        assert not held.damaged


async def test_the_trees_that_tasks_need_outlast_each_cleanup(mirrors: Mirrors, mirror: Mirror, monkeypatch):
    monkeypatch.setattr(module, "TREES_MAX", 0)
    monkeypatch.setattr(module, "VERSIONS_KEPT", 0)
    for name in ("needed", "old"):
        (mirror.marks / name).touch()
    await mirrors.clean_up(GIT, lambda: {mirror.folder: {"needed"}})
    await mirrors.drop_old_versions(GIT, mirror.folder, {"needed"})
    with mirrors.keeping(mirror.folder):
        await mirrors.drop_old_versions(GIT, mirror.folder, set())
    assert os.listdir(mirror.marks) == ["needed"]


def test_a_link_to_a_folder_is_not_listed_as_a_mirror(mirrors: Mirrors, tmp_path: Path):
    (real := mirrors.folder / "ana/real.git").mkdir(parents=True)
    (tmp_path / "outside/shop.git").mkdir(parents=True)
    (mirrors.folder / "ben").symlink_to(tmp_path / "outside")
    (mirrors.folder / "ana/link.git").symlink_to(tmp_path / "outside/shop.git")
    assert mirrors.folders() == [real]
