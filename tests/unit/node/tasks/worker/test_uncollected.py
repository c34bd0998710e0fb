"""Work that nobody has fetched is set aside before its folder is deleted, or else stays."""

from __future__ import annotations

import os
import subprocess
import time
from pathlib import Path

import pytest
import trio

from node.base.git.bare import make_bare
from node.tasks.state.lease import DAY_MS, UNFETCHED_D_MAX
from node.tasks.worker.left_work import BUNDLE, FETCHED, has_work
from node.tasks.worker.standalone import detach_repository
from node.tasks.worker.uncollected import MARK, sweep_uncollected
from tests.support.fakes.trees import write
from tests.support.fakes.worker import Worker, files_in

WORK = {"tree/a.txt": "edited"}
RESULT = f"hivemesh-result 1\ntip {'a' * 40}\n\nPACK"


@pytest.mark.parametrize(("left", "saved"), [(WORK | {"home/plan": "x"}, "home/plan"), ({"result": RESULT}, BUNDLE)])
async def test_the_work_in_a_folder_without_a_record_is_saved_before_it_goes(worker: Worker, left: dict, saved: str):
    task = worker.task()
    write(worker.folder(task), left)
    await worker.queue.discard(task.key)
    assert {saved, *WORK.keys() & left} <= worker.saved().keys()
    assert not worker.folder(task).exists()


async def test_work_that_cannot_be_saved_stays(worker: Worker):
    task = worker.task()
    write(worker.folder(task), WORK | {MARK: ""})
    worker.context.undo_dir.write_text("a file in the store's place")
    await worker.queue.discard(task.key)
    worker.ahead_ms = (UNFETCHED_D_MAX + 1) * DAY_MS
    await sweep_uncollected(worker.context)
    assert files_in(worker.folder(task) / "tree") == {"a.txt": "edited"}


async def test_uncollected_work_stays_for_its_time_and_while_it_is_used_and_is_then_saved(worker: Worker):
    folder = worker.folder(await worker.record(worker.task(state="done")))
    write(folder, WORK | {MARK: ""})
    await sweep_uncollected(worker.context)
    worker.ahead_ms = (UNFETCHED_D_MAX + 1) * DAY_MS
    pipe = subprocess.PIPE
    shell = await trio.lowlevel.open_process(["sh", "-c", "echo; read a"], cwd=folder / "tree", stdin=pipe, stdout=pipe)
    async with shell.stdin, shell.stdout:
        await shell.stdout.receive_some()
        await sweep_uncollected(worker.context)
    await shell.wait()
    assert files_in(folder / "tree") == {"a.txt": "edited"}
    await sweep_uncollected(worker.context)
    assert worker.saved()["tree/a.txt"] == "edited"
    assert not (folder / "tree").exists()


def test_an_unfetched_result_and_restored_files_count_as_work(tmp_path: Path):
    write(tmp_path, {"a/result": RESULT, "b/result": RESULT, f"b/{FETCHED}": "", "c/left.ignored/model": "x"})
    assert [has_work(tmp_path / name) for name in "abc"] == [True, False, True]


def test_a_kept_repository_gets_the_objects_of_its_mirror_and_of_no_other_folder(tmp_path: Path):
    mirror, other, folder = (tmp_path.resolve() / name for name in ("repos/me/shop.git", "private", "task"))
    write(mirror, {"objects/aa/sent": "sent"})
    write(other, {"objects/bb/private": "private"})
    folder.mkdir()
    make_bare(folder / "repo", sha256=False, alternates=[mirror / "objects", other / "objects"])
    assert detach_repository(folder, mirror.parents[1]) == ["repo/objects/aa/sent"]


def test_a_kept_repository_is_not_written_into_a_hard_link_that_is_back_after_its_deletion(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    write(tmp_path, {"key": "mine", "task/repo/HEAD": "ref: refs/heads/main", "task/tree/a": ""})
    (tmp_path / "task/tree/.git").hardlink_to(tmp_path / "key")
    with monkeypatch.context() as patch:
        patch.setattr(os, "unlink", lambda name, dir_fd: None)
        with pytest.raises(FileExistsError):
            detach_repository(tmp_path / "task", tmp_path / "repos")
    assert (tmp_path / "key").read_text() == "mine"


async def test_files_behind_a_link_among_the_tasks_push_out_no_work(worker: Worker):
    worker.set(kept_bytes_max=1 << 20)
    folder = worker.folder(await worker.record(worker.task(state="done")))
    write(folder, WORK | {MARK: ""})
    os.utime(folder, (time.time() - 60,) * 2)
    write(outside := worker.top / "outside", {MARK: ""})
    (outside / "large").write_bytes(os.urandom(2 << 20))
    folder.with_name("link").symlink_to(outside)
    await sweep_uncollected(worker.context)
    assert files_in(folder / "tree") == {"a.txt": "edited"}
