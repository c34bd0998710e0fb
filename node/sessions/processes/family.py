"""Ends processes together with all that they have started, and sees that they are gone.

Shells are suspended, and the others get SIGINT. Then all get SIGTERM, with which the shells continue to run their
traps, and at last SIGKILL. A process is checked by its id and start time before each signal.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Collection

import trio

from hive.shell.invocation import SHELLS
from node.base.operations.caller import ProcessKey
from node.base.system.process_table import process_table
from node.base.system.processes import ignores_signal, parents, send_signal, state_and_start

INTERRUPT_S = 1.0
"""Time in which the programs can cancel their work after SIGINT, as psql cancels its statement."""
TERM_S = 1.5
"""Time in which the processes can clean up after SIGTERM; then they are killed."""
KILL_S = 1.0
"""Longest wait for killed processes to disappear."""
LOOK_S = 0.1


def is_running(process: ProcessKey) -> bool:
    """Tell whether a process still runs; a later one with its id does not count."""
    state, start_ticks = state_and_start(process.pid)
    return state not in (b"", b"Z", b"X") and start_ticks == process.start_ticks


def session_leader(pid: int) -> int:
    """Return the leader of a process's session, in the kernel's sense; 0 if the process has ended."""
    try:
        return os.getsid(pid)
    except OSError:
        return 0


class ProcessFamily:
    """A process, its descendants, and the orphans that remain in the sessions that any of these lead."""

    def __init__(self, root: ProcessKey) -> None:
        self._known = {root}
        self._last_leaders: set[int] = set()

    def find_members(self) -> list[ProcessKey]:
        """List the running members, oldest first; blocks for some milliseconds."""
        members = {process.pid: process for process in self._known if is_running(process)}
        # The id of a session cannot be reused while it has a process, so only those of running members are safe.
        leaders = {session_leader(pid) for pid in members} & {process.pid for process in self._known}
        # A member may have started a child after the last look, and ended. Its session is safe for one more look,
        # unless a new process has its id.
        leaders |= {pid for pid in self._last_leaders if state_and_start(pid)[0] in (b"", b"Z", b"X")}
        parent_of = parents() if members or leaders else {}
        parent_of.pop(os.getpid(), None)
        joining = [pid for pid in parent_of if session_leader(pid) in leaders]
        self._last_leaders = leaders & {session_leader(pid) for pid in joining}
        while True:
            for pid in joining:
                members.setdefault(pid, ProcessKey(pid, state_and_start(pid)[1]))
            joining = [pid for pid, parent in parent_of.items() if parent in members and pid not in members]
            if not joining:
                break
        self._known.update(members.values())
        return sorted(filter(is_running, members.values()), key=lambda process: (process.start_ticks, process.pid))

    async def end(self, wrappers: Collection[int] = ()) -> bool:
        """Send SIGINT, later SIGTERM, and last SIGKILL; returns whether all members are gone.

        Args:
            wrappers: Processes that get only SIGKILL, because their end would kill the others before those clean up.
        """
        shells = await trio.to_thread.run_sync(self._suspend_shells)
        await self._interrupt(spared={*wrappers, *(shell.pid for shell in shells)})
        # Oldest first, so that no shell goes on to its next command when its child ends.
        for process in await trio.to_thread.run_sync(self.find_members):
            if process.pid not in wrappers:
                _send(process, signal.SIGTERM)
        # A shell acts on SIGTERM, and runs its traps, only once it continues. One that ignores it would just go on.
        for shell in shells:
            if not ignores_signal(shell.pid, signal.SIGTERM):
                _send(shell, signal.SIGCONT)
        kill_s = trio.current_time() + TERM_S
        while members := await trio.to_thread.run_sync(self._find_survivors):
            if trio.current_time() >= kill_s + KILL_S:
                return False
            if trio.current_time() >= kill_s:
                for process in members:
                    _send(process, signal.SIGKILL)
            await trio.sleep(LOOK_S)
        return True

    def _find_survivors(self) -> list[ProcessKey]:
        """List the running members. One empty look proves nothing: a member may have forked and ended during it."""
        return self.find_members() or self.find_members()

    def _suspend_shells(self) -> list[ProcessKey]:
        """Keep the shells from their next command, which they would start after a child that handles SIGINT."""
        shells = [process for process in self.find_members() if _is_shell(process.pid)]
        for shell in shells:
            _send(shell, signal.SIGSTOP)
        return shells

    async def _interrupt(self, spared: Collection[int]) -> None:
        """Interrupt the programs as Ctrl-C does, and wait for their end."""
        members = await trio.to_thread.run_sync(self.find_members)
        programs = [process for process in members if process.pid not in spared]
        for program in programs:
            _send(program, signal.SIGINT)
        with trio.move_on_after(INTERRUPT_S):
            while any(process in programs for process in members):
                await trio.sleep(LOOK_S)
                members = await trio.to_thread.run_sync(self.find_members)


def _is_shell(pid: int) -> bool:
    words, _ = process_table().command(pid)
    return bool(words) and os.path.basename(words[0]).removeprefix("-") in SHELLS


def _send(process: ProcessKey, number: int) -> None:
    if is_running(process):
        send_signal(process.pid, number)
