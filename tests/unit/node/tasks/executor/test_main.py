"""An executor with real commands. It runs in a fork, because it collects and signals all children of its process."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from node.base.system.files import opened_folder
from node.base.system.open_at import open_folder
from node.tasks.cluster import batch
from node.tasks.executor import limits, process_tree
from node.tasks.executor.job import JobSpec, JobStep, packed
from node.tasks.executor.main import Executor
from node.tasks.launcher.executor_handle import ExitStatus, prepare_folder, read_exit
from tests.support.fakes.worker import files_in

ENV = {"PATH": "/usr/bin:/bin"}
SLOW = "exec sleep 5"


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    prepare_folder(tmp_path / "task")
    return tmp_path / "task"


def step(folder: Path, script: str) -> JobStep:
    return JobStep((b"sh", b"-c", script.encode()), ENV, folder / "tree")


def job_of(folder: Path, script: str, **changes: Any) -> JobSpec:
    return replace(JobSpec(step(folder, script).argv, ENV, folder / "tree", 30, 0.01, 1, 1 << 20), **changes)


def in_fork(work: Callable[[], None]) -> None:
    if (pid := os.fork()) == 0:
        try:
            work()
        finally:
            os._exit(0)
    os.waitpid(pid, 0)


def run(folder: Path, script: str, **changes: Any) -> ExitStatus | None:
    job = job_of(folder, script, **changes)
    in_fork(lambda: Executor(open_folder(folder), job, os.open(os.devnull, os.O_WRONLY)).run())
    return read_exit(folder)


def test_a_command_runs_once_in_its_folder_with_its_limits_and_its_secrets_masked(folder: Path):
    script = "echo ran >>runs; echo key=canary files=$(ulimit -n)"
    assert run(folder, script, masked=(b"canary",), limits={"nofile": 77}).code == 0
    assert "key=*** files=77" in str(files_in(folder / "log"))
    (folder / "exit").rename(folder / "exit.new")  # As a killed executor leaves it.
    run(folder, script)
    assert files_in(folder / "tree") == {"runs": "ran\n"}


def test_a_command_does_not_run_after_a_setup_that_failed(folder: Path):
    assert run(folder, "echo >ran", before=step(folder, "exit 1")).outcome == "unprepared"
    assert files_in(folder / "tree") == {}


def test_a_collection_that_failed_gives_no_result(folder: Path):
    assert not run(folder, "", after=step(folder, "echo half; exit 1"), after_s=30).collected
    assert not (folder / "result").exists()


def test_a_cancelled_command_is_killed_and_its_work_is_collected_although_the_cancel_is_repeated(folder: Path):
    cancel = "printf c >../orders"
    after = step(folder, f"{cancel}; cat work")
    found = run(folder, f"trap '' TERM; echo done >work; {cancel}; {SLOW}", after=after, after_s=30)
    assert (found.outcome, found.status, (folder / "result").read_text()) == ("cancelled", -signal.SIGKILL, "done\n")


def test_a_command_is_ended_when_its_time_is_over(folder: Path):
    found = run(folder, SLOW, timeout_s=0.01)
    assert (found.outcome, found.status < 0) == ("timed_out", True)


def test_a_command_is_killed_when_it_has_written_too_much(folder: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(process_tree, "CHECK_S", 0.01)
    monkeypatch.setattr(limits, "WALK_S", 0)
    (folder / "tree/large").write_bytes(os.urandom(1 << 16))
    found = run(folder, SLOW, disk_bytes_max=1)
    assert (found.outcome, found.status) == ("over_disk", -signal.SIGKILL)


def test_a_large_run_of_a_person_is_killed_only_on_a_short_disk(folder: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(limits, "WALK_S", 0)
    (folder / "tree/large").write_bytes(os.urandom(1 << 16))
    with opened_folder(folder) as at:
        for short_disk_bytes, expected in ((1, ""), (1 << 60, "disk")):
            assert limits.ProcessLimits(at, 0, 0, 1, 0, short_disk_bytes).exceeded(0, 1, float) == expected


def test_a_cluster_s_job_that_can_see_the_gateway_s_keys_runs_nothing(folder: Path):
    order = {"hidden": [str(folder.with_name("identity"))], "job": packed(job_of(folder, "echo >ran")), "input": False}
    folder.with_name("identity").touch()
    in_fork(lambda: batch.main(str(folder), order))
    assert (files_in(folder / "tree"), (folder / batch.EXPOSED).exists()) == ({}, True)
    folder.with_name("identity").unlink()
    in_fork(lambda: batch.main(str(folder), order))
    assert files_in(folder / "tree") == {"ran": "\n"}


def test_a_cluster_s_job_ends_its_command_when_the_gateway_cancels(folder: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(batch, "TICK_S", 0.01)
    (folder / batch.CANCEL).touch()
    in_fork(lambda: batch.main(str(folder), {"hidden": [], "job": packed(job_of(folder, SLOW)), "input": False}))
    assert read_exit(folder).outcome == "cancelled"


def link_to_key(folder: Path, name: str) -> Path:
    """Make a hard link in a task's folder, as a command without mounts of its own could."""
    (key := folder.with_name("key")).write_text("mine")
    os.link(key, folder / name)
    return key


def test_the_exit_is_not_written_into_a_hard_link(folder: Path):
    key = link_to_key(folder, "exit.new")
    with opened_folder(folder) as at, pytest.raises(FileExistsError):
        Executor(at, job_of(folder, ""), -1)
    assert key.read_text() == "mine"


def test_the_ids_of_the_processes_are_not_written_into_a_hard_link(folder: Path):
    key = link_to_key(folder, "birth")
    with opened_folder(folder) as at:
        Executor(at, job_of(folder, ""), -1)._write_birth(os.getpid())
    assert key.read_text() == "mine"


def test_no_collector_starts_with_a_hard_link_for_its_result(folder: Path):
    key = link_to_key(folder, "result.new")
    with opened_folder(folder) as at:
        executor = Executor(at, job_of(folder, "", after=step(folder, "echo work")), -1)
        assert executor._start_collector(executor._control) is None
    assert key.read_text() == "mine"
