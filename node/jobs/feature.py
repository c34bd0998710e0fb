"""Declaration of jobs, profiles and their history. They are loaded when a command, another machine or a stored job
needs them.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

import trio
from msgspec import to_builtins

from mesh.base.errors import OurFault, Refused, Usage
from mesh.base.ports import Channel, Incoming
from node.base import replies
from node.base.features import Feature, Node
from node.base.home.paths import Home
from node.base.messages.jobs import GIVE, JOB_MESSAGES, JobCall, JobEnd
from node.base.messages.steps import StepSpec
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_JOBS, PURPOSE_PROFILE
from node.base.storage.checksummed import read_object
from node.base.supervisor import Supervisor
from node.base.system.build import IS_TRIAL, is_replaced
from node.coordination.mail.feature import MAIL
from node.coordination.roles.feature import ROLES
from node.coordination.tools.feature import AGENT_TOOLS
from node.tasks.feature import TASKS
from node.tasks.state.start_conditions import Wait
from node.tasks.state.task import Task

if TYPE_CHECKING:
    from node.jobs.work.ports import RoleMail

LOOK_S = 86_400.0
"""Interval at which a node without loaded jobs looks for old ones to delete."""
DRAIN_S = 5.0
"""Time in which another machine must have sent the arguments of an operation that is not served."""


def anchor_file(home: Home) -> Path:
    """Return the file of :mod:`node.jobs.service.copied_home`."""
    return Path(home.data_dir, "run", "jobs.anchor")


def _wait_for_restart(task: Task) -> Wait | None:
    """Keep a step from starting with the files of another version, which could use up its attempts."""
    return (
        Wait("starting", "its files were replaced, and its node must be restarted there: hivemesh down, then up -d")
        if task.spec.step is not None and is_replaced()
        else None
    )


def _plan_of(name: str, step: Mapping[str, object]) -> object:
    from node.jobs.plan.errors import PlanError
    from node.jobs.plan.grammar import parse_plan_untrusted

    try:
        return to_builtins(
            parse_plan_untrusted(json.dumps({"name": name, "task": [step]}, ensure_ascii=False).encode(), "tool")
        )
    except PlanError as error:
        raise Usage(re.sub(r"^tool:\d+: ", "", error.problems[0])) from None


def _check_reports(step: StepSpec, files: Mapping[str, bytes]) -> str:
    if is_replaced():  # The modules of another version must not be loaded; the job's home checks the reports anyway.
        return ""
    from node.jobs.report_check import objections_to

    return objections_to(step, files)


def _prepare(node: Node, nursery: Supervisor) -> None:
    if node.is_restored():
        with suppress(OSError):
            anchor_file(node.home).unlink()
    node.get(TASKS).context.brakes.at_start.append(_wait_for_restart)
    node.get(TASKS).context.brakes.job_cents = lambda caller, since_ms: 0  # Until a job exists, which loads them.
    node.get(TASKS).queue.runner.check_reports = _check_reports
    node.get(AGENT_TOOLS).plan_of = _plan_of
    nursery.keep_running("jobs", _load_when_needed, node)


async def _load_when_needed(node: Node) -> None:
    await node.ready.wait()
    while node.find(JOBS) is None and not IS_TRIAL:
        kept_since_ms = node.replica.now_ms() - node.live.current.jobs_keep_d * 86_400_000
        if (read_object(node.home.idle_file) or {}).get("is_on") or node.get(TASKS).context.store.count_jobs(
            kept_since_ms
        ):
            await node.load(JOBS)
        else:
            await trio.sleep(LOOK_S)


async def _serve_jobs(node: Node, incoming: Incoming) -> None:
    """Serve an operation of another machine; a node without jobs does not load them for it."""
    opened = JOB_MESSAGES.decode_untrusted(incoming.request, bytes_max=256)
    if isinstance(opened, JobCall) and (opened.verb == GIVE or node.get(TASKS).context.store.count_jobs(1 << 62)):
        try:
            loaded = await node.load(JOBS)
        except Refused as refusal:  # A channel that ends without a word says that there are no jobs.
            raise OurFault(refusal.message) from None
        await loaded.serve(opened.verb, incoming.channel)
    else:
        with trio.move_on_after(DRAIN_S):
            while await incoming.channel.receive() not in (None, JOB_MESSAGES.encode(JobEnd())):
                pass


async def _serve_profile(node: Node, incoming: Incoming) -> None:
    """Send another machine a profile, without loading the jobs."""
    if os.access(path := node.home.profiles_file, os.F_OK):
        from node.jobs.profile.remote import answer_request

        await answer_request(incoming, str(path))
    else:
        incoming.channel.close_nowait("no profile")


class _Jobs(Protocol):
    async def serve(self, operation: str, channel: Channel) -> None: ...


JOBS: Feature[_Jobs] = Feature(
    "jobs",
    "node.jobs.open:open_jobs",
    operations=(
        Operation(
            replies.JOB_START,
            "handlers.start",
            agents="allowed",
            person_only={
                "yes": "--yes",
                "agreed": "--yes",
                "answers": "--yes",
                "on": "--on",
                "deliver_pr": "--deliver pr",
                "auto": "--auto",
            },
            shows_presence=True,
        ),
        Operation(replies.JOB_LIST, "handlers.list_jobs", agents="allowed"),
        Operation(replies.JOB_SHOW, "route", agents="allowed"),
        Operation(replies.JOB_FOLLOW, "route", agents="allowed"),
        Operation(replies.JOB_ORDER, "route", agents="refused", command="an order to a job", shows_presence=True),
        Operation(replies.JOB_CANCEL, "route", agents="allowed", shows_presence=True),
        Operation(replies.JOB_DISCARD, "route", agents="refused", shows_presence=True),
        Operation("job.diff", "route", agents="allowed"),
        Operation("job.accept", "route", agents="refused", shows_presence=True),
        Operation("job.apply", "route", agents="refused"),
        Operation("job.pr.list", "route", agents="allowed"),
        Operation("job.pr.open", "route", agents="refused"),
        Operation("job.pr.watch", "route", agents="refused"),
        Operation("job.pr.comment", "route", agents="refused"),
        Operation("job.stats", "history.stats", agents="allowed"),
        Operation("job.profile.show", "profiles.show", agents="allowed"),
        Operation("job.profile.detect", "profiles.detect", agents="allowed"),
        Operation("job.profile.use", "profiles.use", agents="refused", shows_presence=True),
        Operation("job.profile.reject", "profiles.reject", agents="allowed"),
        Operation("job.profile.edit", "profiles.edit", agents="refused", shows_presence=True),
        Operation("job.models", "profiles.models.show", agents="allowed"),
        Operation("job.models.set", "profiles.models.set", agents="refused"),
        Operation("job.idle", "idle.show", agents="allowed"),
        Operation("job.idle.set", "idle.set", agents="refused", command="a change of the idle work"),
        Operation("job.idle.run", "idle.run_now", agents="refused"),
    ),
    serves={PURPOSE_JOBS: _serve_jobs, PURPOSE_PROFILE: _serve_profile},
    prepare=_prepare,
)
STEP_MAIL: Feature[RoleMail] = Feature("jobs", "node.jobs.step_mail:open_step_mail", needs=(ROLES,))
SUPERVISOR_MAIL: Feature[None] = Feature("jobs", "node.jobs.supervisor_mail:connect", extends=MAIL)
