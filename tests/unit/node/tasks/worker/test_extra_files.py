"""The files of ``--with``: only named ones arrive, no other task sees them, and changes to them are saved."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.base.messages.extra_files import BESIDE, ExtraFiles
from node.base.messages.workspace import WorkspaceSpec
from node.base.system.files import opened_folder
from node.tasks.state.task import Task
from node.tasks.worker.extra_files import _set_time, place_extra_files
from node.tasks.worker.siblings import EXTRA, check_siblings, spread_siblings
from tests.support.fakes.trees import write
from tests.support.fakes.worker import Worker, files_in, write_commit

SHOP = {".gitignore": "out/\n"}
WARM = WorkspaceSpec(b"w" * 16)


def bringing(worker: Worker, files: Mapping[str, str], *names: bytes, sender: Any = None, **extra: Any) -> Task:
    task = worker.task(sender, files=SHOP, workspace=WARM)
    commit = write_commit(worker.folder(task) / EXTRA / "repo", files)
    return replace(task, spec=replace(task.spec, extra_files=ExtraFiles(names, bytes(16), commit, **extra)))


async def test_a_file_that_the_offer_does_not_name_is_refused(worker: Worker):
    task = bringing(worker, {"tree/out/a": "", "tree/conftest.py": ""}, b"out")
    with pytest.raises(Refused, match="its offer does not name"):
        await place_extra_files(worker.context, task)
    assert files_in(worker.folder(task) / "tree") == {}


async def test_a_sent_secret_is_private_in_no_result_and_gone_for_the_next_task(worker: Worker):
    seen = []

    def look(folder: Path) -> None:
        secret, excluded = folder / "tree/out/.env", folder / "repo/info/exclude"
        seen.append(secret.exists() and (secret.stat().st_mode & 0o077, excluded.read_text()))

    await worker.run(bringing(worker, {"tree/out/.env": "KEY=1"}, b"out/.env", is_whole=True), look)
    (kept,) = worker.context.mirrors.folders(".ws")
    assert not (kept / "tree/out/.env").exists()
    assert seen == [(0, "/out/.env\n")]


async def test_files_that_stay_in_place_are_gone_for_a_task_that_does_not_bring_them(worker: Worker):
    seen = []
    for task in (
        bringing(worker, {"tree/out/data": "rows"}, b".", is_whole=True, lasting=(0,)),
        worker.task(files=SHOP, workspace=WARM),
    ):
        await worker.run(task, lambda folder: seen.append(files_in(folder / "tree/out")))
    assert seen == [{"data": "rows"}, {}]


async def test_a_change_to_a_sent_file_is_saved_before_it_is_reset(worker: Worker):
    task = bringing(worker, {"tree/out/db": "sent"}, b"out/db")
    await worker.run(task, lambda folder: write(folder, {"tree/out/db": "rows"}))
    assert list(worker.saved().values()) == ["rows"]


async def test_a_lasting_change_stays_until_another_version_is_sent_and_is_then_saved(worker: Worker):
    first, second = (bringing(worker, {"tree/out/db": text}, b"out/db", lasting=(0,)) for text in ("one", "two"))
    await worker.run(first, lambda folder: write(folder, {"tree/out/db": "rows"}))
    assert worker.saved() == {}
    seen = []
    await worker.run(second, lambda folder: seen.append(files_in(folder / "tree/out")))
    assert (seen, worker.saved()) == ([{"db": "two"}], {"out/db": "rows"})


async def test_output_in_the_place_of_a_sent_file_is_saved(worker: Worker):
    task = bringing(worker, {"tree/out/db": "sent"}, b"out/db")
    write(worker.folder(task), {"tree/out/db": "output", "workspace/state": ""})
    await place_extra_files(worker.context, task)
    assert list(worker.saved().values()) == ["output"]


def test_a_sibling_replaces_no_part_of_the_tasks_folder_and_is_no_link(worker: Worker):
    check_siblings(worker.context, bringing(worker, {"a": ""}, b"../lib"))
    for name, sender in ((b"../exit", worker.laptop), (b"../lib", worker.stranger)):
        with pytest.raises(Refused, match="cannot lie beside"):
            spread_siblings(worker.context, bringing(worker, {"a": ""}, name, sender=sender))
    worker.use_sandbox()
    task = bringing(worker, {"a": ""}, b"../lib")
    (beside := worker.folder(task) / EXTRA / BESIDE).mkdir()
    (beside / "lib").symlink_to(worker.top)
    with pytest.raises(Refused, match="cannot lie beside"):
        spread_siblings(worker.context, task)


def test_a_sent_link_gets_its_time_and_its_target_does_not(tmp_path: Path):
    write(tmp_path, {"key": ""})
    (tmp_path / "link").symlink_to("key")
    before_ns = (tmp_path / "key").stat().st_mtime_ns
    with opened_folder(tmp_path) as at:
        _set_time(at, "tree/link", {"link": 10**9})
    assert [os.lstat(tmp_path / name).st_mtime_ns for name in ("link", "key")] == [10**9, before_ns]
