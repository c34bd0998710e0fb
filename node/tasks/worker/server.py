"""Server for other machines that run tasks here: receives offers, reports states, streams output, and handles cancels.

All input is untrusted. An offer's signature, requester and limits are checked before anything is stored, and the tree
before it is checked out. The policy in this machine's own settings decides which tasks may run.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable
from contextlib import closing, nullcontext
from pathlib import Path

import trio

from mesh.base.codec import Malformed, decode_untrusted
from mesh.base.crypto import Context, verify
from mesh.base.db import StorageFull
from mesh.base.errors import Damaged, OurFault, PeerFault, Refused, Unreachable
from mesh.base.names import NodeId, TaskId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel, Incoming
from node import VERSION
from node.base.git.tree_check import check_path, is_commit_id
from node.base.messages.empty_folders import unpack_folders
from node.base.messages.steps import WantStepFiles
from node.base.messages.tasks import (
    ARGV_BYTES_MAX,
    KIND_RUN,
    OFFER_LIFE_MS_MAX,
    OFFSET_MAX,
    STATES,
    TASK_MESSAGES,
    TASK_TAGS,
    Cancel,
    Follow,
    FollowStates,
    Hop,
    Offer,
    OfferBody,
    Output,
    OutputGap,
    OutputNeeded,
    OutputReady,
    TaskReport,
    TaskSpec,
    TaskUnknown,
    Withdraw,
)
from node.base.peers.channels import expected, receive_message
from node.base.peers.purposes import PURPOSE_CANCEL
from node.base.supervisor import contained
from node.tasks.agent.config import CONFIG, read_config_untrusted
from node.tasks.agent.setup import check_agent
from node.tasks.executor.needed_output import write_needed
from node.tasks.launcher.executor_handle import prepare_folder
from node.tasks.policy import Ask, Deny, Verdict, check_requester, decide
from node.tasks.state.agent_spec import is_valid_spec
from node.tasks.state.context import TaskContext
from node.tasks.state.env_values import ENV_LOST, ENV_LOST_THERE
from node.tasks.state.events import CancelAsked, PolicyDecided, WithdrawAsked
from node.tasks.state.install_end import find_install_end, find_notice_end
from node.tasks.state.output_reader import Frame, Gap, LogReader, Piece
from node.tasks.state.start_conditions import unreadable
from node.tasks.state.state_machine import apply_worker_event
from node.tasks.state.store import EARLY_CANCEL_SPEC
from node.tasks.state.task import WORKED, Key, Task, folder_name, report_of, spec_digest, with_end
from node.tasks.state.terminal_spec import is_valid_terminal
from node.tasks.step import step_files
from node.tasks.step.approval import with_approval
from node.tasks.worker.capacity import reached_limit
from node.tasks.worker.queue import TaskQueue
from node.tasks.worker.receive_pack import PartialPacks, receive_tree
from node.tasks.worker.send_result import send_result

TREES_OF_OTHERS_MAX = 4
"""Trees of other users that are received at once; further ones wait, since each may take some GiB of memory."""
NEVER_MAX = 100
"""Tasks of one requester that were cancelled before their offer arrived; a further cancel of this kind is refused until
old ones are deleted.
"""
FOLLOWED_MAX = 512
"""Tasks on a requester's shared channel; twice as many as it can have unfinished."""
CLOCK_SLACK_MS = 60_000
"""Difference between the clocks of two machines that is tolerated when an offer's expiry is checked."""
NEVER_MS = 2 * (OFFER_LIFE_MS_MAX + CLOCK_SLACK_MS)
"""Shortest time for which a cancel that came before its offer is remembered; an offer older than that is refused as
expired.
"""
POSITION_PERIOD_S = 10.0
"""Longest time until a requester hears a task's new position in the queue."""
GAP_PAUSE_S = 1.0
"""Pause after output that was cut before it could be sent: a task that writes faster than the connection gets a few
long gaps, not many short ones.
"""
OFFER_BYTES_MAX = 56 * 1024
"""Largest body of an offer; a longer one is malformed."""


def read_offer_untrusted(offer: Offer, mesh: bytes, peer: NodeId, public_key: bytes, me: NodeId) -> OfferBody:
    """Decode an offer, and check its signature, the machines it names and its command.

    Args:
        offer: Offer as received.
        mesh: Id of this mesh.
        peer: Machine at the other end of the channel.
        public_key: Public key of that machine, from its certificate.
        me: Id of this machine.

    Returns:
        The body, with every field checked.

    Raises:
        PeerFault: The offer is not from this peer, not for this machine, or cannot run.
    """
    if not verify(public_key, Context.OFFER, mesh, offer.body, offer.signature):
        raise PeerFault("the offer's signature is not valid for its sender")
    body = decode_untrusted(OfferBody, offer.body, bytes_max=OFFER_BYTES_MAX)
    if body.requester != peer:
        raise PeerFault("the offer names a requester other than its sender")
    if body.worker != me:
        raise PeerFault("the offer is for another machine")
    if (
        not is_valid_spec(body.spec)
        or not is_valid_terminal(body.spec)
        or not step_files.is_valid_step(body.spec)
        or (body.spec.terminal and body.attempt > 1)
    ):
        raise Malformed("the offer contains no valid command")
    if sum(map(len, body.spec.argv)) > ARGV_BYTES_MAX:
        raise Malformed("the offer's command is too long")
    if any("\0" in pattern for pattern in body.spec.artifacts):
        raise Malformed("the offer contains an artifact pattern with a NUL byte")
    if body.spec.tree is not None and not is_commit_id(body.spec.tree):
        raise Malformed("the offer's tree is not a commit id")
    if (state := body.spec.git_state) and not (is_commit_id(state) and len(state) == len(body.spec.tree or "")):
        raise Malformed("the offer's git state does not fit its tree")
    if (pieces := body.spec.pieces) and not (is_commit_id(pieces) and len(pieces) == len(body.spec.tree or "")):
        raise Malformed("the offer's commit in pieces does not fit its tree")
    if state and (body.spec.step or body.spec.terminal):
        raise Malformed("the offer has a git state for a job or a terminal")
    extra = body.spec.extra_files
    if extra and (
        not extra.is_valid or body.spec.tree is None or body.spec.step or body.spec.terminal or body.spec.cluster
    ):
        raise Malformed("the offer's further files do not fit its tree")
    if not is_valid_auto_setup(body.spec):
        raise Malformed("the offer's installs do not fit its tree")
    for empty_folder in unpack_folders(body.spec.empty_folders):
        check_path(empty_folder)
    folder = body.spec.folder
    if folder and (
        not (body.spec.tree or body.spec.terminal)
        or b"\0" in folder
        or not {b"", b".", b".."}.isdisjoint(folder.split(b"/"))
    ):
        raise Malformed("the offer's folder is not a path within its tree")
    return body


def is_valid_auto_setup(spec: TaskSpec) -> bool:
    """Check that automatic setup has a tree, is not for an agent that only reads, and names only plain commands and
    folders in the tree; the same goes for that of a second sandbox.
    """
    second = spec.step.second_sandbox if spec.step else None
    if spec.auto_setup is not None and (spec.tree is None or (spec.step and spec.step.read_only)):
        return False
    return all(
        not part.setup
        and f"{one.tool}{one}".isprintable()
        and (not one.folder or {"", ".", ".."}.isdisjoint(one.folder.split("/")))
        for part in (spec, second)
        if part is not None and part.auto_setup is not None
        for one in part.auto_setup.installs
    )


class TaskServer:
    """Serves the channels that other machines open to run tasks here.

    Args:
        context: Shared dependencies of the task code.
        queue: Queue of this worker.
        delete: Deletes a task that has ended.
    """

    def __init__(self, context: TaskContext, queue: TaskQueue, delete: Callable[[Task], Awaitable[None]]) -> None:
        self._context = context
        self._delete = delete
        self._queue = queue
        self._receiving: set[str] = set()
        self._sharing: dict[NodeId, trio.CancelScope] = {}
        self.partial_packs = PartialPacks()
        self._recording = trio.Lock()
        self._trees_of_others = trio.CapacityLimiter(TREES_OF_OTHERS_MAX)

    async def serve(self, incoming: Incoming) -> None:
        """Serve one channel; if cancelled, its task keeps running."""
        message = TASK_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        channel = incoming.channel
        if isinstance(message, Withdraw) and incoming.purpose == PURPOSE_CANCEL.number:
            await channel.send(TASK_MESSAGES.encode(await self._withdraw(channel.peer, message)))
        elif type(message) is not TASK_TAGS[incoming.purpose]:
            raise Malformed("the first message does not fit the channel's purpose")
        elif isinstance(message, Offer):
            await self._handle_offer(channel, message)
        elif isinstance(message, Follow):
            await self._send_output(channel, message)
        elif isinstance(message, FollowStates):
            await self._send_states(channel)
        elif isinstance(message, Cancel):
            await channel.send(TASK_MESSAGES.encode(await self._cancel(channel.peer, message)))

    async def _handle_offer(self, channel: Channel, offer: Offer) -> None:
        context = self._context
        member = context.directory.member(channel.peer)
        if member is None:
            raise PeerFault("the offer's sender is not a member of this mesh")
        body = read_offer_untrusted(offer, context.mesh, channel.peer, member.public_key, context.me)
        key = Key(WORKED, channel.peer, TaskId(body.task), body.attempt)
        folder = folder_name(key)
        if folder in self._receiving:
            raise PeerFault("the tree of this task is already being received on another channel")
        self._receiving.add(folder)
        try:
            report = await self._admit(channel, key, body)
        except Damaged as damaged:
            if damaged.path.endswith("tasks.db"):
                context.store.damage = damaged
            if context.folder_of(key).exists():
                raise  # It may have been accepted before, and then a refusal would be false.
            wait, now_ms = unreadable(damaged), context.now_ms()
            report = _refusal(_fresh_task(key, body, now_ms), now_ms, "refused", wait.reason, wait.detail)
        finally:
            self._receiving.discard(folder)
        await channel.send(TASK_MESSAGES.encode(report))

    async def _admit(self, channel: Channel, key: Key, body: OfferBody) -> TaskReport:
        """Check an offer, receive its tree, and report the task's state as recorded on disk."""
        context = self._context
        fresh = _fresh_task(key, body, context.now_ms())
        known = context.store.get(key)
        if known is not None:
            return _report_again(known, fresh)
        requester = context.directory.member(key.requester)
        if requester is not None and requester.is_other_revision:
            # Released versions show this reply as it is. They would wait in silence for a closed channel.
            detail = (
                f"{context.directory.me.unique_name} runs another version, hivemesh {VERSION}; "
                f"there: hivemesh machine update {requester.unique_name}"
            )
            return self._refuse(fresh, "version", detail)
        if any(attempt.key.attempt > key.attempt for attempt in context.store.attempts(key)):
            return self._refuse(fresh, "superseded", "a newer attempt at this task arrived first")
        stale = _why_stale(body, context.now_ms(), self._queue.offers_known_since_ms)
        if stale is not None:
            return _refusal(fresh, context.now_ms(), *stale)
        refused = self._apply_policy(fresh)[1]
        if refused is not None and refused[0] == "disk_full":
            await context.space.make_room()
            refused = self._apply_policy(fresh)[1]
        refused = refused or await check_agent(context, fresh)
        if refused is None and body.spec.terminal is not None:
            refused = await self._queue.check_terminal(fresh)
        if refused is None and context.env_values.get(key, body.spec.env) is None:
            refused = ENV_LOST, ENV_LOST_THERE
        if refused is not None:
            return self._refuse(fresh, *refused)
        with context.mirrors.arriving(context.mirror_of(fresh), context.extra_mirror_of(fresh)):
            return await self._receive_and_record(channel, fresh, has_caller=body.has_caller)

    async def _receive_and_record(self, channel: Channel, fresh: Task, *, has_caller: bool) -> TaskReport:
        key = fresh.key
        try:
            await self._receive_tree(channel, fresh)
        except (Refused, PeerFault, OurFault) as fault:
            await self._queue.discard(key)
            return self._refuse(fresh, fault.cause, fault.message)
        except BaseException:
            with trio.CancelScope(shield=True):
                await self._queue.discard(key)
            raise
        if has_caller and fresh.spec.prints_to_caller:
            # Before the start, since a command can fill its log sooner than the requester follows it.
            with self._context.opened(fresh) as at:
                write_needed(at, 0, creates=True)
        async with self._recording:
            return await self._record(fresh)

    def _refuse(self, task: Task, reason: str, detail: str) -> TaskReport:
        return _refusal(task, self._context.now_ms(), "refused", reason, detail)

    def _apply_policy(self, fresh: Task) -> tuple[Verdict, tuple[str, str] | None]:
        """Check a task against the current settings and limits; return the policy's verdict, and the reason and text of
        a refusal or None.
        """
        context = self._context.in_cluster(fresh.spec.cluster)
        requester, sandboxed = context.directory.member(fresh.key.requester), context.sandbox != "none"
        verdict = decide(
            context.settings,
            context.directory.me,
            requester,
            fresh.spec,
            sandbox=sandboxed,
            by_agent=fresh.agent_depth > 0,
        )
        verdict = with_approval(context, fresh.key.requester, fresh.spec, verdict)
        if fresh.spec.cluster and fresh.spec.cluster not in context.clusters.named and not isinstance(verdict, Deny):
            verdict = Deny(
                "cluster",
                f"{context.directory.me.name} is no longer the gateway of that cluster; "
                f"see hivemesh machine cluster list",
            )
        return verdict, (verdict.reason, verdict.detail) if isinstance(verdict, Deny) else self._reached_limit(
            fresh, verdict
        )

    async def _record(self, fresh: Task) -> TaskReport:
        """Record a task whose tree has arrived. Only one is recorded at a time, and the policy is applied again because
        the transfer may have taken long.

        A cancel that arrived meanwhile holds.
        """
        context = self._context
        if (cancelled := context.store.get(fresh.key)) is not None:
            await self._queue.discard(fresh.key)
            return _report_again(cancelled, fresh)
        verdict, refused = self._apply_policy(fresh)
        if refused is None:
            request = context.entropy(16) if isinstance(verdict, Ask) else b""
            until_ms = context.now_ms() + int(context.times.ask_s * 1000)
            try:
                admitted = await self._queue.admit(fresh, PolicyDecided(verdict, request, until_ms))
                return self._queue.report(admitted)
            except StorageFull as full:
                refused = "disk_full", full.message
            except Damaged as damaged:
                wait = unreadable(damaged)
                refused = wait.reason, wait.detail
        await self._queue.discard(fresh.key)
        return self._refuse(fresh, *refused)

    def _reached_limit(self, fresh: Task, verdict: Verdict) -> tuple[str, str] | None:
        """Return the reason and text if a limit of this machine refuses a task of this requester; None otherwise."""
        context, key = self._context, fresh.key
        if (limit := reached_limit(context, key.requester, verdict)) is not None:
            return limit
        # A gateway's own task has two folders of one name, in the home and in the cluster's folder.
        others = [
            task
            for task in context.store.find(folder_name(key)[:16])
            if task.key.side == WORKED or not fresh.spec.cluster
        ]
        if any(folder_name(task.key) == folder_name(key) for task in others):
            return "id_taken", f"another task on {context.directory.me.name} has the same id; try again"
        return None

    async def _receive_tree(self, channel: Channel, task: Task) -> None:
        """Make the task's folder and receive its tree."""
        cluster = self._context.clusters.named.get(task.spec.cluster)
        if cluster is not None:
            await self._context.clusters.place(folder_name(task.key), cluster)
        elif task.spec.cluster:
            raise Refused("that cluster was removed", reason="cluster")
        folder = self._context.folder_of(task.key)
        self._context.orphans.discard(folder.name)
        await self._queue.discard(task.key, is_final=False)
        async with (
            nullcontext()
            if not (task.spec.tree or task.spec.agent_config) or self._context.is_mine(task.key.requester)
            else self._trees_of_others
        ):
            prepare_folder(folder)
            if (announced := task.spec.agent_config) is not None:
                await channel.send(TASK_MESSAGES.encode(WantStepFiles(of_agent=True)))
                data = await step_files.receive(channel, CONFIG)
                if tuple(one.name for one in read_config_untrusted(data).attached) != announced.attached:
                    raise Malformed("the task came with files that its offer does not name")
                await step_files.store(self._context, task, CONFIG, data)
            if task.spec.step is not None:
                await channel.send(TASK_MESSAGES.encode(WantStepFiles()))
                data = await step_files.receive(channel, step_files.FILES)
                step_files.read_files_untrusted(data)
                await step_files.store(self._context, task, step_files.FILES, data)
            if task.spec.tree is not None:
                kept_tree = self._queue.runner.workspaces.kept_tree(task) if task.spec.pieces else None
                await receive_tree(self._context, channel, task, self.partial_packs, kept_tree)

    async def _cancel(self, peer: NodeId, cancel: Cancel) -> TaskReport:
        """Cancel a task permanently; if its offer has not arrived yet, it is refused when it does."""
        context = self._context
        key = Key(WORKED, peer, TaskId(cancel.task), cancel.attempt)
        known = context.store.get(key)
        if known is not None and known.terminal is not None and context.settings.terminals == "off":
            return self._refuse(_cancelled_early(key, context.me, 0), "policy", "terminals.allow is off there")
        if cancel.forget and known is not None and known.final and known.spec.kind == KIND_RUN:
            report = self._queue.report(known)
            # What another person ran here stays on record.
            if context.is_mine(key.requester):
                await self._delete(known)
            return report
        if known is None:
            never = _cancelled_early(key, context.me, context.now_ms())
            denied = check_requester(context.settings, context.directory.me, context.directory.member(key.requester))
            if denied is not None:
                # No task of that machine could start here, so the cancel need not be remembered.
                return self._refuse(never, denied.reason, denied.detail)
            before_ms = context.now_ms() - NEVER_MS
            cancelled = apply_worker_event(never, CancelAsked(), context.now_ms()).task
            # The offer may be recorded at this moment; then the task is cancelled like any other, and its record is not
            # overwritten.
            async with self._recording:
                if context.store.get(key) is None and not await context.store.put_early_cancel(
                    cancelled, before_ms=before_ms, count_max=NEVER_MAX
                ):
                    raise PeerFault(
                        "too many tasks of this requester were cancelled before their offer arrived; try again later"
                    )
        step = await self._queue.advance(key, CancelAsked())
        return report_of(step.task)

    async def _withdraw(self, peer: NodeId, withdraw: Withdraw) -> TaskReport | TaskUnknown:
        """End a task only if it still waits, and report its state as recorded on disk."""
        key = Key(WORKED, peer, TaskId(withdraw.task), withdraw.attempt)
        if self._context.store.get(key) is None:
            return TaskUnknown(withdraw.task, withdraw.attempt)
        step = await self._queue.advance(key, WithdrawAsked())
        return self._queue.report(step.task)

    async def _send_states(self, channel: Channel) -> None:
        """Report the states of the tasks that a requester names. Its new channel of this kind ends the one before."""
        followed: set[tuple[bytes, int]] = set()

        async def report(follow: Follow) -> None:
            # The task's own channel meets the same error, and there it ends no other task's reports.
            with contained("the reports of a task", but=(Unreachable,)):
                await self._send_output(channel, follow, only_states=True)
            followed.remove((follow.task, follow.attempt))
            await channel.send(TASK_MESSAGES.encode(OutputReady(follow.task, follow.attempt)))

        async with trio.open_nursery() as nursery:
            if channel.peer in self._sharing:
                self._sharing[channel.peer].cancel()
            self._sharing[channel.peer] = nursery.cancel_scope
            while (message := await receive_message(channel)) is not None:
                follow = expected(Follow, message)
                if len(nursery.child_tasks) >= FOLLOWED_MAX:
                    raise PeerFault("the other machine follows too many tasks")
                if (follow.task, follow.attempt) not in followed:
                    followed.add((follow.task, follow.attempt))
                    nursery.start_soon(report, follow)
            nursery.cancel_scope.cancel()

    async def _send_output(self, channel: Channel, follow: Follow, *, only_states: bool = False) -> None:
        """Stream a task's output from an offset on, and its state whenever it changes, until the task has ended.

        With ``only_states``, return as soon as there is more to send than the state of an unfinished task.
        """
        context = self._context
        key = Key(WORKED, channel.peer, TaskId(follow.task), follow.attempt)
        if (task := context.store.get(key)) is not None and (cluster := context.clusters.named.get(task.spec.cluster)):
            from node.tasks.cluster.follower import wait_for_folder

            await wait_for_folder(context, task, cluster, lambda why: None)
        with context.opened(context.store.get(key)) as at, closing(LogReader(at, follow.offset)) as reader:
            async with trio.open_nursery() as nursery:
                if not only_states:
                    nursery.start_soon(_receive_needs, channel, at)
                ended = await self._send_pieces(channel, follow, key, reader, at, only_states=only_states)
                nursery.cancel_scope.cancel()
            if ended is not None:
                if ended.spec.step is not None:
                    await step_files.send(channel, step_files.load(context, ended, step_files.REPORT))
                await send_result(context, channel, at, follow.result_offset, self._queue.report(ended))

    async def _send_pieces(
        self, channel: Channel, follow: Follow, key: Key, reader: LogReader, at: int, *, only_states: bool
    ) -> Task | None:
        """Send output and reports; returns the task if it has ended and its result is to follow."""
        context = self._context
        last_report: TaskReport | None = None
        install_end = OFFSET_MAX
        state_changed, task = context.signals.next(key), context.store.get(key)
        while True:
            changed = context.signals.next_output(key)
            # Reading the task and its settings again for each piece would cost more than sending a line.
            is_outdated = last_report is None or last_report.ahead > 0 or state_changed.is_set()
            if is_outdated:
                state_changed, task = context.signals.next(key), context.store.get(key)
            if only_states and (task is None or task.final):
                return None
            if task is None:
                await channel.send(TASK_MESSAGES.encode(TaskUnknown(follow.task, follow.attempt)))
                return None
            pieces = reader.read_to(task.output_bytes) if task.final else reader.read()
            if only_states and pieces:
                return None
            if pieces and install_end == OFFSET_MAX:
                install_end = find_install_end(at, task.spec)
            for piece in pieces:
                await channel.send(TASK_MESSAGES.encode(_as_message(piece, install_end, context.folder_of(key))))
            if not task.final and any(isinstance(piece, Gap) for piece in pieces):
                with trio.move_on_after(GAP_PAUSE_S):
                    await state_changed.wait()
            if task.final and not pieces:
                return task
            if is_outdated and (report := self._queue.report(task)) != last_report:
                if not task.final:
                    await channel.send(TASK_MESSAGES.encode(report))
                last_report = report
            if task.terminal is not None and task.state == "running":
                return None
            if not pieces:
                # The queue wakes only the tasks at its front when their positions change.
                with trio.move_on_after(POSITION_PERIOD_S if last_report and last_report.ahead else math.inf):
                    await changed.wait()


async def _receive_needs(channel: Channel, at: int) -> None:
    """Pass the requester's reports about its caller on to the executor."""
    while (message := await receive_message(channel)) is not None:
        write_needed(at, expected(OutputNeeded, message).offset)


def _as_message(piece: Piece, install_end: int, folder: Path) -> Output | OutputGap:
    if isinstance(piece, Frame):
        install_bytes = min(max(0, install_end - piece.offset), len(piece.data))
        notice_bytes = 0 if piece.offset else min(find_notice_end(folder), len(piece.data))
        return Output(piece.offset, piece.stream, piece.data, install_bytes, notice_bytes)
    return OutputGap(piece.start, piece.end)


def _fresh_task(key: Key, body: OfferBody, now_ms: int) -> Task:
    return Task(
        key=key,
        worker=NodeId(body.worker),
        spec=body.spec,
        state="offered",
        created_ms=now_ms,
        hops=(Hop(STATES.index("offered"), now_ms),),
        agent_depth=body.agent_depth,
    )


def _cancelled_early(key: Key, me: NodeId, now_ms: int) -> Task:
    """Record a task that was cancelled before its offer arrived; it is marked by an empty command."""
    return Task(key, me, EARLY_CANCEL_SPEC, "offered", now_ms)


def _report_again(known: Task, offered: Task) -> TaskReport:
    """Answer a repeated offer with the task's present state; the same id with another command is refused."""
    if known.spec != EARLY_CANCEL_SPEC and spec_digest(known.spec) != spec_digest(offered.spec):
        now_ms = offered.created_ms
        return _refusal(
            offered, now_ms, "refused", "other_spec", "this attempt was offered before with another command"
        )
    return report_of(known)


def _why_stale(body: OfferBody, now_ms: int, started_ms: int) -> tuple[str, str, str] | None:
    """Return state, reason and text for an offer that is too old or may have been accepted before; None for a fresh
    one.
    """
    if body.accept_until_ms - body.issued_ms > OFFER_LIFE_MS_MAX or body.issued_ms > now_ms + OFFER_LIFE_MS_MAX:
        return "refused", "clock", "the offer's times are not valid; compare the clocks of the two machines"
    if body.accept_until_ms < now_ms - CLOCK_SLACK_MS:
        return "refused", "expired", "the offer is too old, or the clocks of the two machines differ"
    if body.issued_ms < started_ms:
        return (
            "lost",
            "restarted",
            "the node there was restarted after the offer was made, so it is unknown whether the task ran; "
            "it was not run again",
        )
    return None


def _refusal(task: Task, now_ms: int, state: str, reason: str, detail: str) -> TaskReport:
    """Return the report for an offer that is not recorded."""
    return report_of(with_end(task, state, now_ms, reason=reason, detail=detail))
