"""Retry of a task: starts another attempt, but only when the one before has ended or its lease has expired."""

from __future__ import annotations

import dataclasses
import os
import shutil
from collections.abc import Mapping
from pathlib import Path

from mesh.base.errors import OurFault, Refused, Usage
from mesh.base.names import NodeId
from node.base.config.policy_rules import NO_CAPS
from node.base.messages.tasks import ATTEMPT_MAX, INPUT_KINDS, STATES, Hop, TaskSpec
from node.base.operations.caller import CallingAgent
from node.base.system.open_at import inode_of
from node.base.system.remove import remove_folder, removed_on_failure
from node.tasks.requester.agent_limits import limited_task
from node.tasks.requester.files.agent_config import with_earlier_config
from node.tasks.requester.files.declined_files import check_files
from node.tasks.requester.files.recipients import origin_of, require_recipient
from node.tasks.requester.placement import Placement
from node.tasks.requester.send_pack import sent_tree
from node.tasks.requester.submit import TaskSubmitter, make_folder
from node.tasks.requester.tracker import TaskTracker
from node.tasks.requester.validate import check_variables
from node.tasks.state.context import TaskContext
from node.tasks.state.events import Superseded
from node.tasks.state.lease import LEASE_S, LEASE_SLACK_S, lease_is_over
from node.tasks.state.state_machine import apply_requester_event
from node.tasks.state.task import REQUESTED, Key, Task


def check_variables_given(env: Mapping[str, bytes], spec: TaskSpec) -> None:
    """Check that the values of a task's environment variables were given again; they are never stored.

    Raises:
        Usage, Refused: Other variables were given than the task uses.
    """
    check_variables(env, as_me=spec.access.as_me)
    if set(env) != set(spec.env):
        raise Refused(
            "the task uses environment variables whose values are not stored",
            reason="no_env",
            hint=f"set them here and try again: {', '.join(spec.env)}",
        )


async def retry_task(
    context: TaskContext,
    submitter: TaskSubmitter,
    tracker: TaskTracker,
    placement: Placement,
    key: Key,
    env: Mapping[str, bytes],
    calling_agent: CallingAgent | None = None,
) -> Task:
    """Send a task again, with the tree that was sent before.

    It keeps its machine, unless it is for ``any`` and never started, or that machine was removed.

    The older attempt is final from here on, and later reports about it are ignored. The worker ends it before the
    new attempt starts.

    Args:
        context: Shared dependencies of the task code.
        submitter: Checks whether another task may be submitted.
        tracker: Tracks the tasks of this requester.
        placement: Chooses a machine.
        key: Newest attempt.
        env: Values of the task's environment variables, which are never stored.
        calling_agent: Agent that makes the request, whose limits apply; None for a user.

    Returns:
        The new attempt, recorded on disk.

    Raises:
        Usage: The task was requested on another machine, or its worker is no longer a member.
        Refused: The task has not ended and its lease runs, its tree is gone, or it was tried too often.
        OurFault: The disk cannot be written.

    If cancelled: nothing is recorded, or the new attempt is and continues.
    """
    if key.side != REQUESTED:
        raise Usage("that task was requested on another machine", hint="retry it there")
    fresh_key = key.next_attempt
    async with context.locks.hold(key):
        task = context.store.require(key)
        _check(context, tracker, task, env)
        worker = await _worker_of_retry(context, placement, task)
        submitter.check_can_submit(worker, task.spec.cluster)
        await require_recipient(context, worker, origin_of(task))
        await check_files(context, task, worker, caller=calling_agent)
        async with (
            removed_on_failure(context.folder_of(fresh_key)),
            limited_task(context, await new_attempt(context, task, worker), calling_agent) as limited,
        ):
            fresh = await with_earlier_config(context, limited, task, is_retry=True)
            changed = (
                []
                if task.final
                else [apply_requester_event(task, Superseded(fresh_key.attempt), context.now_ms()).task]
            )
            await context.store.put(*changed, fresh)
    context.signals.wake(key)
    tracker.wake(key)
    context.env_values.put(fresh_key, env)
    await tracker.track(fresh_key)
    return fresh


async def _worker_of_retry(context: TaskContext, placement: Placement, task: Task) -> NodeId:
    member = context.directory.member(task.worker)
    is_removed = member is None or not member.is_in
    if task.any_machine is None or not (task.never_started or is_removed):
        return task.worker
    return await placement.pick_again(task) or task.worker


def _check(context: TaskContext, tracker: TaskTracker, task: Task, env: Mapping[str, bytes]) -> None:
    """Refuse a retry that could run the task twice, or that cannot be sent.

    Raises:
        Refused: The message gives the reason.
    """
    attempt = task.key.attempt
    if (step := task.spec.step) is not None:
        raise Refused(
            "this task is a step of a job", reason="job", hint=f"hivemesh job retry {step.job[:12]}/{step.step}"
        )
    if task.spec.terminal is not None:
        raise Refused(
            "that is a terminal, not a run", reason="terminal", hint=f"hivemesh terminal restart {task.text_id[:12]}"
        )
    if context.store.get(task.key.next_attempt) is not None:
        raise Refused(
            f"that task was retried already: attempt {attempt + 1} exists",
            reason="not_over",
            hint=f"hivemesh show {task.text_id[:12]}",
        )
    if attempt >= ATTEMPT_MAX:
        raise Refused(
            f"that task was tried {ATTEMPT_MAX} times, which is the limit",
            reason="limit",
            hint="submit it as a new task",
        )
    unreachable_s = tracker.unreachable_s(task.key)
    if not task.final and (task.state == "queued" or not lease_is_over(task.spec, unreachable_s)):
        lease_s = (task.spec.partition_s or LEASE_S) + LEASE_SLACK_S
        raise Refused(
            f"attempt {attempt} has not ended ({task.state}) and its machine was last seen {int(unreachable_s)} s "
            "ago, so the task could run twice",
            reason="not_over",
            hint=(
                f"hivemesh task cancel {task.text_id[:12]} first, "
                f"or retry once its machine has been unreachable for {lease_s} s"
            ),
        )
    if task.spec.kind in INPUT_KINDS:
        raise Refused(
            "the task had input, which is not stored",
            reason="no_input",
            hint=f"run the command again, with the input: hivemesh run {'-t' if task.spec.tty else '-i'}",
        )
    check_variables_given(env, task.spec)


async def new_attempt(context: TaskContext, task: Task, worker: NodeId, *, is_detached: bool = True) -> Task:
    """Build the next attempt, with its own directory and copy of the tree; the caller holds the task's lock.

    Raises:
        Refused: The tree is gone.
        OurFault: The disk cannot be written.
    """
    key = task.key.next_attempt
    folder = context.folder_of(key)
    # A crash may have left this directory without a record.
    context.orphans.discard(folder.name)
    await remove_folder(folder)
    make_folder(folder)
    if task.spec.tree is not None:
        _copy_tree(sent_tree(context, task), folder / "sent")
    now_ms = context.now_ms()
    typed_timeout_s = task.spec.timeout_s if task.has_typed_timeout else None
    if task.any_machine is not None:
        task = dataclasses.replace(task, any_machine=dataclasses.replace(task.any_machine, moves=0))
    if worker != task.worker:
        task = dataclasses.replace(task, spec=context.with_fleet_use(task.spec, worker))
    return dataclasses.replace(
        task,
        key=key,
        worker=worker,
        tells_end=False,
        state="queued",
        created_ms=now_ms,
        cancel_asked=False,
        exit_code=None,
        reason="",
        detail="",
        started_ms=None,
        ended_ms=None,
        output_bytes=0,
        until_ms=now_ms + context.times.wait_ms(is_detached=is_detached, typed_timeout_s=typed_timeout_s),
        is_detached=is_detached,
        offer=b"",
        result_bytes=0,
        result=None,
        agent=None,
        answers=(),
        caps=NO_CAPS,
        inode=inode_of(folder),
        hops=(Hop(STATES.index("queued"), now_ms),),
    )


def _copy_tree(sent: Path, fresh: Path) -> None:
    """Link the objects of the old attempt's tree into the new attempt's directory; objects never change.

    Raises:
        OurFault: The disk cannot be written.
    """
    try:
        shutil.copytree(sent, fresh, copy_function=os.link)
    except (OSError, shutil.Error) as error:
        raise OurFault(
            f"the tree of that task cannot be copied: {error}", hint="check the disk, or submit the task again"
        ) from error
