"""Starts a turn in an idle session through the inbox socket of its process, which Claude Code has.

The model takes such a text for another session's, and the socket never replies. So it carries only the fixed sentence
of mail.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Callable
from dataclasses import dataclass, field

import trio

from node.base.operations.protocol import peer_of
from node.sessions.processes.process_scan import AgentProcess

POST_S = 1.0
"""Seconds that Claude Code's inbox socket has to take a line."""
REPEAT_S = 35.0
"""Seconds in which Claude Code drops a message that equals the last one, with a margin."""


async def post_to_inbox(path: str, pid: int | None, line: bytes) -> bool:
    """Write a line to a socket on which that very process listens; returns whether it was written."""
    try:
        with trio.move_on_after(POST_S), trio.socket.socket(socket.AF_UNIX) as connection:
            await connection.connect(path)
            if peer_of(connection) == (os.getuid(), pid):  # type: ignore[arg-type]
                return await connection.send(line) == len(line)
    except (OSError, ValueError):
        return False
    return False


@dataclass(slots=True)
class InboxSockets:
    """The inbox sockets of this machine's sessions."""

    process_of: Callable[[str, str], AgentProcess | None]
    _posted_s: dict[int | None, float] = field(default_factory=dict)

    async def post(self, agent: str, session: str, line: bytes) -> bool:
        """Write a line for a session, unless it would be dropped as a repetition; True if it was written."""
        process, now_s = self.process_of(agent, session), trio.current_time()
        self._posted_s = {pid: at_s for pid, at_s in self._posted_s.items() if now_s - at_s < REPEAT_S}
        if process is None or process.note is None or not process.note.inbox or process.pid in self._posted_s:
            return False
        with trio.CancelScope(shield=True):
            if is_posted := await post_to_inbox(process.note.inbox, process.pid, line):
                self._posted_s[process.pid] = now_s
        return is_posted
