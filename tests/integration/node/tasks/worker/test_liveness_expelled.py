"""Tasks from and for an expelled machine end, also after a restart."""

from __future__ import annotations

from pathlib import Path

import trio

from mesh.records.kinds import CERTIFICATE, EXPULSION
from node.base.config.run_settings import RunSettings
from node.tasks.requester.request import RunRequest
from node.tasks.state.context import MEMBERSHIP_KINDS
from tests.support.fakes.machines import Fleet
from tests.support.fakes.overlays import until


def test_expulsions_are_handled_when_membership_changes():
    assert set(MEMBERSHIP_KINDS) == {CERTIFICATE, EXPULSION}


async def test_tasks_of_an_expelled_machine_end_also_when_this_node_learns_of_it_at_its_start(tmp_path: Path):
    """Running ones and open questions of the expelled, and what was asked of it."""
    fleet = Fleet(tmp_path)
    asker, worker = fleet.machine("asker"), fleet.machine("worker", settings=RunSettings(runs="ask"))
    async with asker.up() as asked:
        async with worker.up() as works:
            await asked.start(RunRequest(worker.node, ["true"], tree=False))
            await until(works.inbox.items)
            assert not works.context.is_expelled(asker.node)
        asker.state = "expelled"
        async with worker.up() as works:
            assert works.context.is_expelled(asker.node)
            await until(lambda: not works.inbox.items())
            assert {task.state for task in works.listed()} == {"cancelled"}


async def test_tasks_sent_to_an_expelled_machine_are_lost_or_were_never_sent(tmp_path: Path):
    fleet = Fleet(tmp_path)
    asker, worker = fleet.machine("asker"), fleet.machine("worker", settings=RunSettings(runs="ask"))
    async with asker.up() as asked:
        unsent = await asked.start(RunRequest(worker.node, ["true"], tree=False, detach=True))
        async with worker.up() as works:
            sent = await asked.start(RunRequest(worker.node, ["true"], tree=False))
            await until(lambda: len(works.inbox.items()) == 2)
    worker.state = "expelled"
    async with asker.up() as asked:
        with trio.fail_after(10):
            states = [await asked.wait_final(begun.task.key) for begun in (unsent, sent)]
        assert {(task.state, task.reason) for task in states} == {("lost", "expelled")}
