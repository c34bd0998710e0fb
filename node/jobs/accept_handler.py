"""Handler of ``job accept``: checks the merge with a base branch that has moved, merges, and says what is untested.

The task of the check is found by the commit and the command. So an ``accept`` that was interrupted, also by a restart
of the node, goes on with the same task when it is repeated.
"""

from __future__ import annotations

import math
import re
from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import msgspec
import trio
from msgspec.structs import replace

from mesh.base.crypto import content_id
from mesh.base.errors import Refused, Usage
from mesh.base.printable import one_line
from node.base.features import Node
from node.base.operations.call import Call
from node.base.operations.questions import Answers, Question, answers_of
from node.jobs.branch.accept import Accepted, accept, explaining_faults
from node.jobs.branch.base import as_text, named
from node.jobs.branch.branch import JobBranch
from node.jobs.branch.rebase import rebase
from node.jobs.branch.target import check_tip
from node.jobs.engine import check_order
from node.jobs.fleet_jobs import FleetJobs
from node.jobs.result_handlers import JobResult, agreed_files, check_others, load_result
from node.jobs.service.check_claims import check_delivery
from node.jobs.service.jobs import JobPorts
from node.jobs.service.run_action import site_of
from node.jobs.service.start import within_agent_limits
from node.jobs.service.store import Json, Origin
from node.jobs.state.actions import Placement, RunCommand
from node.jobs.state.events import SETUP, Ended, Failed, Order, Started
from node.jobs.state.job import Check, Job, Step
from node.jobs.state.update import Update
from node.jobs.steps import commands, models, red_start, setups, update
from node.jobs.steps.turn import brief, listed
from node.jobs.steps.update import agent_files, has_check, last_of, original_line, own_checks
from node.jobs.work.submit import key_of, put_mark
from node.tasks.feature import TASKS

TITLE_CHARS_MAX = 60
"""Characters of a job's text in the first line of its merge commit."""

FIX = "fix"
"""The choice that has an agent fix a failed check."""
_SPENT = "spent"
"""Mark of a run whose failure was reported, so that the next ``accept`` runs the check anew."""


async def accept_job(node: Node, jobs: FleetJobs, call: Call) -> object:
    """Merge a job into a branch, and then tell the job; one that is accepted already can go into a further branch."""
    into, tip = _arguments(call)
    answers = answers_of(call)
    answers.stop_at_no("nothing was changed")
    lock = node.get(TASKS).results.lock
    async with lock:
        result = await _load(node, jobs, call)
        job, job_branch = result.job, result.job_branch
        update = await _find_update(call, job, job_branch, into)
        should_update = call.flag("update")
        should_check = has_check(job) and not call.flag("no_check")
        # The answer is looked up first, so that a check that has failed does not run again.
        if update is not None and (answer := answers.find(_merge_question(update))):
            should_update = bool(update.conflicts) or answer.choice == FIX
            should_check = False
        if update is not None and should_update and (update.conflicts or has_check(job)):
            check_tip("the branch", update.head, tip)
            return await jobs.update(job.id, job_branch.base, replace(update, is_asked=True))
        if update is not None:  # A conflict or a claim is not to wait for the check.
            await _rehearse(call, result, update)
        if update is None or update.conflicts or not should_check:
            return await _merge(jobs, call, result)
    # The check may take long, and other results can be applied meanwhile.
    try:
        trouble = await _check(jobs, call, job, job_branch, update)
    except Refused as refused:
        if refused.reason != "check_failed":
            raise
        raise _merge_question(update, refused.message, refused.hint) from None
    async with lock:
        result = await _load(node, jobs, call)
        if result.job.line != update.line:
            raise Refused("the job has changed meanwhile; accept it again when it has finished", reason="changed")
        return await _merge(jobs, call, result, None if trouble else update, trouble)


def _merge_question(update: Update, message: str = "", hint: str = "") -> Question:
    """Ask how to go on with a merge that has conflicts, or else whose check has failed."""
    about = [update.line, update.head]
    if update.conflicts:
        return Question(message, "Have an agent resolve it?", reason="conflict", hint=hint, about=about)
    prompt = f'Merge it all the same? Choose "{FIX}" to have an agent fix it first.'
    return Question(message, prompt, reason="check_failed", hint=hint, about=about, third_choice=FIX)


def _arguments(call: Call) -> tuple[str, str]:
    into, tip = call.optional_text("into", bytes_max=256), call.optional_text("base", bytes_max=256)
    if into == "":
        raise Usage("--into needs the name of a branch")
    if tip is not None and not re.fullmatch("[0-9a-fA-F]{4,64}", tip):
        raise Usage("--base needs the id of a commit, or at least its first 4 characters")
    if call.flag("update") and call.flag("no_check"):
        raise Usage("--update checks the merge, so it does not go with --no-check")
    return into or "", (tip or "").lower()


async def _load(node: Node, jobs: FleetJobs, call: Call) -> JobResult:
    result = await load_result(node, jobs, call)
    job = result.job
    jobs.check_repository(job.id)
    if job.state != "accepted":
        check_order(job, Order(verb="accept"))
    check_others(result, call)  # Before the check of the merge, which would run their code.
    await _check_update(jobs, job, call)
    return result


async def _check_update(jobs: FleetJobs, job: Job, call: Call) -> None:
    """Ask about the change with which an agent has updated a job, unless the caller names the result that has it."""
    step, short, commit = last_of(job), job.id[:12], job.line[:16]
    is_named = (call.optional_text("updated", bytes_max=64) or "").startswith(commit)
    if step and agent_files(step) and job.state != "accepted" and not is_named:
        # Only the machine that runs the job has the commits of its steps.
        change: Any = await jobs.route(Call("job.diff", {**call.args, "step": step.plan.name}))
        question = Question(
            f"the job is updated and not merged yet; an agent changed {named(agent_files(step))}",
            "Merge the job with this change?",
            reason="updated",
            hint=f"read hivemesh diff {short}/{step.plan.name}, then: hivemesh job accept {short} --updated {commit}",
            about=[job.line],
            diff=str(change["diff"]),
        )
        answers_of(call).confirm(question)


async def _find_update(call: Call, job: Job, job_branch: JobBranch, into: str) -> Update | None:
    if into in ("", job_branch.base.branch):
        with explaining_faults():
            return await rebase(job_branch, job.line)
    if call.flag("update"):
        raise Usage("--update is for the branch on which the job started", hint="leave out --into")
    return None


async def _rehearse(call: Call, result: JobResult, update: Update) -> None:
    job, job_branch, tip = result.job, result.job_branch, _arguments(call)[1]
    try:
        await accept(
            job_branch,
            job.line,
            "",
            tip=tip,
            answers=Answers(agreed=["runs_later"], is_person=True),
            check=partial(check_delivery, job, job_branch, call),
            is_dry_run=True,
        )
    except Refused as refused:
        if refused.reason != "conflict" or not update.conflicts:
            raise
        branch = job_branch.base.branch or "HEAD"
        message = f"the job conflicts with {branch} in {named(update.conflicts)}; nothing was changed"
        if result.open_prs:
            way = f"resolve them on the pull request's branch, see hivemesh job pr list {job.id[:12]}"
            raise Refused(message, reason="conflict", hint=f"{way}; {refused.hint}") from None
        way = f"to have an agent resolve them: hivemesh job accept {job.id[:12]} --update"
        raise _merge_question(update, message, f"{way}; {refused.hint}") from None


async def _check(jobs: FleetJobs, call: Call, job: Job, job_branch: JobBranch, update: Update) -> str:
    with jobs.here.using(job.id) as run:
        origin = replace(run.origin, base=job_branch.base)
    is_trusted = jobs.is_trusted(job.id)
    with trio.move_on_after(call.optional_integer("wait_s", low=1, high=86_400) or math.inf):
        async with jobs.checking(job.id):
            return await check_merge(jobs.here.ports, job, origin, update.commit, call.note, is_trusted=is_trusted)
    raise Refused("the merge is still being checked", reason="checking", hint="repeat the request to wait for it")


async def _merge(
    jobs: FleetJobs, call: Call, result: JobResult, checked: Update | None = None, trouble: str = ""
) -> Json:
    into, tip = _arguments(call)
    job, job_branch = result.job, result.job_branch
    # Only the own work of a job with a goal has passed the profile's check.
    is_proved = job.is_planned and not result.others
    async with jobs.here.ports.profiles.accepting(Path(job_branch.base.top)) if is_proved else nullcontext():
        done = await accept(
            job_branch,
            job.line,
            f"Merge job: {brief(one_line(job.text, 4 * TITLE_CHARS_MAX), TITLE_CHARS_MAX)}",
            into=into,
            tip=tip,
            agreed=agreed_files(jobs, result),
            answers=answers_of(call, is_applying=True),
            check=partial(check_delivery, job, job_branch, call),
            checked=checked,
            original=original_line(job) if job.line == result.own_line else "",
        )
        if job.state != "accepted":
            with trio.CancelScope(shield=True):
                await jobs.order(job.id, Order(verb="accept"))
    return {
        "job": job.id,
        "state": "accepted",
        "branch": as_text(done.branch) or None,
        "commit": done.commit or None,
        "top": done.top or None,
        "files": [
            {"path": as_text(one.path), "change": "A" if one.before is None else "D" if one.after is None else "M"}
            for one in done.files
        ],
        "runs_later": list(map(as_text, done.runs_later)),
        "uncommitted": list(map(as_text, done.uncommitted)),
        "next": list(done.next[:1] if result.open_prs else done.next),  # The second opens a pull request.
        **result.json(),
        "merge_checked": checked is not None,
        "left_out": [step.left_out for step in job.steps.values() if step.left_out],
        "untested": _untested(job, done, trouble, is_rebased=bool(checked or job.head)),
        "skipped_hooks": list(done.skipped_hooks),
        "unsigned": done.is_unsigned and not (result.open_prs and done.commit == job.line),  # Signed at their push.
        "warning": done.warning or None,
        **done.written.json(as_text),
    }


def _untested(job: Job, done: Accepted, trouble: str, *, is_rebased: bool) -> list[str]:
    """Say in what the accepted work differs from that which has passed the job's checks."""
    if not (done.files or done.uncommitted):
        return []
    verifiers = dict.fromkeys(text for one in job.landings for text in commands.verifier_commands(job.steps[one.step]))
    if not (has_check(job) or verifiers):
        return ["all of it, because the job has no check"]
    found = []
    if trouble:
        found.append(f"the merge, because the check did not run: {brief(trouble)}")
    if done.untested:
        found.append(f"{as_text(done.branch) or 'HEAD'} differs from the checked files in {named(done.untested)}")
    if done.untested_edits:
        found.append(f"your uncommitted changes to {named(done.untested_edits)}")
    repeated = {commands.profile_of(job).check, *(one.text for one in own_checks(job).verify)}
    if is_rebased and (others := [brief(one, 80) for one in verifiers if one not in repeated]):
        found.append(f"these commands ran only without the branch's new commits: {listed(others)}")
    return found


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
