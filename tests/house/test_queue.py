"""The run that has a test, and the budget of all tests."""

from __future__ import annotations

import pytest

from tests.support.guards.table import FOLDER
from tests.support.queue.durations import read_slow_tests
from tests.support.queue.plugin import PROMISES, SPREAD
from tests.support.queue.rooms import PACKAGES, ROOMS, ROOT, rooms_of
from tests.support.queue.runs import FOLDERS, RUNS, file_of, folder_of, list_files
from tests.support.queue.times import BUDGET_MINUTES, list_entries, minutes_of, read_times


def test_every_test_file_belongs_to_a_run():
    assert sorted(list_files(FOLDERS)) == sorted(list_files(["."]))


@pytest.mark.parametrize("run", ["quick", "full"])
def test_every_room_has_tests(run: str):
    assert {room for file in list_files(RUNS[run]) for room in rooms_of(file)} == ROOMS


# node/mcp only starts the server of node/hooks.
@pytest.mark.parametrize("room", sorted(ROOMS - {"docs", "mcp"}))
def test_every_room_lists_its_guards(room: str):
    assert list(FOLDER.glob(f"{room}*.toml"))


def test_the_record_leaves_out_only_unit_tests():
    assert {folder_of(test) for test in read_slow_tests(ROOT)} == {"unit"}
    assert all(list_files([f"unit/{package}"]) for package in (*PACKAGES, "node"))


def test_every_test_that_may_be_a_scene_has_a_recorded_time():
    entries = {entry for file in list_files(RUNS["full"]) for entry in list_entries(ROOT, file)}
    missing = sorted(entries - read_times(ROOT).keys())
    assert not missing, f"run: pytest --record-times {' '.join(missing)}"


def test_the_recorded_times_fit_the_budget():
    assert minutes_of(read_times(ROOT)) <= BUDGET_MINUTES, 'see "The budget" in docs/internals/testing.md'


def test_the_promises_and_the_long_files_exist():
    assert set(map(file_of, (*PROMISES, *SPREAD))) <= set(list_files(RUNS["full"]))


@pytest.mark.parametrize(
    ("path", "rooms"),
    [
        ("tests/browser/test_jobs.py", {"web", "jobs"}),
        ("tests/process/jobs/test_profile.py", {"jobs"}),
        ("tests/unit/node/cli/commands/test_inbox.py", {"cli", "inbox"}),
    ],
)
def test_a_path_names_its_rooms(path: str, rooms: set[str]):
    assert rooms_of(path) == rooms
