"""Connects jobs, profiles and their history to the node. Their code is loaded only when it is needed."""

from __future__ import annotations

import logging
import os
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import trio

from mesh.base.errors import MeshError, OurFault, Refused
from mesh.base.ports import Channel, Incoming
from node.api.coordination.parts import CoordinationParts
from node.api.operate.parts import OperateParts
from node.control.call import AfterReply, Call
from node.control.server import VerbHandler
from node.gate.storage import read_object
from node.messages.jobs import GIVE, JOB_MESSAGES, PURPOSE_JOBS, JobCall, JobEnd
from node.messages.profile import PURPOSE_PROFILE
from node.supervisor import Supervisor, require_own_files
from node.system.build import IS_TRIAL, is_replaced
from node.tasks.state.brakes import Wait
from node.tasks.state.channels import closing, serve_channels
from node.tasks.state.task import Task

if TYPE_CHECKING:
    from node.api.jobs.parts import JobParts

OPERATIONS = (
    *("job.start", "job.list", "job.show", "job.follow", "job.order", "job.cancel", "job.discard"),
    *("job.diff", "job.accept", "job.apply", "job.stats"),
    *("job.prs", "job.deliver", "job.watch", "job.comment"),
    *("profile.show", "profile.detect", "profile.use", "profile.reject", "profile.edit", "models.show", "models.set"),
    *("idle.show", "idle.set", "idle.run"),
)
"""Operations whose first call loads the code."""
CHANNELS_MAX = 32
"""Operations of other machines that are served at once; the next one is closed as busy."""
LOOK_S = 86_400.0
"""Interval at which a node without loaded jobs looks for old ones to delete."""
DRAIN_S = 5.0
"""Time in which another machine must have sent the arguments of an operation that is not served."""

_log = logging.getLogger(__name__)


def anchor_file(parts: OperateParts) -> Path:
    """Return the file of :mod:`node.jobs.service.anchor`."""
    return Path(parts.node.home.data_dir, "run", "jobs.anchor")


class LazyJobs:
    """Stands for the jobs until a command, another machine or a stored job needs them."""

    def __init__(self, parts: OperateParts, nursery: Supervisor, coordination: CoordinationParts) -> None:
        self._parts, self._nursery, self._coordination = parts, nursery, coordination
        self._database = next(one for one in parts.databases if one.path == parts.node.home.tasks_db)
        self._count_jobs = parts.node.runs.context.store.count_jobs
        self._loaded: JobParts | None = None
        self._loading = trio.Lock()

    async def load(self) -> JobParts:
        """Load and start the jobs, unless that has been done."""
        if IS_TRIAL:  # Its databases may be put back, and the jobs would repeat what they did meanwhile.
            raise Refused("jobs wait while this machine tries a new version", reason="busy", hint="try again in a minute")
        async with self._loading:
            if self._loaded is None:
                with trio.CancelScope(shield=True):
                    require_own_files()
                    await trio.to_thread.run_sync(__import__, "node.api.jobs.assembly")  # In a thread, so that hooks are still answered.
                    from node.api.jobs.assembly import assemble

                    nursery = await self._nursery.open_child("jobs")
                    try:
                        self._loaded = await assemble(self._parts, self._database, anchor_file(self._parts), nursery, self._coordination.steps.load)
                    finally:
                        if self._loaded is None:  # Else the next attempt would run each job a second time.
                            nursery.cancel_scope.cancel()
        assert self._loaded is not None
        return self._loaded

    async def call(self, call: Call) -> object:
        """Run an operation."""
        return await (await self.load()).verbs[call.verb](call)

    async def down(self, stop: VerbHandler, call: Call) -> object:
        """Stop the node, and tell how many jobs that interrupts."""
        reply = await stop(call)
        with suppress(MeshError):
            if isinstance(reply, AfterReply) and isinstance(reply.result, dict) and (count := self._count_jobs(-1)):
                return AfterReply(reply.result | {"jobs": count}, reply.act)
        return reply

    async def serve(self, incoming: Incoming) -> None:
        """Serve an operation of another machine; the table of purposes admits only the owner's."""
        try:
            async with closing(incoming.channel):
                opened = JOB_MESSAGES.decode_untrusted(incoming.request, bytes_max=256)
                if isinstance(opened, JobCall) and (opened.verb == GIVE or self._count_jobs(1 << 62)):
                    await self._serve_call(opened.verb, incoming.channel)
                else:
                    with trio.move_on_after(DRAIN_S):
                        while await incoming.channel.receive() not in (None, JOB_MESSAGES.encode(JobEnd())):
                            pass
        except MeshError as error:
            _log.info("a request about jobs failed: %s", error.message)

    async def _serve_call(self, verb: str, channel: Channel) -> None:
        try:
            loaded = await self.load()
        except Refused as refusal:  # A channel that ends without a word says that there are no jobs.
            raise OurFault(refusal.message) from None
        await loaded.jobs.serve(verb, channel)

    async def serve_profile(self, incoming: Incoming) -> None:
        """Send another machine a profile, without loading the jobs."""
        if os.access(path := self._parts.node.home.profiles_file, os.F_OK):
            from node.jobs.profile.exchange import answer_request

            await answer_request(incoming, str(path))
        else:
            incoming.channel.close_nowait("no profile")

    async def run(self) -> None:
        """Load the jobs once there is something to do."""
        while self._loaded is None and not IS_TRIAL:
            if self._is_needed():
                await self.load()
                return
            await trio.sleep(LOOK_S)

    def _is_needed(self) -> bool:
        node = self._parts.node
        return bool((read_object(node.home.idle_file) or {}).get("is_on") or self._count_jobs(node.replica.now_ms() - node.live.current.jobs_keep_d * 86_400_000))


def _wait_for_restart(task: Task) -> Wait | None:
    """Keep a step from starting with the files of another version, which could use up its attempts."""
    return Wait("starting", "its files were replaced, and its node must be restarted there: hivemesh down, then up -d") if task.spec.step is not None and is_replaced() else None


async def start_jobs(parts: OperateParts, nursery: Supervisor, coordination: CoordinationParts) -> None:
    """Start the jobs of this machine, and add the handlers of their commands."""
    if parts.is_restored():
        with suppress(OSError):
            anchor_file(parts).unlink()
    parts.node.runs.context.brakes.at_start.append(_wait_for_restart)
    jobs = LazyJobs(parts, nursery, coordination)
    parts.verbs.update(dict.fromkeys(OPERATIONS, jobs.call), down=partial(jobs.down, parts.verbs["down"]))
    nursery.keep_running("jobs", jobs.run)
    nursery.keep_running("jobs", serve_channels, parts.node.channels.incoming(range(PURPOSE_JOBS, PURPOSE_JOBS + 1)), parts.node.replica, jobs.serve, CHANNELS_MAX)
    nursery.keep_running("jobs", serve_channels, parts.node.channels.incoming(range(PURPOSE_PROFILE, PURPOSE_PROFILE + 1)), parts.node.replica, jobs.serve_profile, CHANNELS_MAX)
