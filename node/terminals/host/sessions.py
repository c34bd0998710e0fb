"""Finds the agent session in each of this machine's terminals, by the process session of the agent; no variable or file
can claim one.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

import trio

from mesh.base.errors import MeshError
from node.base.agents.catalog import agent_of_process
from node.base.system.process_table import process_table
from node.base.system.process_terminal import ancestors
from node.base.system.processes import LINUX, stat_fields
from node.sessions.processes.process_scan import AgentProcess
from node.sessions.status.summary import SessionState
from node.sessions.watcher import Watcher
from node.tasks.launcher.executor_handle import read_main_process
from node.terminals.service import Terminals
from node.terminals.terminal import Terminal

_log = logging.getLogger(__name__)


def _leader_of(pid: int | None) -> int | None:
    """Return the leader of the process session of a running process."""
    with suppress(OSError):
        if pid and not (LINUX and stat_fields(pid)[:1] == [b"Z"]):
            return os.getsid(pid)
    return None


def _shown_by(process: AgentProcess) -> int | None:
    """Return the process that shows a session. An agent may run its private server in a process session of its own."""
    pid = process.terminal_pid or process.pid
    if pid and not process.served and _leader_of(pid) == pid:
        parent = next(iter(ancestors(pid)), 0)
        if parent and agent_of_process(process_table(), parent) == process.agent:
            return parent
    return pid


@dataclass(frozen=True, slots=True)
class TerminalSessions:
    """Keeps the sessions of terminals current.

    Attributes:
        reported: Lists the sessions that the hooks of a sandboxed terminal have reported, the latest last.
    """

    terminals: Terminals
    watcher: Watcher
    reported: Callable[[str], Sequence[str]]

    async def is_running(self, agent: str, session: str) -> bool:
        """Tell whether a process of this machine has a session now."""
        await self.watcher.scan_once()
        process = self.watcher.process_of(agent, session)
        return process is not None and (process.pid is None or _leader_of(process.pid) is not None)

    async def run(self) -> None:
        """Follow the changes of sessions and terminals until cancelled."""
        with self.watcher.changes() as changes:
            while True:
                changed = self.terminals.changed()
                try:
                    await self._update()
                except MeshError as fault:
                    _log.warning("the session of a terminal was not stored: %s", fault.message)
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(_cancel_at, changed, nursery.cancel_scope)
                    await changes.receive()
                    nursery.cancel_scope.cancel()

    async def _update(self) -> None:
        running = [one for one in self.terminals.local() if one.alive]
        by_leader: dict[int | None, SessionState] = {}
        # An agent that another one started in the same terminal has the younger process.
        alive = [
            (one, state)
            for state in self.watcher.listed()
            if running and (one := self.watcher.process_of(*state.body.key))
        ]
        for process, state in sorted(alive, key=lambda pair: (pair[0].life.started_ms, -pair[1].body.last_active_ms)):
            by_leader.setdefault(_leader_of(_shown_by(process)), state)
        for terminal in running:
            found = self._in_sandbox(terminal) if terminal.sandboxed else by_leader.get(self._leader(terminal))
            session, working = (found.body.session, found.body.turn_status == "working") if found else ("", False)
            await self.terminals.set_session(terminal.id, session, running=found is not None, working=working)

    def _in_sandbox(self, terminal: Terminal) -> SessionState | None:
        running = {state.body.session: state for state in self.watcher.listed() if state.body.status != "ended"}
        return next((running[one] for one in reversed(self.reported(terminal.id)) if one in running), None)

    def _leader(self, terminal: Terminal) -> int:
        """Return the leader of a terminal's process session, or 0: its executor, or its program if a released version
        started it.
        """
        return _leader_of(read_main_process(self.terminals.folder(terminal.id))[0]) or 0


async def _cancel_at(event: trio.Event, scope: trio.CancelScope) -> None:
    await event.wait()
    scope.cancel()
