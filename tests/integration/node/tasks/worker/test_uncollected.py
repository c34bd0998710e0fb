"""Work of tasks that meet a limit, or whose result is incomplete: what comes back, and what stays on the worker."""

from __future__ import annotations

import dataclasses
import os
from functools import partial
from pathlib import Path

import pytest
import trio

from node.base.config.run_settings import RunSettings
from node.base.messages.transfer import RESULT_BYTES_MAX
from node.tasks.gc import DAY_MS, remove_orphans, sweep_old
from node.tasks.state.task import WORKED, Key, Task
from node.tasks.worker import collect_script
from node.tasks.worker.uncollected import sweep_uncollected
from tests.integration.node.tasks.requester.test_import_result import Pair, pair
from tests.support.fakes.machines import Fleet
from tests.support.fakes.ref_stores import store_of
from tests.support.fakes.set_aside import undo
from tests.support.fakes.trees import git, make_repository

COMMIT = "echo two > a.txt; git -c user.name=W -c user.email=w@e.org commit -qam work; echo three > a.txt; "
EATER = "import time; x = bytearray(120 << 20); time.sleep(30)"


@pytest.mark.parametrize(
    ("limits", "script", "reason"),
    [({"memory_bytes_max": 256 << 20}, f"for i in 1 2 3 4; do python3 -c '{EATER}' & done; wait", "memory")],
)
async def test_a_task_that_meets_a_limit_brings_its_commits_and_changes(
    tmp_path: Path, limits: dict[str, int], script: str, reason: str
):
    fleet = Fleet(tmp_path)
    laptop, mini = (
        fleet.machine("laptop"),
        fleet.machine("mini", settings=dataclasses.replace(RunSettings(runs="mine"), **limits)),
    )
    shop = make_repository(tmp_path / "shop", {"a.txt": "one\n"})
    with trio.fail_after(60):
        async with laptop.up() as asks, mini.up() as works:
            over = await Pair(laptop, mini, asks, works, shop).run(COMMIT + script)
            assert (over.state, over.reason) == ("failed", reason)
            assert over.result is not None, over.detail
            assert (
                git(store_of(asks.context.folder.parent, shop), "show", f"{over.result.tip}^:a.txt"),
                git(store_of(asks.context.folder.parent, shop), "show", f"{over.result.tip}:a.txt"),
            ) == ("two", "three")


def worked(p: Pair, task: Task) -> Path:
    """Return the directory of a task on the worker."""
    return p.works.context.folder_of(Key(WORKED, p.laptop.node, task.key.task, task.key.attempt))


async def test_files_that_are_left_out_are_named_and_stay_while_a_process_works_there(tmp_path: Path, caplog):
    async with pair(tmp_path) as p:
        over = await p.run(
            "echo '*.rc working-tree-encoding=UTF-16LE' > .gitattributes; printf abc > x.rc; echo fixed > a.txt"
        )
        assert over.result is not None
        assert git(store_of(p.asks.context.folder.parent, p.shop), "show", f"{over.result.tip}:a.txt") == "fixed"
        folder = worked(p, over)
        assert over.detail.startswith(
            "left out of the result (too large, unreadable, a nested repository, "
            "or contains the agent's login): x.rc; "
            f"its files and commits stay on the machine that ran it in {folder}"
        )
        assert over.detail.endswith(" days."), "the requester does not repeat it"
        context = p.works.context
        await remove_orphans(context)
        await sweep_uncollected(context)
        await context.store.put(dataclasses.replace(p.works.task(over.text_id), ended_ms=1, fetched_ms=1))
        await sweep_old(context)
        assert (folder / "tree" / "x.rc").read_text() == "abc"
        assert (folder / "repo" / "HEAD").exists()
        assert not (folder / "home").exists()
        past_s = (context.now_ms() - 91 * DAY_MS) / 1000
        os.utime(folder, (past_s, past_s))
        async with trio.open_nursery() as nursery:
            visitor = await nursery.start(partial(trio.run_process, ["sleep", "1000"], cwd=folder / "tree"))
            await sweep_uncollected(context)
            await sweep_old(context)
            nursery.cancel_scope.cancel()
        assert (folder / "tree" / "x.rc").exists()
        assert f"pid {visitor.pid}" in caplog.text
        await sweep_uncollected(context)
        assert not (folder / "tree").exists()
        await sweep_old(context)
        assert not folder.exists()
        undo(context.undo_dir)
        assert (folder / "tree" / "x.rc").read_text() == "abc"


async def test_work_that_cannot_be_collected_at_all_stays_on_the_worker(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    assert RESULT_BYTES_MAX > 1 << 20
    monkeypatch.setattr(collect_script, "RESULT_BYTES_MAX", 20_000)
    async with pair(tmp_path) as p:
        over = await p.run(
            "head -c 15000 /dev/urandom > 1; head -c 15001 /dev/urandom > 2; git add .; "
            "git -c user.name=W -c user.email=w@e.org commit -qm large"
        )
        assert over.result is None
        assert "its files and commits stay on the machine that ran it" in over.detail
        assert "larger than allowed" in over.detail
        assert (worked(p, over) / "tree" / "2").stat().st_size == 15001


async def test_a_file_name_with_a_backslash_is_sent_and_returned(tmp_path: Path):
    """Systemd escapes unit names in this way."""
    async with pair(tmp_path) as p:
        name = "dev-disk\\x2droot.swap"
        (p.shop / name).write_text("x\n")
        over = await p.run("echo more | tee -a dev-disk*; echo y > 'a\\b'")
        assert over.result is not None, over.detail
        assert git(store_of(p.asks.context.folder.parent, p.shop), "show", f"{over.result.tip}:{name}") == "x\nmore"
        assert git(store_of(p.asks.context.folder.parent, p.shop), "show", f"{over.result.tip}:a\\b") == "y"
