"""Who gets a kept workspace, and that its output is saved whenever it is given up or in the way."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from node.base.messages.access import Access
from node.base.messages.place import Place
from node.base.messages.steps import StepSpec
from node.base.messages.workspace import WorkspaceSpec
from node.tasks.state.task import Task
from node.tasks.worker.workspace import discard, lifecycle, tree
from tests.support.fakes.trees import write
from tests.support.fakes.worker import Worker, files_in

SHOP = {".gitignore": "out/\n", "a.txt": "sent"}
MODEL = {"out/model.bin": "trained"}
WARM = WorkspaceSpec(b"w" * 16)


@pytest.fixture(autouse=True)
def _without_waiting_for_the_next_second(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tree, "SECOND_NS", 1)
    monkeypatch.setattr(tree.KeptTree, "_wait_past", _pass)


async def _pass(kept: tree.KeptTree, then_ns: int) -> None:
    while kept._disk_time_ns() <= then_ns:
        continue


def warm(worker: Worker, files: Mapping[str, str] = SHOP, **spec: Any) -> Task:
    return worker.task(files=files, **{"workspace": WARM, **spec})


async def train(worker: Worker, exit_: dict | None = None, **spec: Any) -> Task:
    return await worker.run(warm(worker, **spec), lambda folder: write(folder / "tree", MODEL) or exit_)


async def seen_by(worker: Worker, task: Task) -> dict[str, str]:
    seen: dict[str, str] = {}
    await worker.run(task, lambda folder: seen.update(files_in(folder / "tree")))
    return {name: text for name, text in seen.items() if name != ".git"}


async def test_the_next_run_gets_the_output_but_no_edit_no_login_and_no_carried_secret(worker: Worker):
    write(worker.top, {"carry/shop/out/.env": "KEY=1"})
    worker.set(carry=("out/.env",), carry_folder=str(worker.top / "carry"))
    left = {"tree/a.txt": "edited", "tree/stray.py": "", "home/.ssh/id": "x", "home/.cache/pip/wheel": "cached"}
    await worker.run(warm(worker), lambda folder: write(folder / "tree", MODEL) or write(folder, left))
    (kept,) = worker.context.mirrors.folders(".ws")
    assert files_in(kept / "home") == {".cache/pip/wheel": "cached"}
    worker.set(carry=())
    assert await seen_by(worker, warm(worker)) == SHOP | MODEL


def test_a_workspace_is_shared_only_by_tasks_of_one_sender_with_the_same_rights(worker: Worker):
    workspaces, task = worker.queue.runner.workspaces, warm(worker)
    changes = [
        {"env": ("TOKEN",)},
        {"access": Access(as_me=True)},
        {"access": Access(isolated=True)},
        {"workspace": replace(WARM, caller=b"session")},
    ]
    others = [replace(task, spec=replace(task.spec, **change)) for change in changes]
    others += [replace(task, agent_depth=1), replace(task, key=replace(task.key, requester=worker.tablet.node))]
    names = {workspaces._name(one, 0) for one in (task, *others)}
    worker.use_sandbox()
    assert len({*names, workspaces._name(task, 0)}) == len(others) + 2
    assert workspaces.is_wanted(task)
    assert not workspaces.is_wanted(replace(task, key=replace(task.key, requester=worker.stranger.node)))
    assert not workspaces.is_wanted(replace(task, spec=replace(task.spec, step=StepSpec("job"))))


async def test_the_output_of_a_killed_run_is_saved_and_not_used_again(worker: Worker):
    await train(worker, {"status": -9})
    assert worker.saved() == MODEL
    assert worker.context.mirrors.folders(".ws") == []


@pytest.mark.parametrize(
    ("change", "sent"),
    [
        ({"workspace": replace(WARM, is_fresh=True)}, {}),
        ({"artifacts": ("out/*",)}, {}),
        ({}, {"out/model.bin": "sent"}),
        ({}, {".gitignore": "other/\n"}),
        ({}, {".gitattributes": "* text\n"}),
    ],
    ids=["fresh", "artifact", "sent over it", "no longer ignored", "unusable"],
)
async def test_output_that_has_to_go_is_saved_first(worker: Worker, change: dict, sent: dict):
    await train(worker)
    assert worker.saved() == {}
    assert await seen_by(worker, warm(worker, SHOP | sent, **change)) == SHOP | sent
    assert worker.saved() == MODEL


async def test_a_workspace_from_before_a_reboot_is_not_used(worker: Worker, monkeypatch: pytest.MonkeyPatch):
    await train(worker)
    assert worker.saved() == {}
    monkeypatch.setattr(lifecycle, "boot_id", lambda: "another")
    assert await seen_by(worker, warm(worker)) == SHOP
    assert worker.saved() == MODEL


async def test_the_output_of_a_detached_run_is_copied_before_the_next_run_overwrites_it(worker: Worker):
    await train(worker, place=Place(is_detached=True))
    assert worker.saved() == {}
    await worker.run(warm(worker), lambda folder: write(folder, {"tree/out/model.bin": "another"}))
    assert worker.saved() == MODEL


async def test_uncollected_work_does_not_become_a_workspace(worker: Worker):
    task = await worker.run(warm(worker), lambda folder: write(folder, {"tree/a.txt": "edited"}) or {"collected": 0})
    assert (worker.folder(task) / "tree/a.txt").read_text() == "edited"


async def test_a_discarded_workspace_stays_while_its_output_cannot_be_saved(worker: Worker):
    place: Path = discard.place_of(worker.context, "name")
    write(place, {"tree/out/model.bin": "trained"})
    discard.discard_kept(place, "evicted")
    worker.context.undo_dir.write_text("a file in the store's place")
    await discard.save_discarded(worker.context)
    (stays,) = worker.context.mirrors.folders(discard.DISCARDED)
    assert "trained" in files_in(stays).values()
    os.unlink(worker.context.undo_dir)
    await discard.save_discarded(worker.context)
    assert worker.saved() == MODEL
