"""From a task's start to the deletion of its folder: what is kept, what is set aside first, and what never is."""

from __future__ import annotations

import fcntl
import os
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
import trio
import trio.testing

from node.tasks.agent.given_login import LOGIN_FORMS
from node.tasks.state.artifact_folder import ARTIFACTS, read_missing, unpack_artifacts
from node.tasks.worker import copy_artifacts, left_files
from node.tasks.worker.uncollected import is_kept
from node.undo.store import list_copies
from tests.support.fakes.overlays import until
from tests.support.fakes.trees import write
from tests.support.fakes.worker import SEATBELT, Worker, files_in

SHOP = {"a.txt": "sent"}
WORK = {"tree/out/model.bin": "trained"}
LOGIN = "a-login-of-no-known-form-0123456789"


async def test_a_task_that_was_cancelled_during_its_checkout_does_not_run(worker: Worker):
    ended = await worker.run(replace(worker.task(), cancel_asked=True))
    assert (ended.state, worker.started) == ("cancelled", [])


@pytest.mark.parametrize(
    ("left", "exit_"),
    [
        ({}, {"collected": 0}),
        ({}, {"outcome": ""}),
        ({"result": "hivemesh-result 1\nfault size\n\n"}, {}),
        ({"repo/LEFT_OUT": "a.txt\n"}, {}),
    ],
    ids=["no result", "no exit status", "a fault", "a file left out"],
)
async def test_a_tree_stays_if_its_result_lacks_something(worker: Worker, left: dict, exit_: dict):
    task = worker.task(files=SHOP)
    await worker.run(task, lambda folder: write(folder, {"tree/a.txt": "edited", **left}) or exit_)
    assert (worker.folder(task) / "tree/a.txt").read_text() == "edited"
    assert is_kept(worker.folder(task))


async def test_files_outside_the_result_are_saved_before_the_folder_goes_but_no_login(worker: Worker):
    task = worker.task(files=SHOP)
    more = {"home/notes.txt": "notes", "tree/out/.env": "KEY=1", "home/.netrc": "password x"}
    hidden = {
        "home/.local/share/app/results.db": "\0password=Zx81kqpLm4",
        "home/.local/state/app/runs": '{"tokens": 9}',
    }
    hidden |= {"tmp/.scores": "0.93", "home/Library/Application Support/app/runs": "1"}
    logins = {"home/.config/app/config.yml": "token: ghp_" + "aB3" * 12, "tmp/.token": "ghp_" + "aB3" * 12}
    more |= hidden | logins | {"home/.config/app/access_token": "x", "home/Library/Caches/a": "x"}
    await worker.run(task, lambda folder: write(folder, WORK | more))
    assert worker.saved() == {"out/model.bin": "trained", "home/notes.txt": "notes", "tree/out/.env": "KEY=1"} | hidden
    assert not {"tree", "home"} & set(os.listdir(worker.folder(task)))


async def test_a_strangers_files_do_not_fill_the_store(worker: Worker):
    worker.use_sandbox()
    ended = await worker.run(worker.task(worker.stranger), lambda folder: write(folder, WORK))
    assert (ended.state, worker.saved()) == ("done", {})
    assert "deleted on the worker: out/model.bin" in ended.detail


async def test_a_tree_stays_if_its_files_cannot_be_saved(worker: Worker, monkeypatch: pytest.MonkeyPatch):
    def fail(*_: object) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(left_files, "move_files", fail)
    task = worker.task()
    await worker.run(task, lambda folder: write(folder, WORK))
    assert files_in(worker.folder(task) / "tree") == {"out/model.bin": "trained"}


async def test_the_output_of_a_failed_run_does_not_replace_that_of_a_good_one(worker: Worker):
    for status in (0, 1):
        await worker.run(worker.task(), lambda folder, status=status: write(folder, WORK) or {"status": status})
    assert len({copy.series for copy in list_copies(str(worker.context.undo_dir))}) == 2


async def test_a_saved_file_with_a_sent_secret_is_named(worker: Worker):
    task = worker.task(env=("TOKEN",))
    worker.context.env_values.put(task.key, {"TOKEN": LOGIN.encode()})
    ended = await worker.run(task, lambda folder: write(folder, {"tree/out/log": LOGIN}))
    assert "a value of --env is in the saved out/log" in ended.detail


async def test_the_processes_of_a_task_whose_executor_is_gone_are_killed(worker: Worker):
    task, pipe = worker.task(), subprocess.PIPE
    env = {"HIVEMESH_TASK": task.text_id}
    async with trio.open_nursery() as nursery:
        process = await trio.lowlevel.open_process(["/bin/sh", "-c", "echo; read a"], env=env, stdin=pipe, stdout=pipe)
        async with process.stdin, process.stdout:
            await process.stdout.receive_some()
            nursery.start_soon(process.wait)
            assert (await worker.run(task, lambda folder: {"outcome": ""})).state == "lost"
    assert process.returncode == -9


async def test_a_command_that_began_while_the_node_was_down_is_shown_as_running(worker: Worker):
    task = await worker.record(worker.task(state="starting"))
    folder = worker.folder(task)
    write(folder, {"birth": "0 0 0 0\n"})
    # An executor holds the lock and keeps its end of the FIFO open.
    with (folder / "lock").open("w") as lock, (folder / "news").open("r+b", buffering=0):
        fcntl.flock(lock, fcntl.LOCK_EX)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(worker.queue.runner.resume, task.key)
            await until(lambda: not worker.queue.runner.is_idle)
            state = worker.now(task).state
            nursery.cancel_scope.cancel()
    assert state == "running"


async def test_no_folder_is_deleted_under_a_running_executor(worker: Worker):
    task = worker.task()
    folder = worker.folder(task)
    write(folder, WORK)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        await worker.queue.runner.discard(task.key)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(worker.queue.runner.clean_up, task.key)
            for _ in range(20):
                await trio.testing.wait_all_tasks_blocked()
                await trio.testing.wait_all_threads_completed()
            nursery.cancel_scope.cancel()
    assert files_in(folder / "tree") == {"out/model.bin": "trained"}


async def test_a_folder_that_replaced_the_tasks_own_is_not_cleaned(worker: Worker):
    task = await worker.record(worker.task(state="done"))
    worker.folder(task).rename(worker.top / "moved")
    write(worker.folder(task), WORK)
    await worker.queue.runner.clean_up(task.key)
    assert files_in(worker.folder(task)) == WORK


@pytest.mark.parametrize("small_bytes", [0, 1_000], ids=["single", "archived"])
async def test_no_artifact_has_the_login_or_lies_behind_a_link(worker: Worker, monkeypatch, small_bytes: int):
    monkeypatch.setattr(copy_artifacts, "SMALL_FILE_BYTES", small_bytes)
    write(worker.top, {"private/key.bin": "key"})

    def command(folder: Path) -> None:
        write(
            folder, {LOGIN_FORMS: LOGIN, "tree/good.bin": "good", "tree/leak.bin": f"x{LOGIN}", "tree/.git/a.bin": ""}
        )
        (folder / "tree/link.bin").symlink_to(worker.top / "private/key.bin")
        (folder / "tree/linked").symlink_to(worker.top / "private")
        os.link(worker.top / "private/key.bin", folder / "tree/hard.bin")

    worker.use_sandbox(SEATBELT)
    task = worker.task(artifacts=("**/*.bin",))
    await worker.run(task, command)
    unpack_artifacts(worker.folder(task))
    assert files_in(worker.folder(task) / ARTIFACTS) == {"good.bin": "good"}
    assert (worker.folder(task) / "tree/leak.bin").exists(), "what does not come back stays"
    assert read_missing(worker.folder(task)) == {"leak.bin": "login", "link.bin": "link", "hard.bin": "hard_link"}


@pytest.mark.parametrize(
    ("limit", "value", "cause"),
    [
        ("RESULT_BYTES_MAX", 3, "too_large"),
        ("FILES_MAX", 0, "too_many"),
        ("DISK_FREE_BYTES_MIN", 1 << 62, "worker_full"),
    ],
)
def test_artifacts_beyond_the_limit_are_not_copied(
    worker: Worker, monkeypatch: pytest.MonkeyPatch, limit: str, value: int, cause: str
):
    monkeypatch.setattr(copy_artifacts, limit, value)
    task = worker.task(artifacts=("out/*",))
    write(worker.folder(task), WORK)
    assert copy_artifacts.copy_artifacts(worker.context, task), "the tree stays"
    assert (read_missing(worker.folder(task)), (worker.folder(task) / ARTIFACTS).exists()) == ({"": cause}, False)


def test_each_artifact_that_is_not_copied_has_its_cause(worker: Worker, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.tasks.worker.workspace.output.DEPTH_MAX", 1)
    task = worker.task(artifacts=(".",))
    folder = worker.folder(task)
    write(folder / "tree", {".git/config": "", "out/.git/config": "", "out/good": ""})
    os.mkfifo(folder / "tree/out/pipe")
    (folder / "tree/out/deep").mkdir()
    assert copy_artifacts.copy_artifacts(worker.context, task)
    assert read_missing(folder) == {"out/.git": "git", "out/pipe": "special", "out/deep": "unreadable"}
