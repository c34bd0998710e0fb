"""Tests of spare work trees: the next task finds exactly its own tree, whatever the spare was made from."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from node.tasks.worker import spare_tree
from tests.integration.node.tasks.requester.test_import_result import Pair, pair
from tests.support.fakes.overlays import until
from tests.support.fakes.ref_stores import store_of
from tests.support.fakes.trees import git, write


@pytest.fixture(autouse=True)
def small_trees_deserve_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(spare_tree, "INDEX_BYTES_MIN", 0)


async def spare(p: Pair) -> Path:
    """Wait for the spare that is made after a task."""
    found = [*(p.mini.folder / "repos").glob("*/*.git")]
    await until((found[0] / "spare").exists)
    return found[0] / "spare"


async def output(p: Pair, script: str) -> str:
    over = await p.run(script)
    assert over.state == "done", over.detail
    return b"".join([piece.data async for piece in p.asks.follow(over.key)]).decode()  # type: ignore[union-attr]


async def test_a_task_gets_its_own_tree_from_the_spare_of_another_commit(tmp_path: Path):
    async with pair(tmp_path) as p:
        write(p.shop, {"eol.txt": "x\n", "kept": "k\n", "becomes-folder": "f\n", "gone/deep/file": "g\n"})
        await p.run("echo changed > kept; rm a.txt")
        kept = (await spare(p)) / "tree" / "kept"
        inode = kept.stat().st_ino
        assert kept.read_text() == "k\n", "no task writes to a spare"
        shutil.rmtree(p.shop / "gone")
        (p.shop / "becomes-folder").unlink()
        write(p.shop, {"becomes-folder/new": "n\n", "b.txt": "B\n"})
        shown = await output(p, "stat -c %i kept; git status --porcelain; find . -type f | sort; cat b.txt")
        assert shown.splitlines() == [
            str(inode),
            *git(p.shop, "status", "--porcelain").splitlines(),
            "./.git",
            "./.gitignore",
            "./a.txt",
            "./b.txt",
            "./becomes-folder/new",
            "./eol.txt",
            "./kept",
            "B",
        ]


async def test_a_change_of_attributes_converts_all_files_anew(tmp_path: Path):
    async with pair(tmp_path) as p:
        write(p.shop, {"eol.txt": "x\n"})
        await p.run("true")
        await spare(p)
        write(p.shop, {".gitattributes": "*.txt text eol=crlf\n"})
        git(p.shop, "add", "-A")
        assert await output(p, "cat eol.txt; git status --porcelain") == "x\r\nA  .gitattributes\nA  eol.txt\n"


async def test_a_damaged_spare_is_repaired(tmp_path: Path):
    async with pair(tmp_path) as p:
        await p.run("true")
        found = await spare(p)
        (found / "tree" / "a.txt").unlink()
        (found / "tree" / "b.txt").write_text("something else\n")
        assert await output(p, "cat a.txt b.txt; git status --porcelain") == "one\ntwo\nthree\nb\n"
        found = await spare(p)
        shutil.rmtree(found / "tree")
        assert await output(p, "cat a.txt b.txt; git status --porcelain") == "one\ntwo\nthree\nb\n"


async def test_a_change_that_keeps_size_and_time_of_a_new_spares_file_comes_back(tmp_path: Path):
    async with pair(tmp_path) as p:
        await p.run("true")
        await spare(p)
        over = await p.run("cp -p b.txt $HOME/b; echo B > b.txt; touch -r $HOME/b b.txt")
        assert over.result is not None
        assert git(store_of(p.asks.context.folder.parent, p.shop), "show", f"{over.result.tip}:b.txt") == "B"
