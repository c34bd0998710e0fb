"""The check that ``job accept`` runs on the merge with a base branch that has moved.

Its task is found by the commit and the command. So an ``accept`` that was interrupted, also by a restart of the node,
goes on with the same task when it is repeated.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from itertools import count
from pathlib import Path

import msgspec
from msgspec.structs import replace

from mesh.base.crypto import content_id
from mesh.base.errors import Refused
from node.jobs.service.jobs import JobPorts
from node.jobs.service.run_action import site_of
from node.jobs.service.start import within_agent_limits
from node.jobs.service.store import Origin
from node.jobs.state.actions import Placement, RunCommand
from node.jobs.state.events import SETUP, Ended, Failed, Started
from node.jobs.state.job import Check, Job, Step
from node.jobs.steps import commands, models, red_start, setups, update
from node.jobs.steps.turn import brief
from node.jobs.work.submit import key_of, put_mark

_SPENT = "spent"
"""Mark of a run whose failure was reported, so that the next ``accept`` runs the check anew."""


async def check_merge(
    ports: JobPorts, job: Job, origin: Origin, commit: str, tell: Callable[[str], Awaitable[None]], *, is_trusted: bool
) -> str:
    """Run a job's checks on a commit. Returns why no machine can; empty if they have passed.

    Args:
        ports: The parts of the node.
        job: The job.
        origin: Its origin.
        commit: The merge.
        tell: Gets notes for the person who waits.
        is_trusted: False for a job from a machine that may not give commands to this one; they then need a sandbox.

    Raises:
        Refused: Reason ``check_failed``, or ``check_lost`` if a task ended without a verdict.
    """
    top = Path(origin.base.top)
    if (profile := await ports.profiles.for_task_file(top, job.plan.profile)).check:
        job = replace(job, profile=profile)  # A job that has ended does not follow corrections of its profile.
    actions = _actions(job, commit)
    if not await _has_machine(ports, job, top, actions[0].placement):
        return "no machine can run it now without asking"
    for action in actions:
        await tell(f"{origin.base.branch or 'HEAD'} has moved; checking the merge: {brief(action.command, 200)}")
        command = red_start.command_for(job, Check("full", action.command, commit))
        ended = await _run(ports, job, origin, replace(action, command=command, is_unproved=not is_trusted), tell)
        if isinstance(ended, Ended) and red_start.tolerates(job, None, ended):
            continue
        if isinstance(ended, Ended) and ended.outcome == "refused":
            return ended.reason
        if isinstance(ended, Failed) or ended.outcome != "ok":
            raise _refusal(job, origin, ended)
    return ""


def _actions(job: Job, commit: str) -> list[RunCommand]:
    plan = update.own_checks(job)
    place = models.placement(job, Step(plan))
    action = RunCommand(
        id="",
        step="",
        commit=commit,
        command=commands.profile_of(job).check,
        placement=replace(place, where=tuple(one for one in place.where if not one.startswith("agent"))),
        cwd=plan.cwd,
        env=commands.env_of(job),
        is_check=True,
        is_begun=True,
        setups_of=setups.usable_by(job, None),
    )
    return [replace(action, command=one.text, timeout_s=one.timeout_s) for one in plan.verify] or [action]


async def _has_machine(ports: JobPorts, job: Job, top: Path, place: Placement) -> bool:
    """Tell whether the check can start without a wait for a person, or for a machine to come back."""
    context, name = ports.context, place.on.lower().partition("~")[0]
    cluster = place.on if context.clusters.gateway_of(place.on, context.directory) else ""
    for one in await ports.work.machines(top, job.id, cluster, widely=True):
        is_named = name in ("any", one.name.lower()) or one.node.startswith(name)
        is_proved = not place.platforms or one.node in place.platforms or one.platform.startswith(place.platforms)
        if is_named and is_proved and not one.asks:
            return True
    return False


async def _run(
    ports: JobPorts, job: Job, origin: Origin, action: RunCommand, tell: Callable[[str], Awaitable[None]]
) -> Ended | Failed:
    async def started(event: Started) -> None:
        await tell(f"the check is task {event.task[:12]} on {event.name}")

    context, site = ports.context, site_of(job, origin)
    name = content_id(msgspec.json.encode((action, site.setup)), size=16).hex()
    ids = (f"{job.id}/-/accept-{name}/{number}" for number in count())
    action = replace(action, id=next(one for one in ids if context.store.get(key_of(context, one, _SPENT)) is None))
    ended = await ports.work.perform(within_agent_limits(action) if origin.caller else action, site, started)
    assert isinstance(ended, Ended | Failed)
    if isinstance(ended, Failed) or ended.outcome != "ok":
        await put_mark(context, key_of(context, action.id, _SPENT))
    return ended


def _refusal(job: Job, origin: Origin, ended: Ended | Failed) -> Refused:
    if isinstance(ended, Failed) or ended.outcome in ("lost", "limited", "cancelled"):
        return Refused(
            f"the check of the merge did not finish: {brief(ended.reason) or 'its task is gone'}; nothing was changed",
            reason="check_lost",
            hint="run the command again, or add --no-check",
        )
    what = "the setup" if ended.lacks == SETUP else "the check"
    how = "fails" if ended.outcome == "failed" else "runs out of time"
    return Refused(
        f"{what} {how} on the merge with {origin.base.branch or 'HEAD'} (hivemesh logs {ended.task[:12]}); "
        "nothing was changed",
        reason="check_failed",
        hint=f"to have an agent fix it: hivemesh job accept {job.id[:12]} --update; to merge it as it is, "
        "add --no-check",
    )
