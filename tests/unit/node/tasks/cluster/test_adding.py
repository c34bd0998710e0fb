"""A cluster is added only if its test job cannot see the node's home, and is kept while it has tasks."""

from __future__ import annotations

import json
import marshal
import os
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import Refused, Usage
from node.tasks import cluster_handlers
from node.tasks.cluster import gateway
from node.tasks.cluster.batch import EXPOSED, PROBED
from node.tasks.cluster.engine import EngineJob
from node.tasks.cluster_handlers import ClusterHandlers
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.state.clusters import sandbox_fields
from node.tasks.state.task import WORKED
from tests.support.fakes.desk import Desk, call, open_desk, refused


class Site:
    """A gateway, and an engine whose job leaves the files that a real one would.

    Attributes:
        shared: The folder that the cluster's jobs see.
        is_busy: Jobs stay in the queue.
        job: How the engine lists each job.
    """

    def __init__(self, desk: Desk, folder: Path) -> None:
        self.desk, self.shared, self.is_busy = desk, folder / "shared", False
        self.queue: dict[tuple[str, int], EngineJob] = {}
        self.job = EngineJob("1", "waiting", "PENDING")
        self.was_listed = trio.Event()
        self.table = desk.context.clusters
        overlay = SimpleNamespace(announce_clusters=lambda names: None)
        node = SimpleNamespace(replica=desk.laptop.directory, get=lambda _: desk.tasks, overlay=overlay)
        self.handlers = ClusterHandlers(node, None)

    async def add(self, name: str = "hpc", **args: object) -> None:
        await self.handlers.add(call("machine.cluster.add", name=name, **{"folder": str(self.shared), **args}))

    async def time_limit_s(self) -> None:
        return None

    async def submit(self, name: str, commands: list[list[str]], limit_s: int) -> list[str]:
        self.queue[name, 0] = self.job
        if not self.is_busy:
            self._run(*self.shared.glob("*/probe-*/order.*"))
        return ["1"]

    def _run(self, ticket: Path) -> None:
        _, order = marshal.loads(ticket.read_bytes())
        if any(os.path.exists(path) and Path(path).is_relative_to(self.shared) for path in order["hidden"]):
            ticket.with_name(EXPOSED).touch()
        ticket.with_name(PROBED).write_text(json.dumps({"sandbox": sandbox_fields(Sandbox()), "machine": "x86_64"}))

    async def jobs(self) -> dict[tuple[str, int], EngineJob]:
        self.was_listed.set()
        return dict(self.queue)

    async def cancel(self, id_: str) -> None:
        self.queue.clear()


@pytest.fixture
async def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    monkeypatch.setattr(gateway, "GATHER_S", 0)
    monkeypatch.setattr(gateway, "LIST_GAP_S", 0)
    monkeypatch.setattr(gateway.Gateway.submit, "__defaults__", (0,))
    monkeypatch.setattr(cluster_handlers, "ASK_S_MAX", 0)
    async with open_desk(tmp_path) as desk:
        made = Site(desk, tmp_path)
        monkeypatch.setattr(gateway, "Slurm", lambda *_: made)
        yield made


async def test_a_cluster_whose_jobs_see_the_home_is_not_added(site: Site, tmp_path: Path):
    site.shared = tmp_path
    with refused("home_visible"):
        await site.add()
    assert site.table.named == {}


async def test_a_cluster_takes_neither_a_machines_name_nor_a_folder_in_the_home_nor_a_breaking_option(site: Site):
    for args in ({"name": "mini"}, {"folder": str(site.desk.context.folder)}, {"options": ["--array=1-9"]}):
        with pytest.raises(Usage):
            await site.add(**args)
    assert (site.queue, site.table.named) == ({}, {})


async def test_an_interrupted_probe_leaves_neither_a_job_nor_a_ticket(site: Site):
    site.is_busy = True
    async with trio.open_nursery() as nursery:
        nursery.start_soon(site.add)
        await site.was_listed.wait()
        nursery.cancel_scope.cancel()
    assert (site.queue, list(site.shared.glob("*/*"))) == ({}, [])


async def test_a_cluster_with_an_unfinished_task_is_neither_replaced_nor_removed(site: Site):
    await site.add(partition="first")
    await site.desk.add("running", side=WORKED, spec={"cluster": "hpc"})
    with refused("busy"):
        await site.add(partition="second")
    with refused("busy"):
        await site.handlers.remove(call("machine.cluster.remove", name="hpc"))
    assert site.table.named["hpc"].partition == "first"


@pytest.mark.parametrize(
    ("job", "why"),
    [
        (EngineJob("1", "ended", "FAILED"), "ended without a result"),
        (EngineJob("1", "waiting", "PENDING", "PartitionConfig", patience_s=0), "would never start"),
    ],
    ids=["ended", "hopeless"],
)
async def test_a_cluster_whose_test_job_cannot_succeed_is_not_added(site: Site, job: EngineJob, why: str):
    site.is_busy, site.job = True, job
    with trio.fail_after(5), pytest.raises(Refused, match=why):
        await site.add()
    assert site.table.named == {}


async def test_at_the_limit_a_cluster_can_be_replaced_and_none_added(site: Site, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(cluster_handlers, "CLUSTERS_MAX", 1)
    await site.add(partition="first")
    with refused("limit"):
        await site.add("other")
    await site.add(partition="second")
    assert {name: cluster.partition for name, cluster in site.table.named.items()} == {"hpc": "second"}
