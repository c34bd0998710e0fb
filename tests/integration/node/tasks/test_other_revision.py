"""Tasks whose other machine speaks another revision: nothing expires, and no offer is taken."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import trio

from node.base.config.run_settings import RunSettings
from node.tasks.gc import DAY_MS, sweep_old
from node.tasks.requester.request import RunRequest
from node.tasks.state.task import WORKED
from tests.support.fakes.machines import Fleet


def see_other_revision(monkeypatch, context) -> None:
    real = context.directory.member

    def member(node):
        return dataclasses.replace(real(node), is_other_revision=node != context.me)

    monkeypatch.setattr(context.directory, "member", member)


async def ended(tasks, key):
    with trio.fail_after(20):
        return [task async for task in tasks.watch(key)][-1]


async def test_a_worker_keeps_an_old_task_and_refuses_an_offer(tmp_path: Path, monkeypatch):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini", settings=RunSettings(runs="mine", keep_d=7))
    async with laptop.up() as asks, mini.up() as works:
        done = await ended(asks, (await asks.start(RunRequest(mini.node, ["true"]))).task.key)
        there = works.context.store.get(dataclasses.replace(done.key, side=WORKED))
        await works.context.store.put(dataclasses.replace(there, ended_ms=there.ended_ms - 100 * DAY_MS))
        with monkeypatch.context() as patch:
            see_other_revision(patch, works.context)
            await sweep_old(works.context)
            assert works.context.store.get(there.key) is not None
            refused = await ended(asks, (await asks.start(RunRequest(mini.node, ["true"]))).task.key)
            assert (refused.state, refused.reason) == ("refused", "version")
        await sweep_old(works.context)
        assert works.context.store.get(there.key) is None
