"""Ends the commands, tasks and prompts of this machine's paused sessions for ``stop --now``, or names their commands
for ``stop``.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

import trio

from mesh.base.names import unbase32
from node.base.agents.transcript import one_line
from node.base.messages.hold import COMMAND_BYTES_MAX, COMMANDS_MAX, CommandsEnded, EndCommands, LeftProcess
from node.base.messages.inbox import DIALOG, THERE
from node.base.system.process_table import process_table
from node.inbox.service import InboxService
from node.limits.hold.service import Holds
from node.sessions.processes.commands import Command, SessionCalls, find_commands, find_detached, is_surely_own
from node.sessions.processes.family import ProcessFamily, is_running, session_leader
from node.sessions.watcher import Watcher
from node.tasks.requester.agent_limits import process_caller_id
from node.tasks.service import Tasks
from node.tasks.state.task import REQUESTED, Task
from node.terminals.service import Terminals

PAUSE_S = 2.0
"""Longest wait for a session's hold, which travels apart from the request; then the command is ended without it."""
START_S = 1.5
"""Longest wait for the process of a call that has passed the gate just before the pause."""
CANCEL_S = 3.0
"""Longest wait for the end of a session's task; its cancellation is sent until its machine has it."""
LOOK_S = 0.1


@dataclass(frozen=True, slots=True)
class CommandEnder:
    """Ends commands, and reports what it has seen."""

    watcher: Watcher
    holds: Holds
    tasks: Tasks
    terminals: Terminals
    inbox: InboxService

    async def obey(self, order: EndCommands, by: str) -> CommandsEnded:
        """Carry out the order of the machine named ``by``."""
        agent, _, session = order.target.partition(":")
        ended: list[str] = []
        running: list[str] = []
        if not order.only_list:
            # The pause comes first, or the agent would answer the end of its command with the next one.
            with trio.move_on_after(PAUSE_S):
                while not self.holds.pauses.of(agent, session):
                    await self.holds.synced().wait()
            denied = await self.inbox.sessions.deny_prompts((agent, session))
            ended += [f"the prompt for {one.item.body.command}" for one in denied]
            left = self.inbox.items.of((agent, session), DIALOG, THERE)
            running += [f"the prompt for {one.item.body.command}" for one in left]
        if order.only_list or ended or running:
            commands = await self._find_commands(agent, session)
        else:
            commands = await self._wait_commands(agent, session)
        if not (ended or running or any(not command.is_background for command in commands)):
            running = self._doing(agent, session)
        detached, sure = await self._find_detached(agent, session, commands)
        if order.only_list:
            named = [one for one in (*commands, *detached) if one.is_background]
            gone = await _end_all([command for command in named if command.process.pid == order.background])
        else:
            async with trio.open_nursery() as nursery:
                for task in self._submitted(agent, session):
                    nursery.start_soon(self._cancel, task, ended, running)
                gone = await _end_all([*commands, *sure])
        ended[:0] = [command.text for command in gone]
        if ended:
            self.holds.journal.record("session.commands_ended", agent=agent, session=session, by=by, count=len(ended))
        remaining = [command for command in (*commands, *detached) if command not in gone]
        running[:0] = [command.text for command in remaining if not command.is_background]
        background = [command for command in remaining if command.is_background and is_running(command.process)]
        named = background if len(background) <= COMMANDS_MAX else background[: COMMANDS_MAX - 1]
        return CommandsEnded(
            _named(ended),
            _named(running),
            _named([command.text for command in background]),
            processes=tuple(_left_process(command.process.pid) for command in named),
        )

    async def _find_detached(
        self, agent: str, session: str, commands: Sequence[Command]
    ) -> tuple[list[Command], list[Command]]:
        """List the commands that have left the agent's process, and those of them that a stop ends by themselves."""
        calls, table = self.watcher.calls_of(agent, session), process_table()
        spared = {os.getpid(), *self.watcher.pids()}
        leaders = {command.process.pid for command in commands}  # Their orphans end with them.

        def find(calls: SessionCalls) -> tuple[list[Command], list[Command]]:
            detached = find_detached(table, calls)
            apart = [command for command in detached if session_leader(command.process.pid) not in leaders]
            return detached, [command for command in apart if is_surely_own(table, calls, command, spared)]

        return await trio.to_thread.run_sync(find, calls) if calls else ([], [])

    def _submitted(self, agent: str, session: str) -> list[Task]:
        """List a session's unfinished tasks. They are recorded by its process, which must therefore be its own."""
        calls = self.watcher.calls_of(agent, session)
        facts = process_table().facts(calls.process.pid) if calls else None
        if calls is None or facts is None or calls.calls_of_others is not None:
            return []
        callers = {bytes(process_caller_id(calls.process))}
        if terminal := self.terminals.running(session):
            callers.add(unbase32(terminal.id))
        own = [task for task in self.tasks.context.store.live(REQUESTED) if task.agent_caller in callers]
        return [task for task in own if task.created_ms >= facts.started_ms and task.spec.step is None]

    async def _cancel(self, task: Task, ended: list[str], running: list[str]) -> None:
        with trio.move_on_after(CANCEL_S, shield=True):
            task = await self.tasks.cancel(task.key)
            while not task.final:
                await trio.sleep(LOOK_S)
                task = self.tasks.context.store.attempts(task.key)[-1]
        if task.final:
            ended.append(f"task {task.text_id[:12]}")
        else:
            running.append(f"task {task.text_id[:12]}, which is being cancelled")

    async def _find_commands(self, agent: str, session: str) -> list[Command]:
        calls = self.watcher.calls_of(agent, session)
        return await trio.to_thread.run_sync(find_commands, process_table(), calls) if calls else []

    async def _wait_commands(self, agent: str, session: str) -> list[Command]:
        give_up_s = trio.current_time() + START_S
        while True:
            commands = await self._find_commands(agent, session)
            is_found = any(not command.is_background for command in commands)
            if is_found or not self._doing(agent, session) or trio.current_time() >= give_up_s:
                return commands
            await trio.sleep(LOOK_S)

    def _doing(self, agent: str, session: str) -> list[str]:
        """Name the call that a session is in, as a list of at most one."""
        state = self.watcher.state_of((agent, session))
        return [state.body.doing] if state and state.body.doing and not state.body.background else []


async def _end_all(commands: Sequence[Command]) -> list[Command]:
    """End commands at the same time; returns those that are gone."""
    gone: set[Command] = set()

    async def end(command: Command) -> None:
        if await ProcessFamily(command.process).end(command.wrappers):
            gone.add(command)

    async with trio.open_nursery() as nursery:
        # A caller that leaves must not keep SIGKILL from a command that ignores SIGTERM.
        nursery.cancel_scope.shield = True
        for command in commands:
            nursery.start_soon(end, command)
    return [command for command in commands if command in gone]


def _left_process(pid: int) -> LeftProcess:
    """Name a command's whole group if it leads one, because the end of its shell alone would leave the rest running."""
    with suppress(OSError):  # It has ended meanwhile.
        return LeftProcess(pid, os.getpgid(pid) == pid)
    return LeftProcess(pid, is_group=False)


def _named(commands: Sequence[str]) -> tuple[str, ...]:
    names = [one_line(command, COMMAND_BYTES_MAX) for command in commands]
    if len(names) > COMMANDS_MAX:
        names[COMMANDS_MAX - 1 :] = [f"and {len(names) - COMMANDS_MAX + 1} more"]
    return tuple(names)
