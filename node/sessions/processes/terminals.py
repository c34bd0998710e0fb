"""Assignment of sessions to the agents' processes in terminals, where nothing on the disk names the process.

That is so for Gemini CLI, opencode, and Codex, whose background server keeps a session loaded after its terminal was
closed. A terminal shows one session at a time. The assignment is inferred from folders and times, and is kept until the
terminal ends or gets a new session.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from node.base.agents.formats import sessions_of
from node.sessions.status.session_list import Candidate
from node.sessions.status.status_rules import Life
from node.sessions.transcripts.store import Key

START_SLACK_MS = 1_000
"""Inaccuracy of a process's start time."""


@dataclass(frozen=True, slots=True)
class AgentTerminal:
    """An agent's process with which a person or a script works.

    Attributes:
        resumes: Its arguments ask for an earlier session.
        standalone: It is a Codex that works without the background server.
    """

    agent: str
    pid: int
    cwd: str
    life: Life
    resumes: bool = False
    standalone: bool = False


class Assignment(NamedTuple):
    """A session's terminal, or None if it has lost it, as of one of its prompts."""

    pid: int | None
    prompt_ms: int


def assign(
    before: Mapping[Key, Assignment], sessions: Iterable[Candidate], terminals: Sequence[AgentTerminal]
) -> dict[Key, Assignment]:
    """Assign sessions to terminals, given the previous result."""
    ordered = sorted(sessions, key=lambda session: session.prompt_ms)
    running = {terminal.pid for terminal in terminals}
    shown = {old.pid: session for session in ordered if (old := before.get(session.key)) and old.pid in running}
    for session in ordered:
        old = before.get(session.key)
        if session.ended or session in shown.values() or (old is not None and old.prompt_ms >= session.prompt_ms):
            continue
        possible = [
            one
            for one in terminals
            if _fits(one, session) and one.life.started_ms <= session.prompt_ms + START_SLACK_MS
        ]
        near = [one for one in possible if one.cwd == session.cwd or one.pid == session.pid]
        # As after `codex -C FOLDER`.
        elsewhere = possible if not sessions_of(session.key[0]).by_folder and session.cwd and not old else []
        free = [one for one in near or elsewhere if one.pid not in shown]
        older = [one for one in near if one.pid in shown and shown[one.pid].prompt_ms <= session.prompt_ms]
        if old is None and session.opener in {one.pid for one in possible}:
            shown[session.opener] = session
        elif free:
            shown[max(free, key=lambda one: one.life.started_ms).pid] = session
        elif older:
            shown[max(older, key=lambda one: shown[one.pid].prompt_ms).pid] = session
    for terminal in terminals:
        if terminal.pid not in shown and (terminal.resumes or terminal.standalone):
            earlier = [
                one
                for one in ordered
                if _fits(terminal, one) and (one.pid or one.cwd == terminal.cwd) and one not in shown.values()
            ]
            if earlier:
                shown[terminal.pid] = earlier[-1]
    pids = {session.key: pid for pid, session in shown.items()}
    return {
        one.key: Assignment(pids.get(one.key), one.prompt_ms) for one in ordered if one.key in pids or one.key in before
    }


def _fits(terminal: AgentTerminal, session: Candidate) -> bool:
    if terminal.agent != session.key[0]:
        return False
    if sessions_of(terminal.agent).by_folder:  # Only a hook names the process of such a session.
        return session.pid in (None, terminal.pid)
    return session.pid == (terminal.pid if terminal.standalone else None)
