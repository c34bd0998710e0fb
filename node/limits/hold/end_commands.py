"""Ends the running commands of this machine's paused sessions for ``stop --now``, or names them for ``stop``."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

import trio

from node.base.agents.transcript import one_line
from node.base.messages.hold import COMMAND_BYTES_MAX, COMMANDS_MAX, CommandsEnded, EndCommands, LeftProcess
from node.base.system.process_table import process_table
from node.limits.hold.service import Holds
from node.sessions.processes.commands import Command, find_commands, find_detached
from node.sessions.processes.family import ProcessFamily
from node.sessions.watcher import Watcher

PAUSE_S = 2.0
"""Longest wait for a session's hold, which travels apart from the request; then the command is ended without it."""
START_S = 1.5
"""Longest wait for the process of a call that has passed the gate just before the pause."""
LOOK_S = 0.1


@dataclass(frozen=True, slots=True)
class CommandEnder:
    """Ends commands, and reports what it has seen."""

    watcher: Watcher
    holds: Holds

    async def obey(self, order: EndCommands, by: str) -> CommandsEnded:
        """Carry out the order of the machine named ``by``."""
        agent, _, session = order.target.partition(":")
        ended: list[Command] = []
        if order.only_list:
            commands = await self._find_commands(agent, session)
        else:
            # The pause comes first, or the agent would answer the end of its command with the next one.
            with trio.move_on_after(PAUSE_S):
                while not self.holds.pauses.of(agent, session):
                    await self.holds.synced().wait()
            commands = await self._wait_commands(agent, session)
            ended = await _end_all([command for command in commands if not command.is_background])
        running = [command.text for command in commands if not command.is_background and command not in ended]
        if not (ended or running):
            running = self._doing(agent, session)
        background = [command for command in commands if command.is_background]
        if calls := self.watcher.calls_of(agent, session):
            background += await trio.to_thread.run_sync(find_detached, process_table(), calls)
        ended += await _end_all([command for command in background if command.process.pid == order.background])
        background = [command for command in background if command not in ended]
        if ended:
            self.holds.journal.record("session.commands_ended", agent=agent, session=session, by=by, count=len(ended))
        named = background if len(background) <= COMMANDS_MAX else background[: COMMANDS_MAX - 1]
        return CommandsEnded(
            _named([command.text for command in ended]),
            _named(running),
            _named([command.text for command in background]),
            processes=tuple(_left_process(command.process.pid) for command in named),
        )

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
