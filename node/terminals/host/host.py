"""The life of this machine's terminals: opens, follows, restarts, ends and removes them.

A terminal is a task, recorded as ``starting`` before its executor exists, so it never starts twice. Its executor
outlives the node, which finds it again by its lock; without one the terminal is ``lost``, as after a reboot, and can be
restarted.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TypeVar

import trio

from mesh.base.errors import MeshError, OurFault, Refused, Usage, explained
from mesh.base.names import NodeId, TaskId
from mesh.base.printable import one_line, truncate
from node.base.git.unpack import check_out
from node.base.journal.journal import Journal
from node.base.messages.tasks import KIND_TERMINAL, STATES, Hop, TaskSpec, TtySpec, login_in
from node.base.messages.terminals import NAME_BYTES_MAX, PATH_BYTES_MAX, TerminalSpec
from node.base.supervisor import Supervisor, contained
from node.base.system.open_at import inode_of
from node.base.system.processes import start_time
from node.base.system.remove import remove_folder, remove_parts
from node.sessions.transcripts.given_prompts import mark_given
from node.sessions.transcripts.workspace import read_place
from node.tasks.agent.denials import HANDED_OVER
from node.tasks.agent.denied_files import record_denied_files
from node.tasks.agent.setup import renew_login_of
from node.tasks.executor.main import MARK
from node.tasks.launcher.executor_handle import (
    ExecutorHandle,
    has_executor,
    has_started,
    launch_in_pane,
    prepare_folder,
    read_executor_process,
    read_exit,
    reattach,
)
from node.tasks.launcher.kill import continue_stopped, kill_processes
from node.tasks.state.events import CancelAsked, CannotStart, ExecutorLost, Started, WorkerEvent
from node.tasks.state.task import WORKED, Key, Task, TerminalState, with_state
from node.tasks.state.terminal_spec import TERMINALS_MAX, agent_of, check_name, check_terminal
from node.tasks.worker.job import start_folder
from node.tasks.worker.queue import TaskQueue
from node.tasks.worker.runner import LOCK_POLL_S, exited_event
from node.tasks.worker.setup_cache.copies import SetupState, save_setup
from node.tasks.worker.setup_cache.restore import restore_setup
from node.tasks.worker.uncollected import set_work_aside
from node.terminals.checkouts.worktrees import Removal, Worktrees
from node.terminals.host.changes import COLLECT_FOLDER, check_fetched, may_have_changes
from node.terminals.host.job import TerminalJobs
from node.terminals.host.sandboxed_agent import HOOKS_FOLDER
from node.terminals.host.server import TmuxServer
from node.terminals.host.start_folder import Places
from node.terminals.panes import outside_terminal
from node.terminals.rights import TYPE
from node.terminals.service import Terminals
from node.terminals.terminal import Terminal, free_name

FIRST_SIZE = TtySpec(80, 24)
END_S = 15.0
"""Time that an executor has to end its processes; then it is killed with them."""
_OF_ONE_ATTEMPT = ("exit", "exit.new", "birth", "trouble")
_LOST = "its machine, its tmux server or the process that ran it was stopped"
_Result = TypeVar("_Result")


@dataclass(slots=True)
class TerminalHost:
    """Runs this machine's terminals.

    Attributes:
        scrollback: Returns the setting ``terminals.scrollback``.
        is_running: Tells whether any process here has a session, by agent and id, after a fresh look.
        moved_to: Returns the name of the machine that a session was moved to, or None; set by the part that moves them.
        resume_options: Returns further arguments for an agent that resumes a session; set by the same part.
        before_kill: Gets the session of a terminal whose processes are about to be ended.
        after_end: Gets agent and session of a terminal that has ended, unless it has a sandbox.
    """

    terminals: Terminals
    queue: TaskQueue
    server: TmuxServer
    jobs: TerminalJobs
    places: Places
    worktrees: Worktrees
    journal: Journal
    scrollback: Callable[[], int]
    is_running: Callable[[str, str], Awaitable[bool]]
    nursery: Supervisor
    moved_to: Callable[[str, str], str | None] = lambda agent, session: None
    resume_options: Callable[[str, str], tuple[str, ...]] = lambda agent, session: ()
    before_kill: Callable[[str], None] = lambda session: None
    after_end: Callable[[str, str], None] = lambda agent, session: None
    _naming: trio.Lock = field(default_factory=trio.Lock)
    _busy: set[Key] = field(default_factory=set)

    def start(self, *, resume_lost: bool) -> None:
        """Find the terminals of earlier runs of the node, and from now on open those that the queue accepts."""
        self.queue.check_terminal = self._check_offer
        for terminal in self.terminals.local():
            may_resume = not terminal.by_agent and not self.terminals.context.is_expelled(terminal.opener)
            self.nursery.start_soon(self._find_again, terminal.id, resume_lost and may_resume)
        self.nursery.keep_running("terminals", self._open_accepted)

    async def _find_again(self, id_: str, resume_lost: bool) -> None:
        task = self.terminals.task(id_)
        folder = self.terminals.folder(id_)
        with contained(f"terminal {task.text_id}"):
            if not task.final and (executor := reattach(folder, task.inode)) is not None:
                if has_started(folder, task.inode):
                    await self._advance(task, Started())
                await self._follow(task, executor, None)
                return
            if not task.final:
                await self._settle(task)
            if resume_lost and self.terminals.task(id_).state == "lost" and not task.cancel_asked:
                await self.restart(id_)

    async def _open_accepted(self) -> None:
        while True:
            for task in self.terminals.context.store.live(WORKED):
                if task.spec.terminal is not None and task.state == "accepted" and task.key not in self._busy:
                    self._busy.add(task.key)
                    self.nursery.start_soon(self._open_offered, task)
            await self.queue.terminal_accepted.wait()

    async def _check_offer(self, task: Task) -> tuple[str, str] | None:
        spec = task.spec.terminal
        assert spec is not None
        try:
            outside = outside_terminal(task.worker, spec.agent, spec.resume, "")
            if spec.resume and (refused := self.terminals.refusal(TYPE, outside, task.key.requester)):
                raise refused
            await self._check(spec, sandboxed=spec.own_tree and self.terminals.context.sandbox != "none")
        except (Refused, Usage) as fault:
            return _reason(fault), explained(fault)
        return None

    def check_can_open(self, spec: TerminalSpec, *, sandboxed: bool = False) -> None:
        """Refuse a terminal for which tmux, the agent, room or a free name is missing."""
        self.server.check(self.terminals.context.directory.me.name)
        self.jobs.check_agent(spec, sandboxed=sandboxed)
        self._check_room(spec.name)

    async def _check(self, spec: TerminalSpec, *, sandboxed: bool) -> None:
        self.check_can_open(spec, sandboxed=sandboxed)
        if spec.resume and not spec.fork:
            await self._check_free(spec.agent, spec.resume)

    def _check_room(self, name: str) -> None:
        if len(self.terminals.local()) >= TERMINALS_MAX:
            message = f"{self.terminals.context.directory.me.name} has {TERMINALS_MAX} terminals, which is the limit"
            raise Refused(
                message,
                reason="limit",
                hint="remove ended ones: hivemesh fleet --all, then hivemesh terminal remove ID",
            )
        self._check_name_free(name)

    def _check_name_free(self, name: str, own_id: str = "") -> None:
        if any(one.name.casefold() == name.casefold() and one.id != own_id for one in self.terminals.local()):
            raise Usage(
                f"{self.terminals.context.directory.me.name} has a terminal named {name} already",
                hint="choose another name",
            )

    async def _check_free(self, agent: str, session: str) -> None:
        """Refuse a second writer of a conversation; both would succeed on its file."""
        if machine := self.moved_to(agent, session):
            raise Refused(f"that session was moved to {machine}", reason="moved", hint=f"hivemesh open {session[:8]}")
        if await self.is_running(agent, session) or self.terminals.running(session):
            raise _in_use(session)

    async def open_here(
        self, spec: TerminalSpec, opener: NodeId | None = None, size: TtySpec | None = None
    ) -> Terminal:
        """Open a terminal without a sandbox, for a user of this machine or a machine whose rights were checked.

        Raises:
            Usage, Refused, OurFault: It was not opened.

        If cancelled: it is opened all the same.
        """
        context = self.terminals.context
        check_terminal(spec)
        await self._check(spec, sandboxed=False)
        key = Key(WORKED, opener or context.me, TaskId(context.entropy(16)), 1)
        return await self._alone(key, partial(self._open_own, key, spec, size))

    async def _open_own(self, key: Key, spec: TerminalSpec, size: TtySpec | None) -> Terminal:
        context = self.terminals.context
        folder = context.folder_of(key)
        prepare_folder(folder)
        wanted = TaskSpec(
            KIND_TERMINAL, (spec.agent.encode(),), "", None, None, context.settings.timeout_s, tty=size, terminal=spec
        )
        task = Task(key, context.me, wanted, "accepted", context.now_ms(), inode=inode_of(folder))
        try:
            await self._open(task)
        except MeshError:
            if context.store.get(key) is None:
                await remove_folder(folder)
            raise
        terminal = self.terminals.get(task.text_id)
        assert terminal is not None
        return terminal

    async def _open_offered(self, task: Task) -> None:
        with contained(f"terminal {task.text_id}") as failure:
            try:
                if not (task := await self._wait_for_brakes(task)).final:
                    await self._open(task)
            except MeshError as fault:
                await self.queue.advance(task.key, CannotStart(_reason(fault), explained(fault)))
        if failure.error is not None and failure.is_unforeseen:
            await self.queue.advance(
                task.key, CannotStart(OurFault.kind, f"{failure.error.message}; on its machine, {failure.error.hint}")
            )
        self._busy.discard(task.key)

    async def _wait_for_brakes(self, task: Task) -> Task:
        """Wait until no brake keeps an accepted terminal from starting, or it has ended."""
        context = self.terminals.context
        # The queue notes each change of a task's reason, and wakes those who wait for the task.
        return await self._wait(
            task, lambda now: now.final or (self.queue.wait_of(now.key) or context.wait_of(now)) is None
        )

    async def _open(self, task: Task) -> None:
        """Make the folder of an accepted terminal ready, record it, and start it; one that does not start leaves
        nothing but a branch.
        """
        try:
            state, setup = await self._prepare(task)
        except OSError as error:
            raise OurFault(f"the terminal's folder cannot be made ready: {error.strerror}") from error
        try:
            task = await self._list(task, state)
            if task.final:
                await self._discard(task, state)
                return
            await self._launch_or_fail(task, setup)
        except MeshError:
            await self._discard(task, state)
            raise
        self._record("terminal.opened", task)

    async def _list(self, task: Task, state: TerminalState) -> Task:
        """Name a terminal and record it as starting, unless it was cancelled meanwhile."""
        context, spec = self.terminals.context, task.spec.terminal
        assert spec is not None
        async with self._naming, context.locks.hold(task.key):
            task = context.store.get(task.key) or task
            if task.final:
                return task
            self._check_room(spec.name)
            if state.session and self.terminals.running(state.session):
                raise _in_use(state.session)
            name = spec.name or free_name(state.branch or spec.agent, [one.name for one in self.terminals.local()])
            task = replace(
                with_state(task, "starting", context.now_ms()),
                terminal=replace(state, name=name),
                caps=replace(task.caps, sandbox=state.sandboxed),
            )
            if (wait := await context.put_starting(task)) is not None:
                raise Refused(wait.detail, reason=wait.reason)
        return task

    async def _discard(self, task: Task, state: TerminalState) -> None:
        """Remove what was made for a terminal that never ran; its work tree would block the next try."""
        if state.worktree:
            with suppress(MeshError, OSError):
                await self.worktrees.remove(Path(os.fsdecode(state.worktree)), force=False)
        await (self.queue.runner.clean_up(task.key) if task.terminal is None else self._forget(task))

    async def _prepare(self, task: Task) -> tuple[TerminalState, SetupState | None]:
        context, spec = self.terminals.context, task.spec.terminal
        assert spec is not None
        if task.spec.tree is not None:
            folder = context.folder_of(task.key)
            await check_out(context.isolated_git, folder, task.spec.tree)
            sandboxed = task.caps.sandbox or context.sandbox != "none"
            setup = await restore_setup(context, task)  # It also creates the empty folders, where a shell may start.
            await record_denied_files(context, task)
            cwd = os.fsencode(start_folder(folder / "tree", task.spec.folder))
            return TerminalState(project=task.spec.project, cwd=cwd, sandboxed=sandboxed), setup
        place, state = await self.places.find(task.spec), TerminalState(session="" if spec.fork else spec.resume)
        if spec.worktree:
            tree = await self.worktrees.add(place, spec.worktree, spec.start, setup=not spec.no_setup)
            place, notes = tree.path, truncate("\n".join(one_line(note, 400) for note in tree.notes), 1_024)
            state = replace(state, worktree=os.fsencode(place), branch=tree.branch, notes=notes)
        if len(os.fsencode(place)) > PATH_BYTES_MAX:
            raise Usage("the path of that folder is too long")
        project = truncate((await trio.to_thread.run_sync(read_place, str(place))).project or "", NAME_BYTES_MAX)
        return replace(state, project=project, cwd=os.fsencode(place)), None

    async def _launch_or_fail(self, task: Task, setup: SetupState | None) -> None:
        """Launch a listed terminal; an unforeseen error ends it as any other does, or it would stay ``starting`` and
        keep its name.
        """
        with contained(f"terminal {task.text_id}", but=(MeshError,)) as failure:
            await self._launch(task, setup)
        if failure.error is not None:
            await self._advance(task, CannotStart(OurFault.kind, explained(failure.error)))
            raise failure.error

    async def _launch(self, task: Task, setup: SetupState | None) -> None:
        """Start the executor of a terminal that is recorded as starting; returns once its program or setup script runs.

        Raises:
            MeshError: It did not start, which is recorded.
        """
        assert task.terminal is not None
        id_, state = task.text_id, task.terminal
        try:
            prefix = self.worktrees.prefix(Path(os.fsdecode(state.worktree))) if state.worktree else ()
            if state.sandboxed and (agent := agent_of(task.spec)):
                await renew_login_of(self.terminals.context, agent, login_in(task.spec))
            memory = await self.terminals.context.notes.give(task)
            if prompt := self.jobs.prompt_of(task):
                await trio.to_thread.run_sync(mark_given, self.jobs.home.gate_dir, prompt)
            job = self.jobs.build(task, setup, prefix, self.resume_options, memory)
            # With this mark the caller check takes every process below the executor for an agent's, whatever its own
            # environment.
            marks = {MARK: id_} if state.sandboxed else {}
            hand_over = partial(self.server.start, id_, task.spec.tty or FIRST_SIZE, self.scrollback(), marks)
            executor = await launch_in_pane(self.terminals.folder(id_), job, task.inode, hand_over)
        except (MeshError, OSError) as error:
            fault = (
                error
                if isinstance(error, MeshError)
                else OurFault(f"the terminal's folder is not as it was made: {error.strerror}")
            )
            await self._advance(task, CannotStart(_reason(fault), explained(fault)))
            raise fault from None
        if job.before is not None:
            await self._advance(task, Started())
        self.nursery.start_soon(self._follow, task, executor, setup)
        task = await self._wait(task, lambda now: now.state != "starting")
        if task.started_ms is None and not task.cancel_asked:
            raise OurFault(f"the terminal's program did not start: {task.detail}", hint="hivemesh doctor")

    async def _wait(self, task: Task, is_reached: Callable[[Task], bool]) -> Task:
        context = self.terminals.context
        while True:
            changed = context.signals.next(task.key)
            task = context.store.get(task.key) or task
            if is_reached(task):
                return task
            await changed.wait()

    async def _advance(self, task: Task, event: WorkerEvent) -> Task:
        """Record an event without the actions of a run, which would delete the terminal's tree."""
        now = (await self.terminals.context.advance_worked(task.key, event)).task
        terminal = self.terminals.get(task.text_id) if now.final and not task.final else None
        if terminal is not None and terminal.session:
            self.after_end(terminal.agent, terminal.session)
        return now

    async def _follow(self, task: Task, executor: ExecutorHandle, setup: SetupState | None) -> None:
        """Wait for the end of an executor, however long it runs, and record it."""
        assert task.terminal is not None
        folder = self.terminals.folder(task.text_id)
        with contained(f"terminal {task.text_id}"):
            try:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._end_when_asked, task, executor)
                    while (news := await executor.wait_notification()) is not None:
                        if b"s" in news and setup is not None:
                            save_setup(folder, setup, sandboxed=task.terminal.sandboxed)
                        if b"s" in news:
                            await self._advance(task, Started())
                    nursery.cancel_scope.cancel()
            finally:
                await executor.aclose()
            await self._settle(task)

    async def _end_when_asked(self, task: Task, executor: ExecutorHandle) -> None:
        await self._wait(task, lambda now: now.cancel_asked)
        folder = self.terminals.folder(task.text_id)
        await trio.to_thread.run_sync(continue_stopped, task.text_id)
        while True:
            executor.cancel()
            await trio.sleep(END_S)
            pid, started = read_executor_process(folder, task.inode)
            if started and start_time(pid) == started:
                await trio.to_thread.run_sync(kill_processes, folder, task.text_id, task.inode, pid)

    async def _settle(self, task: Task) -> None:
        folder = self.terminals.folder(task.text_id)
        with trio.move_on_after(END_S):
            while has_executor(folder, task.inode):  # noqa: ASYNC110 - a file lock wakes nobody
                await trio.sleep(LOCK_POLL_S)
        exit_ = read_exit(folder, task.inode)
        if exit_ is None:
            await trio.to_thread.run_sync(kill_processes, folder, task.text_id, task.inode)
        await self.terminals.context.notes.collect(task, folder)
        ended = await self._advance(
            task, ExecutorLost(0, _LOST) if exit_ is None or exit_.outcome == "hung_up" else exited_event(exit_)
        )
        self._record("terminal.ended", ended, state=ended.state, exit_code=ended.exit_code)

    def _record(self, event: str, task: Task, **fields: object) -> None:
        if (terminal := self.terminals.get(task.text_id)) is not None:
            shown = {"terminal": terminal.id, "title": terminal.name, "agent": terminal.agent}
            self.journal.record(
                event, project=terminal.project or None, session=terminal.session or None, **shown, **fields
            )

    async def _alone(self, key: Key, work: Callable[[], Awaitable[_Result]]) -> _Result:
        """Open, restart or remove a terminal, one at a time.

        If cancelled: the work goes on until it is done or the node stops. A shield would keep the node from stopping,
        because the work waits for tasks that end with the node.
        """
        if key in self._busy:
            raise Refused(
                "that terminal is being started or removed just now", reason="busy", hint="try again in a moment"
            )
        post, outcome = trio.open_memory_channel[_Result | MeshError](1)

        async def run() -> None:
            with contained("an order for a terminal") as failure:
                try:
                    post.send_nowait(await work())
                except OSError as error:
                    post.send_nowait(OurFault(f"the terminal's files cannot be used: {error.strerror}"))
                except MeshError as fault:
                    post.send_nowait(fault)
                finally:
                    self._busy.discard(key)
            if failure.error is not None:
                post.send_nowait(failure.error)

        self._busy.add(key)
        self.nursery.start_soon(run)
        if isinstance(result := await outcome.receive(), MeshError):
            raise result
        return result

    async def kill(self, id_: str) -> None:
        """End a terminal's processes with SIGHUP, SIGTERM and SIGKILL, and wait until they are gone; it
        stays listed.
        """
        if (terminal := self.terminals.get(id_)) is not None and terminal.has_session:
            self.before_kill(terminal.session)
        task = await self._advance(self.terminals.task(id_), CancelAsked())
        await self._wait(task, lambda now: now.final or not now.cancel_asked)

    async def restart(self, id_: str, *, force: bool = False, prompt: str = "") -> None:
        """Start a terminal's program again in its folder; an agent resumes its session, and gets the prompt.

        Raises:
            Refused: Its agent still runs and ``force`` is not given, or another process has its conversation.
        """
        await self._alone(self.terminals.task(id_).key, partial(self._restart, id_, force, prompt))

    async def _restart(self, id_: str, force: bool, prompt: str) -> None:
        context, terminal = self.terminals.context, self.terminals.get(id_)
        assert terminal is not None
        if terminal.has_session and not force:
            raise Refused(
                f"the agent in {terminal.name} still runs and has its conversation",
                reason="running",
                hint="to end it first, add --yes",
            )
        self.server.check(context.directory.me.name)
        await self.kill(id_)
        task = self.terminals.task(id_)
        if session := self.jobs.session_to_write(task):
            await self._check_free(terminal.agent, session)
        await remove_parts(self.terminals.folder(id_), _OF_ONE_ATTEMPT, task.inode)
        async with self._naming, context.locks.hold(task.key):
            if session and self.terminals.running(session):
                raise _in_use(session)
            task = _next_attempt(self.terminals.task(id_), session, context.now_ms())
            await context.store.put(task)
        context.signals.wake(task.key)
        self.jobs.next_prompts[id_] = prompt
        try:
            await self._launch_or_fail(task, None)
        finally:
            del self.jobs.next_prompts[id_]
        self._record("terminal.restarted", task)

    async def rename(self, id_: str, name: str) -> None:
        """Give a terminal a name that no other one here has."""
        check_name(name)
        async with self._naming:
            self._check_name_free(name, id_)
            await self.terminals.update(id_, lambda state: replace(state, name=name))
        self._record("terminal.renamed", self.terminals.task(id_))

    async def remove(self, id_: str, *, worktree: bool = False, force: bool = False) -> Removal:
        """End a terminal and take it off the list.

        Args:
            id_: Id of the terminal.
            worktree: Remove the work tree that was made for it too.
            force: Do so although there is work that is stored nowhere else, which is set aside.
        """
        task = self.terminals.task(id_)
        return await self._alone(task.key, partial(self._remove, task, worktree, force))

    async def _remove(self, task: Task, worktree: bool, force: bool) -> Removal:
        path, guards_tree = self._worktree_of(task) if worktree else None, task.spec.tree is not None and not force
        if path is not None:
            await self.worktrees.check_removal(path, force=force)
        if guards_tree and not task.final:
            await check_fetched(self.terminals.context, task)
        await self.kill(task.text_id)
        context = self.terminals.context
        ended = self.terminals.task(task.text_id)
        if guards_tree:  # The program may have written until its end.
            is_changed = await check_fetched(context, ended)
        else:
            is_changed = task.spec.tree is None or await may_have_changes(context, ended)
        removal = await self.worktrees.remove(path, force=force) if path is not None else Removal()
        if task.spec.tree is not None or (path is None and task.terminal is not None and task.terminal.sandboxed):
            removal = Removal(
                copy=await set_work_aside(
                    context,
                    context.folder_of(task.key),
                    "hivemesh terminal remove",
                    inode=task.inode,
                    only_ignored=not is_changed,
                )
            )
        self._record("terminal.removed", task)
        await self._forget(task)
        return removal

    def _worktree_of(self, task: Task) -> Path | None:
        assert task.terminal is not None
        if not task.terminal.worktree:
            return None
        path = Path(os.fsdecode(task.terminal.worktree))
        self.check_unused(path, task.text_id)
        return path

    def check_unused(self, path: Path, own_id: str = "") -> None:
        """Refuse to remove a work tree in which another terminal runs."""
        if other := next(
            (
                one
                for one in self.terminals.local()
                if one.alive and one.id != own_id and Path(one.cwd).is_relative_to(path)
            ),
            None,
        ):
            raise Refused(
                f"the terminal {other.name} runs in that work tree",
                reason="in_use",
                hint=f"first: hivemesh terminal remove {other.id[:12]}",
            )

    async def _forget(self, task: Task) -> None:
        await self.server.remove(task.text_id)
        await self.terminals.forget(task.text_id)
        await self.queue.runner.clean_up(task.key)
        parts = [HOOKS_FOLDER, COLLECT_FOLDER, HANDED_OVER]
        await remove_parts(self.terminals.context.folder_of(task.key), parts, task.inode)


def _next_attempt(task: Task, session: str, now_ms: int) -> Task:
    assert task.terminal is not None
    return replace(
        task,
        state="starting",
        hops=(Hop(STATES.index("starting"), now_ms),),
        cancel_asked=False,
        exit_code=None,
        reason="",
        detail="",
        started_ms=None,
        ended_ms=None,
        terminal=replace(task.terminal, attempt=task.terminal.attempt + 1, session=session or task.terminal.session),
    )


def _in_use(session: str) -> Refused:
    return Refused(
        "another process has that conversation, and two would both write to it",
        reason="in_use",
        hint=f"go to it: hivemesh open {session[:8]}",
    )


def _reason(fault: MeshError) -> str:
    return fault.reason if isinstance(fault, Refused) else "usage" if isinstance(fault, Usage) else OurFault.kind
