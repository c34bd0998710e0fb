"""Interface of the task code to the rest of the node: submit, list, follow and cancel.

:func:`open_tasks` creates and starts the parts; the control socket and the HTTP API call :class:`Tasks`.
"""

from __future__ import annotations

import dataclasses
import os
import sys
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, closing, contextmanager, nullcontext, suppress
from dataclasses import replace
from functools import partial, reduce
from pathlib import Path

import trio

from mesh.base.clock import Now, rfc3339
from mesh.base.crypto import Entropy, SigningKey
from mesh.base.db import Database
from mesh.base.errors import NOT_FOUND, MeshError, Usage
from mesh.base.ids import find_by_id
from mesh.base.names import MeshId, NodeId, base32
from mesh.base.ports import Channels, Directory, Records
from node.base import replies
from node.base.config.run_settings import RunSettings
from node.base.git.command import Git
from node.base.git.mirror import Mirrors
from node.base.home.lock import write_note
from node.base.home.paths import read_note
from node.base.journal.journal import Journal
from node.base.messages.inbox import PERMISSION, QUESTION
from node.base.messages.tasks import AnswerRecord, TaskSpec
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent
from node.base.operations.checks import Check
from node.base.peers.loopback import Loopback
from node.base.peers.purposes import (
    PURPOSE_CANCEL,
    PURPOSE_CAPACITY,
    PURPOSE_DIRECTIONS,
    PURPOSE_FOLLOW,
    PURPOSE_INPUT,
    PURPOSE_LEND,
    PURPOSE_OFFER,
    PURPOSE_OUTPUT,
    PURPOSE_PACKAGES,
    PURPOSE_STATES,
)
from node.base.peers.serving import listen, serve
from node.base.projects.of_task import identity_of_task
from node.base.supervisor import run_supervised
from node.base.system.build import IS_TRIAL
from node.base.system.free_space import FreeBytes, free_bytes
from node.base.system.inhibit_sleep import SleepInhibitor, holder_of
from node.inbox.inbox import Inbox
from node.inbox.sources.questions import NodeQuestions
from node.sessions.status.summary import SessionState
from node.tasks.agent.monitor import AgentMonitor
from node.tasks.agent.prompts import AgentPrompts, TaskGate
from node.tasks.agent.session_row import session_of
from node.tasks.agent.setup import installed
from node.tasks.apply.apply import Results
from node.tasks.apply.waiting import WaitingResults
from node.tasks.environment.user_shell import UserShell
from node.tasks.gc import delete_early, remove_orphans, run_sweeps, tidy_work_trees
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.launcher.probe import SandboxProbe, probe_sandbox
from node.tasks.requester.agent_limits import caller_id
from node.tasks.requester.import_result import list_artifacts
from node.tasks.requester.mover import TaskMover
from node.tasks.requester.placement import Placement
from node.tasks.requester.resume import FollowUp, continue_conversation, newest_task
from node.tasks.requester.retry import retry_task
from node.tasks.requester.send_input import InputSender
from node.tasks.requester.submit import TaskSubmitter, make_folder
from node.tasks.requester.tracker import TaskTracker
from node.tasks.space.keeper import SpaceKeeper
from node.tasks.space.notices import why_task_is_gone
from node.tasks.state.artifact_folder import ARTIFACTS, has_archive
from node.tasks.state.clusters import ClusterTable
from node.tasks.state.context import RefStores, TaskContext
from node.tasks.state.events import CancelAsked
from node.tasks.state.lease import DAY_MS
from node.tasks.state.output_reader import READ_BYTES, LogReader, Piece, log_end
from node.tasks.state.ref_store import find_by_hand
from node.tasks.state.repository_identity import follow_repositories
from node.tasks.state.result import result_json
from node.tasks.state.run_times import RunTimes
from node.tasks.state.space_signals import SpaceSignals
from node.tasks.state.start_conditions import StartConditions
from node.tasks.state.store import TaskStore
from node.tasks.state.task import FINAL, OUTPUT_ONLY, REQUESTED, WORKED, Key, Task, task_json
from node.tasks.step.directions import serve_directions
from node.tasks.worker.capacity import CapacityServer
from node.tasks.worker.liveness import end_expelled, end_unreachable
from node.tasks.worker.queue import TaskQueue
from node.tasks.worker.receive_env import end_without_variables, receive_env
from node.tasks.worker.receive_input import InputReceiver
from node.tasks.worker.runner import LessonSource
from node.tasks.worker.server import TaskServer
from node.tasks.worker.workspace.discard import with_live_task
from node.tasks.worker.workspace.send_files import FileSender
from node.tasks.worker.workspace.stable_folder import find_renamed

LISTED_MS = 24 * 3_600_000
"""Age up to which `tasks` lists ended tasks; with `--all` it lists older ones too."""
ALL_MS = 366 * 24 * 3_600_000
"""Age up to which `task list --all` lists ended tasks."""
QUEUE_KNOWN_S = 10
"""Time without contact to a worker after which a task's place in its queue is unknown."""


class Tasks:
    """All tasks of this machine: those it requested and those it runs.

    Args:
        context: Shared dependencies of the task code.
        journal: Gets the gate's decisions about delegated agents.
        inbox: Lists the requests of tasks on all machines.
        ended: Called for each requested task that has ended.

    Attributes:
        prompts: Open prompts of the agents that run here.
        tracker: Tracks the tasks that this machine requested.
        queue: Queue of the tasks that this machine runs.
        submitter: Creates tasks from users' requests.
        input_sender: Sends the input of the commands that this machine requested.
        capacity: Tells what this machine would run.
        space: Keeps the disk budget.
        placement: Chooses the machines of tasks for ``any``.
    """

    def __init__(self, context: TaskContext, journal: Journal, inbox: Inbox, ended: Callable[[Task], None]) -> None:
        self.context = context
        self.inbox = inbox
        self.prompts = AgentPrompts(context, journal, inbox)
        self.tracker = TaskTracker(context, ended)
        self.queue = TaskQueue(context, inbox, self.prompts)
        self.submitter = TaskSubmitter(context, self.tracker)
        self.start = self.submitter.start
        self.input_sender = InputSender(context, self.tracker)
        self.capacity = CapacityServer(context)
        self.space = SpaceKeeper(context)
        self.placement = Placement(context)
        self.results = Results(context)
        self.waiting = WaitingResults(context, self.results)
        self.session_extensions: list[Callable[[SessionState], SessionState]] = []
        inbox.may_read_task = self._may_read

    async def retry(
        self, key: Key, env: Mapping[str, bytes] | None = None, calling_agent: CallingAgent | None = None
    ) -> Task:
        """Start another attempt at a task; see :func:`node.tasks.requester.retry.retry_task`."""
        return await retry_task(
            self.context, self.submitter, self.tracker, self.placement, key, env or {}, calling_agent
        )

    async def say(self, before: Task, follow_up: FollowUp) -> Task:
        """Continue an agent's conversation; see :func:`node.tasks.requester.resume.continue_conversation`."""
        changed = self.results.last_change(newest_task(self.context, before))
        top = self.results.applied_in(changed) if changed is not None else None
        # A yes to a private file or to a machine holds for one clone.
        if top and not await self.results.is_other_clone(before, Path(top)):
            follow_up = replace(follow_up, applied_in=Path(top))
        return await continue_conversation(self.context, self.submitter, self.tracker, before, follow_up)

    def task(self, text: str, *, with_expired: bool = False) -> Task:
        """Find a task by the start of its id.

        Args:
            text: Start of the id as typed; case and dashes are ignored.
            with_expired: Also find one of which only the output is left.

        Returns:
            The newest attempt, with the size of the output stored so far.

        Raises:
            Usage: No task or several tasks match.
        """
        start = text.lower().replace("-", "").replace(" ", "")
        found = find_by_id("tasks", start, self.context.store.find(start), lambda task: task.text_id)
        if not found:
            raise Usage(
                f"no task {text[:40]!r} on this machine{why_task_is_gone(self.context, start)}",
                reason=NOT_FOUND,
                hint=(
                    "see hivemesh task list --all; only the submitter machine and the worker know a task. "
                    "For a job, see hivemesh job --help"
                ),
            )
        task = max(found, key=lambda task: (task.key.attempt, not task.is_echo))
        if task.reason == OUTPUT_ONLY and not with_expired:
            hint = f"for its output: hivemesh apply {task.text_id[:12]} --artifact PATH (. for all)"
            if task.origin:
                hint += f"; for changes that you did not apply: {find_by_hand(self.context, task)}"
            raise Usage("that task has expired, with its log", reason=NOT_FOUND, hint=hint)
        return self._counted(task)

    def listed(self, *, all_: bool = False, with_kept: bool = False, with_left: bool = False) -> list[Task]:
        """List the runs of both sides, newest first, at most 1000: unfinished ones and those of the last
        day, or all. With ``with_kept``, older ones follow whose kept result waits. ``with_left`` adds the expired ones
        that have named output.
        """
        since_ms = self.context.now_ms() - (ALL_MS if all_ else LISTED_MS)
        tasks = [
            self._counted(task)
            for task in self.context.store.recent(since_ms)
            if task.spec.terminal is None
            and not task.is_echo
            and not task.has_moved
            and (task.reason != OUTPUT_ONLY or (with_left and task.left))
        ]
        if with_kept:
            keys = {task.key for task in tasks}
            kept = reversed(self.context.store.with_kept_result())
            tasks += [task for task in kept if task.key not in keys and self.results.must_stay(task)]
        return tasks

    def _counted(self, task: Task) -> Task:
        if task.final:
            return task
        with self.context.opened(task) as at:
            stored = log_end(at)
        return dataclasses.replace(task, output_bytes=max(task.output_bytes, stored))

    def with_wait(self, task: Task) -> Task:
        """Return a task with the reason and detail for which a brake of this machine keeps it waiting."""
        return (self.tracker if task.key.side == REQUESTED else self.queue).with_wait(task)

    def json(self, task: Task) -> replies.Task:
        """Convert a task to the JSON object that scripts rely on, including values that are not stored, such as its
        queue position.
        """
        ours = task.key.side == REQUESTED
        waits = task.state == "accepted"
        if waits and ours and self.tracker.unreachable_s(task.key) >= QUEUE_KNOWN_S:
            waits = False
        folder = self.context.folder_of(task.key)
        found = list_artifacts(folder) if task.result and task.result.artifacts else []
        expires_ms = (task.ended_ms or 0) + self.context.settings.keep_d * DAY_MS
        if task.left:
            copies = tuple(with_live_task(self.context, copy) for copy in task.left.set_aside)
            task = dataclasses.replace(task, left=dataclasses.replace(task.left, set_aside=copies))
        changed = self.results.named_by(task)
        return task_json(self.with_wait(task), self.machine_name) | {
            "result": result_json(task.result, found),
            "ahead": (self.tracker if ours else self.queue).ahead(task.key) if waits else None,
            "artifacts_in": str(folder / ARTIFACTS) if found and not has_archive(folder) else None,
            "artifacts_until": rfc3339(expires_ms) if found else None,
            "hint": None,
            "cancel_confirmed": self.tracker.has_confirmed_cancel(task) if ours else task.cancel_asked,
            **self._cancelled_there(task),
            **self._moved_from(task),
            "applied_in": self.results.applied_in(changed),
            **({"has_earlier_changes": True} if changed is not task else {}),
            "asks": next((item["id"] for item in self.questions(task.key)), None) if task.state == "running" else None,
            "unheard_s": int(self.tracker.unreachable_s(task.key))
            if ours and not task.final and task.state != "queued"
            else None,
        }

    def _moved_from(self, task: Task) -> replies.Task:
        if task.any_machine is None:
            return {}
        attempts = self.context.store.attempts(task.key) if task.key.attempt > 1 else []
        moved = [one for one in attempts if one.has_moved]
        return {"moved_from": [{"name": self.machine_name(one.worker), "reason": one.reason} for one in moved]}

    def _cancelled_there(self, task: Task) -> replies.Task:
        """Return the ``detail`` that tells a requester whose machine has cancelled its task; else nothing."""
        if task.key.side != REQUESTED or task.reason != "cancelled" or task.cancel_asked or task.started_ms is None:
            return {}
        worker = self.context.directory.member(task.worker)
        if worker is None or worker.mine:
            return {}
        return {"detail": f"it was stopped on {worker.label}, a machine of {worker.owner_name}; {task.detail}"}

    @contextmanager
    def spending(self, key: Key) -> Iterator[Callable[[], dict[str, object]]]:
        """Track an agent's work during a block. Yields a function that returns its steps and cost so far as JSON
        values; nothing for a command.
        """
        task = self.context.store.get(key)
        if task is None or task.spec.agent is None:
            yield dict
            return
        with self.context.opened(task) as at, closing(AgentMonitor(at, task.spec.agent.agent)) as monitor:
            yield monitor.progress_json

    def progress(self, key: Key) -> dict[str, object]:
        """Return the progress of a task as JSON values; unknown ones are None."""
        task = self.context.store.require(key)
        shown, ours = self.json(task), key.side == REQUESTED
        since_ms = task.started_ms or task.created_ms
        sent_bytes, pack_bytes = self.tracker.sent_bytes(key)
        return {
            **{name: shown[name] for name in ("state", "reason", "cost_usd", "ahead", "unheard_s", "asks")},
            "elapsed_s": max(0, (task.ended_ms or self.context.now_ms()) - since_ms) // 1000,
            "sent_bytes": sent_bytes,
            "pack_bytes": pack_bytes,
            "output_bytes": max(task.output_bytes, self.tracker.stored_bytes(key)) if ours else task.output_bytes,
        }

    def machine_name(self, node: NodeId) -> str:
        """Return the name of a machine, or the start of its id if it is unknown."""
        member = self.context.directory.me if node == self.context.me else self.context.directory.member(node)
        return member.name if member else base32(node)[:8]

    async def follow(self, key: Key, offset: int = 0, *, wait: bool = True) -> AsyncGenerator[Piece, None]:
        """Read a task's output as it is stored on this machine.

        Args:
            key: Task to read.
            offset: Offset to start at, in payload bytes of both streams.
            wait: Continue until the task has ended; otherwise stop at the end of the stored output.

        Yields:
            Frames of output, and gaps where output is missing.
        """
        with (
            self.context.opened(self.context.store.get(key)) as at,
            closing(LogReader(at, offset, piece_bytes_max=READ_BYTES)) as reader,
        ):
            while True:
                news = self.context.signals.next_output(key)
                pieces = reader.read()
                if not pieces:
                    task = self.context.store.get(key)
                    over = task is None or task.final
                    if task is not None and over:
                        pieces = reader.read_to(task.output_bytes)
                    if not pieces and (over or not wait):
                        return
                for piece in pieces:
                    yield piece
                if not pieces:
                    await news.wait()
                await trio.lowlevel.checkpoint()

    async def watch(self, key: Key) -> AsyncGenerator[Task, None]:
        """Follow a task's state.

        Yields:
            The task now and after each change of its state, queue position or reason to wait; the last one is final.
        """
        last: tuple[str, int, str] = ("", 0, "")
        while last[0] not in FINAL:
            news = self.context.signals.next(key)
            task = self.context.store.require(key)
            task = self.with_wait(task)
            now = (task.state, self.tracker.ahead(key) if task.state == "accepted" else 0, task.detail)
            if now != last:
                last = now
                yield task
            else:
                await news.wait()

    async def changes(self, key: Key) -> AsyncGenerator[None, None]:
        """Yield now and after each change of a task; for a task that does not end, until cancelled."""
        while True:
            news = self.context.signals.next(key)
            yield
            await news.wait()

    def answers(self, key: Key) -> tuple[AnswerRecord, ...]:
        """Return the latest answers to requests of a task, oldest first."""
        task = self.context.store.get(key)
        return task.answers if task else ()

    def waiting_on(self, worker: NodeId) -> int:
        """Return how many tasks on one of the owner's machines wait for a person's answer while they run."""
        return len(
            {
                item.body.task
                for item in self.inbox.items()
                if item.node == worker and item.body.task and item.body.kind in (PERMISSION, QUESTION)
            }
        )

    async def wait_final(self, key: Key) -> Task:
        """Wait until a task has ended and its output is stored on this machine.

        Returns:
            The task.
        """
        while True:
            news = self.context.signals.next(key)
            task = self.context.store.require(key)
            if task.final:
                return task
            await news.wait()

    async def cancel(self, key: Key) -> Task:
        """Cancel a task of either side. Repeating it, or cancelling an ended task, changes nothing.

        Returns:
            The task as it is now; it is still running until its worker reports the end.
        """
        if key.side == REQUESTED:
            await self.tracker.cancel(key)
        else:
            await self.queue.advance(key, CancelAsked())
        return self.context.store.attempts(key)[-1]

    def worker_json(self) -> replies.StatusOfWorker:
        """Return how tasks run on this machine, for ``status``: sandbox, reasons for its absence or for a sleeping
        machine, and installed agents.
        """
        context = self.context
        word, found = context.sandbox, context.probe.found
        off = "the setting tasks.sandbox is off" if found.works and context.settings.sandbox == "off" else ""
        return {
            "sandbox": word,
            "sandbox_reason": off or found.reason or None,
            "sleep_reason": context.sleep_inhibitor.reason or None,
            "agents": installed(context),
        }

    async def refresh_sandbox(self) -> Sandbox:
        """Detect again which sandbox this machine supports; later tasks use the new answer."""
        return await self.context.probe.look()

    def agent_sessions(self) -> list[SessionState]:
        """List the agents that run tasks here as sessions."""
        if self.queue.runner.is_idle:  # This saves a query of the database.
            return []
        asked = {body.task: body for body in reversed(self.prompts.waiting(full=False))}
        running = [
            task for task in self.context.store.live(WORKED) if task.state == "running" and task.spec.agent is not None
        ]
        return [
            reduce(
                lambda state, extend: extend(state), self.session_extensions, session_of(task, asked.get(task.key.task))
            )
            for task in running
        ]

    def add_gate(self, gate: TaskGate) -> None:
        """Let the gate advise on the prompts of delegated agents."""
        self.prompts.gate = gate

    def add_lessons(self, lessons: LessonSource, to_send: Callable[[TaskSpec, Path], Awaitable[str]]) -> None:
        """Give lessons to the delegated agents that start here, and to those that start on a worker which
        reads none.
        """
        self.queue.runner.lessons, self.submitter.lessons = lessons, to_send

    def submitted_by(self, task: Task, agent: CallingAgent) -> bool:
        """Return whether an agent submitted a task itself."""
        return task.agent_caller == caller_id(self.context, agent)

    def questions(self, key: Key) -> list[replies.InboxItem]:
        """List the open requests of a task's agent, as the inbox shows them but without advice, since an agent may
        follow the task.
        """
        task = self.context.store.get(key)
        if task is None or task.spec.agent is None:
            return []
        items = (
            item
            for item in map(self.inbox.item_json, self.inbox.items())
            if item["kind"] in (PERMISSION, QUESTION) and item["task"] == task.text_id
        )
        return [item | {"advice": None} for item in items]

    def project_of(self, text: str) -> str | None:
        """Return the project of a task that runs here; another person's has none, since its requester chose
        the name.
        """
        try:
            task = self.task(text)
        except Usage:
            return None
        if task.final or task.worker != self.context.me or not self.context.is_mine(task.key.requester):
            return None
        return task.spec.project or None

    def _may_read(self, call: Call, task_id: bytes) -> bool | None:
        try:
            return may_read_task(call, self, self.task(base32(task_id)))
        except Usage:
            return None


def may_read_task(call: Call, tasks: Tasks, task: Task) -> bool:
    """Return whether a caller may see a task: a person sees all, an agent those of its project and those that it
    submitted.
    """
    return (
        call.agent is None
        or call.may_read(task.spec.project, identity_of_task(task.spec))
        or tasks.submitted_by(task, call.agent)
    )


@asynccontextmanager
async def open_tasks(
    *,
    read_settings: Callable[[], RunSettings],
    database: Database,
    journal: Journal,
    channels: Channels,
    directory: Directory,
    records: Records,
    signing_key: SigningKey,
    mesh: MeshId,
    inbox: Inbox,
    folder: Path,
    repositories: Path,
    data_link: str = "",
    environment: Mapping[str, str],
    user: str,
    clock: Callable[[], Now],
    entropy: Entropy,
    times: RunTimes | None = None,
    free: FreeBytes = free_bytes,
    look: Callable[[], Awaitable[Sandbox]] | None = None,
    holder: list[str] | None = None,
    ended: Callable[[Task], None] = lambda _: None,
    entered: Callable[[Task, str], None] = lambda task, state: None,
    add_line: Callable[[str, int], Awaitable[None]],
    note_recipient: Callable[[NodeId, bool], Awaitable[None]] | None = None,
    brakes: StartConditions | None = None,
    stores: RefStores | None = None,
    explain_absence: Callable[[NodeId], Check | None] = lambda _: None,
    questions: NodeQuestions | None = None,
) -> AsyncIterator[Tasks]:
    """Create the task code, resume the tasks of earlier runs of the node, and serve new ones during the block.

    Args:
        read_settings: Returns this machine's current task settings.
        database: ``tasks.db``, opened with :data:`node.tasks.state.store.SCHEMA` and durable writes.
        journal: Gets the gate's decisions about delegated agents.
        channels: Channels to and from other machines.
        directory: Members of the mesh.
        records: Records of the mesh.
        signing_key: Key of this machine.
        mesh: Mesh for which signatures are valid.
        inbox: Gets the approval requests of tasks and the prompts of their agents, as its last two sources.
        folder: Directory ``tasks``; created if it is missing.
        repositories: Directory ``repos`` on the same disk.
        data_link: The symbolic link that leads to the parent of both, if the data folder is one.
        environment: Environment of the node; tasks only get a few variables of it.
        user: Name of the account that runs the node.
        clock: Reads the wall clock and the steady clock.
        entropy: Source of random bytes.
        times: Time limits, which tests shorten.
        free: Returns the free disk space.
        look: Detects the supported sandbox; None uses the real detection.
        holder: Command that keeps this machine awake; None uses the one of this system, an empty list none.
        ended: Called for each requested task that has ended.
        entered: Called for each state that a task has entered.
        add_line: Inserts a line into this machine's policy, at an index from 0, and applies it.
        note_recipient: Stores whether a machine that is not trusted may receive work.
        brakes: Reasons for which tasks wait; with None every task waits until those of the context are set ready.
        stores: What the users of ref stores share.
        explain_absence: Returns why there is no link to a machine, and the mend.
        questions: Asks a person in the inbox.

    Yields:
        The tasks.

    If cancelled: running tasks continue in their executors, and the database has the state of each.
    """
    times, brakes, loopback = (times or RunTimes(), brakes or StartConditions(), Loopback(channels, directory.me.node))
    make_folder(folder)
    space = SpaceSignals()

    def note_state(task: Task, state: str) -> None:
        entered(task, state)
        if task.final:
            space.note_change()

    context = TaskContext(
        read_settings=read_settings,
        times=times,
        store=TaskStore(database, note_state),
        channels=loopback,
        directory=directory,
        records=records,
        signing_key=signing_key,
        mesh=mesh,
        folder=folder,
        environment=dict(environment),
        user=user,
        clock=clock,
        entropy=entropy,
        free_bytes=free,
        own_git=Git(environment, time_limit_s=times.git_s, trusted_home=True),
        isolated_git=Git(environment, time_limit_s=times.git_s, trusted_home=False),
        started_ms=clock().wall_ms,
        me=directory.me.node,
        probe=SandboxProbe(
            look or (lambda: probe_sandbox(environment, folder, os.uname().machine, read_settings().sandbox_read))
        ),
        add_line=add_line,
        note_recipient=note_recipient,
        sleep_inhibitor=SleepInhibitor(holder_of(environment, sys.platform) if holder is None else holder, environment),
        mirrors=Mirrors(repositories),
        data_link=data_link,
        shell=UserShell(dict(environment)),
        clusters=ClusterTable(folder.with_name("clusters")),
        brakes=brakes,
        space=space,
        stores=stores or RefStores(),
        explain_absence=explain_absence,
        questions=questions,
    )
    if not IS_TRIAL:
        await _adopt_copied_folders(context)
    follow_repositories(context)
    await context.probe.look()
    tasks = Tasks(context, journal, inbox, ended)
    # If an update is taken back, so is tasks.db, and the old version must find each task's folder as that describes it.
    async with nullcontext() if IS_TRIAL else _run_services(tasks, loopback):
        yield tasks


async def _adopt_copied_folders(context: TaskContext) -> None:
    """Notice a data folder that was moved to another disk, in which every task's directory would count as replaced."""
    note = str(context.folder.with_name("run") / "tasks.inode")
    before, now = read_note(note), str(context.folder.stat().st_ino)
    with suppress(MeshError):  # The node also starts on a full disk, and its next start tries again.
        if before != now:
            if before:
                await context.store.forget_inodes()
            write_note(note, now)


@asynccontextmanager
async def _run_services(tasks: Tasks, loopback: Loopback) -> AsyncIterator[None]:
    context, queue, space = tasks.context, tasks.queue, tasks.space
    server = TaskServer(context, queue, partial(delete_early, context))
    handlers = dict.fromkeys((PURPOSE_OFFER, PURPOSE_FOLLOW, PURPOSE_STATES, PURPOSE_CANCEL), server.serve) | {
        PURPOSE_CAPACITY: tasks.capacity.serve,
        PURPOSE_LEND: partial(receive_env, context),
        PURPOSE_INPUT: InputReceiver(context).serve,
        PURPOSE_DIRECTIONS: partial(serve_directions, context),
        PURPOSE_OUTPUT: FileSender(context, queue.runner.workspaces).serve,
        PURPOSE_PACKAGES: queue.runner.packages.serve,
    }
    for purpose in handlers:
        listen(loopback, purpose)
    find_renamed(context)
    context.space.make_room = space.check
    context.space.forecast = space.forecast
    mover = TaskMover(context, tasks.placement, tasks.tracker)
    context.ends.with_successor = mover.with_successor
    context.store.on_state.append(mover.observe)
    await end_without_variables(context, queue)
    async with trio.open_nursery() as nursery:
        await nursery.start(remove_orphans, context)
        for service in (queue, context.sleep_inhibitor, tasks.tracker, tasks.input_sender, server.partial_packs):
            nursery.start_soon(service.run)
        for purpose, handler in handlers.items():
            for channels in (loopback, loopback.own):
                nursery.start_soon(serve, channels, context.directory, purpose, handler)
        nursery.start_soon(tidy_work_trees, context)
        nursery.start_soon(run_supervised, "the clean-up of tasks", run_sweeps, context)
        nursery.start_soon(run_supervised, "the disk budget", space.run)
        nursery.start_soon(run_supervised, "the disk budget", space.follow_settings, queue.settings_changed)
        nursery.start_soon(run_supervised, "moving tasks", mover.run)
        nursery.start_soon(end_expelled, context, queue)
        nursery.start_soon(end_unreachable, context, queue)
        yield
        nursery.cancel_scope.cancel()
