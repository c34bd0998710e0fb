"""Starts the services that stand on sessions and tasks, each after those that it uses."""

from __future__ import annotations

from functools import partial

from node.api.coordination.compose import start_coordination
from node.api.coordination.metrics import count_coordination
from node.api.jobs.compose import start_jobs
from node.api.operate.clusters import start_clusters
from node.api.operate.compose import start_operating
from node.api.operate.parts import OperateParts
from node.api.record.compose import start_record
from node.supervisor import Supervisor


async def start_services(parts: OperateParts, nursery: Supervisor) -> None:
    """Start coordination, jobs and the HTTP interface, which serves the operations of both."""
    coordination = await start_coordination(parts, nursery)
    parts.collectors.append(partial(count_coordination, coordination))
    start_clusters(parts)
    await start_jobs(parts, nursery, coordination)
    start_record(coordination)
    await start_operating(parts, nursery)
