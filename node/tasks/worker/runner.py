"""Runs one task: checks out its tree, starts its executor and cleans up after its end.

A task is recorded as ``starting`` before its executor exists, and only the change to that state launches it, so it
never starts twice. After a restart of the node, every unfinished task is found again by its executor's lock, settled by
its exit file, or recorded as lost; no task stays "running" without a process.
"""

from __future__ import annotations

import dataclasses
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

import trio

from mesh.base.errors import OurFault, Refused
from mesh.base.names import NodeId, base32
from mesh.base.printable import truncate
from mesh.base.recent import RateLimit
from node.base.git.unpack import check_out
from node.base.messages.auto_setup import NO_INSTALLER
from node.base.messages.ignored import IgnoredFiles
from node.base.messages.place import NO_FOLDER
from node.base.messages.tasks import INPUT_KINDS, has_result
from node.base.operations.protocol import NOTE
from node.base.supervisor import contained, run_supervised
from node.base.system.processes import stat_fields
from node.base.system.remove import remove_folder, remove_parts
from node.tasks.agent.denied_files import record_denied_files
from node.tasks.agent.given_login import LOGIN_FORMS
from node.tasks.agent.monitor import enforce_budget, report_so_far, with_agent_report
from node.tasks.agent.prompts import AgentPrompts
from node.tasks.agent.setup import renew_login
from node.tasks.agent.task_gate import can_run_code
from node.tasks.executor.job import JobSpec
from node.tasks.launcher.executor_handle import (
    OWN_FOLDERS,
    ExecutorHandle,
    ExitStatus,
    has_executor,
    has_started,
    launch,
    read_exit,
    reattach,
)
from node.tasks.launcher.fork_server import ForkServer
from node.tasks.launcher.kill import continue_stopped, kill_processes, lacks_modules
from node.tasks.launcher.temporary import drop_unused_links
from node.tasks.state.context import TaskContext, TaskLocks
from node.tasks.state.events import CannotStart, ExecutorLost, Exited, Overspent, Started, WorkerEvent
from node.tasks.state.install_end import record_notice_end
from node.tasks.state.output_reader import log_end
from node.tasks.state.state_machine import CANCELLED_CODE, TIMED_OUT_CODE
from node.tasks.state.task import Key, Task
from node.tasks.step.report import save_report
from node.tasks.step.step_files import unpack
from node.tasks.step.step_socket import ReportCheck, run_step_socket
from node.tasks.step.tool_call_budget import watch_step
from node.tasks.worker.access import grant_access
from node.tasks.worker.collect_script import COLLECT_S_MAX
from node.tasks.worker.copy_artifacts import copy_artifacts
from node.tasks.worker.extra_files import withdraw_extra_files
from node.tasks.worker.git_state import restore_git_state
from node.tasks.worker.job import build_job_spec
from node.tasks.worker.kept_secrets import in_workspace_note, name_earlier_logins, secret_forms
from node.tasks.worker.left_files import keep_left_files
from node.tasks.worker.left_work import has_work
from node.tasks.worker.place import home_paths, require_folder, zone_and_versions
from node.tasks.worker.project_environment import WRAPPERS, load_environment, prepare_environment
from node.tasks.worker.sandbox_hints import failure_hint, isolation_note, offline_note
from node.tasks.worker.second_sandbox import SECOND, SecondSandbox, end_second_sandbox
from node.tasks.worker.send_packages import PackageSender
from node.tasks.worker.send_result import result_bytes
from node.tasks.worker.setup_cache.copies import SetupState, prepare_spare, save_setup
from node.tasks.worker.setup_cache.restore import restore_setup
from node.tasks.worker.spare_tree import deserves_spare_tree, prepare_spare_tree, take_spare_tree
from node.tasks.worker.standalone import detach_repository
from node.tasks.worker.uncollected import WORK, clear_work, is_kept, keep_uncollected
from node.tasks.worker.workspace.ignored import read_ignored
from node.tasks.worker.workspace.lifecycle import Workspaces
from node.tasks.worker.workspace.stable_folder import move_back
from node.tasks.worker.workspace.state import load_state
from node.tasks.worker.workspace_parts import WORKSPACE

if TYPE_CHECKING:
    from node.tasks.cluster.gateway import Gateway

WORK_FOLDERS = ("repo", WRAPPERS, WORKSPACE, SECOND, LOGIN_FORMS, *OWN_FOLDERS)
CLEANUP_WAIT_S = 120.0
"""Longest wait for the executor of a finished task to exit before its work folders are deleted; after it, the regular
clean-up deletes them.
"""
LOCK_POLL_S = 0.01
QUICK_END_S = 0.05
"""A command that ends within this time is never recorded as running, which saves a write."""
NOTIFICATION_PAUSE_S = 0.002
"""Pause between two reads of an executor's notifications, since a task can write into that pipe too."""
STEADY_PAUSE_S = 0.04
"""The pause for a command that keeps printing, so that its lines travel together. A message costs more than a line."""
QUICK_NOTIFICATIONS = 10
"""Notifications within a second from which a command counts as printing steadily."""
TERMINATED_CODE = 143
NOT_RUN = ("unstarted", "unprepared")
"""Outcomes of a task whose command did not run, so that it has no changes."""

LessonSource = Callable[[Task, Path], Awaitable[str]]
"""Returns the text that goes below the prompt of a task, whose tree is checked out at the path."""
TaskSocket = Callable[[Task], Awaitable[None]]
"""Serves the tools of a running agent until cancelled."""

_log = logging.getLogger(__name__)


class Meter(Protocol):
    """Reads from tasks what they use."""

    async def follow(self, task: Task) -> None:
        """Read from a running task until cancelled."""

    async def finish(self, task: Task, exited: Exited) -> Exited:
        """Read the rest while the task's home still exists, and return its end."""


class TaskRunner:
    """Runs a task that has a slot, from its checkout to the end of its processes.

    Args:
        context: Shared dependencies of the task code.
        prompts: Brings the prompts of agents to the inbox.
        advance: Records an event of a task, and carries out the actions that follow.

    Attributes:
        in_clusters: The tasks that are followed in a cluster, each with the reason for which it waits there.
        check_reports: Checks the reports of a job's agent before it stops; jobs set it.
    """

    def __init__(
        self, context: TaskContext, prompts: AgentPrompts, advance: Callable[[Key, WorkerEvent], Awaitable[object]]
    ) -> None:
        self._context = context
        self._prompts = prompts
        self._advance = advance
        self.fork_server = ForkServer()
        self.lessons: LessonSource | None = None
        self.meter: Meter | None = None
        self.check_reports: ReportCheck = lambda step, files: ""
        self._task_socket: TaskSocket | None = None
        self._has_task_socket = trio.Event()
        self._open_task_sockets: dict[trio.CancelScope, trio.Event] = {}
        self._executors: dict[Key, ExecutorHandle] = {}
        self._cancels: dict[Key, trio.Event] = {}
        self._setups: dict[Key, SetupState | None] = {}
        self._secrets: dict[Key, list[bytes]] = {}
        self._has_earlier_logins = True
        self.workspaces = Workspaces(context)
        self.packages = PackageSender(context)
        self._cleaning = TaskLocks()
        self._asking: set[Key] = set()
        self._warned: set[NodeId] = set()
        self._gateways: dict[str, Gateway] = {}
        self.in_clusters: dict[Key, str] = {}

    @property
    def is_idle(self) -> bool:
        """True if no executor is being followed."""
        return not self._executors and not self.in_clusters

    async def run(self, key: Key) -> None:
        """Start a task and wait until it has ended."""
        await self._contain(key, self._run_task)

    async def resume(self, key: Key) -> None:
        """Continue with a task that an earlier run of the node started."""
        await self._contain(key, self._resume)

    async def _contain(self, key: Key, way: Callable[[Key], Awaitable[None]]) -> None:
        """Run or resume one task. Any error on the way ends this task and its processes, not the node."""
        what = f"task {base32(key.task)}"
        with contained(what) as failure, self._context.sleep_inhibitor.held():
            await way(key)
        self.workspaces.release(key)
        self._secrets.pop(key, None)
        if failure.error is None:
            return
        with contained(what):
            task = self._context.store.get(key)
            if not failure.is_unforeseen:
                await self._advance(key, ExecutorLost(0))
            elif task is not None and not task.final:
                if not task.spec.cluster:
                    await trio.to_thread.run_sync(
                        kill_processes, self._context.folder_of(key), task.text_id, task.inode
                    )
                await self._advance(
                    key,
                    CannotStart(
                        OurFault.kind,
                        f"{failure.error.message}, which ended the task; on its machine, {failure.error.hint}",
                    ),
                )
        move_back(self._context, key)

    def end_processes(self, key: Key) -> None:
        """Tell a task's executor to end all processes; an executor that is still starting gets the order
        once it runs.
        """
        executor = self._executors.get(key)
        if executor is not None:
            self._cancels[key].set()
            executor.cancel()

    async def _run_task(self, key: Key) -> None:
        """Start one task and follow it until its end."""
        task = self._context.store.require(key)
        context = self._context.for_task(task.spec)
        try:
            granted = await grant_access(context, task)
            setup = self._setups[key] = await self._check_out(context, task)
            spare = not self.workspaces.is_wanted(task) and deserves_spare_tree(context, task)
            folder = context.folder_of(key)
            if task.spec.git_state:
                await trio.to_thread.run_sync(restore_git_state, folder, task.spec)
            await record_denied_files(context, task)
            task = context.store.get(key) or task
            if task.cancel_asked:
                now_ms = context.now_ms()
                await self._settle(key, Exited("cancelled", 130, now_ms, now_ms, 0, ""))
                return
            if task.spec.folder:
                await trio.to_thread.run_sync(require_folder, context, task)
            await renew_login(context, task)
            if task.spec.step is not None:
                unpack(context, task)
            lessons = await self.lessons(task, folder / "tree") if self.lessons and task.spec.step is None else ""
            below = "\n\n".join(filter(None, (lessons, await context.notes.give(task))))
            self._secrets[key] = secret_forms(context.env_values.get(key, task.spec.env) or {})
            job = build_job_spec(context, task, setup, below, granted=granted)
            job = dataclasses.replace(job, notice=self.workspaces.start_notice(task) + job.notice)
            record_notice_end(folder, len(job.notice))
            executor = await self._launch(task, job)
        except (Refused, OurFault) as fault:
            reason = fault.cause
            if reason == "checkout" and (mirror := context.mirror_of(task)) is not None:
                mirror.mark_damaged()
            if reason in (NO_FOLDER, NO_INSTALLER):
                self.workspaces.keep_unused(key, self._setups[key])
            await self._settle(key, CannotStart(reason, fault.message))
            return
        except OSError as error:
            await self._settle(key, CannotStart(OurFault.kind, f"its folder is not as it was made: {error.strerror}"))
            return
        if executor is None:
            await self._follow_in_cluster(task)
            return
        await self._follow_executor(key, executor)
        if setup is not None:
            await prepare_spare(context, setup)
        if spare:
            await prepare_spare_tree(context, task)

    async def _check_out(self, context: TaskContext, task: Task) -> SetupState | None:
        """Prepare a task's tree and environment, and return the state of its setup if it has one."""
        if self.workspaces.is_wanted(task):
            return await self.workspaces.take(task)
        if task.spec.tree is None:
            await prepare_environment(context, task)
            return None
        await take_spare_tree(context, task)
        await check_out(context.isolated_git, context.folder_of(task.key), task.spec.tree)
        return await restore_setup(context, task)

    async def _launch(self, task: Task, job: JobSpec) -> ExecutorHandle | None:
        """Start a task's executor; for a cluster, only write the ticket from which one of its jobs will."""
        if not task.spec.cluster:
            return await launch(self._context.folder_of(task.key), job, task.inode, self.fork_server)
        from node.tasks.cluster.follower import issue

        await issue(self._context, task, job)
        return None

    async def _follow_executor(self, key: Key, executor: ExecutorHandle) -> None:
        """Follow an executor until it has ended or is overdue, then record how the task ended."""
        self._executors[key] = executor
        self._cancels[key] = trio.Event()
        overdue = ""
        task = self._context.store.require(key)
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._listen, key, executor, nursery)
                self._watch(task, nursery)
                if task.spec.agent is not None:
                    nursery.start_soon(
                        run_supervised, f"serving the tools of task {task.text_id}", self._serve_task_socket, task
                    )
                overdue = await self._wait_until_overdue(key, executor)
                nursery.cancel_scope.cancel()
        finally:
            del self._executors[key], self._cancels[key]
            await executor.aclose()
        task = self._context.store.require(key)
        if overdue and self._is_alive(task, executor.pid):
            await self._kill(task, overdue, executor.pid)
        else:
            await self._settle_by_exit(task, executor.pid)
        await executor.reap()

    def _watch(self, task: Task, nursery: trio.Nursery) -> None:
        """Start all that watches a running task: its prompts, its budgets and its use."""
        nursery.start_soon(self._prompts.listen, task)
        nursery.start_soon(enforce_budget, self._context, task, partial(self._advance, task.key, Overspent()))
        if task.spec.step is not None:
            nursery.start_soon(run_supervised, f"watching task {task.text_id}", self._watch_step, task)
        if self.meter is not None:
            nursery.start_soon(self.meter.follow, task)

    async def _follow_in_cluster(self, task: Task) -> None:
        """Follow a task whose ticket is written until it has ended in its cluster, then record how."""
        from node.tasks.cluster.follower import Follower, wait_for_folder
        from node.tasks.cluster.gateway import Gateway

        context, key, cluster = self._context, task.key, self._context.clusters.named.get(task.spec.cluster)
        if cluster is None:
            await self._advance(
                key, ExecutorLost(0, "its gateway no longer knows that cluster; the job may still run there")
            )
            return
        if cluster.name not in self._gateways or self._gateways[cluster.name].cluster != cluster:
            self._gateways[cluster.name] = Gateway(context, cluster)

        def tell(why: str) -> None:
            if self.in_clusters[key] != why:
                self.in_clusters[key] = truncate(why, 400)
                context.signals.wake(key)

        async def watch_once_started() -> None:
            await follower.started.wait()
            await self._advance(key, Started())
            self._watch(context.store.get(key) or task, nursery)

        self.in_clusters[key] = ""
        try:
            await wait_for_folder(context, task, cluster, tell)
            with context.opened(task) as at:
                if at < 0:
                    await self._advance(
                        key,
                        ExecutorLost(
                            0, f"its folder in {cluster.folder} is gone or cannot be reached; the job may still run"
                        ),
                    )
                    return
                follower = Follower(context, self._gateways[cluster.name], task, at, tell)
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(watch_once_started)
                    ending = await follower.run()
                    nursery.cancel_scope.cancel()
        finally:
            del self.in_clusters[key]
        task, now_ms = context.store.get(key) or task, context.now_ms()
        if ending.kind in ("exited", "interrupted"):
            lost_by = (ending.reason or "interrupted") if ending.kind == "interrupted" else ""
            await self._settle_by_exit(task, remark=ending.detail, lost_by=lost_by)
        elif ending.kind == "cancelled":
            await self._settle(
                key,
                Exited(
                    "unstarted",
                    CANCELLED_CODE,
                    now_ms,
                    now_ms,
                    0,
                    "",
                    final_state=("cancelled", "cancelled", "cancelled before it was started"),
                ),
            )
        elif ending.kind == "lost":
            lost = ExecutorLost(self._log_end(task), truncate(ending.detail, 400), ending.reason or "interrupted")
            await self._settle(key, lost)
        else:
            await self._settle(key, CannotStart(ending.reason or "cluster", truncate(ending.detail, 400)))

    async def run_task_sockets(self, task_socket: TaskSocket) -> None:
        """Serve the tools of agents, also of those that ran before the node's start, until cancelled; then no call of
        theirs is left.
        """
        self._task_socket = task_socket
        self._has_task_socket.set()
        try:
            await trio.sleep_forever()
        finally:
            self._task_socket = None
            for scope in self._open_task_sockets:
                scope.cancel()
            with trio.CancelScope(shield=True):
                for closed in list(self._open_task_sockets.values()):
                    await closed.wait()

    async def _serve_task_socket(self, task: Task) -> None:
        await self._has_task_socket.wait()
        if self._task_socket is not None:
            with trio.CancelScope() as scope:
                self._open_task_sockets[scope] = trio.Event()
                try:
                    await self._task_socket(task)
                finally:
                    self._open_task_sockets.pop(scope).set()

    async def _watch_step(self, task: Task) -> None:
        """Serve the socket of a step's agent, and end the agent at its budget or when it has stalled."""
        context = self._context.for_task(task.spec)
        second = SecondSandbox(context, task) if can_run_code(context, task) else None
        async with trio.open_nursery() as nursery:
            if task.spec.agent is not None and not task.spec.cluster:
                # The check is looked up late: a task that outlived the node is resumed before jobs have set it.
                nursery.start_soon(
                    run_step_socket,
                    context,
                    task,
                    lambda step, files: self.check_reports(step, files),
                    second.run if second else None,
                )
            await watch_step(
                self._context,
                task,
                lambda: self._prompts.is_waiting(task.key) or (second is not None and second.is_busy),
                lambda why: self._advance(task.key, Overspent(why)),
            )

    async def _listen(self, key: Key, executor: ExecutorHandle, nursery: trio.Nursery) -> None:
        """Forward notifications from an executor, and end the nursery when the executor has ended."""
        # The output of a command with input may be an echo or a reply, for which its caller waits.
        is_interactive = self._context.store.require(key).spec.kind in INPUT_KINDS
        quick = RateLimit(QUICK_NOTIFICATIONS, window_s=1.0, keys_max=1)
        while (notification := await executor.wait_notification()) is not None:
            if b"s" in notification and not await self._ends_quickly(executor):
                # In the background: on a full disk this waits for space, which may only become free when the task ends.
                nursery.start_soon(self._advance, key, Started(read_ignored(self._context.folder_of(key))))
            if b"s" in notification:
                self._context.signals.wake(key)
            else:
                self._context.signals.wake_output(key)
            # A task can write into this pipe too, so limit how often it is read.
            if is_interactive or quick.take(key, trio.current_time()):
                await trio.sleep(NOTIFICATION_PAUSE_S)
            else:
                await trio.sleep(STEADY_PAUSE_S)
        if self._prompts.is_waiting(key):
            self._asking.add(key)
        nursery.cancel_scope.cancel()

    async def _wait_until_overdue(self, key: Key, executor: ExecutorHandle) -> str:
        """Wait until an executor should long have ended its task. Before returning, continue it if it was stopped, and
        repeat a cancel.

        The executor keeps the time limit itself. But a task can stop it with a signal, like any process of this user.

        Returns:
            ``timed_out`` or ``cancelled``.
        """
        task = self._context.store.require(key)
        times = self._context.times
        ending_s = times.term_s + times.grace_s + times.slack_s
        outcome = "timed_out"
        if task.cancel_asked:
            self._cancels[key].set()
        gathering_s = COLLECT_S_MAX if has_result(task.spec) else 0
        with trio.move_on_after(self._context.limit_s(task) + ending_s + gathering_s):
            await self._cancels[key].wait()
            outcome = "cancelled"
        if outcome == "cancelled":
            await trio.sleep(ending_s)
        await trio.to_thread.run_sync(continue_stopped, task.text_id)
        if outcome == "cancelled":
            executor.cancel()
        await trio.sleep(ending_s)
        return outcome

    def _is_alive(self, task: Task, pid: int) -> bool:
        """Check whether a task's executor exists, by its lock or as a child of this process."""
        if pid and stat_fields(pid)[:1] not in ([], [b"Z"]):
            return True
        return has_executor(self._context.folder_of(task.key), task.inode)

    async def _kill(self, task: Task, outcome: str, pid: int) -> None:
        """Kill a task together with its executor, which no longer responds."""
        context = self._context
        await trio.to_thread.run_sync(kill_processes, context.folder_of(task.key), task.text_id, task.inode, pid)
        _log.warning("task %s: its executor did not respond and was killed", task.text_id)
        now_ms = context.now_ms()
        code = TIMED_OUT_CODE if outcome == "timed_out" else CANCELLED_CODE
        note = "the process that ran it did not respond and was killed. "
        await self._settle(
            task.key, Exited(outcome, code, task.started_ms or now_ms, now_ms, self._log_end(task), note)
        )

    def _log_end(self, task: Task) -> int:
        with self._context.opened(task) as at:
            return log_end(at)

    async def _ends_quickly(self, executor: ExecutorHandle) -> bool:
        """Check whether a command ends right after its start, so that "running" need not be recorded."""
        with trio.move_on_after(QUICK_END_S):
            while await executor.wait_notification() is not None:
                continue
            return True
        return False

    async def _settle_by_exit(self, task: Task, pid: int = 0, *, remark: str = "", lost_by: str = "") -> None:
        folder = self._context.folder_of(task.key)
        workspace = load_state(folder) if task.spec.workspace else None
        ignored = read_ignored(folder) if workspace else None
        exit_ = read_exit(folder, task.inode)
        if exit_ is not None:
            is_listed = ignored is not None or workspace is None
            if is_listed and not exit_.in_setup and (packages := await self.packages.record(task)):
                ignored = dataclasses.replace(ignored or IgnoredFiles(), packages=packages)
            if is_listed and exit_.outcome not in NOT_RUN and home_paths(self._context, task):
                zone, versions = await trio.to_thread.run_sync(
                    zone_and_versions, self._context.for_task(task.spec), task
                )
                ignored = dataclasses.replace(ignored or IgnoredFiles(), zone=zone, versions=versions)
            collected_bytes = exit_.collected and result_bytes(self._context, task)
            is_collectable = has_result(task.spec) and exit_.outcome not in NOT_RUN and not exit_.in_setup
            notes = await self._environment_notes(task, exit_, workspace.note if workspace else "")
            cause = await failure_hint(self._context.for_task(task.spec), task, exit_)
            move_back(self._context, task.key)
            note = await self._keep_work(task, collected=bool(collected_bytes)) if is_collectable else ""
            keeps_tree = self.workspaces.keeps_tree(task, exit_)
            if of_extra_files := await withdraw_extra_files(self._context, task, keeps_tree=keeps_tree):
                warning, _, remarks = notes.partition(NOTE)
                notes = warning + NOTE + of_extra_files + remarks
            left = await self.workspaces.finish(task, exit_, self._secrets.get(task.key, []))
            with_secrets = self.workspaces.files_with_secrets(task.key)
            note += in_workspace_note(task, with_secrets, left, self._context.directory.me.unique_name)
            if ignored is not None:
                ignored = dataclasses.replace(ignored, builds=self.workspaces.builds_of(task.key))
            note += notes
            if exit_.outcome == "timed_out" and task.key in self._asking:
                cause = f"the agent was waiting for a person's answer. {cause}"
            self._asking.discard(task.key)
            exited = dataclasses.replace(
                exited_event(exit_, note),
                cause=cause if lost_by else remark + cause,
                result_bytes=collected_bytes,
                is_warm=bool(workspace and workspace.is_warm),
                left=left,
                ignored=ignored,
            )
            exited = await with_agent_report(self._context, task, exited)
            if lost_by:
                exited = dataclasses.replace(exited, code=TERMINATED_CODE, final_state=("lost", lost_by, remark))
            if task.spec.step is not None:
                await save_report(self._context, task)
            await self._settle(task.key, await self.meter.finish(task, exited) if self.meter else exited)
            return
        if not task.spec.cluster:  # The process ids in its folder are another machine's.
            killed = await trio.to_thread.run_sync(kill_processes, folder, task.text_id, task.inode, pid)
            _log.warning("task %s: its executor is gone; %d processes that it left were killed", task.text_id, killed)
        move_back(self._context, task.key)
        lost = ExecutorLost(self._log_end(task))
        if (
            task.spec.tree is not None
            and has_started(self._context.folder_of(task.key), task.inode)
            and (note := keep_uncollected(self._context, task, collected=False))
        ):
            lost = dataclasses.replace(lost, detail=f"{lost.detail}; {note.rstrip('. ')}")
        await self._settle(task.key, lost)

    async def _keep_work(self, task: Task, *, collected: bool) -> str:
        """Copy the artifacts, and keep the tree if something will not come back; returns a note."""
        has_artifacts = False
        if collected and task.spec.artifacts:
            has_artifacts = await trio.to_thread.run_sync(copy_artifacts, self._context, task)
        return keep_uncollected(self._context, task, collected=collected, has_artifacts=has_artifacts)

    async def _environment_notes(self, task: Task, exit_: ExitStatus, of_workspace: str) -> str:
        """Tell what the sandbox and the toolchains did to a task; a machine's first task also hears that a sandbox is
        blocked.
        """
        context = self._context.for_task(task.spec)
        project = load_environment(context.folder_of(task.key))
        notes = "".join((*project.skipped, *(project.versions if exit_.outcome != "unstarted" else ()), of_workspace))
        if task.key.requester not in self._warned and task.spec.step is None and (warning := isolation_note(context)):
            self._warned.add(task.key.requester)
            return warning
        if context.is_persons(task):
            notes = await self._name_earlier_logins() + notes + context.space.take_news()
        notes = offline_note(context, task) + notes
        return notes and NOTE + notes

    async def _name_earlier_logins(self) -> str:
        if not self._has_earlier_logins:
            return ""
        context = self._context
        note = await trio.to_thread.run_sync(name_earlier_logins, str(context.undo_dir))
        self._has_earlier_logins = bool(note)
        if note:  # Nobody may read the end of this run.
            context.tell_set_aside(note.rstrip(". "))
        return note

    async def _settle(self, key: Key, event: WorkerEvent) -> None:
        """Record how a task ended, and free its disk space at the same time: on a full disk the record may have to wait
        for that space.
        """
        if (task := self._context.store.get(key)) is not None:
            await self._context.notes.collect(task, self._context.folder_of(key))
        move_back(self._context, key)
        if task is not None:
            if isinstance(event, ExecutorLost) and task.spec.step is not None and task.spec.agent is not None:
                event = dataclasses.replace(event, agent=await report_so_far(self._context, task))
            event = await keep_left_files(self._context, task, event, self._secrets.get(key))
            if isinstance(event, Exited) and event.left and (forecast := self._context.space.forecast):
                event = dataclasses.replace(event, left=await forecast(task, event.left))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.clean_up, key)
            await self._advance(key, event)

    async def _resume(self, key: Key) -> None:
        """Find the executor of a task that an earlier run of the node started, or record how the task ended."""
        task = self._context.store.require(key)
        if task.spec.cluster:
            await self._follow_in_cluster(task)
            return
        self.workspaces.resume(key)
        folder = self._context.folder_of(task.key)
        if (
            task.spec.setup
            and self._context.sandbox != "none"
            and await trio.to_thread.run_sync(lacks_modules, folder, task.text_id, task.inode)
        ):
            await trio.to_thread.run_sync(kill_processes, folder, task.text_id, task.inode)
            detail = (
                "HiveMesh was updated on that machine while the setup script ran, and the task's command did not "
                f"start; run it again: hivemesh task retry {task.text_id[:12]}"
            )
            await self._settle(key, ExecutorLost(self._log_end(task), detail))
            return
        executor = reattach(folder, task.inode)
        if executor is None:
            await self._settle_by_exit(task)
            return
        if has_started(folder, task.inode):
            await self._advance(task.key, Started(read_ignored(folder)))
        if task.cancel_asked:
            executor.cancel()
        await self._follow_executor(task.key, executor)

    async def clean_up(self, key: Key) -> None:
        """Delete the folders that a task worked in; its log and exit status stay, and so does a folder that replaced
        the task's own.
        """
        task = self._context.store.get(key)
        folder, inode = self._context.folder_of(key), task.inode if task else 0
        with trio.move_on_after(CLEANUP_WAIT_S):
            # The executor's last notification may arrive shortly before its lock is released.
            while has_executor(folder, inode):  # noqa: ASYNC110 - a file lock wakes nobody
                await trio.sleep(LOCK_POLL_S)
            await end_second_sandbox(folder)
            # A task that never started is cleaned up twice, and the second time must not delete from its workspace.
            async with self._cleaning.hold(key):
                if task is not None:
                    await withdraw_extra_files(self._context, task)
                if task is not None and task.spec.workspace is not None:
                    await self.workspaces.put_back(task)
                if (setup := self._setups.pop(key, None)) is not None:
                    save_setup(folder, setup, sandboxed=self._context.sandbox != "none")
                if is_kept(folder):
                    with suppress(OSError):  # Then it goes on reading the mirror.
                        await trio.to_thread.run_sync(detach_repository, folder, self._context.mirrors.folder)
                await remove_parts(
                    folder, [name for name in WORK_FOLDERS if name not in WORK or not is_kept(folder)], inode
                )
            drop_unused_links()

    async def discard(self, key: Key) -> None:
        """Delete the whole folder of a task that is not recorded, after setting aside the work of an earlier run whose
        record was lost.
        """
        folder = self._context.folder_of(key)
        if not has_executor(folder) and (not has_work(folder) or await clear_work(self._context, folder)):
            await remove_folder(folder)


def exited_event(exit_: ExitStatus, note: str = "") -> Exited:
    """Convert an executor's record of the end to the event."""
    notes = [note]
    if exit_.leftovers:
        mark = "" if NOTE in note else NOTE  # A build tool's daemon is left by each run, and a remark comes once.
        notes.append(f"{mark}{exit_.leftovers} processes it left running were ended. ")
    if exit_.unkillable:
        notes.append(f"{exit_.unkillable} processes could not be ended. ")
    if exit_.lost_bytes:
        notes.append(f"{exit_.lost_bytes} bytes of output were lost: the disk was full. ")
    return Exited(
        exit_.outcome, exit_.code, exit_.started_ms, exit_.ended_ms, exit_.output_bytes, "".join(notes), exit_.signalled
    )
