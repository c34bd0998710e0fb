"""The rules of a CI run, with a clock that moves a minute at each pause."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.shards.run import Result
from tests.shards.schedule import SHARDS, Report, Schedule, rotation

PASSED = Result(passed=1)


def play(results: dict[str, Result], minute: int = 0, workers_done: int = 0) -> tuple[Report, dict[str, int]]:
    """Run three shards; each process takes eight minutes. Returns the report and the minute of each start."""
    starts = {}

    def start(name, arguments, limit_s):
        starts[name] = minute
        assert minute + limit_s / 60 <= 85
        return SimpleNamespace(
            poll=lambda: results.get(name, PASSED) if minute >= starts[name] + 8 else None,
            workers_done=lambda: workers_done,
        )

    def pause():
        nonlocal minute
        minute += 1

    return Schedule(start, lambda: 60 * minute, pause, lambda report: None).run([1, 2, 3]), starts


def test_every_commit_gets_all_shards_and_any_can_be_the_first():
    orders = [rotation(f"{commit:040x}\n") for commit in range(SHARDS)]
    assert {tuple(sorted(order)) for order in orders} == {tuple(range(1, SHARDS + 1))}
    assert len({order[0] for order in orders}) == SHARDS


def test_the_workflow_runs_every_shard():
    workflow = Path(__file__).parents[2] / ".github/workflows/ci.yml"
    assert f"shard: {list(range(1, SHARDS + 1))}" in workflow.read_text()


def test_shards_that_would_begin_after_an_hour_are_named_and_not_red():
    report, starts = play({}, minute=52)
    assert (starts, report.is_red) == ({"shard-1": 52, "shard-2": 60}, False)
    assert report.text().endswith("shards not begun: 3")


def test_a_shard_begins_beside_the_last_files_of_another():
    assert play({}, workers_done=2)[1] == {"shard-1": 0, "shard-2": 1, "shard-3": 8}


def test_three_failed_tests_run_alone_after_all_shards_and_are_flaky():
    report, starts = play({"shard-1": Result(failed=["a", "b"]), "shard-2": Result(failed=["c"])})
    assert (list(starts.values()), report.is_red) == ([0, 8, 16, 24, 32, 40], False)
    assert report.text().endswith("FLAKY a\nFLAKY b\nFLAKY c")


def test_four_failed_tests_are_red_without_a_rerun():
    report, starts = play({"shard-1": Result(failed=["a", "b"]), "shard-2": Result(failed=["c", "d"])})
    assert (len(starts), report.is_red) == (3, True)


@pytest.mark.parametrize("rerun", [Result(), Result(passed=1, failed=["a"]), Result(passed=1, problems=["hung"])])
def test_only_a_clean_pass_excuses_a_failure(rerun: Result):
    report, _ = play({"shard-1": Result(failed=["a"]), "rerun-1": rerun})
    assert (report.failed, report.flaky, report.is_red) == (["a"], [], True)


def test_no_rerun_excuses_a_problem():
    assert play({"shard-1": Result(failed=["a"], problems=["a worker crashed"])})[0].is_red


def test_no_rerun_begins_after_82_minutes():
    report, _ = play({"shard-1": Result(failed=["a", "b", "c"])}, minute=59)
    assert (report.flaky, report.failed, report.is_red) == (["a", "b"], ["c"], True)
