"""The clean-up of tasks deletes nothing that is waited for, and saves what exists nowhere else."""

from __future__ import annotations

import os
from dataclasses import replace
from typing import Any

from node.base.messages.agents import AgentReport, AgentSpec
from node.base.storage.checksummed import write_object
from node.tasks.gc import DAY_MS, remove_orphans, sweep_old
from node.tasks.requester.given_up import GivenUpTasks
from node.tasks.several.watch import SupersededRuns
from node.tasks.state.ref_store import locate_store, tidy_stores
from node.tasks.state.result import DISMISSED, TaskResult
from node.tasks.state.task import REQUESTED, WORKED, Task, TerminalState
from node.tasks.worker.uncollected import MARK
from node.undo.store import list_copies
from tests.support.fakes.desk import Desk, call, commit, open_desk
from tests.support.fakes.recorded_calls import texts
from tests.support.fakes.trees import git, make_repository, write

CHANGED = TaskResult("a" * 40, files_changed=1)
KEPT = replace(CHANGED, is_kept=True)


async def add_old(desk: Desk, state: str = "done", **fields: object) -> Task:
    return await desk.add(state, **{"ended_ms": desk.context.now_ms() - 8 * DAY_MS, **fields})


def saved(desk: Desk) -> set[str]:
    copies = list_copies(str(desk.context.undo_dir))
    return {text for copy in copies for text in texts(f"{copy.folder}/files").values()}


async def test_an_old_task_stays_while_somebody_may_still_want_its_result(tmp_path):
    async with open_desk(tmp_path) as desk:
        plain = await add_old(desk)
        waiting, dismissed = [await add_old(desk, origin=b"/shop", result=KEPT) for _ in range(2)]
        await desk.tasks.results.dismiss(dismissed)
        unfetched = await add_old(desk, side=WORKED, result_bytes=1)
        marked = await add_old(desk, side=WORKED)
        write(desk.folder(marked), {MARK: ""})
        continued = await add_old(desk, spec={"agent": AgentSpec("claude", "go")}, result=CHANGED, created_ms=1)
        await desk.add("running", spec={"agent": AgentSpec("claude", "more", continues=continued.key.task)})
        await sweep_old(desk.context)
        assert not desk.folder(plain).exists()
        assert all(desk.folder(task).exists() for task in (waiting, dismissed, unfetched, marked, continued))


async def test_an_agents_result_waits_in_the_list_until_a_day_after_the_person_has_decided(tmp_path):
    async with open_desk(tmp_path) as desk:
        long_ago_ms = desk.context.now_ms() - 30 * DAY_MS
        delegated = {
            "spec": {"agent": AgentSpec("claude", "go")},
            "agent": AgentReport(session="s"),
            "origin": b"/shop",
            "result": replace(CHANGED, ref="refs/hivemesh/task"),
            "created_ms": long_ago_ms,
        }
        waiting = await add_old(desk, **delegated)
        dismissed = await add_old(desk, **delegated)
        of_an_agent = await add_old(desk, agent_depth=1, **delegated)
        await desk.tasks.results.dismiss(dismissed)
        await sweep_old(desk.context)
        assert [task.key for task in desk.tasks.listed(with_kept=True)] == [waiting.key]
        assert desk.stored(dismissed) is not None
        assert desk.stored(of_an_agent) is None

        earlier_s = (desk.context.now_ms() - 2 * DAY_MS) / 1000
        os.utime(desk.folder(dismissed) / DISMISSED, (earlier_s, earlier_s))
        await sweep_old(desk.context)
        assert desk.stored(dismissed) is None
        assert desk.stored(waiting) is not None


async def test_the_changes_of_a_delegation_that_did_not_succeed_stay_after_its_end_was_seen(tmp_path):
    async with open_desk(tmp_path) as desk:
        delegated = {"spec": {"agent": AgentSpec("claude", "go")}, "origin": b"/shop", "result": CHANGED}
        delegated |= {"agent": AgentReport(session="s"), "is_detached": True, "exit_code": 1}
        tasks = [await add_old(desk, state, **delegated) for state in ("failed", "timed_out", "cancelled")]
        item = GivenUpTasks(desk.context, None, None)
        question = item._question(tasks[:2])
        assert all(f"hivemesh diff {task.text_id[:12]}" in question.hints[at] for at, task in enumerate(tasks[:2]))
        await item._settle(tasks, "ok", "")
        assert not any(map(item._is_unseen, tasks))
        await sweep_old(desk.context)
        assert all(desk.tasks.results.must_stay(desk.stored(task)) for task in tasks)


async def test_a_failed_turn_stays_for_its_follow_up_however_many_tasks_come_later(tmp_path, monkeypatch):
    monkeypatch.setattr("node.tasks.state.store.LISTED_MAX", 2)
    async with open_desk(tmp_path) as desk:
        first = await add_old(desk, "failed", spec={"agent": AgentSpec("claude", "go")}, result=CHANGED, created_ms=1)
        more = AgentSpec("claude", "more", continues=first.key.task)
        await desk.add(spec={"agent": more}, agent=AgentReport(session="s"), result=CHANGED, created_ms=2)
        for _ in range(2):
            await desk.add()
        await sweep_old(desk.context)
        assert desk.stored(first) is not None


async def test_uncollected_work_and_unapplied_artifacts_are_saved_before_their_task_goes(tmp_path):
    async with open_desk(tmp_path) as desk:
        uncollected = await add_old(desk, "lost", side=WORKED, reason="restored")
        with_artifacts = await add_old(desk, result=TaskResult(artifacts=1))
        write(desk.folder(uncollected), {"tree/a": "work"})
        write(desk.folder(with_artifacts), {"artifacts/model": "weights"})
        await sweep_old(desk.context)
        assert texts(desk.context.folder) == {}
        assert saved(desk) >= {"work", "weights"}


async def test_work_that_cannot_be_saved_stays(tmp_path):
    async with open_desk(tmp_path) as desk:
        desk.context.undo_dir.write_text("no folder")
        write(desk.folder(await add_old(desk, "lost", side=WORKED, reason="restored")), {"tree/a": "work"})
        write(desk.folder(await add_old(desk, result=TaskResult(artifacts=1))), {"artifacts/model": "weights"})
        await sweep_old(desk.context)
        write(desk.context.folder, {f"{'a' * 16}/tree/a": "an orphan's"})
        assert {"work", "weights"} <= set(texts(desk.context.folder).values())
        await remove_orphans(desk.context)
        assert "an orphan's" in texts(desk.context.folder).values()


async def test_the_search_for_orphans_saves_their_work_and_spares_running_tasks_and_the_persons_folders(tmp_path):
    async with open_desk(tmp_path) as desk:
        write(desk.folder(await desk.add("starting", side=WORKED)), {"tree/a": "at work"})
        write(desk.context.folder, {f"{'a' * 16}/tree/a": "an orphan's", "taxes/2026": "mine"})
        await remove_orphans(desk.context)
        assert set(texts(desk.context.folder).values()) == {"at work", "mine"}
        assert "an orphan's" in saved(desk)


async def test_the_ref_of_a_result_that_was_not_applied_outlives_its_task(tmp_path):
    top = make_repository(tmp_path / "shop", {"a": "a"})
    result = TaskResult(commit(top, "main", {"a": "b"}), "refs/hivemesh/task")
    async with open_desk(tmp_path) as desk:
        store = locate_store(desk.context, top)
        await store.change([f"update {result.ref} {result.tip}"])
        task = await add_old(desk, origin=bytes(top), result=result)
        await sweep_old(desk.context)
        assert desk.stored(task) is None
        assert await store.read(result.ref) == {result.ref: result.tip}


async def test_a_watch_deletes_only_the_earlier_runs_that_have_nothing_of_their_own(tmp_path):
    async with open_desk(tmp_path) as desk:
        runs = [
            await desk.add(started_ms=1),
            await desk.add(started_ms=1, result=KEPT, result_bytes=1),
            await desk.add("running", started_ms=1),
            await desk.add(started_ms=1),
        ]
        superseded = SupersededRuns(desk.tasks, call("run.watch"))
        for task in runs:
            superseded.add([task.key])
        await superseded.discard()
        assert [desk.folder(task).exists() for task in runs] == [False, True, True, True]


async def test_a_folder_stays_while_its_executor_runs_or_its_requester_awaits_an_update(tmp_path, monkeypatch):
    async with open_desk(tmp_path) as desk:
        behind = replace(desk.box.member(desk.laptop), is_other_revision=True)
        monkeypatch.setattr(desk.box, "member", lambda seen_by: behind)
        waiting, running = await add_old(desk, side=WORKED, requester=desk.box), await add_old(desk, side=WORKED)
        write(desk.folder(running), {"tree/a": "at work"})
        monkeypatch.setattr("node.tasks.gc.has_executor", lambda folder, inode=0: folder == desk.folder(running))
        await sweep_old(desk.context)
        await remove_orphans(desk.context)
        assert desk.folder(waiting).exists()
        assert texts(desk.folder(running)) == {"tree/a": "at work"}


async def test_the_tree_of_a_result_that_nobody_has_taken_is_saved(tmp_path):
    async with open_desk(tmp_path) as desk:
        for side in (REQUESTED, WORKED):
            write(desk.folder(await add_old(desk, side=side, result_bytes=1, ended_ms=1)), {"tree/a": side})
        await sweep_old(desk.context)
        assert saved(desk) >= {REQUESTED, WORKED}


async def test_results_lie_outside_the_clone_in_a_store_that_stays_for_a_saved_job(tmp_path):
    top = make_repository(tmp_path / "shop", {"a": "a"})
    async with open_desk(tmp_path) as desk:
        store = locate_store(desk.context, top)
        await store.change([f"update refs/hivemesh/job {commit(top, 'main', {'a': 'b'})}"])
        assert git(top, "for-each-ref", "refs/hivemesh") == ""
        await store.change(["delete refs/hivemesh/job"])
        about = f"{desk.context.undo_dir}/{'1' * 13}-1-uaaaaaaa/about.json"
        write_object(about, {"path": str(store.git_dir.parent)}, durable=False)
        await tidy_stores(desk.context)
        assert store.git_dir.exists()


async def test_an_ended_terminal_and_the_task_of_an_unfinished_job_do_not_expire(tmp_path):
    async with open_desk(tmp_path) as desk:
        terminal, step = await add_old(desk, side=WORKED, terminal=TerminalState("t")), await add_old(desk)

        def add_job(connection: Any) -> None:
            connection.execute("INSERT INTO job VALUES ('job', 1, NULL, 1, x'', x'', x'')")
            connection.execute("INSERT INTO job_task VALUES (?, 'job')", (step.text_id,))

        await desk.context.store.database.write(add_job)
        await sweep_old(desk.context)
        assert [desk.stored(task) for task in (terminal, step)] == [terminal, step]
