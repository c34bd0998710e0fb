"""The planner of the disk budget: its order, and what it never deletes."""

from __future__ import annotations

import random

import pytest

from node.base.storage import disk_budget as budget
from node.base.storage.disk_budget import DAY_MS, Bound, Item, plan_deletions, total_bytes
from node.tasks.space.limits import SpaceLimits
from node.undo.store import MOVED, Copy
from node.undo.stored_items import copy_items

NOW_MS = 100 * DAY_MS
MB, GB = 10**6, 10**9


def item(key: str, worth: int, days: float, kind: str = "copies", size: int = 100 * MB, project: str = "") -> Item:
    return Item(key, kind, project, size, NOW_MS - int(days * DAY_MS), worth)


def deleted(items: list[Item], *bounds: Bound, **limits) -> str:
    return " ".join(deletion.item.key for deletion in plan_deletions(items, NOW_MS, bounds, **limits))


def test_what_can_be_made_again_goes_first_and_some_things_never():
    items = [
        item("result", budget.UNAPPLIED, 50),
        item("released", budget.PROMISED, 13),
        item("older", budget.ONLY_COPY, 9),
        item("old", budget.ONLY_COPY, 2),
        item("young", budget.ONLY_COPY, 0.9),
        item("log", budget.LOG, 1.5),
        item("new-log", budget.LOG, 0.5),
        item("cache", budget.REPLACEABLE, 0),
        item("agents", budget.DISPOSABLE, 0),
        item("database", budget.FIXED, 99),
    ]
    assert deleted(items, budget_bytes=1000 * MB) == ""
    assert deleted(items, budget_bytes=999 * MB) == "agents"
    assert deleted(items, budget_bytes=600 * MB) == "agents cache log", "the new log goes tomorrow"
    assert deleted(items, budget_bytes=500 * MB) == "agents cache log older"
    assert deleted(items, budget_bytes=1) == "agents cache log older old"
    assert deleted(items, budget_bytes=1, is_budget_set=False) == "agents cache"
    assert deleted(items, budget_bytes=1, is_budget_set=False, room_bytes=600 * MB) == "agents cache log older"


@pytest.mark.parametrize("limit", ["budget_bytes", "room_bytes"])
@pytest.mark.parametrize(("days", "gone"), [(0.5, ""), (1.5, "checkpoint")])
def test_a_large_output_does_not_push_out_small_copies(limit: str, days: float, gone: str):
    items = [item(f"source{number}", budget.ONLY_COPY, 3, size=4_000) for number in range(500)]
    items += [item("logo", budget.ONLY_COPY, 5, "output", 2 * MB)]
    items += [item("checkpoint", budget.ONLY_COPY, days, "output", 150 * MB)]
    assert deleted(items, **{limit: 100 * MB}) == gone


def test_older_versions_go_after_caches_and_even_in_their_first_day():
    items = [item(f"version{days}", budget.OLDER, days, "output") for days in (0.1, 0.2)]
    items += [item("cache", budget.REPLACEABLE, 0, "workspaces"), item("newest", budget.ONLY_COPY, 0, "output")]
    assert deleted(items, room_bytes=300 * MB) == "cache"
    assert deleted(items, room_bytes=200 * MB) == "cache version0.2"
    assert deleted(items, room_bytes=0) == "cache version0.2 version0.1"
    assert deleted(items, budget_bytes=1) == "cache"


def test_a_full_disk_leaves_a_few_copies_alone():
    items = [item(str(days), budget.ONLY_COPY, days, size=40 * MB) for days in (2, 3, 4)]
    assert deleted(items, room_bytes=50 * MB) == "4 3"
    assert deleted(items[:2], room_bytes=0) == ""


def test_the_workspace_at_work_neither_goes_for_the_budget_nor_pushes_out_a_copy():
    items = [item(name, budget.REPLACEABLE, days, "workspaces") for name, days in (("last", 0), ("other", 0.001))]
    items += [item(f"copy{days}", budget.ONLY_COPY, days) for days in (2, 3)]
    spared = budget.at_work(items, NOW_MS)
    assert (spared, budget.at_work(items, NOW_MS + budget.IDLE_MS)) == (items[:1], [])
    assert deleted(items, budget_bytes=200 * MB, spared=spared) == "other"
    assert deleted(items, budget_bytes=199 * MB, spared=spared) == "other copy3"
    assert deleted(items, budget_bytes=200 * MB, room_bytes=200 * MB, spared=spared) == "other last"
    assert deleted(items, room_bytes=200 * MB, spared=spared, lent_bytes=100 * MB) == "other"
    assert deleted(items, room_bytes=200 * MB, spared=spared, lent_bytes=99 * MB) == "other last"


def test_inner_bounds():
    caches = [item("repo", budget.REPLACEABLE, 9, "repositories"), item("tree", budget.REPLACEABLE, 0, "workspaces")]
    assert deleted(caches, Bound(budget.CACHES, 100 * MB, first="workspaces")) == "tree"
    assert deleted(caches, Bound(budget.CACHES, 0)) == "repo tree"
    assert deleted(caches, Bound(budget.CACHES, count_max=1)) == "repo"
    copies = [item("small", budget.ONLY_COPY, 9, project="a")]
    copies += [item(f"large{days}", budget.PROMISED, days, project="b") for days in (0, 0.5, 3)]
    assert deleted(copies, Bound(("copies",), 100 * MB, by_project=True)) == "large3"


@pytest.mark.parametrize(
    ("disk", "free", "default", "room"),
    [(2 * GB, 2 * GB, GB, 1600 * MB), (500 * GB, 300 * GB, 50 * GB, 250 * GB), (500 * GB, 20 * GB, 50 * GB, 10 * GB)],
)
def test_the_default_and_the_room_follow_the_disk(disk: int, free: int, default: int, room: int):
    assert (budget.budget_for(0, disk), budget.room_for(0, free, disk)) == (default, room)
    assert budget.room_for(GB, free - GB, disk) == room, "deleting does not move the goal"


def test_any_plan_keeps_a_set_budget_if_it_can_and_deletes_no_copy_in_vain():
    for seed in range(1000):
        chance = random.Random(seed)
        items = [
            item(str(number), chance.randrange(8), chance.uniform(1, 3), size=chance.randrange(100, 999) * MB)
            for number in range(chance.randrange(20))
        ]
        limit = chance.randrange(10 * GB)
        gone = {deletion.item for deletion in plan_deletions(items, NOW_MS, budget_bytes=limit)}
        allowed = {stored for stored in items if stored.worth <= budget.ONLY_COPY}
        caches = {stored for stored in items if stored.worth <= budget.REPLACEABLE}
        left = total_bytes(items) - total_bytes(gone)
        assert gone <= caches or caches <= gone <= allowed, seed
        assert left <= limit or gone == allowed, seed
        assert all(left + copy.size_bytes > limit for copy in gone - caches), seed
        by_default = plan_deletions(items, NOW_MS, budget_bytes=limit, is_budget_set=False)
        assert {deletion.item for deletion in by_default} == gone & caches, seed


def output_of_run(key: str, days: float, size: int, runs: int) -> list[Item]:
    """Describe what a command has left; with more than one run, a later one has saved the same paths."""
    at_ms = NOW_MS - int(days * DAY_MS)
    copy = Copy(key, f"{key}{MOVED}", at_ms, is_budgeted=True, is_announced=True, series="same", is_older=runs > 1)
    return [stored._replace(key=key) for stored in copy_items(copy, size, runs)]


@pytest.mark.parametrize("days", [0.5, 2])
def test_no_default_limit_takes_the_output_of_repeated_runs(days: float):
    items = [stored for runs in range(1, 3_001) for stored in output_of_run(str(runs), days, 398 * MB, runs)]
    items += [item(f"version{number}", budget.OLDER, days, "output", GB) for number in range(3_000)]
    defaults = SpaceLimits(0, 20 * GB, 5 * GB, 2 * GB, 7)
    assert deleted(items, *defaults.bounds(), budget_bytes=GB, is_budget_set=False) == ""


def test_a_loss_is_foretold_only_for_a_budget_that_was_set():
    checkpoint = item("checkpoint", budget.ONLY_COPY, 2, "output", 1000 * GB)
    defaults = SpaceLimits(0, 20 * GB, 5 * GB, 2 * GB, 7)
    assert defaults.losses([checkpoint], NOW_MS) == set()
    assert defaults.with_setting("disk.bytes_max", GB).losses([checkpoint], NOW_MS) == {checkpoint}


@pytest.mark.parametrize("limit", ["budget_bytes", "room_bytes"])
def test_thousands_of_test_runs_push_out_no_checkpoint(limit: str):
    items = [item("checkpoint", budget.ONLY_COPY, 13, "output")]
    items += [*output_of_run("checkpoint", 12, 100 * MB, 2), *output_of_run("checkpoint", 11, 100 * MB, 1)]
    items += [stored for runs in range(1, 3_001) for stored in output_of_run(str(runs), 2, 2 * MB, runs)]
    assert set(deleted(items, **{limit: 3 * GB}).split()) == set(map(str, range(1_351, 3_001)))


def test_neither_a_term_nor_a_bound_takes_a_result_and_no_bound_a_young_copy():
    result, old = (item(key, worth, 9) for key, worth in (("result", budget.UNAPPLIED), ("old", budget.ONLY_COPY)))
    assert deleted([one._replace(expires_ms=0) for one in (result, old)]) == "old"
    assert deleted([result, old, item("young", budget.ONLY_COPY, 0.5)], Bound(("copies",), bytes_max=1)) == "old"
