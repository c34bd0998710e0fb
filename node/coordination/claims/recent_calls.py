"""The recent tool calls of this machine's sessions that may change files. No I/O."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field

from mesh.base.recent import put_newest
from node.coordination.claims.claim import Claim
from node.coordination.claims.paths import covers
from node.coordination.claims.reported_writes import Write, tops_untrusted, writes_untrusted
from node.hooks.event import HookEvent

SESSIONS_MAX = 256
"""Sessions whose calls are kept; for a further one, those of the session that called longest ago are forgotten."""
CALLS_MAX = 64
"""Calls that are kept of a session; the oldest is forgotten."""
EDIT_MS = 2_000
"""Time within which a known write that needs no yes is taken to be done, if its end is not reported."""

Key = tuple[str, str]


@dataclass(slots=True)
class ToolCall:
    """One call.

    Attributes:
        tops: The work trees in which it may write more than is known.
        asks: It waits for a person's yes, or did.
        taken: The claims that it took.
        against: The claims of others about which it asks, each with the path.
    """

    id: str
    tool: str
    start_ms: int
    writes: list[Write]
    tops: list[str]
    end_ms: int | None = None
    asks: bool = False
    taken: list[Claim] = field(default_factory=list)
    against: list[tuple[Claim, str]] = field(default_factory=list)

    def names(self, top: str, path: str) -> bool:
        """Return whether a path is among its known writes."""
        return any(write.top == top and covers(write.path, path, folds=True) for write in self.writes)

    def ran_at(self, at_ms: int) -> bool:
        """Return whether it may have been at work at a time."""
        return self.start_ms <= at_ms and (self.end_ms is None or at_ms <= self.end_ms)


class Calls:
    """The calls by agent and session."""

    def __init__(self) -> None:
        self._of: dict[Key, deque[ToolCall]] = {}

    def of(self, key: Key) -> list[ToolCall]:
        """List a session's calls, the oldest first."""
        return list(self._of.get(key, ()))

    def all(self) -> list[ToolCall]:
        """List the calls of all sessions."""
        return [call for calls in self._of.values() for call in calls]

    def begin(self, event: HookEvent) -> ToolCall | None:
        """Return the call of a hook before it, which may report twice; None if it changes nothing in a work tree."""
        key = event.agent, event.session
        if found := next(
            (call for call in self._of.get(key, ()) if (call.id, call.start_ms) == (event.call_id, event.at_ms)), None
        ):
            return found
        call = ToolCall(
            event.call_id, event.tool, event.at_ms, writes_untrusted(event.decision), tops_untrusted(event.decision)
        )
        if not (call.writes or call.tops):
            return None
        put_newest(self._of, key, self._of.get(key, deque(maxlen=CALLS_MAX)), SESSIONS_MAX)
        self._of[key].append(call)
        return call

    def running(self, event: HookEvent) -> ToolCall | None:
        """Find the unfinished call that a later event is about; a permission prompt names only the tool."""
        calls = (call for call in reversed(self._of.get((event.agent, event.session), ())) if call.end_ms is None)
        return next(
            (call for call in calls if (call.id == event.call_id if event.call_id else call.tool == event.tool)), None
        )

    def forget(self, key: Key) -> None:
        """Forget a session that has ended."""
        self._of.pop(key, None)
