"""Handlers of ``terminal rename``, ``terminal restart``, ``terminal kill``, ``terminal remove`` and
``down --terminals``, and the commands of tasks for terminals.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import cast

import trio

from mesh.base.errors import NOT_FOUND, MeshError, Refused, Unreachable, Usage
from mesh.base.names import base32
from mesh.base.ports import Records
from mesh.records.kinds import EXPULSION, LEAVING, TERMINAL
from node.base import replies
from node.base.operations.call import Call
from node.base.operations.caller import RUN_IT_YOURSELF
from node.base.operations.questions import Question, answers_of
from node.base.operations.server import HandlerOf
from node.tasks.service import Tasks, may_read_task
from node.tasks.state.ref_store import open_store
from node.tasks.state.set_aside import copy_json
from node.tasks.state.task import REQUESTED, WORKED, Task
from node.tasks.state.terminal_spec import check_name
from node.terminals.checkouts.worktrees import Worktrees
from node.terminals.fetch_changes import fetch_changes
from node.terminals.orders import Orders, order_for
from node.terminals.service import Terminals
from node.terminals.terminal import NoSuchTerminal, Terminal

SETTLED_S = 3.0
"""Longest wait until this machine lists what an order has changed on another, so that the next command sees it."""
LOOK_S = 600.0
"""Interval at which this machine asks about the terminals that it opened and that are no longer listed."""


@dataclass(frozen=True, slots=True)
class OrderHandlers:
    """Handlers of the orders for terminals.

    Those with the argument ``of_tasks`` wrap a command of tasks, and pass on to it what names no terminal.
    """

    terminals: Terminals
    orders: Orders
    tasks: Tasks
    worktrees: Worktrees
    records: Records
    cancel_task: HandlerOf[replies.Task | replies.KilledTerminal]

    def _find(self, call: Call) -> Terminal:
        return self.terminals.find(call.text("terminal", bytes_max=4096), call.agent)

    def _now(self, terminal: Terminal) -> Terminal | None:
        return next((one for one in self.terminals.all() if (one.id, one.node) == (terminal.id, terminal.node)), None)

    async def _settled(self, terminal: Terminal, is_settled: Callable[[Terminal | None], bool]) -> dict[str, object]:
        """Wait until the list here shows what an order did, and return the terminal as JSON values."""
        with trio.move_on_after(SETTLED_S), self.records.changes({TERMINAL}) as changes:
            while not (self.terminals.is_here(terminal) or is_settled(self._now(terminal))):
                await changes.receive()
        return self._json(self._now(terminal) or terminal)

    def _json(self, terminal: Terminal) -> dict[str, object]:
        machine = {"node": base32(terminal.node), "name": self.terminals.machine_name(terminal.node)}
        return {
            "terminal": terminal.id,
            **machine,
            "title": terminal.name,
            "state": terminal.state,
            "attempt": terminal.attempt,
            "session": terminal.session or None,
        }

    async def rename(self, call: Call) -> object:
        """Rename a terminal."""
        terminal, name = self._find(call), call.text("name")
        check_name(name)
        await self.orders.send(terminal.node, order_for(terminal.id, "rename", name))
        async with self.tasks.results.lock:  # On a mere worker, this machine knows the name only from its task.
            if (task := self._opened(terminal.id)) is not None and task.terminal is not None:
                await self.tasks.context.store.put(replace(task, terminal=replace(task.terminal, name=name)))
        return await self._settled(terminal, lambda now: now is not None and now.name == name)

    async def restart(self, call: Call) -> object:
        """Start a terminal's program again; with ``yes`` also an agent that still runs."""
        terminal = self._find(call)
        await self.orders.send(terminal.node, order_for(terminal.id, "restart", force=call.flag("yes")))
        return await self._settled(
            terminal, lambda now: now is not None and now.attempt > terminal.attempt and now.state != "starting"
        )

    async def kill(self, call: Call) -> object:
        """End a terminal, or else cancel a task."""
        try:
            terminal = self._find(call)
        except NoSuchTerminal as unknown:
            text = call.text("terminal", bytes_max=4096)
            call.args = {"task": text}
            if len(text) < 4 or not self.tasks.context.store.find(text):
                raise unknown from None
            return await self.cancel(self.cancel_task, call)
        return await self._kill(terminal)

    async def _kill(self, terminal: Terminal) -> dict[str, object]:
        await self.orders.send(terminal.node, order_for(terminal.id, "kill"))
        return await self._settled(terminal, lambda now: now is None or not now.alive)

    async def remove(self, call: Call) -> object:
        """Remove a terminal, or a work tree whose terminal is gone; changes in a tree that this machine sent are
        fetched first.
        """
        answers = answers_of(call)
        answers.stop_at_no("nothing was removed")
        worktree, force = call.flag("worktree"), call.flag("force")
        text = call.text("terminal", bytes_max=4096)
        try:
            terminal = self._find(call)
        except Usage as error:
            # The start of a path with a colon is taken for an unknown machine.
            names_none = isinstance(error, NoSuchTerminal) or text.startswith("/")
            if not (worktree and names_none) or (path := self.worktrees.find(text)) is None:
                raise
            if call.agent is not None:
                raise Refused(
                    "an agent cannot remove a work tree", reason="agent_caller", hint=RUN_IT_YOURSELF
                ) from None
            self.orders.host.check_unused(path)
            removal = await self.worktrees.remove(path, force=force)
            return {"terminal": None, "title": str(path), "kept": removal.kept, "set_aside": copy_json(removal.copy)}
        kept = await self._keep_changes(terminal, force=force)
        try:
            done = await self.orders.send(terminal.node, order_for(terminal.id, "rm", worktree=worktree, force=force))
        except Refused as refused:
            if refused.reason != "uncommitted":
                raise
            message, prompt = refused.message, "Remove it, and keep that work under a ref?"
            answers.confirm(Question(message, prompt, reason="uncommitted", hint=refused.hint, about=[message]))
            done = await self.orders.send(terminal.node, order_for(terminal.id, "rm", worktree=worktree, force=True))
        if (opened := self._opened(terminal.id)) is not None:
            await self._release(opened)
        copy = {"id": done.copy, "files": list(done.files)} if done.copy else None
        return await self._settled(terminal, lambda now: now is None) | {
            "state": "removed",
            "kept": done.kept or kept,
            "set_aside": copy,
        }

    async def _keep_changes(self, terminal: Terminal, *, force: bool) -> str | None:
        task = self._opened(terminal.id)
        if task is None or task.spec.tree is None:
            return None
        await self.orders.send(terminal.node, order_for(terminal.id, "kill"))
        with suppress(*((MeshError,) if force else ())):
            await fetch_changes(self.terminals, self.tasks.results, task)
        task = self._opened(terminal.id) or task
        if not (task.result and task.result.ref) or self.tasks.results.applied_in(task) is not None:
            return None
        with suppress(MeshError):
            store = await open_store(self.tasks.context, Path(os.fsdecode(task.origin)))
            if await store.read(task.result.ref):
                return store.address(task.result.ref)
        return None

    def _opened(self, id_: str) -> Task | None:
        """Return the task by which this machine opened a terminal on another one."""
        return next((task for task in self.tasks.context.store.terminals(REQUESTED) if task.text_id == id_), None)

    async def _release(self, task: Task) -> None:
        """Let the task of a removed terminal expire like that of a run that has just ended."""
        async with self.tasks.results.lock:
            context = self.tasks.context
            await context.store.put(
                replace(context.store.get(task.key) or task, terminal=None, ended_ms=context.now_ms())
            )

    async def run(self) -> None:
        """Release the tasks of terminals that were removed from elsewhere, once their machine confirms it or has left;
        until cancelled.
        """
        departures = self.tasks.context.records.changes((EXPULSION, LEAVING))
        while True:
            with trio.move_on_after(LOOK_S):
                await departures.receive()
            for task in self.tasks.context.store.terminals(REQUESTED):
                with suppress(MeshError):
                    if await self._is_removed(task):
                        await self._release(task)

    async def _is_removed(self, task: Task) -> bool:
        node = self.terminals.present_key(task.worker)
        member = self.tasks.context.directory.member(node)
        if member is None or not member.is_in:
            return True
        try:
            if all(one.id != task.text_id for one in self.terminals.remote()):
                await self.orders.send(node, order_for(task.text_id, "check"))
        except NoSuchTerminal:
            return True
        return False

    async def close_all(self, call: Call) -> object:
        """End all terminals of this machine, unless ``plan`` is given; returns those that ran."""
        running = [one for one in self.terminals.local() if one.alive]
        async with trio.open_nursery() as nursery:
            for terminal in () if call.flag("plan") else running:
                nursery.start_soon(self._end_quietly, terminal)
        return [self._json(self._now(one) or one) for one in running]

    async def _end_quietly(self, terminal: Terminal) -> None:
        with suppress(NoSuchTerminal):
            await self.orders.host.kill(terminal.id)

    def _named(self, call: Call) -> Terminal | None:
        """Return the terminal that the ID of a command for tasks names; a run's id goes first."""
        texts = [call.text("task", bytes_max=128)]
        with suppress(Usage):
            if (task := self.tasks.task(texts[0])).spec.terminal is None:
                return None
            texts.append(task.text_id)  # The id of a task may be cut shorter than that of a terminal, and have dashes.
        for text in texts:
            with suppress(NoSuchTerminal):
                terminal = self.terminals.find(text)
                call.args = {**call.args, "task": terminal.id}
                return terminal
        return None

    async def cancel(
        self, of_tasks: HandlerOf[replies.Task | replies.KilledTerminal], call: Call
    ) -> replies.Task | replies.KilledTerminal:
        """Cancel a task, or end a terminal."""
        if (terminal := self._named(call)) is None:
            return await of_tasks(call)
        killed = await self._kill(self.terminals.find(terminal.id, call.agent))
        return cast("replies.KilledTerminal", {"task": terminal.id, "kind": "terminal", **killed})

    async def with_changes(self, of_tasks: HandlerOf[replies.Fields], call: Call) -> replies.Fields:
        """Handle ``diff`` or ``apply``; the present changes of a terminal are fetched first."""
        terminal = self._named(call)
        task = None if terminal is None else self._opened(terminal.id)
        if terminal is not None and (task is None or task.spec.tree is None):
            if terminal.own_tree:
                raise Usage(
                    f"the tree of {terminal.name} came from {self.terminals.machine_name(terminal.opener)}",
                    hint="run the command there; if that machine is gone, copy the tree, on the terminal's machine: "
                    f"hivemesh apply {terminal.id[:12]} --into {terminal.id[:12]}",
                )
            raise Usage(
                f"{terminal.name} works directly in a folder of {self.terminals.machine_name(terminal.node)}",
                hint="use git in the terminal",
            )
        if terminal is None:
            with suppress(Usage):  # The record of a terminal expires while its machine is away.
                task = self._opened(self.tasks.task(call.text("task", bytes_max=128)).text_id)
        if task is not None and task.spec.tree and not call.flag("undo") and may_read_task(call, self.tasks, task):
            try:
                await fetch_changes(self.terminals, self.tasks.results, task)
            except Unreachable as away:
                if task.result is None or not task.result.tip:
                    raise
                await call.note(f"{away.message}; these are the changes that were fetched last")
        return await of_tasks(call)

    async def follow(self, of_tasks: HandlerOf[replies.Task], call: Call) -> replies.Task:
        """Handle ``logs`` or ``wait``; a terminal has no log, and only its own machine follows it to its end."""
        named = call.text("task", bytes_max=128)
        if (terminal := self._named(call)) is not None:
            if (
                call.operation == "wait"
                and terminal.session.startswith(named)
                and named != terminal.name
                and not terminal.id.startswith(named)
            ):
                # The command then waits for the session's turn.
                raise Usage(f"no task {named!r} on this machine", reason=NOT_FOUND)
            if call.operation == "logs":
                raise Usage(
                    f"{terminal.name} is a terminal, and has no log",
                    hint=f"hivemesh terminal screen {terminal.id[:12]}",
                )
            if not self.terminals.is_here(terminal):
                raise Usage(
                    f"only {self.terminals.machine_name(terminal.node)} can wait for that terminal",
                    hint="to see its state: hivemesh fleet --watch",
                )
        return await of_tasks(call)

    def _task_json(self, task: Task) -> replies.Task:
        now = next((one for one in self.terminals.all() if one.id == task.text_id), None)
        shown = self.tasks.json(task)
        if now is None or task.key.side == WORKED:
            return shown
        state: replies.Task = {
            "state": now.state,
            "exit_code": now.exit_code,
            "reason": None,
            "title": now.name,
            "attempt": now.attempt,
            "session": now.session or None,
        }
        return shown | state | ({"ended_at": None} if now.alive else {})

    async def task(self, of_tasks: HandlerOf[replies.Task], call: Call) -> replies.Task:
        """Return one task; that of a terminal has the terminal's present state."""
        terminal = self._named(call)
        found = await of_tasks(call)
        return found if terminal is None else self._task_json(self.tasks.task(terminal.id))

    async def list_tasks(self, of_tasks: HandlerOf[list[replies.Task]], call: Call) -> list[replies.Task]:
        """List the tasks; with ``terminals`` also the terminals that this machine has or opened."""
        found = await of_tasks(call)
        store = self.tasks.context.store
        more = [
            task
            for side in (WORKED, REQUESTED)
            if call.flag("terminals")
            for task in store.terminals(side)
            if not task.is_echo and may_read_task(call, self.tasks, task)
        ]
        return (
            sorted([*found, *map(self._task_json, more)], key=lambda task: task["created_at"] or "", reverse=True)
            if more
            else found
        )
