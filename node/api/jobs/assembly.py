"""Puts the parts of jobs together; importing this module loads all their code."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from pathlib import Path

from mesh.base.db import Database
from mesh.base.errors import Usage
from node.api.jobs.fleet_jobs import FleetJobs
from node.api.jobs.handlers import JobHandlers
from node.api.jobs.history import start_history
from node.api.jobs.idle import start_idle
from node.api.jobs.parts import JobParts
from node.api.jobs.profile import open_profiles
from node.api.jobs.pull_requests import PullRequests
from node.api.jobs.results import start_results
from node.api.jobs.work import open_work
from node.api.operate.parts import OperateParts
from node.control.call import Call
from node.jobs.service.anchor import read_anchor
from node.jobs.service.handover import Handover
from node.jobs.service.jobs import JobPorts, Jobs
from node.jobs.service.store import JobStore
from node.jobs.work.ports import LoadRoleMail
from node.supervisor import Supervisor


async def assemble(operate: OperateParts, database: Database, anchor: Path, nursery: Supervisor, role_mail: LoadRoleMail) -> JobParts:
    """Start all services, and go on with the unfinished jobs."""
    node = operate.node
    read_anchor(anchor, node.replica.me.node)  # If it fails, nothing has started, and a later call can try again.
    parts = JobParts(node, operate, database)
    parts.work = open_work(node, nursery)
    parts.work.role_mail = role_mail
    profiles = open_profiles(operate, nursery, parts.work)
    parts.history = start_history(parts, nursery)

    def announce(event: str, text: str) -> None:
        nursery.start_soon(partial(node.notices.announce, event, text, desktop=node.live.notify()))

    async def cancel_task(id_: str) -> None:
        with suppress(Usage):
            await node.runs.cancel(node.runs.task(id_).key)

    ports = JobPorts(
        node.runs.context, JobStore(database), node.journal, node.inbox.sessions.decisions, parts.work, parts.history, profiles.profiles, anchor,
        operate.is_restored, operate.limits.left_usd, announce, lambda: node.live.current.jobs_keep_d, cancel_task,
    )  # fmt: skip
    jobs = Jobs(ports, nursery)
    fleet = parts.jobs = FleetJobs(node, jobs, Handover(jobs, Path(node.home.data_dir, "jobs")))
    pull_requests = PullRequests(node, fleet, nursery)
    handlers = JobHandlers(node, fleet, pull_requests)

    async def route(call: Call) -> object:
        await handlers.take_data(call)
        return await fleet.route(call)

    start_results(parts, nursery)
    fleet.local_verbs = handlers.local_verbs() | pull_requests.verbs() | {verb: parts.verbs[verb] for verb in ("job.diff", "job.accept", "job.apply")}
    parts.verbs |= {**profiles.verbs, **dict.fromkeys(fleet.local_verbs, route), "job.start": handlers.start, "job.list": handlers.list_jobs}
    start_idle(parts, nursery)
    await nursery.start(jobs.run)
    await pull_requests.resume()
    nursery.keep_running("jobs", jobs.run_anchor)
    nursery.keep_running("jobs", jobs.run_sweeps, fleet.handover.sweep)
    return parts
