"""A year of tasks and spending: the work of each question is counted in steps of SQLite, and old history goes."""

from __future__ import annotations

import gc
import time
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from mesh.base.db import Database
from node.base.config.run_settings import RunSettings
from node.base.home.paths import find_home
from node.limits.spend import store as spend_store
from node.limits.spend.periods import Calendar
from node.tasks.gc import BATCH, remove_orphans, sweep_old
from node.tasks.state.context import TaskSignals
from node.tasks.state.store import SCHEMA, TaskStore, put_tasks
from node.tasks.state.task import REQUESTED, WORKED
from node.tasks.worker.uncollected import MARK
from tests.support.fakes import years
from tests.support.fakes.machines import Fleet

NOW_MS = int(time.time() * 1000)
ME = years.OTHERS[0]


def steps(database: Database, read: Callable[[], object]) -> int:
    """Count the instructions that SQLite carries out; a row takes several."""
    counted = []
    database.reader.set_progress_handler(lambda: bool(counted.append(1)), 1)
    read()
    return len(counted)


def test_the_usual_questions_read_no_old_task(tmp_path: Path):
    tasks = years.ended_tasks(ME, 2000, NOW_MS)
    with closing(Database(tmp_path / "tasks.db", SCHEMA)) as database:
        store = TaskStore(database)
        database.write_now(lambda connection: put_tasks(connection, tasks))
        questions = [
            partial(store.recent, NOW_MS - years.DAY_MS),
            partial(store.live, WORKED),
            partial(store.live, REQUESTED),
            partial(store.terminals, WORKED),
            partial(store.count_unfinished, ME),
            partial(store.find, tasks[5].text_id),
            partial(store.expired, NOW_MS - years.YEAR_MS, 0),
        ]
        assert [steps(database, question) < len(tasks) for question in questions] == [True] * len(questions)
        assert store.count_by_state() == {
            (side, state): count for side in (REQUESTED, WORKED) for state, count in (("done", 800), ("failed", 200))
        }


async def test_one_sweep_deletes_all_old_tasks_also_behind_many_that_must_stay(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("node.tasks.state.store.EXPIRED_MAX", 5)
    async with Fleet(tmp_path).machine("mini", settings=RunSettings(runs="mine", keep_d=7)).up() as works:
        context = works.context
        tasks = years.ended_tasks(ME, 30, context.now_ms())
        for number, task in enumerate(tasks):
            context.folder_of(task.key).mkdir()
            (context.folder_of(task.key) / (MARK if number < 7 else "log")).touch()
        await context.store.put(*tasks)
        await sweep_old(context)
        assert {task.key for task in context.store.recent(0)} == {task.key for task in tasks[:7]}
        assert set(context.folder.iterdir()) == {context.folder_of(task.key) for task in tasks[:7]}


async def test_the_search_for_orphans_decodes_only_the_tasks_that_left_something(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    async with Fleet(tmp_path).machine("mini", settings=RunSettings(runs="mine", keep_d=365)).up() as works:
        context, asked = works.context, []
        tasks = years.ended_tasks(ME, 2 * BATCH + 1, context.now_ms())
        for task in tasks:
            context.folder_of(task.key).mkdir()
        await context.store.put(*tasks[1:])
        (left := context.folder_of(tasks[-1].key) / "tree").mkdir()
        monkeypatch.setattr(
            context.store, "find", lambda text, find=context.store.find: asked.append(text) or find(text)
        )
        await remove_orphans(context)
        assert (len(asked), left.exists(), len(list(context.folder.iterdir())), context.orphans) == (
            2,
            False,
            len(tasks) - 1,
            set(),
        )


def test_looking_at_an_ended_task_leaves_nothing_in_memory():
    signals, (first, *others) = TaskSignals(), years.ended_tasks(ME, 50, NOW_MS)
    awaited = signals.next(first.key)
    for task in others:
        signals.next(task.key), signals.next_output(task.key)
    gc.collect(0)
    assert len(signals._events) + len(signals._output_events) == 1
    signals.wake(first.key)
    assert awaited.is_set()


def test_pruning_the_ledger_keeps_its_days_true_and_lowers_no_counter(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(spend_store, "ENTRIES_MAX", 333)
    home = find_home(str(tmp_path), {})
    years.write_spending(home, 1000, NOW_MS)
    with closing(Database(Path(home.data_dir, "spend.db"), spend_store.SCHEMA)) as database:
        database.write_now(partial(spend_store.prune, calendar=Calendar()))
        left = (
            "SELECT count(*), (SELECT sum(micro) FROM days) - sum(micro), (SELECT count(*) FROM sessions) - "
            "count(DISTINCT session) FROM entries"
        )
        assert database.reader.execute(left).get == (333, 0, 0)
        assert spend_store.totals(database.reader, here=False) == (1000 * 250_000, 1000 * 400_000)
        assert spend_store.totals(database.reader, here=True) == (0, 0)
