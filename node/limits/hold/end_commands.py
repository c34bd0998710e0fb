"""Ends the running commands of this machine's paused sessions, for ``stop --now``."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import trio

from node.base.agents.transcript import one_line
from node.base.messages.hold import COMMAND_BYTES_MAX, COMMANDS_MAX, CommandsEnded
from node.base.system.process_family import ProcessFamily
from node.base.system.process_table import process_table
from node.limits.hold.service import Holds
from node.sessions.processes.commands import Command, find_commands, find_detached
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

    async def end(self, target: str, by: str) -> CommandsEnded:
        """End the running commands of the session ``AGENT:SESSION``, for the machine named ``by``."""
        # A caller that leaves must not keep SIGKILL from a command that ignores SIGTERM. All waits are bounded.
        with trio.CancelScope(shield=True):
            report = await self._end(target, by)
        return report

    async def _end(self, target: str, by: str) -> CommandsEnded:
        agent, _, session = target.partition(":")
        # The pause comes first, or the agent would answer the end of its command with the next one.
        with trio.move_on_after(PAUSE_S):
            while not self.holds.pauses.of(agent, session):
                await self.holds.synced().wait()
        commands = await self._wait_commands(agent, session)
        ended: list[str] = []
        running: list[str] = []

        async def end_command(command: Command) -> None:
            is_gone = await ProcessFamily(command.process).end(command.wrappers)
            (ended if is_gone else running).append(command.text)

        async with trio.open_nursery() as nursery:
            for command in commands:
                if not command.is_background:
                    nursery.start_soon(end_command, command)
        if ended:
            self.holds.journal.record("session.commands_ended", agent=agent, session=session, by=by, count=len(ended))
        elif not running:
            running = self._doing(agent, session)
        background = [command.text for command in commands if command.is_background]
        if calls := self.watcher.calls_of(agent, session):
            background += await trio.to_thread.run_sync(find_detached, process_table(), calls)
        return CommandsEnded(_named(ended), _named(running), _named(background))

    async def _wait_commands(self, agent: str, session: str) -> list[Command]:
        give_up_s = trio.current_time() + START_S
        while calls := self.watcher.calls_of(agent, session):
            commands = await trio.to_thread.run_sync(find_commands, process_table(), calls)
            is_found = any(not command.is_background for command in commands)
            if is_found or not self._doing(agent, session) or trio.current_time() >= give_up_s:
                return commands
            await trio.sleep(LOOK_S)
        return []

    def _doing(self, agent: str, session: str) -> list[str]:
        """Name the call that a session is in, as a list of at most one."""
        for state in self.watcher.listed():
            body = state.body
            if (body.agent, body.session) == (agent, session) and body.doing and not body.background:
                return [body.doing]
        return []


def _named(commands: Sequence[str]) -> tuple[str, ...]:
    names = [one_line(command, COMMAND_BYTES_MAX) for command in commands]
    if len(names) > COMMANDS_MAX:
        names[COMMANDS_MAX - 1 :] = [f"and {len(names) - COMMANDS_MAX + 1} more"]
    return tuple(names)
