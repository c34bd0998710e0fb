"""The rules of CI: which run has a test, the order of the queue, and what is red."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.queue import changes, memory
from tests.queue.durations import read_slow_tests
from tests.queue.memory import FileRecord, Memory
from tests.queue.order import PROMISES, SHARDS, Queue, make_queue, shard_of
from tests.queue.report import Report
from tests.queue.result import Result
from tests.queue.rooms import PACKAGES, ROOMS, ROOT, rooms_of
from tests.queue.runs import FOLDERS, RUNS, folder_of, list_files

JOB, JOB_UNIT = "tests/process/jobs/test_a.py", "tests/unit/node/jobs/test_b.py"
PAGE, TASK, MAIL = "tests/browser/test_c.py", "tests/process/tasks/test_d.py", "tests/features/inbox/test_e.py"
FILES = [JOB, JOB_UNIT, PAGE, TASK, MAIL]
HOUR_S = 3600


def test_every_test_file_belongs_to_a_run():
    assert sorted(list_files(FOLDERS)) == sorted(list_files(["."]))


def test_every_room_has_tests_in_the_queue():
    assert {room for file in list_files(RUNS["full"]) for room in rooms_of(file)} == ROOMS


def test_the_record_leaves_out_only_unit_tests():
    assert {folder_of(test) for test in read_slow_tests(ROOT)} == {"unit"}
    assert all(list_files([f"unit/{package}"]) for package in (*PACKAGES, "node"))


def test_the_workflow_runs_every_shard():
    assert f"shard: {list(range(1, SHARDS + 1))}" in (ROOT / ".github/workflows/ci.yml").read_text()
    assert {shard_of(file) for file in list_files(RUNS["full"])} == set(range(1, SHARDS + 1))


@pytest.mark.parametrize(
    ("path", "rooms"),
    [
        ("node/jobs/steps/budget.py", {"jobs"}),
        ("node/cli/commands/job/start.py", {"cli", "jobs"}),
        ("node/cli/commands/apply.py", {"cli", "tasks"}),
        ("node/cli/shared/sessions/fleet_table.py", {"cli", "sessions"}),
        ("node/tasks/terminals/pty.py", {"tasks", "terminals"}),
        ("node/base/git/snapshot.py", {"base", "tasks"}),
        ("pyproject.toml", ROOMS),
        ("node/app.py", {"base"}),
        ("mesh/base/db.py", {"mesh"}),
        ("docs/guides/jobs.md", {"docs"}),
        ("tests/browser/test_jobs.py", {"web", "jobs"}),
        ("tests/process/jobs/__init__.py", {"jobs"}),
        ("CHANGELOG.md", set()),
    ],
)
def test_a_path_names_its_rooms(path: str, rooms: set[str]):
    assert rooms_of(path) == rooms


def test_failures_and_changed_tests_go_before_changed_rooms():
    passes = {JOB: 9, JOB_UNIT: 8, PAGE: 7, TASK: 6, MAIL: 5}
    known = Memory(files={file: FileRecord(passed_at) for file, passed_at in passes.items()})
    assert make_queue(FILES, [], known, "").files == [MAIL, TASK, PAGE, JOB_UNIT, JOB]
    known.files[PAGE].has_failed = True
    queue = make_queue(FILES, ["node/jobs/engine.py", TASK, "tests/process/test_deleted.py"], known, "")
    assert queue == Queue([PAGE, TASK, MAIL, JOB_UNIT, JOB], ["jobs"], {TASK, JOB_UNIT, JOB})


def test_the_oldest_passes_get_a_quarter_of_the_time_after_a_large_change():
    changed = {f"tests/process/jobs/test_{number}.py": FileRecord(9, 10) for number in range(400)}
    old = {f"tests/process/inbox/test_{number}.py": FileRecord(1, 25) for number in range(100)}
    known = Memory(files=changed | old)
    order = make_queue(list(known.files), ["node/jobs/engine.py"], known, "").files
    for count in (100, 200, 300):
        total_s = sum(known.of(file).time_s for file in order[:count])
        old_s = sum(known.of(file).time_s for file in order[:count] if file in old)
        assert old_s == pytest.approx(total_s / 4, abs=25)


def order_of_rooms(files: list[str], changed: list[str]) -> list[str]:
    """Order the files when the oldest pass is that of another room."""
    known = Memory(files={file: FileRecord(passed_at=1) for file in files if file != MAIL})
    queue = make_queue(files, changed, known, "")
    return [file for file in queue.files if file in queue.concerned]


def test_changed_rooms_take_turns_and_begin_with_their_quick_folders():
    assert order_of_rooms(FILES, ["node/jobs/engine.py", "node/web/routes.py"]) == [JOB_UNIT, PAGE, JOB]


def test_a_room_begins_with_the_tests_that_are_named_like_its_change():
    near = "tests/process/jobs/test_job_history.py"
    assert order_of_rooms([*FILES, near], ["node/jobs/history_handlers.py"]) == [near, JOB_UNIT, JOB]


def test_without_a_memory_any_file_can_be_the_first():
    orders = [make_queue(FILES, [], Memory(), f"{number:040x}").files for number in range(100)]
    assert all(sorted(order) == sorted(FILES) for order in orders)
    assert {order[0] for order in orders} == set(FILES)


@pytest.mark.parametrize("damage", [b"", b"[]", b'{"commit": "", "files": {"a": {"passed_at": "x"}}}', b"\xff"])
def test_the_memory_is_read_back_and_a_damaged_one_is_empty(tmp_path: Path, damage: bytes):
    known = Memory("abc", {JOB: FileRecord(1.5, 2, True)})
    memory.save(tmp_path / "cache/memory", known)
    assert memory.load(tmp_path / "cache/memory") == known
    (tmp_path / "cache/memory").write_bytes(damage)
    assert memory.load(tmp_path / "cache/memory") == memory.load(tmp_path / "missing") == Memory()


def test_recent_commits_and_uncommitted_files_are_the_change(tmp_path: Path):
    def commit(name: str, hour: int) -> None:
        (tmp_path / name).write_text(name)
        environ = os.environ | {"GIT_COMMITTER_DATE": f"{1_700_000_000 + hour * HOUR_S} +0000"}
        for words in (["add", "."], ["-c", "user.name=A", "-c", "user.email=a@example.invalid", "commit", "-qm", name]):
            subprocess.run(["git", *words], cwd=tmp_path, env=environ, check=True)

    assert changes.changed_paths(tmp_path, changes.recent_base(tmp_path)) == []
    subprocess.run(["git", "init", "-q"], cwd=tmp_path, check=True)
    for name, hour in (("edited", 0), ("old", 1), ("recent", 8), ("ä new", 9)):
        commit(name, hour)
    (tmp_path / "edited").write_text("again")
    (tmp_path / "untracked").touch()
    changed = changes.changed_paths(tmp_path, changes.recent_base(tmp_path))
    assert changed == ["edited", "recent", "ä new", "untracked"]
    assert changes.find_commit(tmp_path, "f" * 40) == ""


def report_of(result: Result) -> Report:
    return Report(Queue(FILES, ["jobs"], {JOB, JOB_UNIT}), result, begun_at=10 * HOUR_S)


def test_files_without_time_are_named_and_neither_red_nor_remembered():
    report = report_of(Result(passed=3, tests_left={JOB: 1, JOB_UNIT: 0}, is_cut=True))
    known = Memory(files={JOB_UNIT: FileRecord(has_failed=True), TASK: FileRecord(4 * HOUR_S)})
    report.remember(known)
    assert known.files == {JOB_UNIT: FileRecord(10 * HOUR_S), TASK: FileRecord(4 * HOUR_S)}
    assert not report.is_red
    assert report.text(known, now=11 * HOUR_S).splitlines()[-4:] == [
        "ran 1 of 5 files in 60 min",
        "changed tests and rooms (jobs): 1 of 2 files did NOT run",
        "oldest pass: 7.0 hours ago; 3 files have no recorded pass",
        "3 passed, 0 failed",
    ]


def test_the_promises_exist_and_go_first_whatever_has_changed_or_failed():
    files = list_files(RUNS["full"])
    remembered = Memory(files={files[0]: FileRecord(has_failed=True)})
    queue = make_queue(files, ["node/base/storage/disk_budget.py", files[1]], remembered, "abc")
    assert queue.files[: len(PROMISES)] == list(PROMISES)
    assert sorted(queue.files) == sorted(files)


@pytest.mark.parametrize(("tests_left", "is_red"), [({PROMISES[0]: 0}, False), ({PROMISES[0]: 1}, True), ({}, True)])
def test_a_promise_that_does_not_finish_is_red(tests_left: dict[str, int], is_red: bool):
    report = Report(Queue([PROMISES[0]], [], set()), Result(passed=1, tests_left=tests_left, is_cut=True), 0)
    assert report.is_red == is_red
    assert ("checks a promise" in report.text(Memory(), 0)) == is_red


def test_a_run_without_a_passed_test_is_red():
    assert report_of(Result(is_cut=True)).is_red


def test_three_failed_tests_whose_files_pass_are_flaky_and_go_first_next_time():
    report = report_of(Result(passed=1, failed=["a::1", "a::2", "b::1"], tests_left={"a": 0, "b": 0}))
    assert report.files_to_rerun() == ["a", "b"]
    report.add_rerun(Result(passed=3, tests_left={"a": 0, "b": 0}))
    report.result.tracebacks = {"a::1": "a.py:3\nE late", "a::2": "E early", "b::1": ""}
    assert not report.is_red
    assert "FLAKY a::1\n    a.py:3\n    E late\nFLAKY a::2\n    E early\nFLAKY b::1\n" in report.text(Memory(), 0)
    known = Memory()
    report.remember(known)
    assert known.of("a").has_failed


def test_a_test_that_is_cut_off_is_named_and_goes_first_next_time():
    report = report_of(Result(passed=1, running={f"{JOB}::a": 0}, is_cut=True))
    known = Memory()
    report.remember(known)
    assert not report.is_red
    assert f"UNFINISHED {JOB}::a" in report.text(known, 0)
    assert make_queue(FILES, [TASK], known, "").files[0] == JOB


def test_four_failed_tests_are_red_without_a_rerun():
    report = report_of(Result(passed=1, failed=["a", "b", "c", "d"]))
    assert (report.files_to_rerun(), report.is_red) == ([], True)


@pytest.mark.parametrize(
    "rerun",
    [
        Result(tests_left={JOB: 0}),
        Result(passed=1, tests_left={JOB: 1}),
        Result(passed=1, tests_left={JOB: 0}, failed=[f"{JOB}::another"]),
        Result(passed=1, tests_left={JOB: 0}, problems=["hung"]),
        Result(passed=1, tests_left={JOB: 0}, is_cut=True),
    ],
)
def test_only_a_clean_pass_excuses_a_failure(rerun: Result):
    report, known = report_of(Result(passed=1, failed=[f"{JOB}::a"], tests_left={JOB: 0})), Memory()
    report.add_rerun(rerun)
    report.remember(known)
    assert (report.flaky, report.is_red, known.files) == ([], True, {JOB: FileRecord(has_failed=True)})


def test_no_rerun_excuses_a_problem():
    report = report_of(Result(passed=1, failed=["a"], problems=["a worker crashed"]))
    report.add_rerun(Result(passed=1, tests_left={"a": 0}))
    assert report.is_red


def test_only_a_time_out_of_a_promise_can_be_run_again(tmp_path: Path):
    source = """
from types import SimpleNamespace

from tests.lan import test_first_day
from tests.process.nodes import until

def test_loss():
    assert "the only copy" in []

def test_slow():
    until("the node answers", lambda: False, 0)

def test_slow_with_its_screen(monkeypatch):
    monkeypatch.setattr(test_first_day, "SLOW_S", 0)
    test_first_day.find(SimpleNamespace(text=str), "Paired")
"""
    for file in (PROMISES[0], "test_other.py"):
        (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / file).write_text(source)
    options = ["-p", "tests.queue.plugin", "--events", "events", "--rootdir", "."]
    ended = subprocess.run(
        [sys.executable, "-P", "-m", "pytest", *options], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    result = Result()
    for line in (tmp_path / "events").read_text().splitlines():
        result.add(json.loads(line), 0)
    assert len(result.failed) == 6, ended.stdout
    assert result.problems == [f"{PROMISES[0]}::test_loss saw a broken promise"]
    assert report_of(result).files_to_rerun() == []
