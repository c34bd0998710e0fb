"""The start of an executor, whose process a function replaces."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from mesh.base.errors import OurFault
from node.tasks.executor.job import JobSpec
from node.tasks.launcher import executor_handle
from node.tasks.launcher.executor_handle import has_executor, launch, prepare_folder


async def test_a_task_gets_no_second_executor_while_the_first_runs_or_after_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    folder, locks = tmp_path / "task", []
    job = JobSpec((b"true",), {}, folder, 1, 1, 1, 1)
    monkeypatch.setattr(executor_handle, "_spawn", lambda folder, task, files: locks.append(os.dup(files[2])) or 0)
    monkeypatch.setattr(executor_handle, "bundled", lambda job: b"")
    prepare_folder(folder)
    await (await launch(folder, job)).aclose()
    assert has_executor(folder)
    with pytest.raises(OurFault, match="already runs"):
        await launch(folder, job)
    os.close(locks[0])
    assert not has_executor(folder)
    with pytest.raises(OurFault):
        await launch(folder, job)
    assert len(locks) == 1
