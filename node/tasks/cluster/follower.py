"""Follows one task through a cluster, from its ticket to its end.

All its state is in the task's folder, so a restarted gateway goes on where the last one stopped. The files say what the
task did; the engine is asked only whether the job still exists. An engine that does not answer ends nothing.
"""

from __future__ import annotations

import dataclasses
import math
import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Literal

import trio

from mesh.base.errors import Refused, Unreachable
from mesh.base.printable import duration, one_line
from node.base.system.files import opened_inner
from node.base.system.open_at import open_file, read_file
from node.base.system.remove import remove_parts
from node.tasks.cluster.batch import CANCEL, EXPOSED, SIGNALLED, touch
from node.tasks.cluster.engine import Engine, EngineJob
from node.tasks.cluster.gateway import GATHER_S, GATHER_STEPS_S, Gateway, hidden_paths, queued_id, record_id
from node.tasks.cluster.slurm import Slurm
from node.tasks.cluster.spool import SPOOL
from node.tasks.cluster.ticket import (
    RESTARTED,
    UNFINISHED,
    UNSUBMITTED,
    Ticket,
    erase,
    find_ticket,
    names_in,
    revoke,
    write_ticket,
)
from node.tasks.executor.job import JobSpec, packed
from node.tasks.executor.output_log import segment_name, segment_starts
from node.tasks.launcher.executor_handle import read_exit
from node.tasks.state.clusters import ENDED, OUT_OF_MEMORY, TIMED_OUT, Cluster
from node.tasks.state.context import TaskContext
from node.tasks.state.install_end import record_notice_end
from node.tasks.state.task import Task

LOOK_S_MIN, LOOK_S_MAX = 0.25, 2.0
"""Interval at which the folder of a cluster's task is read; it grows while nothing changes there."""
ASK_S_MIN, ASK_S_MAX = 2.0, 30.0
"""Interval at which the engine is asked; it grows with the age of the task."""
SPARE_S = 300
"""Time that a job gets beyond its task's limit, to end the processes and collect the result."""
CANCEL_S = 60.0
"""Time in which a job must end its cancelled task; then the engine is told to end the job."""
LATE_S = 90.0
"""Wait for the files of a job that ended well, which a network file system may show late."""
MOUNT_S = 600.0
"""Wait for a missing shared folder when the output of an ended task is fetched; then that output counts as lost."""
FAREWELL_S = 20.0
"""Time for the last calls of the engine about a task whose end is known."""
KILLED_CODE = 137
_REQUEUED = "REQUEUED"
_REASONS = {
    **dict.fromkeys(("NODE_FAIL", "BOOT_FAIL", "PREEMPTED", _REQUEUED), ""),
    "TIMEOUT": TIMED_OUT,
    "OUT_OF_MEMORY": OUT_OF_MEMORY,
}
"""By the state of a job; any other is ``ENDED``."""


@dataclass(frozen=True, slots=True)
class Ending:
    """The end of a cluster's task.

    Attributes:
        kind: ``exited`` and ``interrupted`` (by the engine) have an exit file; ``cancelled`` and ``unstarted`` never
            ran; ``lost`` may have.
        detail: Sentence for the user, or empty.
        reason: Tells the job of a step that it must not simply repeat the task; else empty.
    """

    kind: Literal["exited", "interrupted", "cancelled", "unstarted", "lost"]
    detail: str = ""
    reason: str = ""


async def _time_to_ask_s(context: TaskContext, engine: Engine, task: Task) -> int:
    """Return the time of a task's job. The partition's limit cuts a default, but never a timeout that was chosen."""
    limit_s, most_s = context.limit_s(task), await engine.time_limit_s()
    if most_s is not None and (not task.spec.has_chosen_timeout or limit_s <= most_s):
        return min(limit_s + SPARE_S, most_s)
    return limit_s + SPARE_S


def cut_text(time_s: int, wanted_s: int) -> str:
    """Say that a task's time is cut."""
    return f"the time limit is {duration(time_s)}, not {duration(wanted_s)}: the partition allows no more"


async def issue(context: TaskContext, task: Task, job: JobSpec) -> None:
    """Write the ticket of a task, without the limits that follow from the gateway's size; raises OSError."""
    if cluster := context.clusters.named.get(task.spec.cluster):
        with trio.move_on_after(FAREWELL_S), suppress(Unreachable):  # Without Slurm the task waits, and has no line.
            time_s = await _time_to_ask_s(context, Slurm(cluster, context.environment), task)
            if time_s < context.limit_s(task):
                line = f"hivemesh: {cut_text(time_s, context.limit_s(task))}\n"
                job = dataclasses.replace(job, notice=job.notice + line.encode())
                record_notice_end(context.folder_of(task.key), len(job.notice))
    dropped = ("nproc",) if context.settings.memory_bytes_max else ("nproc", "data")
    limits = {name: most for name, most in job.limits.items() if name not in dropped}
    sent = dataclasses.replace(
        job, limits=limits, memory_bytes_max=context.settings.memory_bytes_max, takes_input=False
    )
    with context.opened(task) as at:
        if job.takes_input:
            os.mkdir(SPOOL, 0o700, dir_fd=at)
        await trio.to_thread.run_sync(
            write_ticket, at, {"hidden": hidden_paths(context), "job": packed(sent), "input": job.takes_input}
        )


async def wait_for_folder(context: TaskContext, task: Task, cluster: Cluster, tell: Callable[[str], None]) -> None:
    """Wait until a cluster's folder is there or the task is cancelled; after a reboot the node may start before that
    disk is mounted.
    """
    with trio.move_on_after(MOUNT_S if task.final else math.inf):
        while (
            not await trio.to_thread.run_sync(os.path.isdir, cluster.folder, abandon_on_cancel=True)
            and not (context.store.get(task.key) or task).cancel_asked
        ):
            tell(f"{cluster.folder} is missing on the gateway")
            await trio.sleep(ASK_S_MIN)


def trouble_of(at: int) -> str:
    """Return the last line that a job's own process printed, as a clause; or nothing."""
    lines = read_file(at, "trouble", 16_384).decode("utf-8", "replace").strip().splitlines()
    return f": {one_line(lines[-1], 160)}" if lines else ""


def _log_size(at: int) -> tuple[int, int]:
    """Measure the last segment of a log by opening it, which makes a network file system ask its server."""
    with suppress(OSError), opened_inner(at, "log") as log:
        for start in segment_starts(log)[-1:]:
            with os.fdopen(open_file(log, segment_name(start)), "rb") as file:
                return start, os.fstat(file.fileno()).st_size
    return 0, 0


class Follower:
    """Follows one task.

    Args:
        context: Shared dependencies of the task code.
        gateway: The way to its cluster.
        task: A task that is starting or running.
        at: Descriptor of its folder.
        tell: Gets the reason for which the task waits.

    Attributes:
        started: Set when the command runs.
    """

    def __init__(
        self, context: TaskContext, gateway: Gateway, task: Task, at: int, tell: Callable[[str], None]
    ) -> None:
        self._context, self._gateway, self._task, self._at, self._tell = context, gateway, task, at, tell
        self._name, self._folder = gateway.cluster.name, context.folder_of(task.key)
        self._cancelled_s: float | None = None
        self._stuck_s: float | None = None
        self._ticket: Ticket | None = None
        self._ending: Ending | None = None
        self.started = trio.Event()

    async def run(self) -> Ending:
        """Submit the task unless that was done, and wait for its end.

        If cancelled: the job goes on.
        """
        if not any(self._look()[1] for _ in range(3)):
            with suppress(OSError):
                os.unlink(UNFINISHED, dir_fd=self._at)
            return Ending(
                "lost",
                f"the gateway of {self._name} stopped while it handed the task over or withdrew it; "
                "it is not run again by itself",
            )
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._watch_files, nursery.cancel_scope)
            nursery.start_soon(self._watch_engine, nursery.cancel_scope)
        assert self._ending is not None, "a watcher stops the other only with an end"
        assert self._ticket is not None, "it is only followed with one"
        touch(self._at, CANCEL)  # A machine that the engine has given up may still run it.
        erase(self._at, self._ticket.key)
        if SPOOL in self._look()[0]:
            await remove_parts(self._folder, [SPOOL], self._task.inode)
        is_plain = self._ending.kind == "exited" and (self._is_cancelled or self._exit_code() != KILLED_CODE)
        return self._ending if is_plain else await self._leave(self._ending, self._ticket)

    @property
    def _is_cancelled(self) -> bool:
        return (self._context.store.get(self._task.key) or self._task).cancel_asked

    def _exit_code(self) -> int | None:
        found = read_exit(self._folder, self._task.inode)
        return None if found is None else found.code

    def _look(self) -> tuple[set[str], Ticket | None]:
        names: set[str] = set()
        with suppress(OSError):
            names = names_in(self._at)
        self._ticket = find_ticket(names) or self._ticket
        return names, self._ticket

    def _ending_in(self, names: set[str]) -> Ending | None:
        if EXPOSED in names:
            return Ending(
                "unstarted",
                f"a job of {self._name} can see the gateway's home with its keys, so the task was not run; "
                "see hivemesh help slurm",
            )
        if "exit" not in names or self._exit_code() is None:
            return None
        _log_size(self._at)
        return Ending("interrupted" if SIGNALLED in names and not self._is_cancelled else "exited")

    async def _watch_files(self, scope: trio.CancelScope) -> None:
        context, key, size, before, changed_s = self._context, self._task.key, (0, 0), set[str](), 0.0
        while True:
            changed, (names, ticket) = context.signals.next(key), self._look()
            ending = self._ending_in(names)
            if ending is None and ticket is not None and self._is_cancelled:
                ending = self._cancel(ticket)
            if ending is not None:
                self._ending = ending
                scope.cancel()
                return
            if ticket is not None and ticket.is_taken and names != before:
                self._tell("")
            if "birth" in names:
                self.started.set()
            if size != (size := _log_size(self._at)):
                context.signals.wake_output(key)
                changed_s = trio.current_time()
            if before != (before := names):
                changed_s = trio.current_time()
            with trio.move_on_after(min(LOOK_S_MAX, max(LOOK_S_MIN, (trio.current_time() - changed_s) / 20))):
                await changed.wait()

    def _cancel(self, ticket: Ticket) -> Ending | None:
        if revoke(self._at, ticket.key):
            return Ending("cancelled")
        self._cancelled_s = self._cancelled_s or trio.current_time()
        touch(self._at, CANCEL)
        return None

    async def _watch_engine(self, scope: trio.CancelScope) -> None:
        began_s = since_s = trio.current_time()
        while True:
            pause_s, before = min(ASK_S_MAX, max(ASK_S_MIN, (trio.current_time() - began_s) / 4)), self._ticket
            try:
                if (ending := await self._ask(since_s)) is not None:
                    self._ending = ending
                    scope.cancel()
                    return
            except Unreachable as fault:
                self._tell(
                    ""
                    if self._ticket and self._ticket.is_taken
                    else f"the cluster does not take or list jobs now ({fault.message})"
                )
            since_s = trio.current_time()
            await trio.sleep(ASK_S_MIN if self._ticket != before and queued_id(self._at) else pause_s)

    async def _ask(self, since_s: float) -> Ending | None:
        """Submit the task or look at its job; returns the end if the job is over without one in the files."""
        gateway, ticket = self._gateway, self._look()[1]
        assert ticket is not None, "it is only followed with one"
        job = None if ticket.key == UNSUBMITTED else await gateway.job(ticket.key, since_s)
        if job is None and not ticket.is_taken and not queued_id(self._at):
            return await self._submit(ticket)
        if job is not None and not queued_id(self._at):  # The engine's answer to the submission was lost.
            with suppress(OSError):
                record_id(self._at, job.id)
        if job is None or job.phase == "ended" or (job.phase == "waiting" and ticket.is_taken):
            # A shared listing may be older than the ticket's last change.
            job = await gateway.job(ticket.key, trio.current_time())
            if job is None or job.phase == "ended" or (job.phase == "waiting" and ticket.is_taken):
                return await self._without_job(ticket, job)
        if self._is_given_up(job) and revoke(self._at, ticket.key):
            return Ending("unstarted", f"{self._name} does not start job {job.id} ({job.reason})", ENDED)
        if job.phase == "waiting" and self._ticket == ticket:
            self._tell(f"job {job.id} is in the queue{job.reason and f' ({job.reason})'}")
        else:
            self._tell(f"job {job.id} is suspended" if job.phase == "suspended" else "")
        if self._cancelled_s is not None and trio.current_time() - self._cancelled_s > CANCEL_S:
            with suppress(Refused):
                await gateway.engine.cancel(job.id)
        return None

    def _is_given_up(self, job: EngineJob) -> bool:
        """Tell whether a step has waited long enough for a person, whom its job will ask in the inbox."""
        if self._task.spec.step is None or job.phase != "waiting" or job.patience_s is None:
            self._stuck_s = None
            return False
        self._stuck_s = self._stuck_s or trio.current_time()
        return trio.current_time() - self._stuck_s >= job.patience_s

    def _reason_of(self, state: str) -> str:
        """Name the end of a step's job. Other tasks keep the one reason that scripts know."""
        return "" if self._task.spec.step is None else _REASONS.get(state, ENDED)

    async def _submit(self, ticket: Ticket) -> Ending | None:
        time_s = await _time_to_ask_s(self._context, self._gateway.engine, self._task)
        try:
            await self._gateway.submit(
                self._folder, self._at, time_s, GATHER_S if self._task.spec.step is None else GATHER_STEPS_S
            )
        except Refused as refused:
            ticket = self._look()[1] or ticket
            return (
                Ending("unstarted", f"{self._name} did not take the task: {refused.message}")
                if revoke(self._at, ticket.key)
                else None
            )
        return None

    async def _without_job(self, ticket: Ticket, job: EngineJob | None) -> Ending | None:
        state, said = await self._describe(ticket, job)
        if revoke(self._at, ticket.key):
            unseen = f"; its machine may not see {self._gateway.cluster.folder}"
            return Ending(
                "unstarted",
                f"{said} before the task began{trouble_of(self._at) or (unseen if state == 'FAILED' else '')}",
                self._reason_of(state) and ENDED,
            )
        if not ticket.is_taken and self._look()[1] != ticket:
            return None
        if state in ("COMPLETED", "") and self._ending_in(self._look()[0]) is None:
            await trio.sleep(LATE_S)
        return self._ending_in(self._look()[0]) or Ending(
            "lost",
            f"{said}, and the task left no exit code{trouble_of(self._at)}. It is not run again by itself",
            self._reason_of(state),
        )

    async def _describe(self, ticket: Ticket, job: EngineJob | None) -> tuple[str, str]:
        """Return the state of a job that no longer runs its task, and a clause about it."""
        id_, state = (job.id, job.state) if job else (queued_id(self._at), "")
        if job is None and id_:
            with suppress(Refused, Unreachable):
                state = await self._gateway.engine.outcome(ticket.key[0], id_)
        if job is not None and job.phase == "waiting":
            return _REQUEUED, f"{self._name} requeued job {id_}"
        # A job that was requeued completes its second run, in which it only leaves this file.
        return (
            _REQUEUED if RESTARTED in self._look()[0] else state,
            f"{self._name} ended {f'job {id_}' if id_ else 'the job'}"
            f"{'' if state in ('', 'COMPLETED') else f' ({state})'}",
        )

    async def _leave(self, ending: Ending, ticket: Ticket) -> Ending:
        """Take the job out of the queue, where it would wait only to find no ticket; and explain why a command was
        ended.
        """
        state, said, was_ended = "", f"{self._name} ended the job", ending.kind in ("interrupted", "exited")
        with trio.move_on_after(FAREWELL_S), suppress(Refused, Unreachable):
            job = None if ticket.key == UNSUBMITTED else await self._gateway.job(ticket.key, trio.current_time())
            while was_ended and job is not None and job.phase == "running":
                job = await self._gateway.job(ticket.key, trio.current_time())
            state, said = await self._describe(ticket, job) if was_ended else (state, said)
            if job is not None and job.phase != "ended":
                await self._gateway.engine.cancel(job.id)
        if ending.kind == "interrupted":
            return Ending(
                "interrupted",
                f"{said} while the task ran. It was started once, and is not run again by itself. ",
                self._reason_of(state),
            )
        return Ending("exited", f"{said}. ") if ending.kind == "exited" and state not in ("", "COMPLETED") else ending
