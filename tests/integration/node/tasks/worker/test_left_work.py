"""No clean-up deletes a task's work that exists nowhere else, and none keeps what the requester has.

Saved work needs no cache (``node.tasks.worker.standalone``).
"""

from __future__ import annotations

import dataclasses
import json
import os
import shutil
import signal
from pathlib import Path

import pytest
import trio

from mesh.base.errors import OurFault
from node.base.messages.terminals import TerminalSpec
from node.base.storage.disk_budget import CACHES, FIXED
from node.tasks.gc import remove_orphans, sweep_old
from node.tasks.launcher.executor_handle import read_executor_process
from node.tasks.requester.request import RunRequest
from node.tasks.service import Tasks
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED, Key
from node.tasks.worker.left_files import keep_left_files
from node.tasks.worker.left_work import BUNDLE, FETCHED
from node.tasks.worker.runner import WORK_FOLDERS
from node.tasks.worker.uncollected import MARK, set_work_aside, sweep_uncollected
from node.undo.output_copies import adopt
from node.undo.store import list_copies
from tests.integration.node.tasks.requester.test_import_result import pair
from tests.integration.node.tasks.test_gc import SPEC, task
from tests.support.fakes.machines import Fleet
from tests.support.fakes.overlays import until
from tests.support.fakes.set_aside import undo
from tests.support.fakes.trees import git, make_repository, write

FILES = {
    "a.txt": "work\n",
    ".gitignore": ".env\ndist/\n",
    ".env": "KEY=1\n",
    "dist/out.js": "built\n",
    "node_modules/x/a.js": "",
    "CMakeCache.txt": "",
}


def is_cleaned_up(folder: Path) -> bool:
    """A thread deletes these one by one, and the tree is not the last."""
    return set(WORK_FOLDERS).isdisjoint(os.listdir(folder))


def hostile_tree(folder: Path, trap: Path) -> None:
    """Make a tree whose repository would write a file if git used its settings."""
    make_repository(folder / "tree", {"a.txt": "old\n", "same.txt": "same\n", ".gitattributes": "* filter=x\n"})
    for name in ("core.fsmonitor", "filter.x.clean", "filter.x.smudge"):
        git(folder / "tree", "config", name, f"touch {trap}")
    (folder / "tree/.git").rename(folder / "repo")
    write(folder / "tree", {**FILES, ".git": f"gitdir: {folder / 'repo'}\n"})
    (folder / "tree/outside").symlink_to(trap.parent)


@pytest.mark.parametrize(
    "record", [None, {"reason": "restored"}, {"spec": dataclasses.replace(SPEC, terminal=TerminalSpec("shell"))}]
)
async def test_a_tree_that_no_record_accounts_for_is_set_aside_and_stays_once_it_is_back(
    tmp_path: Path, record, caplog
):
    async with Fleet(tmp_path).machine("mini").up() as works:
        context, one = works.context, task(1, "lost", 1 << 45)
        if record:
            await context.store.put(dataclasses.replace(one, **record))
        hostile_tree(folder := context.folder_of(one.key), tmp_path / "trap")
        await remove_orphans(context)
        assert not (folder / "tree").exists()
        copy = undo(context.undo_dir)
        assert json.loads(await trio.Path(copy.folder, "manifest.json").read_text())["repositories"] == [], (
            "undo would run git there"
        )
        [warning] = context.warnings()
        assert f"hivemesh undo {copy.id}" in warning
        assert warning in caplog.text
        await remove_orphans(context)
        assert [(folder / "tree" / name).read_text() for name in ("a.txt", "same.txt", ".env")] == [
            "work\n",
            "same\n",
            "KEY=1\n",
        ]
        assert [(folder / "tree" / name).exists() for name in ("dist", "node_modules", "../repo/config")] == [
            True,
            False,
            True,
        ]
        assert (os.readlink(folder / "tree/outside"), (tmp_path / "trap").exists()) == (str(tmp_path), False)


async def test_a_tree_that_cannot_be_set_aside_stays_and_is_named(tmp_path: Path):
    async with Fleet(tmp_path).machine("mini").up() as works:
        context = works.context
        write(folder := context.folder / ("n" * 16), {"tree/a.txt": "work\n"})
        context.undo_dir.touch()
        for _ in range(2):
            await remove_orphans(context)
        assert (folder / "tree/a.txt").exists()
        assert str(folder) in context.warnings()[0]


async def test_of_an_unchanged_tree_the_ignored_files_and_the_work_in_its_home_are_set_aside(tmp_path: Path):
    async with Fleet(tmp_path).machine("mini").up() as works:
        hostile_tree(folder := works.context.folder / ("n" * 16), tmp_path / "trap")
        work = ["home/.claude/plans/a.md", "home/.claude/projects/x/1.jsonl", "home/notes.txt", "tmp/try.py"]
        write(folder, dict.fromkeys([*work, "home/.claude/.credentials.json", "home/.cache/pip/a"], "x"))
        copy = await set_work_aside(works.context, folder, "hivemesh terminal remove", only_ignored=True)
        assert copy is not None
        assert sorted(copy.files) == [*work, "tree/.env", "tree/dist/out.js"]
        for name in ("home", "tmp"):
            shutil.rmtree(folder / name)
        undo(works.context.undo_dir)
        assert (folder / MARK).exists()


@pytest.mark.parametrize("name", ["home/a.txt", "tmp/a.txt", "left.other/home/a.txt", "left.ignored/a.txt"])
async def test_an_edit_to_a_restored_file_outlasts_a_restart_and_is_saved_when_its_task_expires(tmp_path: Path, name):
    async with Fleet(tmp_path).machine("mini").up() as works:
        context, one = works.context, task(1, "done", 1)
        write(folder := context.folder_of(one.key), {name: "first"})
        if not name.startswith("left."):
            await set_work_aside(context, folder, "hivemesh terminal remove")
            (folder / name).unlink()
            shutil.rmtree(undo(context.undo_dir).folder)
        write(folder, {name: "edited"})
        await context.store.put(one)
        await remove_orphans(context)
        assert (folder / name).read_text() == "edited"
        os.utime(folder, (1, 1))
        await sweep_uncollected(context)
        await sweep_old(context)
        assert not folder.exists()
        assert f"hivemesh undo {undo(context.undo_dir).id}" in context.warnings()[0]
        assert (folder / name).read_text() == "edited"


async def test_a_result_is_set_aside_as_a_bundle_unless_the_requester_has_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    async with pair(tmp_path) as p:
        over, context = await p.run("echo result > a.txt"), p.works.context
        folder = context.folder_of(key := Key(WORKED, p.laptop.node, over.key.task, 1))
        await until((folder / FETCHED).exists)
        await until(lambda: is_cleaned_up(folder))
        shutil.copytree(folder, context.folder / ("n" * 16), ignore=shutil.ignore_patterns("orders", "news", "input"))
        await remove_orphans(context)
        assert (list_copies(str(context.undo_dir)), list(context.folder.iterdir())) == ([], [folder])

        (folder / FETCHED).unlink()
        await free_caches(p.works)
        await context.store.forget([key])
        await context.store.put(dataclasses.replace(task(1, "done", 1), key=key, result_bytes=1))
        await sweep_old(context)
        assert not folder.exists()
        undo(context.undo_dir)
        git(tmp_path, "init", "-q", "other")
        git(tmp_path / "other", "fetch", "-q", str(folder / BUNDLE), "result")
        assert git(tmp_path / "other", "show", "FETCH_HEAD:a.txt") == "result"

        refuse_results(monkeypatch)
        stuck, context = await p.run("echo stuck > a.txt"), p.asks.context
        await context.store.put(*(dataclasses.replace(one, ended_ms=1) for one in (over, stuck)))
        await sweep_old(context)
        assert list(context.folder.iterdir()) == [context.folder_of(over.key)], "a stored result waits for the person"
        undo(context.undo_dir)
        git(tmp_path / "other", "fetch", "-q", str(context.folder_of(stuck.key) / BUNDLE), "result")
        assert git(tmp_path / "other", "show", "FETCH_HEAD:a.txt") == "stuck"


@pytest.mark.parametrize("has_tree", [True, False])
async def test_artifacts_that_nobody_has_fetched_are_set_aside(tmp_path: Path, has_tree: bool):
    async with pair(tmp_path) as p:
        over, context = await p.run("mkdir out; echo 1 > out/a", artifacts=("out",), tree=has_tree), p.works.context
        folder = context.folder_of(key := Key(WORKED, p.laptop.node, over.key.task, 1))
        await until(lambda: (folder / FETCHED).exists() and is_cleaned_up(folder))
        (folder / FETCHED).unlink()
        await context.store.forget([key])
        await context.store.put(dataclasses.replace(task(1, "done", 1), key=key, result_bytes=1))
        await sweep_old(context)
        undo(context.undo_dir)
        assert (folder / "artifacts/out/a").read_text() == "1\n"


@pytest.mark.parametrize("is_saved", [False, True])
async def test_a_node_that_stops_while_it_saves_a_runs_files_still_names_them(
    tmp_path: Path, monkeypatch, is_saved: bool
):
    class Killed(Exception):
        pass

    def die(*args, **options) -> None:
        if is_saved:
            adopt(*args, **options)
        raise Killed

    async def keep_twice(*args):
        with monkeypatch.context() as patch:
            patch.setattr("node.tasks.worker.left_files.adopt", die)
            with pytest.raises(Killed):
                await keep_left_files(*args)
        return await keep_left_files(*args)

    monkeypatch.setattr("node.tasks.worker.runner.keep_left_files", keep_twice)
    async with pair(tmp_path) as p:
        over = await p.run("mkdir out; echo 1 > out/a")
        assert [left.path for left in over.left.tree.largest] == [b"out/a"]
        assert [copy.files for copy in list_copies(str(p.works.context.undo_dir))] == [("out/a",)]


async def test_the_files_of_another_persons_run_are_named_and_not_kept(tmp_path: Path, monkeypatch):
    async def keep_as_foreign(*args):
        with monkeypatch.context() as patch:
            patch.setattr(TaskContext, "is_mine", lambda *_: False)
            return await keep_left_files(*args)

    monkeypatch.setattr("node.tasks.worker.runner.keep_left_files", keep_as_foreign)
    async with pair(tmp_path) as p:
        over = await p.run("mkdir out; echo 1 > out/a")
        assert "deleted on the worker: out/a" in over.detail
        assert (over.left, list_copies(str(p.works.context.undo_dir))) == (None, [])


async def test_the_tree_of_a_task_whose_executor_was_killed_stays(tmp_path: Path):
    async with pair(tmp_path) as p:
        begun = await p.asks.start(
            RunRequest(p.mini.node, ["sh", "-c", "echo work > new.txt; exec sleep 300"], cwd=p.shop, yes=True)
        )
        folder = p.works.context.folder_of(Key(WORKED, p.laptop.node, begun.task.key.task, 1))
        await until(lambda: (folder / "tree/new.txt").exists() and read_executor_process(folder)[0])
        os.kill(read_executor_process(folder)[0], signal.SIGKILL)
        over = await p.asks.wait_final(begun.task.key)
        await p.works.queue.runner.clean_up(Key(WORKED, p.laptop.node, over.key.task, 1))
        assert (over.state, (folder / "tree/new.txt").exists()) == ("lost", True)
        assert str(folder) in over.detail
        shutil.rmtree(p.works.context.mirrors.folder)
        git(folder / "tree", "fsck")


@pytest.mark.parametrize("history", ["small", "large", "rewritten"])
async def test_a_saved_result_that_could_not_be_stored_needs_no_snapshot(tmp_path: Path, monkeypatch, history: str):
    refuse_results(monkeypatch)
    if history == "large":
        monkeypatch.setattr("node.tasks.worker.standalone.HISTORY_BYTES_MAX", 0)
    async with pair(tmp_path) as p:
        write(p.shop, {"a.txt": (sent := "".join(f"{number}\n" for number in range(999)))})
        request = RunRequest(p.mini.node, ["sh", "-c", "echo result >>a.txt"], cwd=p.shop)
        over = await p.asks.wait_final((await p.asks.start(request)).task.key)
        if history == "rewritten":
            git(p.shop, "commit", "--amend", "-qm", "other")
            git(p.shop, "reflog", "expire", "--expire=now", "--all")
            git(p.shop, "gc", "-q", "--prune=now")
        copy = await set_work_aside(p.asks.context, p.asks.context.folder_of(over.key), "the clean-up")
    if history != "small":
        git(p.shop, "apply", f"{copy.folder}/files/changes.patch")
        assert (p.shop / "a.txt").read_text() == f"{sent}result\n"
    if history != "rewritten":
        git(tmp_path, "init", "-q", "empty")
        reader = tmp_path / "empty" if history == "small" else p.shop
        git(reader, "fetch", "-q", f"{copy.folder}/files/{BUNDLE}", "result")
        assert git(reader, "show", "FETCH_HEAD:a.txt") == f"{sent}result"


def refuse_results(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: object) -> None:
        raise OurFault("the store is read-only")

    monkeypatch.setattr("node.tasks.requester.import_result.open_store", refuse)


async def free_caches(tasks: Tasks) -> None:
    async with tasks.space.paused():
        items = await tasks.space.list_all()
        await tasks.space.delete([item for item in items if item.kind in CACHES and item.worth != FIXED])


async def test_a_repository_that_an_earlier_version_saved_keeps_its_mirror(tmp_path: Path):
    async with pair(tmp_path) as p:
        context = p.works.context
        await p.asks.wait_final((await p.asks.start(RunRequest(p.mini.node, ["true"], cwd=p.shop))).task.key)
        [mirror] = context.mirrors.folders(".git")
        saved = context.undo_dir / "earlier/files"
        git(tmp_path, "init", "-q", "--bare", str(saved / "repo"))
        write(saved, {"uncollected": "", "repo/objects/info/alternates": f"{mirror}/objects\n"})
        await free_caches(p.works)
        git(saved / "repo", "cat-file", "-e", git(p.shop, "rev-parse", "HEAD:a.txt"))
        shutil.rmtree(saved)
        await free_caches(p.works)
        assert not mirror.exists()
