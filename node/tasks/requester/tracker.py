"""Task tracker of the requester: sends each offer to its worker and follows the task until it has ended.

One coroutine per unfinished task delivers the offer, stores the worker's reports and output here, and retries while
the worker is unreachable. So `logs` and `wait` only read local data, and tracking resumes after a restart of the
node.
"""

from __future__ import annotations

import dataclasses
import errno
import logging
import math
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

import trio

from mesh.base.codec import decode_untrusted, encode
from mesh.base.crypto import Context
from mesh.base.errors import MeshError, OurFault, PeerFault, Refused, Unreachable
from mesh.base.names import NodeId, base32
from mesh.base.ports import Channel
from mesh.base.printable import truncate
from mesh.base.recent import put_newest
from mesh.records.kinds import LEAVING
from node.base.git.tree_refs import stored_tree_refs
from node.base.messages.steps import StepFileChunk, WantStepFiles
from node.base.messages.tasks import (
    OFFER_LIFE_MS_MAX,
    STATES,
    TASK_MESSAGES,
    Cancel,
    Follow,
    Offer,
    OfferBody,
    Output,
    OutputGap,
    TaskReport,
    TaskUnknown,
    Withdraw,
)
from node.base.messages.transfer import PackEnd, ResultChunk, ResultTaken, WantPack
from node.base.peers.asking import open_channel, was_turned_away
from node.base.peers.channels import closing, receive_message
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.peers.on_demand import LOOK_S, is_reachable
from node.base.peers.purposes import PURPOSE_CANCEL, PURPOSE_FOLLOW, PURPOSE_OFFER
from node.base.supervisor import contained
from node.base.system.files import opened_folder
from node.base.system.free_space import DISK_FREE_BYTES_MIN, RESERVE_BYTES
from node.tasks.agent.config import CONFIG
from node.tasks.executor.output_log import LogWriter
from node.tasks.requester.caller_pace import CallerPace, has_caller
from node.tasks.requester.files.declined_files import check_files
from node.tasks.requester.files.recipients import NOT_TRUSTED, check_waiting_task
from node.tasks.requester.import_result import import_with_artifacts
from node.tasks.requester.receive_output import OutputReceiver, ResultDownload
from node.tasks.requester.send_env import send_env
from node.tasks.requester.send_pack import PackSender
from node.tasks.requester.shared_channel import SharedChannels
from node.tasks.state.context import MEMBERSHIP_KINDS, TaskContext
from node.tasks.state.events import (
    Action,
    CancelAsked,
    GaveUp,
    OfferRefused,
    OfferSending,
    OfferUnsent,
    TaskLost,
    WorkerReported,
)
from node.tasks.state.install_end import record_notice_end
from node.tasks.state.lease import LastSeen, is_given_up, lease_is_over
from node.tasks.state.part_rows import run_of
from node.tasks.state.result import ImportedResult
from node.tasks.state.start_conditions import NODE_STARTING, Wait
from node.tasks.state.state_machine import Transition
from node.tasks.state.task import FINAL, REQUESTED, WITHDRAWN, Key, Task
from node.tasks.step import step_files

INSTALL_ENDS_MAX = 256
"""Tasks of which it is remembered where the output of their installs ends; that of older ones is shown."""
OFFER_BYTES_MAX = 58 * 1024
"""Upper bound for a stored offer; the stored bytes of a longer one are not decoded."""
CANCEL_WAIT_S = 5.0
"""Time `cancel` waits for the worker before it returns. The cancellation is still delivered after that."""
RECORD_WAIT_S = 2.0
"""Time `cancel` waits for room on a full disk, once the worker has stored the cancellation."""
PAUSE_S_MIN = 0.05
"""First pause before an unreachable worker is tried again; each further pause is twice as long."""
TREE_SENDS_MAX = 2
"""Number of times the tree of one offer is sent; a second time if the worker's own copy turned out to be incomplete."""
FOUND_BYTES_MAX = 200
"""A longer reason why a worker is not reached is cut in the detail of its task."""
RENEWALS_MAX = 20
"""Number of times that the time for reaching a worker begins again, after a new link or a broken transfer. The count
restarts when a transfer gets further than all before it.
"""
LONG_WAIT_MS = 60_000
"""A task that may wait longer than this for its worker gets its own copy of the tree, so that the user's repository may
change meanwhile.
"""
OUTPUTS_MAX = 16
"""Channels for output to one worker. Half of them stay open for as long as their tasks run; the rest take turns."""
TURN_S = 2.0
"""Length of such a turn."""
IN_GAP = "the link broke while the files were sent; trying again for up to five minutes"
DISK_FULL = "the disk of this machine is full; output and result arrive when there is room. See hivemesh self disk"
NO_ROOM_ERRORS = (errno.ENOSPC, errno.EDQUOT)
NO_ROOM_PAUSES = 5
"""The longest pause on a full disk, in those for an unreachable worker; each attempt makes the worker send again."""

_log = logging.getLogger(__name__)


class TaskTracker:
    """Tracks every task that this machine requested.

    Args:
        context: Shared dependencies of the task code.
        ended: Called once for each task that has ended, except terminals and the steps of jobs.
    """

    def __init__(self, context: TaskContext, ended: Callable[[Task], None]) -> None:
        self._context = context
        self._ended = ended
        self._new_send, self._new_keys = trio.open_memory_channel[Key](64)
        self._logs: dict[Key, LogWriter] = {}
        self._paces: dict[Key, CallerPace] = {}
        self._downloads: dict[Key, ResultDownload] = {}
        self._wake_events: dict[Key, trio.Event] = {}
        self._unsent: set[Key] = set()
        self._last_seen: LastSeen[Key] = LastSeen()
        self._open_channels: set[Key] = set()
        self._ahead: dict[Key, int] = {}
        self._install_ends: dict[Key, int] = {}
        self._waits: dict[Key, Wait] = {}
        self._waited_until_ms: dict[Key, int] = {}
        self._renewals: Counter[Key] = Counter()
        self._kept_bytes: dict[Key, int] = {}
        self._unlinked: dict[Key, NodeId] = {}
        self._sending: set[Key] = set()
        self._gap_until_ms: dict[Key, int] = {}
        self._pack_sender = PackSender(context)
        self._shared = SharedChannels(context, self._apply_report)
        self._outputs = defaultdict[NodeId, trio.CapacityLimiter](lambda: trio.CapacityLimiter(OUTPUTS_MAX))
        self._steps: dict[Key, trio.CancelScope] = {}
        self._confirmed_cancels: set[Key] = set()

    async def run(self) -> None:
        """Track tasks until cancelled: first the unfinished ones of earlier runs of the node, then new ones.

        If cancelled: the stored state of every task is current, and the next run continues from there.
        """
        async with trio.open_nursery() as nursery:
            for task in self._context.store.live(REQUESTED):
                nursery.start_soon(self._track, task.key)
            nursery.start_soon(self._shared.run)
            nursery.start_soon(self._end_expelled_workers)
            nursery.start_soon(self._follow_brakes)
            nursery.start_soon(self._follow_links)
            async for key in self._new_keys:
                nursery.start_soon(self._track, key)

    async def track(self, key: Key) -> None:
        """Start to track a task that was just recorded and of which nothing was sent yet."""
        self._unsent.add(key)
        await self._new_send.send(key)

    def signed_offer(self, task: Task) -> bytes:
        """Sign the offer of a task, valid for ten minutes from now."""
        now_ms = self._context.now_ms()
        body = encode(
            OfferBody(
                task.key.task,
                task.key.attempt,
                self._context.me,
                task.worker,
                task.spec,
                now_ms,
                now_ms + OFFER_LIFE_MS_MAX,
                task.agent_depth,
                has_caller(task),
            )
        )
        return encode(Offer(body, self._context.signing_key.sign(Context.OFFER, self._context.mesh, body)))

    def unreachable_s(self, key: Key) -> float:
        """Return for how many seconds a task's worker has been unreachable, counted from this node's start at the
        earliest.
        """
        return 0.0 if key in self._open_channels else self._last_seen.unreachable_s(key, self._context.clock().steady_s)

    def has_confirmed_cancel(self, task: Task) -> bool:
        """Tell whether the worker of a task is known to have got a request to cancel it."""
        return task.key in self._confirmed_cancels or (task.cancel_asked and task.final and task.state != "lost")

    def install_end(self, key: Key) -> int:
        """Return the offset up to which a task's stored output is known to be that of automatic installs."""
        return self._install_ends.get(key, 0)

    def ahead(self, key: Key) -> int:
        """Return how many tasks run or wait before a queued task, as last reported by its worker."""
        return self._ahead.get(key, 0)

    def with_wait(self, task: Task) -> Task:
        """Return a task with the reason and detail of the brake that keeps it from being offered; they are
        not stored.
        """
        if task.key in self._context.without_room and not task.final:
            return dataclasses.replace(task, reason="disk_full", detail=DISK_FULL)
        can_wait = not task.final and (task.is_detached or task.state != "queued")
        if can_wait and self._awaits_update(task) and (cause := self._why_absent(task)):
            return dataclasses.replace(task, reason="version", detail=cause)
        wait = self._waits.get(task.key) if task.state in ("queued", "offered") else None
        if wait is None and task.state == "queued" and task.key in self._gap_until_ms:
            return dataclasses.replace(task, detail=IN_GAP)
        return task if wait is None else dataclasses.replace(task, reason=wait.reason, detail=wait.detail)

    def sent_bytes(self, key: Key) -> tuple[int | None, int | None]:
        """Return the sent and the total bytes of a tree that is being sent; None for both if none is."""
        return self._pack_sender.progress(key) or (None, None)

    def stored_bytes(self, key: Key) -> int:
        """Return how many bytes of an unfinished task's output are stored here."""
        log = self._logs.get(key)
        return log.end if log else 0

    def pace_of(self, task: Task) -> CallerPace | None:
        """Return the pace of an unfinished task's caller; None if it was started without one."""
        if task.final or task.key.side != REQUESTED or not has_caller(task):
            return None
        if task.key not in self._paces:
            self._paces[task.key] = CallerPace(self._context.times.caller_lease_s)
        if task.cancel_asked:  # Its end must not wait for a pager.
            self._paces[task.key].dismiss()
        return self._paces[task.key]

    async def cancel(self, key: Key, refusal: str = "") -> None:
        """Record a cancellation and send it to the worker, now or when the worker is reachable again.

        If cancelled: the cancellation may or may not be recorded.
        """
        if key in self._paces:
            self._paces[key].dismiss()
        is_stored_there = await self._cancel_ahead_of_record(key)
        with trio.move_on_after(RECORD_WAIT_S if is_stored_there else math.inf) as recording:
            step = await self._context.advance_requested(key, CancelAsked(refusal))
        self.wake(key)
        if recording.cancelled_caught:
            return
        if step.task.has_moved:
            await self.cancel(key.next_attempt, refusal)
        elif Action.SEND_CANCEL in step.actions:
            with trio.move_on_after(CANCEL_WAIT_S):
                try:
                    await self.send_cancel(step.task)
                except (Unreachable, PeerFault) as fault:
                    _log.info("the cancellation of task %s could not be sent yet: %s", step.task.text_id, fault)
            # The next step repeats the cancel, and the present one may last as long as the task.
            if key not in self._confirmed_cancels and key in self._steps:
                self._steps[key].cancel()

    async def _cancel_ahead_of_record(self, key: Key) -> bool:
        """Tell the worker first if the disk is full, since the record waits for room; returns whether it confirmed."""
        context = self._context
        task = context.store.require(key)
        is_full = key in context.without_room or context.free_bytes(context.folder) < RESERVE_BYTES
        # A task that no worker has yet could still go to another.
        if not is_full or task.final or task.state in ("queued", "offered"):
            return False
        request = TASK_MESSAGES.encode(Cancel(key.task, key.attempt))
        with trio.move_on_after(CANCEL_WAIT_S), suppress(Unreachable, PeerFault):
            async with open_channel(context.channels, task.worker, PURPOSE_CANCEL, request) as channel:
                if isinstance(await receive_message(channel), TaskReport) and key in self._steps:
                    self._confirmed_cancels.add(key)
        return key in self._confirmed_cancels

    async def refuse_if_declined(self, task: Task, *, needs_clone: bool = True) -> bool:
        """End a task that has not started, if a no covers one of its files; returns whether it does."""
        if task.key in self._context.space.checked or task.started_ms is not None or task.cancel_asked:
            return False
        mark_checked = self._context.space.begin_check(task.key)
        try:
            await check_waiting_task(self._context, task)
            await check_files(self._context, task, task.worker, needs_clone=needs_clone)
        except Refused as refusal:
            way_on = refusal.hint if refusal.reason == NOT_TRUSTED else "start the task again"
            await self.cancel(task.key, f"{refusal.message}; {way_on}")
            return True
        mark_checked()
        return False

    async def withdraw(self, task: Task) -> None:
        """End an attempt only if it is certain not to have started; raises Unreachable or PeerFault."""
        if task.state == "queued":
            await self._context.advance_requested(task.key, GaveUp("the machine was not reachable"))
        else:
            request = TASK_MESSAGES.encode(Withdraw(task.key.task, task.key.attempt))
            async with open_channel(self._context.channels, task.worker, PURPOSE_CANCEL, request) as channel:
                reply = await receive_message(channel)
            # Any other state comes with its output, on the channel that follows the task.
            if isinstance(reply, TaskReport) and reply.reason == WITHDRAWN:
                await self._apply_report(task.key, reply)
        self.wake(task.key)

    async def _follow_brakes(self) -> None:
        changed = self._context.brakes.changed()
        while True:
            await changed.wait()
            changed = self._context.brakes.changed()
            for key in self._waits:
                self.wake(key)

    async def _follow_links(self) -> None:
        async for _ in self._context.records.changes((MEMBER_CHANGED,)):
            for key in [key for key, worker in self._unlinked.items() if self._is_linked(worker)]:
                del self._unlinked[key]
                self._renew(key)
                self.wake(key)

    def _is_linked(self, node: NodeId) -> bool:
        member = self._context.directory.member(node)
        return node == self._context.me or (member is not None and member.linked and is_reachable(member))

    def _awaits_update(self, task: Task) -> bool:
        worker = self._context.directory.member(task.worker)
        return worker is not None and worker.is_other_revision

    def _why_absent(self, task: Task) -> str:
        why = self._context.explain_absence(task.worker)
        return f"{truncate(why.found, FOUND_BYTES_MAX)}; {why.mend}" if why else ""

    def _renew(self, key: Key) -> None:
        """Let the time for reaching a task's worker begin again."""
        self._renewals[key] += 1
        if self._renewals[key] <= RENEWALS_MAX:
            self._waited_until_ms[key] = self._context.now_ms()

    async def _end_expelled_workers(self) -> None:
        """End the tasks of workers that were expelled or have left, at the start and whenever membership changes."""
        changes = self._context.records.changes((*MEMBERSHIP_KINDS, LEAVING))
        while True:
            for task in self._context.store.live(REQUESTED):
                worker = self._context.directory.member(task.worker)
                if self._context.is_expelled(task.worker) or (worker is not None and worker.left):
                    await self._end_expelled(task.key)
            await changes.receive()

    async def _end_expelled(self, key: Key) -> None:
        """End a task whose worker is no longer in this mesh; the coroutine that tracks it then finds it final."""
        task = self._context.store.get(key)
        if task is not None and task.state == "queued":
            await self._context.advance_requested(
                key, OfferRefused("expelled", "the machine left or was removed from this mesh; nothing was started")
            )
        else:
            await self._context.advance_requested(
                key, TaskLost("expelled", "the machine left or was removed from this mesh; the task may have run")
            )
        self.wake(key)

    def wake(self, key: Key) -> None:
        """End the pause before the next attempt to reach a task's worker."""
        event = self._wake_events.get(key)
        if event is not None:
            event.set()

    async def _track(self, key: Key) -> None:
        """Track one task, also across its moves."""
        await self._track_attempt(key)
        while (task := self._context.store.get(key)) is not None and task.has_moved:
            key = key.next_attempt
            self._unsent.add(key)
            await self._track_attempt(key)

    async def _track_attempt(self, key: Key) -> None:
        """Track one attempt. An unusable task directory or an unforeseen error ends that task, never the node."""
        with contained(f"task {base32(key.task)}") as failure:
            if key not in self._logs:
                await self._track_until_final(key)
        if failure.error is not None and failure.is_unforeseen:
            await self._context.advance_requested(
                key, TaskLost(OurFault.kind, f"{failure.error.message} on this machine; the task may have run")
            )
        elif failure.error is not None:
            await self._context.advance_requested(
                key,
                TaskLost(
                    "log", "the directory for the output was replaced or damaged on this machine; the task may have run"
                ),
            )

    async def _track_until_final(self, key: Key) -> None:
        """Perform the next step of a task until it is final."""
        context = self._context
        async with self._open_log(context.store.require(key)):
            pause_s = PAUSE_S_MIN
            while (task := context.store.get(key)) is not None and not task.final:
                self._wake_events[key] = trio.Event()
                try:
                    with trio.CancelScope() as self._steps[key]:
                        await self._advance(task)
                    pause_s = PAUSE_S_MIN
                except (Unreachable, PeerFault) as fault:
                    await self._after_fault(key, fault)
                    with trio.move_on_after(pause_s):
                        await self._wake_events[key].wait()
                    pause_s = min(2 * pause_s, context.times.retry_s)
                except OSError as error:
                    if error.errno not in NO_ROOM_ERRORS:
                        raise
                    context.note_room(key, is_full=True)
                    async with self._connected(key):  # The fault is here, so no lease runs out.
                        with trio.move_on_after(pause_s):
                            await self._wake_events[key].wait()
                    pause_s = min(2 * pause_s, NO_ROOM_PAUSES * context.times.retry_s)
        if task is not None and task.spec.terminal is None and task.spec.step is None and not task.has_moved:
            self._ended(task)

    @asynccontextmanager
    async def _open_log(self, task: Task) -> AsyncIterator[None]:
        """Open the output log and the result file of a task for a block; wait while the disk is full.

        Raises:
            OSError: The directory is not the one that was made for the task, or holds no valid log.
        """
        with opened_folder(self._context.folder_of(task.key), task.inode) as at:
            self._logs[task.key] = await self._wait_for_log(at, self.pace_of(task))
            try:
                self._downloads[task.key] = ResultDownload(at)
                yield
            finally:
                self._release(task.key)

    def _release(self, key: Key) -> None:
        self._unsent.discard(key)
        self._context.env_values.forget(key)
        self._ahead.pop(key, None)
        self._waits.pop(key, None)
        self._waited_until_ms.pop(key, None)
        self._renewals.pop(key, None)
        self._kept_bytes.pop(key, None)
        self._unlinked.pop(key, None)
        self._sending.discard(key)
        self._gap_until_ms.pop(key, None)
        self._pack_sender.release(key)
        self._last_seen.forget(key)
        self._logs.pop(key).close()
        self._paces.pop(key, None)
        if (download := self._downloads.pop(key, None)) is not None:
            download.close()
        self._wake_events.pop(key, None)
        self._steps.pop(key, None)
        self._context.without_room.discard(key)
        self._confirmed_cancels.discard(key)

    async def _wait_for_log(self, at: int, pace: CallerPace | None) -> LogWriter:
        needed_start = pace.needed_start if pace else lambda: None
        while True:
            try:
                return LogWriter(at, self._context.settings.output_bytes_max, NO_ROOM_ERRORS, needed_start)
            except OSError as error:
                if error.errno not in (*NO_ROOM_ERRORS, errno.EMFILE, errno.ENFILE):
                    raise
                _log.warning("the output log of a task cannot be opened and is tried again: %s", error.strerror)
                await trio.sleep(self._context.times.retry_s)

    async def _after_fault(self, key: Key, fault: Unreachable | PeerFault) -> None:
        """Give up a task that has waited too long or whose end can no longer be learned."""
        task = self._context.store.require(key)
        if isinstance(fault, PeerFault):
            _log.warning("task %s: %s", task.text_id, fault)
        if fault.reason == "limit":  # The link is there, but full.
            self._last_seen.seen(key, self._context.clock().steady_s)
        if not self._is_linked(task.worker):
            self._unlinked[key] = task.worker
        if key in self._sending:
            self._sending.remove(key)
            self._begin_gap(task)
        is_overdue = self._context.now_ms() >= max(self._deadline_ms(task), self._gap_until_ms.get(key, 0))
        awaits_update = self._awaits_update(task)
        if awaits_update:
            # Nothing expires during that wait, and a caller that waits learns the cause at once.
            self._waited_until_ms[key] = self._context.now_ms()
            self._last_seen.seen(key, self._context.clock().steady_s)
            is_overdue = not task.is_detached
        if is_overdue and task.state == "queued":
            await self._context.advance_requested(key, GaveUp(self._why_absent(task)))
        if not awaits_update and (lost := self._lost_event(task)) is not None:
            await self._context.advance_requested(key, lost)
        worker = self._context.directory.member(task.worker)
        if worker is None or not worker.is_in:
            await self._end_expelled(key)
        elif awaits_update or task.state == "offered" or task.until_ms > self._context.now_ms() + LONG_WAIT_MS:
            await self._pack_sender.detach_tree(task)

    def _begin_gap(self, task: Task) -> None:
        """Give a task whose transfer broke more time. Parts, steps and terminals have callers that act sooner."""
        if run_of(task) or task.spec.step or task.spec.terminal or self._renewals[task.key] > RENEWALS_MAX:
            return
        until_ms = self._context.now_ms() + int(self._context.times.gap_s * 1000)
        if until_ms > self._deadline_ms(task):
            self._gap_until_ms[task.key] = until_ms
            self._context.signals.wake(task.key)

    def _deadline_ms(self, task: Task) -> int:
        """Return when a task that has not reached its worker is given up, counted from its last brake or progress."""
        until_ms = task.until_ms + self._waited_until_ms.get(task.key, task.created_ms) - task.created_ms
        worker = self._context.directory.member(task.worker)
        # Other machines reach it, so a circuit may follow.
        is_near = worker is not None and worker.state == "live" and not worker.linked
        return until_ms + is_near * int(self._context.times.reach_s * 1000)

    def _lost_event(self, task: Task) -> TaskLost | None:
        """Return the event that gives up an unreachable task; None while it may still report, and for one that was
        never sent.
        """
        if task.state == "queued":
            return None
        if task.spec.partition_s and lease_is_over(task.spec, self.unreachable_s(task.key)):
            return TaskLost(
                "lease",
                f"the machine was unreachable for {task.spec.partition_s} s, after which it ends such tasks; "
                "the task may have run",
            )
        if is_given_up(task, self._context.settings.keep_d, self._context.now_ms(), self.unreachable_s(task.key)):
            return TaskLost(
                "unheard",
                "the machine was unreachable for so long that it no longer has this task on record; "
                "the task may have run",
            )
        return None

    async def _advance(self, task: Task) -> None:
        if task.cancel_asked:
            await self.send_cancel(task)
            task = self._context.store.get(task.key) or task
        # A task outlives its clone, since each no ends the waiting tasks that it cannot check. But a later attempt may
        # be for a machine that the answer does not cover.
        if task.final or await self.refuse_if_declined(task, needs_clone=task.key.attempt > 1):
            return
        if task.state not in ("queued", "offered"):
            await self._watch(task)
        elif not await self._wait_for_brakes(task):
            self._check_link(task)
            await send_env(self._context, task, self._send_offer)

    async def _wait_for_brakes(self, task: Task) -> bool:
        """If a brake keeps a task from being offered, wait until that may have changed and return True."""
        context, key = self._context, task.key
        wait, before = context.brakes.ask(context.brakes.at_offer, task), self._waits.pop(key, None)
        if wait != before:
            context.signals.wake(key)
        if wait is None:
            if before is not None and before != NODE_STARTING:
                self._waited_until_ms[key] = context.now_ms()
            return False
        self._waits[key] = wait
        if key in self._unsent:
            await context.advance_requested(key, OfferUnsent())
        with trio.move_on_after(LONG_WAIT_MS / 1000) as waited:
            await self._wake_events[key].wait()
        if waited.cancelled_caught:
            await self._pack_sender.detach_tree(task)
        return True

    def _check_link(self, task: Task) -> None:
        """Fail early if there is no link, which saves two writes to the database."""
        if task.state == "queued" and not self._is_linked(task.worker):
            self._context.channels.look_for(task.worker)
            raise Unreachable("there is no connection to that machine")

    async def send_cancel(self, task: Task, *, forget: bool = False) -> TaskReport | None:
        """Ask a worker once to end a task or forget it, and return its report; raises Unreachable or PeerFault."""
        async with open_channel(
            self._context.channels,
            task.worker,
            PURPOSE_CANCEL,
            TASK_MESSAGES.encode(Cancel(task.key.task, task.key.attempt, forget)),
        ) as channel:
            reply = await receive_message(channel)
            await self._apply_report(task.key, reply)
        if task.key in self._steps:
            self._confirmed_cancels.add(task.key)
        return reply if isinstance(reply, TaskReport) else None

    async def _send_offer(self, task: Task) -> None:
        """Send the offer. The task may run once the offer, or with a tree the end of the tree, has left."""
        offer = task.offer or self.signed_offer(task)
        first = task.state == "queued" or task.key in self._unsent
        if task.spec.tree is None and not await self._record_sending(task.key, offer):
            return
        message = TASK_MESSAGES.encode(decode_untrusted(Offer, offer, bytes_max=OFFER_BYTES_MAX))
        try:
            channel = await self._open_offer(task, message)
        except Unreachable:
            if first:
                await self._context.advance_requested(task.key, OfferUnsent())
            raise
        self._unsent.discard(task.key)
        async with self._connected(task.key), closing(channel):
            try:
                reply = await receive_message(channel)
            except Unreachable as error:
                if first and was_turned_away(error):
                    await self._context.advance_requested(task.key, OfferUnsent())
                raise
            if reply == WantStepFiles(of_agent=True):
                await step_files.send(channel, step_files.load(self._context, task, CONFIG))
                reply = await receive_message(channel)
            if isinstance(reply, WantStepFiles):
                await step_files.send(channel, step_files.load(self._context, task, step_files.FILES))
                reply = await receive_message(channel)
            for _ in range(2 * TREE_SENDS_MAX if task.spec.extra_files else TREE_SENDS_MAX):
                if isinstance(reply, WantPack):
                    # If the worker refuses the tree before its end, it reports that and closes the channel, so only
                    # sending fails.
                    with suppress(Unreachable):
                        if not await self._send_tree(channel, task, reply, offer):
                            return
                    reply = await receive_message(channel)
            step = await self._apply_report(task.key, reply)
        self._pack_sender.release(task.key)
        if Action.WATCH in step.actions:
            # The task may have ended there already; its state is taken over once all its output is stored here.
            await self._watch(step.task)

    async def _open_offer(self, task: Task, message: bytes) -> Channel:
        """Open the channel with the offer, unless a brake comes while it waits for a link.

        Raises:
            Unreachable: Nothing was sent.
        """
        context = self._context
        outcome: Channel | MeshError = Unreachable("there is no connection to that machine")

        async def end_at_brake(scope: trio.CancelScope) -> None:
            # Polled, as the link is. With a link the offer may have left, so the opening is not cancelled then.
            while self._is_linked(task.worker) or context.brakes.ask(context.brakes.at_offer, task) is None:  # noqa: ASYNC110
                await trio.sleep(LOOK_S / 2)
            scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(end_at_brake, nursery.cancel_scope)
            try:
                outcome = await context.channels.open_channel(
                    task.worker, PURPOSE_OFFER.number, message, bulk=task.spec.tree is not None
                )
            except MeshError as error:
                outcome = error
            nursery.cancel_scope.cancel()
        if isinstance(outcome, MeshError):
            raise outcome
        return outcome

    async def _record_sending(self, key: Key, offer: bytes) -> bool:
        step = await self._context.advance_requested(key, OfferSending(offer))
        return Action.DELIVER in step.actions

    async def _send_tree(self, channel: Channel, task: Task, want: WantPack, offer: bytes) -> bool:
        """Send the objects of the tree that the worker lacks, then the end marker; returns whether that was sent."""
        self._sending.add(task.key)
        self._gap_until_ms.pop(task.key, None)
        if want.kept_bytes > self._kept_bytes.get(task.key, 0):
            self._kept_bytes[task.key] = want.kept_bytes
            self._renewals.pop(task.key, None)
        try:
            await self._pack_sender.send(channel, task, want)
        except Unreachable:
            self._renew(task.key)
            raise
        except Refused as refused:
            await self._context.advance_requested(task.key, OfferRefused(refused.reason, refused.message))
            return False
        if want.of_extra_files:
            await channel.send(TASK_MESSAGES.encode(PackEnd()))
            return True
        if not await self._record_sending(task.key, offer):
            return False
        await channel.send(TASK_MESSAGES.encode(stored_tree_refs(self._context.folder_of(task.key) / "sent")))
        return True

    async def _apply_report(self, key: Key, message: object, imported: ImportedResult | None = None) -> Transition:
        """Apply a worker's report to the task; the final report comes with the imported result."""
        self._last_seen.seen(key, self._context.clock().steady_s)
        if isinstance(message, TaskReport) and (message.task, message.attempt) == (key.task, key.attempt):
            self._note_queue_position(key, message)
            return await self._context.advance_requested(key, WorkerReported(message, self.stored_bytes(key), imported))
        if isinstance(message, TaskUnknown):
            lost = TaskLost("unknown_there", "the machine no longer has this task on record; it may have run")
            return await self._context.advance_requested(key, lost)
        if message is None:
            raise Unreachable("the other machine closed the connection before answering")
        raise PeerFault(f"the other machine sent an unexpected message: {type(message).__name__}")

    @asynccontextmanager
    async def _connected(self, key: Key) -> AsyncIterator[None]:
        """Count the worker as reachable while a channel is open: a silent link ends within seconds, and its channels
        with it.
        """
        self._open_channels.add(key)
        try:
            yield
        finally:
            self._open_channels.discard(key)
            self._last_seen.seen(key, self._context.clock().steady_s)

    def _note_queue_position(self, key: Key, report: TaskReport) -> None:
        """Remember the queue position, which every report repeats and which is not stored on disk."""
        if self._ahead.get(key, 0) != report.ahead:
            self._ahead[key] = report.ahead
            self._context.signals.wake(key)

    def _note_install_output(self, key: Key, output: Output) -> None:
        """Remember it beyond the task's end, since a caller may read the output only then."""
        end = output.offset + min(output.install_bytes, len(output.data))
        put_newest(self._install_ends, key, end, INSTALL_ENDS_MAX)

    async def _watch(self, task: Task) -> None:
        """Follow output, state and result until the task is final, its turn is over or the link is lost."""
        key, outputs = task.key, self._outputs[task.worker]
        follow = Follow(key.task, key.attempt, self._logs[key].end, self._downloads[key].end)
        if task.state in ("asking", "accepted") or outputs.borrowed_tokens >= OUTPUTS_MAX // 2:
            async with self._shared.follow(task, follow) as ready, self._connected(key):
                await ready.wait()
            task = self._context.store.get(key) or task
        if not task.final:
            async with outputs:
                await self._receive_output(task, follow)

    async def _receive_output(self, task: Task, follow: Follow) -> None:
        log, download, outputs = self._logs[task.key], self._downloads[task.key], self._outputs[task.worker]
        request = TASK_MESSAGES.encode(follow)
        channel = await self._context.channels.open_channel(task.worker, PURPOSE_FOLLOW.number, request, bulk=True)
        receiver = OutputReceiver(log)
        pace = self._paces.get(task.key)
        turn_end_s = trio.current_time() + TURN_S
        message = None
        async with self._connected(task.key), closing(channel):
            while True:
                # Each turn gets at least one message if there is room, and a result that has begun is not interrupted.
                may_end = isinstance(message, Output | TaskReport) or not log.has_room()
                gives_way = may_end and outputs.borrowed_tokens > OUTPUTS_MAX // 2
                with trio.move_on_at(turn_end_s if gives_way else math.inf) as turn:
                    message = await (pace.receive(channel, log) if pace else receive_message(channel))
                if turn.cancelled_caught:
                    return
                if isinstance(message, Output | OutputGap):
                    if isinstance(message, Output) and not message.offset:
                        record_notice_end(self._context.folder_of(task.key), message.notice_bytes)
                    receiver.take_untrusted(message)
                    self._context.note_room(task.key, is_full=False)
                    if isinstance(message, Output) and message.install_bytes:
                        self._note_install_output(task.key, message)
                    self._context.signals.wake_output(task.key)
                elif isinstance(message, ResultChunk):
                    await download.take_untrusted(message)
                elif isinstance(message, StepFileChunk) and task.spec.step is not None:
                    await step_files.store(
                        self._context,
                        task,
                        step_files.REPORT,
                        await step_files.receive(channel, step_files.REPORT, message),
                    )
                else:
                    imported = None
                    if isinstance(message, TaskReport) and STATES[message.state] in FINAL:
                        await trio.to_thread.run_sync(log.sync)
                        imported = await self._import(task, message, download)
                    if (await self._apply_report(task.key, message, imported)).task.final:
                        if imported is not None and imported.is_taken:
                            await channel.send(TASK_MESSAGES.encode(ResultTaken()))
                        return

    async def _import(self, task: Task, report: TaskReport, download: ResultDownload) -> ImportedResult | None:
        """Import a completely downloaded result; returns None if the task has none.

        Raises:
            PeerFault: Part of the result is missing.
            OSError: The disk is full.
        """
        if not report.result_bytes:
            return None
        if download.end != report.result_bytes:
            raise PeerFault("the other machine reported the end of the task before it had sent the whole result")
        await download.sync()
        if STATES[report.state] != "done":  # Nothing will be applied.
            self._context.to_apply.discard(task.key.task)
        imported = await import_with_artifacts(self._context, task, report.detail)
        # Git has no exit code for a full disk.
        has_failed = imported.result is None or (imported.result.tip and not imported.result.ref)
        if has_failed and self._context.free_bytes(self._context.folder) < DISK_FREE_BYTES_MIN:
            raise OSError(errno.ENOSPC, "the result does not fit")
        return imported
