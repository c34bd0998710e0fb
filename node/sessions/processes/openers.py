"""Finds the terminal that opened a session in a background server.

Its folder does not tell if several terminals share it, or if a terminal has changed to it, as with ``/worktree``.
"""

from __future__ import annotations

from node.base.agents.formats import AgentFolders, sessions_of
from node.sessions.processes.process_scan import ProcessLook

LOGGED_MS = 15_000
"""Time after a session's creation within which its agent has logged the terminal; then the terminal is guessed."""
EARLY_MS = 3_000
"""Time by which a session's creation may lie after the start of a check."""


class Openers:
    """Reads each session's terminal once."""

    def __init__(self, folders: AgentFolders) -> None:
        self._folders = folders
        self._known: dict[str, int | None] = {}

    def read(self, look: ProcessLook, now_ms: int) -> dict[str, int | None]:
        """Return the terminals' process ids by session: None while the log may still show one, and 0 if it does not.
        Blocks.
        """
        agents = {one.agent for one in look.terminals if not one.standalone}
        created = {
            found[0]: (one.agent, found[1])
            for one in (*look.found, *look.hooked, *look.blank)
            if one.served and one.agent in agents
            if (found := sessions_of(one.agent).creation_of(one.path or one.session))
        }
        self._known = {session: self._known.get(session) for session in created}
        for session, (agent, created_ms) in created.items():
            if self._known[session] is None:
                pid = sessions_of(agent).opener(self._folders.get(agent, ()), created_ms)
                may_come = -EARLY_MS <= now_ms - created_ms < LOGGED_MS
                self._known[session] = 0 if pid is None and not may_come else pid
        return dict(self._known)
