"""Every way in which a workspace loses files sets their output aside, and names it."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.machines.upkeep.rescue import list_only_copies, rescue_one
from node.tasks.worker.workspace import lifecycle
from node.undo.store import list_copies
from tests.integration.node.base.git.test_repository import make
from tests.integration.node.tasks.worker.test_setup_cache import Pair, pair
from tests.integration.node.tasks.worker.workspace.test_lifecycle import kept, warm
from tests.support.fakes.overlays import until

FILES = {".gitignore": "out*/\nnode_modules/\n"}


def leave(text: str, folder: str = "out") -> str:
    junk = f"node_modules/a {folder}/cache/CACHEDIR.TAG {folder}/cache/b"
    return f"mkdir -p node_modules {folder}/cache; touch {junk}; printf {text} >{folder}/model"


def copies(two: Pair, *, is_older: bool = False) -> dict[str, dict[str, str]]:
    """Return the content of the worker's copies, by id and path."""
    return {
        copy.id: {name: Path(copy.folder, "files", name).read_text() for name in copy.files}
        for copy in list_copies(str(two.mini.folder / "undo"))
        if copy.is_older == is_older
    }


async def test_eviction_age_a_crash_and_a_purge_lose_none(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(lifecycle, "WORKSPACES_MAX", 3)
    async with pair(tmp_path) as two:
        for name in "abcd":
            task, _ = await warm(two, make(tmp_path / name, FILES), leave(name))
        await until(lambda: len(kept(two)) == 3 and copies(two))
    old, _, crashed = sorted(kept(two), key=lambda one: (one / "tree/out/model").read_text())
    os.utime(old, (0, 0))
    crashed.rename(two.mini.folder / "tasks" / task.text_id[:16] / "workspace")
    async with two.mini.up() as tasks:
        await until(lambda: len(copies(two)) == 3 and tasks.context.warnings())
        assert "hivemesh undo" in tasks.context.warnings()[0]
    assert sorted(one["out/model"] for one in copies(two).values()) == ["a", "b", "d"]
    home = find_home(str(two.mini.folder), {})
    place = tmp_path / "saved"
    for one in list_only_copies(home, [home.repos_dir]):
        rescue_one(home, one, place / one.name)
    assert [one.read_text() for one in place.glob("*/files/**/*") if one.is_file()] == ["c"]


async def test_of_repeated_artifacts_only_those_that_the_requester_has_are_dropped(tmp_path: Path):
    folder = make(tmp_path / "shop", FILES)
    async with pair(tmp_path, sandbox="off") as two:
        await warm(two, folder, leave("only"))
        for text in "123":
            await warm(two, folder, leave(text), artifacts=("out",))
            await until(lambda: all((one / "fetched").exists() for one in two.mini.folder.glob("tasks/*")))
        saved = [*copies(two).values(), *copies(two, is_older=True).values()]
        assert sorted(text for files in saved for text in files.values()) == ["2", "only"]
