"""Problems that only a comparison shows: ``conflict`` between sessions, and ``unguarded`` between a transcript and the
hooks.
"""

from __future__ import annotations

import bisect
from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping
from typing import NamedTuple

from node.base.agents.formats import sessions_of
from node.sessions.status.fold import Evidence
from node.sessions.status.hook_state import MAIN
from node.sessions.transcripts.store import Key
from node.sessions.transcripts.transcript_state import TranscriptState

CONFLICT_MS = 10 * 60_000
"""Time between two sessions' edits of one file that makes a conflict, and time after the later one for which it is
shown.
"""
HEARD_MAX = 4_096
"""Tool calls whose hook event is remembered; calls before the oldest one are not checked."""
HOOK_MS = 1_500
"""Age of a running call at which its hook event is due."""
GRACE_MS = 900
"""Time from noticing a call without a hook event until the mark, because the event may be waiting on the socket."""
CLOCK_SLACK_MS = 1_000
"""Time by which a hook event without a call's id may lie outside the call's times in the transcript."""
UNGUARDED_MS = 10 * 60_000
"""Least time for which a session stays unguarded although its hooks work again, unless it is started anew."""


class FileEdit(NamedTuple):
    """A session's edit of a file.

    Attributes:
        path: Without symbolic links.
        writer: Equal for sessions that followed each other in one terminal, as after ``/clear``.
        early: It is older than the session's start, so in a fork it may be a copy of the parent's edit.
    """

    path: str
    at_ms: int
    session: Key
    writer: Hashable
    early: bool = False


def conflicts(edits: Iterable[FileEdit], now_ms: int) -> dict[Key, FileEdit]:
    """Return the sessions that edited a file within CONFLICT_MS of another session, each with such an edit of the
    other.
    """
    by_path = defaultdict(list)
    known = list(edits)
    originals = {(edit.path, edit.at_ms) for edit in known if not edit.early}
    for edit in known:
        if not (edit.early and (edit.path, edit.at_ms) in originals):
            by_path[edit.path].append(edit)

    def collide(one: FileEdit, other: FileEdit) -> bool:
        return (
            one.writer != other.writer
            and max(abs(one.at_ms - other.at_ms), now_ms - max(one.at_ms, other.at_ms)) <= CONFLICT_MS
        )

    return {
        one.session: other
        for same in by_path.values()
        for one in same
        if (other := next((two for two in same if collide(one, two)), None))
    }


class MissedCall(NamedTuple):
    """A call without a hook event; its id is empty while it runs.

    Attributes:
        is_past: The hook has checked a later call of the session, and none was missed since.
    """

    call_id: str
    at_ms: int
    ended_ms: int
    noticed_ms: int
    is_past: bool = False

    @property
    def is_restored(self) -> bool:
        """True for a mark from before the node's start, whose time is only that of the session's last activity."""
        return self.call_id == "-"


class GuardCheck:
    """Finds sessions with a tool call that did not pass the hook.

    Attributes:
        expected_ms: For each agent with hooks, since when they are installed and this node listens.
        installed_ms: The same, without regard to this node.
        arrived_ms: For each session that came from another machine, when it did; its earlier calls passed the hook
            there.
    """

    def __init__(self) -> None:
        self.expected_ms: dict[str, int] = {}
        self.installed_ms: Mapping[str, int] = {}
        self.arrived_ms: Mapping[Key, int] = {}
        self._heard: dict[str, int] = {}  # Of all sessions, because a fork's transcript repeats its parent's calls.
        self._nameless: dict[str, list[int]] = {}  # Sorted times of the events without an id, by agent.
        self._forgotten_ms = 0
        self._last_ms: dict[Key, int] = {}
        self._missed: dict[Key, MissedCall] = {}

    def hear(self, key: Key, call_id: str, at_ms: int) -> None:
        """Record that a call has passed the hook."""
        if call_id:
            self._heard[call_id] = at_ms
        else:
            times = self._nameless.setdefault(key[0], [])
            bisect.insort(times, at_ms)
            if len(times) > HEARD_MAX:
                self._forgotten_ms = max(self._forgotten_ms, times.pop(0) + CLOCK_SLACK_MS)
        self._last_ms[key] = max(at_ms, self._last_ms.get(key, 0))
        if len(self._heard) > HEARD_MAX:
            self._forgotten_ms = max(self._forgotten_ms, self._heard.pop(next(iter(self._heard))))

    def _is_heard(self, agent: str, call_id: str, at_ms: int, ended_ms: int) -> bool:
        """Check for a call's event; if the agent's hooks get no id, any event between its start and end counts."""
        times = self._nameless.get(agent, ())
        first = bisect.bisect_left(times, at_ms - CLOCK_SLACK_MS)
        return call_id in self._heard or (first < len(times) and times[first] <= ended_ms + CLOCK_SLACK_MS)

    def mark(self, key: Key, at_ms: int) -> None:
        """Restore a mark from before the node's start."""
        self._missed[key] = MissedCall("-", at_ms, 0, 0)

    def forget(self, key: Key) -> None:
        """Drop a session."""
        self._last_ms.pop(key, None)
        self._missed.pop(key, None)

    def suspects(self, key: Key) -> bool:
        """Return whether a session is marked, or about to be."""
        return key in self._missed

    def missed_call(self, key: Key) -> MissedCall | None:
        """Return the latest call for which a session is marked."""
        return self._missed.get(key)

    def why_unheard(self, key: Key, evidence: Evidence) -> str:
        """Say why the hooks of a running session that no hook has named are taken to be missing; else empty."""
        life = evidence.life
        if life.state != "alive" or key[0] not in self.expected_ms:
            return ""
        if 0 < life.started_ms < self.installed_ms.get(key[0], 0) - CLOCK_SLACK_MS:
            return "setup"
        since_ms = max(self.expected_ms[key[0]], life.started_ms, self.arrived_ms.get(key, 0))
        return "silent" if (evidence.seen.turn_ms or 0) > since_ms + CLOCK_SLACK_MS else ""

    def is_unguarded(self, key: Key, evidence: Evidence, now_ms: int) -> bool:
        """Check a session's latest calls, and return whether it is marked."""
        missed = self._missed.pop(key, None)
        if key[0] not in self.expected_ms:
            return False
        mended_ms = max(evidence.started_ms, min(self._last_ms.get(key, 0), now_ms - UNGUARDED_MS))
        since_ms = max(self.expected_ms[key[0]], self._forgotten_ms, mended_ms, self.arrived_ms.get(key, 0))
        found = (
            [call for call in self._unheard(key, evidence, now_ms) if call[0] > since_ms]
            if evidence.last_active_ms > since_ms
            else []
        )
        if missed and missed.call_id and missed.at_ms > mended_ms and not self._is_heard(key[0], *missed[:3]):
            found.append((missed.at_ms, missed.call_id, missed.ended_ms))
        if not found:
            return False
        at_ms, call_id, ended_ms = max(found, key=lambda call: (bool(call[1]), call[0]))
        noticed_ms = missed.noticed_ms if missed else now_ms
        heard_ms = self._last_ms.get(key, 0)
        is_past = all(heard_ms > max(start_ms, end_ms) for start_ms, _, end_ms in found)
        self._missed[key] = MissedCall(call_id, at_ms, ended_ms, noticed_ms, is_past)
        return now_ms - noticed_ms >= GRACE_MS

    def _unheard(self, key: Key, evidence: Evidence, now_ms: int) -> Iterator[tuple[int, str, int]]:
        """List start, id and end of the calls without a hook event; the id is empty for one that has not finished."""
        for actor, seen in [(MAIN, evidence.seen), *((sub.id, sub.seen) for sub in evidence.subagents)]:
            copied_ms = (seen.turn_ms or 0) if seen.forked else 0
            for call in seen.finished:
                if (
                    call.ran
                    and not call.denied
                    and not self._is_heard(key[0], call.call_id, call.at_ms, call.ended_ms)
                    and sessions_of(key[0]).is_hooked(call.tool)
                    and call.at_ms > copied_ms
                ):
                    yield call.at_ms, call.call_id, call.ended_ms
            if (at_ms := self._running_unheard(key, actor, seen, evidence)) is not None and now_ms - at_ms >= HOOK_MS:
                yield at_ms, "", now_ms

    def _running_unheard(self, key: Key, actor: str, seen: TranscriptState, evidence: Evidence) -> int | None:
        """Return the time of an open call that is past its hook, as a dialog or a process shows; later calls may be
        queued.
        """
        part = sessions_of(key[0])
        if not (part.status_folder or part.command_variable):
            return None  # A new child process may be the hook itself.
        life, call = evidence.life, next(iter(seen.open_calls), None)
        if (
            call is None
            or call.call_id in self._heard
            or not part.is_hooked(call.tool)
            or self._last_ms.get(key, 0) >= call.at_ms
        ):
            return None
        due_ms = max([call.at_ms, *(finished.ended_ms for finished in seen.finished)])
        process_ms = life.commands.get(actor) if part.command_variable else life.newest_child_ms
        return due_ms if ((life.word_ms if life.word == "waiting" else process_ms) or 0) >= due_ms else None
