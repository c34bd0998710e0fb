"""Tests of kept results: they outlive git's clean-up, their task's term and their project's name."""

from __future__ import annotations

import dataclasses
from pathlib import Path

from mesh.base.clock import read_clock
from node.base.operations.call import Call
from node.tasks.gc import DAY_MS, sweep_old
from node.tasks.requester.request import RunRequest
from node.tasks.several.watch import SupersededRuns
from node.tasks.state.task import Task
from tests.integration.node.tasks.apply.test_apply import TEXT, apply
from tests.integration.node.tasks.requester.test_import_result import Pair, pair
from tests.support.fakes.ref_stores import stored_refs
from tests.support.fakes.trees import git, write


async def typed(p: Pair, script: str) -> Task:
    request = RunRequest(p.mini.node, ["sh", "-ec", script], cwd=p.shop, yes=True)
    return await p.asks.wait_final((await p.asks.start(request)).task.key)


def prune(top: Path) -> None:
    git(top, "reflog", "expire", "--expire=now", "--all")
    git(top, "gc", "-q", "--prune=now")


async def sweep(p: Pair, days: int) -> None:
    now = read_clock()
    later = dataclasses.replace(now, wall_ms=now.wall_ms + days * DAY_MS)
    await sweep_old(dataclasses.replace(p.asks.context, clock=lambda: later))


async def test_a_result_applies_after_git_has_deleted_the_commit_on_which_it_ran(tmp_path: Path):
    async with pair(tmp_path) as p:
        write(p.shop, {"src/a.txt": TEXT, "src/gone": "gone\n", "docs/other": "first\n"})
        git(p.shop, "add", "-A")
        git(p.shop, "commit", "-qm", "two")
        prune(p.shop)
        base = git(p.shop, "rev-parse", "HEAD")
        write(p.shop, {"notes.txt": "untracked\n"})
        task = await typed(p, "sed -i 's/line 3$/LINE 3/' src/a.txt; mv src/gone moved")
        write(p.shop, {"src/a.txt": TEXT + "mine\n", "docs/other": "second\n"})
        git(p.shop, "commit", "-qa", "--amend", "-m", "two again")
        prune(p.shop)
        assert base not in git(p.shop, "cat-file", "--batch-all-objects", "--batch-check")
        changes = await p.asks.results.changes(await p.asks.results.join(task))
        assert [change["path"] for change in changes] == ["moved", "src/a.txt", "src/gone"]
        await p.asks.results.branch(task, None, "result")
        assert git(p.shop, "diff", "--name-only", "--no-renames", "HEAD", "result").split() == [
            "moved",
            "src/a.txt",
            "src/gone",
        ]
        await apply(p, task, yes=True)
        assert (p.shop / "src/a.txt").read_text() == TEXT.replace("line 3\n", "LINE 3\n") + "mine\n"
        assert ((p.shop / "moved").read_text(), (p.shop / "docs/other").read_text()) == ("gone\n", "second\n")
        git(p.shop, "fsck", "--connectivity-only")


async def test_a_result_outlives_its_term_a_staged_file_and_the_name_of_its_folder(tmp_path: Path):
    async with pair(tmp_path) as p:
        write(p.shop, {"b.txt": "staged\n"})
        git(p.shop, "add", "b.txt")
        task, dismissed = await typed(p, "echo said; echo ok > report; exit 1"), await typed(p, "touch other")
        git(p.shop, "reset", "-q", "--hard")
        prune(p.shop)
        await p.asks.results.dismiss(dismissed)
        await sweep(p, 100)
        assert [task.key for task in p.asks.listed(all_=True)] == [task.key]
        assert [piece async for piece in p.asks.follow(task.key, wait=False)] == []
        p.shop = p.shop.rename(tmp_path / "renamed")
        await apply(p, task, yes=True)
        assert (p.shop / "report").read_text() == "ok\n"
        await p.asks.results.branch(await p.asks.results.load(task.key, None), None, "result")
        assert git(p.shop, "diff", "--name-only", "HEAD", "result") == "report"
        await sweep(p, 100)
        assert p.asks.listed(all_=True) == []
        assert not list(p.asks.context.undo_dir.glob("*"))
        assert stored_refs(p.asks.context.folder.parent, p.shop) == []


async def test_stashes_outlive_their_task(tmp_path: Path):
    async with pair(tmp_path) as p:
        task = await typed(p, "echo 1 > a.txt; git -c user.name=r -c user.email=r@r stash -q; touch made")
        assert git(p.shop, "for-each-ref", "refs/hivemesh") == ""
        _, _, back, *words = task.detail.partition("the first one: ")[2].split()
        assert "\n+1" in git(Path(back), *words)
        await apply(p, task)
        await sweep(p, 100)
        assert p.asks.listed(all_=True) == []
        assert "\n+1" in git(Path(back), *words)


async def test_a_watch_deletes_only_results_whose_files_the_last_run_wrote_again(tmp_path: Path):
    async with pair(tmp_path) as p:
        superseded = SupersededRuns(p.asks, Call("run.watch", {}))
        tasks = []
        for script in ("echo 1 > report", "echo 2 > report; touch once", "echo 3 > report"):
            tasks.append(await typed(p, script))
            superseded.add([tasks[-1].key])
            await superseded.discard()
        assert {task.key for task in p.asks.listed()} == {task.key for task in tasks[1:]}
        assert len(stored_refs(p.asks.context.folder.parent, p.shop)) == 2
