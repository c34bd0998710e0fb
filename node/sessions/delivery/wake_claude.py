"""Starts a turn in an idle Claude Code through its inbox socket.

The model takes such a text for another session's, and the socket never replies. So it carries only the fixed sentence
of mail.
"""

from __future__ import annotations

import json
import os
import socket
from collections.abc import Callable
from dataclasses import dataclass, field

import trio

from node.base.operations.protocol import peer_of
from node.hooks.protocol import CLAUDE, MAIL_SENTENCE
from node.sessions.processes.process_scan import AgentProcess

POST_S = 1.0
"""Seconds that Claude Code's inbox socket has to take a line."""
REPEAT_S = 35.0
"""Seconds in which Claude Code drops a message that equals the last one, with a margin."""
DIALOG_MODES = ("bypassPermissions", "plan")
"""Permission modes in which the inbox socket can put a dialog before the user."""


async def post_to_inbox(path: str, pid: int | None) -> bool:
    """Write the sentence to a socket on which that very process listens; returns whether it was written."""
    line = json.dumps({"type": "user", "message": {"role": "user", "content": MAIL_SENTENCE}}).encode() + b"\n"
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
    """The inbox sockets of this machine's Claude Code sessions."""

    process_of: Callable[[str, str], AgentProcess | None]
    _posted_s: dict[int | None, float] = field(default_factory=dict)

    async def post(self, session: str) -> bool:
        """Write the sentence for a session, unless it would be dropped as a repetition; True if it was written."""
        process, now_s = self.process_of(CLAUDE, session), trio.current_time()
        self._posted_s = {pid: at_s for pid, at_s in self._posted_s.items() if now_s - at_s < REPEAT_S}
        if process is None or process.note is None or not process.note.inbox or process.pid in self._posted_s:
            return False
        with trio.CancelScope(shield=True):
            if is_posted := await post_to_inbox(process.note.inbox, process.pid):
                self._posted_s[process.pid] = now_s
        return is_posted
