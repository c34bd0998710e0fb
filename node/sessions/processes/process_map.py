"""Assignment of the agents' processes to sessions: by status file, open transcript, hook event or terminal, in that
order.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import replace

from node.base.agents.formats import sessions_of
from node.sessions.processes.process_scan import AgentProcess, ProcessLook
from node.sessions.processes.terminals import Assignment, assign
from node.sessions.status.fold import fold
from node.sessions.status.hook_state import MAIN
from node.sessions.status.session_list import Candidate, Listing
from node.sessions.status.status_rules import SETTLE_MS, Life
from node.sessions.transcripts.store import Key

_CLOSED = Life("gone", "no terminal shows it; the agent still has the session loaded")


class RunningSessions:
    """The process of each session, as of the last check.

    Attributes:
        processes: Each session with a process, running or ended.
        unplaced: New sessions whose terminal will be known in a moment.
        guessed: Sessions whose terminal is one of several in their folder.
    """

    def __init__(self, listing: Listing) -> None:
        self.processes: dict[Key, AgentProcess] = {}
        self.unplaced: set[Key] = set()
        self.guessed: set[Key] = set()
        self._listing = listing
        self._assigned: dict[Key, Assignment] = {}

    def update(self, look: ProcessLook, session_at: Callable[[AgentProcess], Key | None], now_ms: int) -> None:
        """Assign the processes of one check.

        Args:
            look: The processes.
            session_at: Names the session of a process with a status file or transcript, and loads it into the list.
            now_ms: Start of the check.
        """
        found = {key: process for process in look.found if (key := session_at(process))}
        for process in look.hooked:
            key = process.agent, process.session
            known = key in found and found[key].life.state == "alive"
            if not known and self._listing.knows(key) and not self._has_left(process, look, now_ms):
                found[key] = process
        for key, process in found.items():
            if sessions_of(process.agent).command_variable:
                commands = {
                    MAIN if thread == key[1] else thread: at_ms for thread, at_ms in process.life.commands.items()
                }
                found[key] = replace(
                    process, life=replace(process.life, commands=commands, retry_ms=look.retries.get(key[1], 0))
                )
        self.processes = self._in_terminals(found, look, now_ms)

    def _has_left(self, process: AgentProcess, look: ProcessLook, now_ms: int) -> bool:
        """Return whether a process that a hook has named no longer has that session, although no end was reported."""
        evidence = self._listing.evidence((process.agent, process.session))
        if now_ms - evidence.hooks.last_ms < SETTLE_MS:
            return False
        replaced = any(other.pid == process.pid and other.note and other.life.state == "alive" for other in look.found)
        return replaced or (process.server and evidence.seen.turn_over)

    def _with_openers(self, candidates: list[Candidate], look: ProcessLook) -> list[Candidate]:
        """Add each session's first terminal, and leave out those that wait for it: a wrong guess would end another
        session.
        """
        folders = Counter(one.cwd for one in look.terminals if sessions_of(one.agent).keeps_open)
        new = [one for one in candidates if one.key not in self._assigned]
        openers = {one.key: look.openers.get(one.key[1], 0) for one in new}
        crowded = [one for one in new if folders[one.cwd or ""] > 1]
        moved = [one for one in new if one.is_fork and not folders[one.cwd or ""]]
        self.unplaced = {one.key for one in (*crowded, *moved) if openers[one.key] is None}
        self.guessed = (self.guessed & self._assigned.keys()) | {
            one.key for one in crowded if one.pid is None and openers[one.key] == 0
        }
        return [replace(one, opener=openers.get(one.key)) for one in candidates if one.key not in self.unplaced]

    def _in_terminals(self, found: dict[Key, AgentProcess], look: ProcessLook, now_ms: int) -> dict[Key, AgentProcess]:
        """Add each session's terminal; an idle session of Codex without one has ended, but one in a turn goes on."""
        terminals = {terminal.pid: terminal for terminal in look.terminals}
        loaded = {key: process for key, process in found.items() if process.served or process.pid in terminals}
        candidates = [
            replace(one, pid=loaded[one.key].pid) if one.key in loaded and not loaded[one.key].served else one
            for one in self._listing.candidates({terminal.agent for terminal in look.terminals})
            if one.key in loaded or sessions_of(one.key[0]).by_folder
        ]
        for at, one in enumerate(candidates):  # A session that was loaded again has been resumed, without any event.
            if one.key in loaded and loaded[one.key].served and loaded[one.key].life.started_ms > one.prompt_ms:
                candidates[at] = replace(one, prompt_ms=loaded[one.key].life.started_ms, ended=False)
        candidates = self._with_openers(candidates, look)
        self._assigned = assign(self._assigned, candidates, look.terminals)
        for key, (pid, prompt_ms) in self._assigned.items():
            if pid is not None and not _was_cleared(look, key[0], pid, prompt_ms):
                process = loaded.pop(key, None) or AgentProcess(*key, pid, terminals[pid].life)
                found[key] = replace(
                    process, life=replace(process.life, terminal_pid=pid, typing=terminals[pid].life.typing)
                )
        for key, process in loaded.items():
            if key not in self.unplaced and self._listing.knows(key) and self._listing.folders(key):
                evidence = replace(self._listing.evidence(key), life=process.life)
                if fold(evidence, now_ms).word in ("your_turn", "limited", "ended"):
                    found[key] = replace(process, life=_CLOSED)
        return found


def _was_cleared(look: ProcessLook, agent: str, pid: int, since_ms: int) -> bool:
    """Tell whether a terminal has opened a blank session; for an agent's only terminal the log is not awaited."""
    openers = [look.openers.get(one.session, 0) for one in look.blank if one.life.started_ms > since_ms]
    return pid in openers or (None in openers and [one.pid for one in look.terminals if one.agent == agent] == [pid])
