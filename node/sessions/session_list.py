"""List of the current sessions with their states, computed from transcripts and running processes.

Some states change merely with time (unknown becomes ended, working becomes stuck), so all of them are computed
regularly. The published fields are built and redacted again only if their input has changed.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from node.agents.pricing import ModelTotal, PriceTable
from node.agents.transcript import ProcessNote
from node.sessions.status import Life, judge
from node.sessions.store import Key
from node.sessions.summary import SessionFacts, SessionState, Workspace, chosen, state_of
from node.sessions.transcript_state import Redact, TranscriptState

KEPT_MAX = 1_000
"""Sessions kept in memory; beyond it the least recently active are dropped, and stay only in the database."""
HOUR_MS = 3_600_000
_NO_LIFE = Life()
_NO_PLACE = Workspace(None, None)


@dataclass(frozen=True, slots=True)
class StoredSubagent:
    """A sub-agent with a transcript of its own.

    Attributes:
        id: The agent's id of it, as in the ``agent_id`` of hook events.
        parent: Id of the sub-agent that started it; None if the session did.
        kind: The agent's name for its role, such as ``Explore``.
        seen: State of its transcript.
        ended: Its files say that it has finished or was stopped.
    """

    id: str
    parent: str | None
    kind: str | None
    title: str | None
    seen: TranscriptState
    ended: bool


@dataclass(frozen=True, slots=True)
class StoredSession:
    """A session as stored in the database.

    Attributes:
        seen: State of the session's own transcript.
        deleted: The transcript file does not exist any more.
        subagents: The most recently active sub-agents that have a transcript.
    """

    agent: str
    session: str
    seen: TranscriptState
    totals: tuple[ModelTotal, ...]
    last_active_ms: int
    helpers: int
    bad_lines: int
    deleted: bool
    subagents: tuple[StoredSubagent, ...] = ()


class Listing:
    """The current sessions of this machine.

    Args:
        prices: The price table.
        redact: Removes secrets and personal data from a text.
        listed_h: Hours after its last activity during which a session without a process is listed.
    """

    def __init__(self, prices: PriceTable, redact: Redact, listed_h: int) -> None:
        self._prices = prices
        self._redact = redact
        self._listed_ms = listed_h * HOUR_MS
        self._kept: dict[Key, StoredSession] = {}
        self._life: dict[Key, Life] = {}
        self._notes: dict[Key, ProcessNote] = {}
        self._gone_ms: dict[Key, int] = {}
        self._built: dict[Key, tuple[SessionFacts, SessionState]] = {}
        self._listed: list[SessionState] = []

    def keep(self, kept: StoredSession) -> None:
        """Add or update a session."""
        self._kept[kept.agent, kept.session] = kept

    def knows(self, key: Key) -> bool:
        """Return whether a session is in memory."""
        return key in self._kept

    def life(self, key: Key) -> Life:
        """Return what is known about a session's process."""
        return self._life.get(key, _NO_LIFE)

    def note_running(self, running: Mapping[Key, tuple[Life, ProcessNote | None]], now_ms: int) -> None:
        """Update the processes of all sessions.

        A session whose running process has disappeared counts as ended, whatever its files contain.

        Args:
            running: Process and status file of each session that has one, running or not.
            now_ms: This machine's clock.
        """
        for key, life in self._life.items():
            if life.state == "alive" and (key not in running or running[key][0].state != "alive"):
                self._gone_ms[key] = now_ms
        lives = {key: life for key, (life, _) in running.items()}
        for key, life in lives.items():
            if life.state == "alive":
                self._gone_ms.pop(key, None)
        for key, gone_ms in self._gone_ms.items():
            lives[key] = Life("gone", "its process has ended", gone_ms=gone_ms)
        self._life = lives
        self._notes = {key: note for key, (_, note) in running.items() if note is not None}
        for key, note in self._notes.items():
            if key not in self._kept and lives[key].state == "alive":
                self._kept[key] = _new_session(note, now_ms)

    def folders(self) -> set[str]:
        """Return the folders whose project and branch are needed."""
        return _folders(self._kept.values())

    def living_folders(self) -> set[str]:
        """Return the folders of sessions with a running process, whose branch can change at any time."""
        return _folders(kept for key, kept in self._kept.items() if self.life(key).state == "alive")

    def listed(self) -> list[SessionState]:
        """Return the sessions of the last :meth:`update`."""
        return self._listed

    def update(self, places: Mapping[str, Workspace], now_ms: int) -> bool:
        """Compute the state of every session.

        Args:
            places: Project and branch by folder.
            now_ms: This machine's clock.

        Returns:
            True if the list has changed.
        """
        self._forget(now_ms)
        used = ((key, kept) for key, kept in self._kept.items() if _is_used(kept) or self.life(key).state == "alive")
        states = [self._state(key, kept, places, now_ms) for key, kept in used]
        listed = chosen(states, now_ms - self._listed_ms)
        changed = listed != self._listed
        self._listed = listed
        return changed

    def _forget(self, now_ms: int) -> None:
        """Drop sessions that are too old to be listed, and those beyond KEPT_MAX."""
        for key in [k for k, kept in self._kept.items() if kept.last_active_ms < now_ms - self._listed_ms]:
            if self.life(key).state != "alive":
                self._drop(key)
        if len(self._kept) > KEPT_MAX:
            oldest = sorted(self._kept, key=lambda key: (self.life(key).state == "alive", self._kept[key].last_active_ms))
            for key in oldest[: len(self._kept) - KEPT_MAX]:
                self._drop(key)

    def _drop(self, key: Key) -> None:
        del self._kept[key]
        self._built.pop(key, None)
        self._gone_ms.pop(key, None)

    def _state(self, key: Key, kept: StoredSession, places: Mapping[str, Workspace], now_ms: int) -> SessionState:
        life = self.life(key)
        note = self._notes.get(key)
        place = places.get(kept.seen.cwd or "")
        first = places.get(_first_folder(kept.seen) or "", _NO_PLACE)
        written = None if kept.seen.branch in (None, "", "HEAD") else kept.seen.branch
        current = place.branch if place else None
        named = note.name if note is not None and note.named else None
        facts = SessionFacts(
            session=kept.session,
            agent=kept.agent,
            project=first.project if first.present else kept.seen.project or first.project,
            branch=(current or written) if life.state == "alive" else (written or current),
            seen=kept.seen,
            status=judge(kept.seen, life, kept.last_active_ms, now_ms),
            totals=kept.totals,
            last_active_ms=kept.last_active_ms,
            title=named or kept.seen.title,
            helpers=kept.helpers,
            bad_lines=kept.bad_lines,
            deleted=kept.deleted,
            alive=life.state == "alive",
        )
        built = self._built.get(key)
        if built is not None and built[0] == facts:
            return built[1]
        state = state_of(facts, self._prices, self._redact)
        self._built[key] = (facts, state)
        return state


def _folders(sessions: Iterable[StoredSession]) -> set[str]:
    return {folder for kept in sessions for folder in (_first_folder(kept.seen), kept.seen.cwd) if folder}


def _first_folder(seen: TranscriptState) -> str | None:
    return seen.folder or seen.cwd


def _is_used(kept: StoredSession) -> bool:
    """Return whether somebody spoke in a session or a model answered; agents also write transcripts without either."""
    return bool(kept.seen.turns or kept.totals)


def _new_session(note: ProcessNote, now_ms: int) -> StoredSession:
    """Create the entry of a session that has a process but no transcript yet."""
    started_ms = note.started_ms if note.started_ms is not None else now_ms
    seen = TranscriptState(session=note.session, cwd=note.cwd, person=note.person)
    return StoredSession("claude", note.session, seen, (), min(started_ms, now_ms), 0, 0, False)
