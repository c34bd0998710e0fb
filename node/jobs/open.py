"""Opens the jobs; importing this module loads all their code."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import Refused, Usage
from mesh.base.ports import Channel
from node.base.config.model_endpoint import Endpoint, api_base
from node.base.features import Node
from node.base.operations.call import Call
from node.base.supervisor import Supervisor
from node.base.system.build import IS_TRIAL
from node.inbox.feature import INBOX
from node.inbox.notices.feature import announce
from node.jobs.accept_handler import accept_job
from node.jobs.delivery.handlers import PullRequests
from node.jobs.feature import STEP_MAIL, anchor_file
from node.jobs.fleet_jobs import FleetJobs
from node.jobs.handlers import JobHandlers
from node.jobs.history_handlers import JobHistory
from node.jobs.idle import IdleWork
from node.jobs.profile.handlers import ProfileHandlers, open_profiles
from node.jobs.result_handlers import result_handlers
from node.jobs.service.copied_home import read_anchor
from node.jobs.service.job_transfer import Handover
from node.jobs.service.jobs import JobPorts, Jobs
from node.jobs.service.store import JobStore
from node.jobs.work.ports import WorkSettings
from node.jobs.work.work import Work
from node.limits.budgets.feature import BUDGETS
from node.tasks.feature import TASKS


@dataclass(frozen=True, slots=True)
class OpenJobs:
    """The jobs of all own machines, and the handlers of their commands."""

    fleet: FleetJobs
    handlers: JobHandlers
    profiles: ProfileHandlers
    history: JobHistory
    idle: IdleWork

    async def serve(self, operation: str, channel: Channel) -> None:
        """Serve an operation of another machine."""
        await self.fleet.serve(operation, channel)

    async def route(self, call: Call) -> object:
        """Run an operation on the machine that has its job."""
        await self.handlers.take_data(call)
        return await self.fleet.route(call)


def _open_work(node: Node, nursery: Supervisor) -> Work:
    def endpoint() -> Endpoint:
        from node.learning.model.state import read_state

        now = node.live.current
        if not now.brain_url:
            raise Refused(
                "this verifier asks a model, and none is set up",
                reason="no_model",
                hint="hivemesh config set brain.url http://127.0.0.1:11434",
            )
        found = Endpoint(api_base(now.brain_url), now.brain_model, now.brain_key_file)
        if not read_state(node.home.gate_dir).may_ask(found):
            raise Refused(
                f"{found.title} is not on this machine and is not asked until you confirm it",
                reason="no_model",
                hint="hivemesh rule drill",
            )
        return found

    return Work(
        node.get(TASKS),
        nursery,
        lambda: WorkSettings(node.live.current.jobs_alone_s, node.live.current.jobs_stall_s),
        endpoint,
    )


async def open_jobs(node: Node, nursery: Supervisor) -> OpenJobs:
    """Start all services, and go on with the unfinished jobs.

    Raises:
        Refused: This version is on trial. Its databases may be put back, and the jobs would repeat what they did.
    """
    if IS_TRIAL:
        raise Refused("jobs wait while this machine tries a new version", reason="busy", hint="try again in a minute")
    database, anchor = node.databases["tasks.db"], anchor_file(node.home)
    await trio.to_thread.run_sync(
        read_anchor, anchor, node.replica.me.node
    )  # If it fails, nothing has started, and a later call can try again.
    work = _open_work(node, nursery)
    work.role_mail = partial(node.load, STEP_MAIL)
    profiles = open_profiles(node, nursery, work)
    history = JobHistory(node, work, lambda: jobs)

    async def cancel_task(id_: str) -> None:
        with suppress(Usage):
            await node.get(TASKS).cancel(node.get(TASKS).task(id_).key)

    ports = JobPorts(
        node.get(TASKS).context,
        JobStore(database),
        node.journal,
        node.get(INBOX).questions,
        work,
        history.history,
        profiles.profiles,
        anchor,
        node.is_restored,
        node.get(BUDGETS).reached_limit,
        partial(announce, node, nursery),
        lambda: node.live.current.jobs_keep_d,
        cancel_task,
    )
    jobs: Jobs = Jobs(ports, nursery)
    fleet = FleetJobs(node, jobs, Handover(jobs, Path(node.home.resolved().data_dir, "jobs")))
    pull_requests = PullRequests(node, fleet, nursery)
    handlers, idle = JobHandlers(node, fleet, pull_requests), IdleWork(node, jobs)
    fleet.local_handlers = handlers.local_handlers() | pull_requests.handlers() | result_handlers(node, fleet)
    fleet.local_handlers["job.accept"] = partial(accept_job, node, fleet)
    jobs.hold_by = idle.hold
    node.get(BUDGETS).job_projects = jobs.projects_with_agents
    nursery.keep_running("the history of jobs", history.history.run)
    nursery.keep_running("idle work", idle.run)
    await nursery.start(jobs.run)
    await pull_requests.resume()
    nursery.keep_running("jobs", jobs.run_anchor)
    nursery.keep_running("jobs", jobs.run_sweeps, fleet.handover.sweep)
    return OpenJobs(fleet, handlers, profiles, history, idle)
