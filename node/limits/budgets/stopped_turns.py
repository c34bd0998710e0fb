"""The turns that a limit has cut short. Their ends look like any other, and outlast the limit, so they are stored."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import asdict, dataclass, replace

from mesh.base.recent import put_newest
from node.base.agents.say_label import without_labels
from node.base.agents.transcript import Kind
from node.base.storage.state_file import StateFile
from node.hooks.event import HookEvent
from node.hooks.protocol import PRE_TOOL_USE, USER_PROMPT
from node.limits.budgets.limit_lines import Standing
from node.limits.budgets.stored_state import Memory
from node.limits.checkpoints.checkpoint import persons_words
from node.sessions.status.status_rules import SETTLE_MS
from node.sessions.transcripts.store import Key
from node.sessions.watcher import Watcher

STOPS_MAX = 200
"""Sessions whose stopped turn is remembered; the oldest are forgotten."""


def wake_key(limit: str) -> str:
    """Name the allowance with the highest bound of a limit that was given together with a yes to its sessions."""
    return f"wake {limit}"


@dataclass(frozen=True, slots=True)
class Stop:
    """The end of a turn at some limits.

    Attributes:
        bounds: The reached bound of each limit, by its key; empty once only the session's own item can wake it.
        is_certain: A call was denied or a goal paused. Else the turn was to be interrupted, and may have ended before.
    """

    at_ms: int
    bounds: dict[str, int]
    is_certain: bool


class StoppedTurns:
    """Keeps the last stop of each session; it counts until the session's next turn."""

    def __init__(self, gate_dir: str, watcher: Watcher, memory: Memory) -> None:
        self._watcher = watcher
        self._memory = memory
        self._file = StateFile[dict[Key, Stop]](
            f"{gate_dir}/stopped.json",
            {},
            lambda fields: {(agent, session): Stop(**stop) for agent, session, stop in fields["turns"]},
            lambda stops: {"turns": [[*key, asdict(stop)] for key, stop in stops.items()]},
        )
        self._stops = dict(self._file.state)

    def of(self, key: Key) -> Stop | None:
        """Return the stop of a session's last turn."""
        stop = self._stops.get(key)
        evidence = self._watcher.evidence(*key) if stop else None
        if stop is None or evidence is None or (evidence.seen.turn_ms or 0) > stop.at_ms:
            return None
        return stop if stop.is_certain or evidence.seen.event == Kind.INTERRUPTED else None

    def add(self, key: Key, reached: Sequence[Standing], at_ms: int, *, is_certain: bool) -> None:
        """Note that some limits end a session's turn."""
        put_newest(self._stops, key, Stop(at_ms, {limit.key: limit.bound for limit in reached}, is_certain), STOPS_MAX)

    def hold(self, key: Key, limit: Standing) -> None:
        """Note a limit that holds a stopped session now, so that its mere end wakes nothing."""
        stop = self._stops.get(key)
        if stop is not None and stop.bounds:
            self._stops[key] = replace(stop, bounds={**stop.bounds, limit.key: limit.bound})

    def observe(self, event: HookEvent, halted: Collection[Key]) -> None:
        """Forget the stop of a session that works again, and keep it through a turn that no person has begun."""
        key = event.agent, event.session
        decision = event.decision or {}
        if decision.get("source") == "limit" and decision.get("ends_turn") and self.of(key) is None:
            self.add(key, (), event.at_ms, is_certain=True)  # The count came too late, and the stored one has decided.
        stop = self._stops.get(key)
        if stop is None or event.subagent or event.at_ms <= stop.at_ms:
            return
        if event.name == USER_PROMPT and key in halted and not persons_words(without_labels(event.text)):
            self._stops[key] = replace(stop, at_ms=event.at_ms + SETTLE_MS)
        elif event.name == USER_PROMPT or (event.name == PRE_TOOL_USE and key not in halted):
            del self._stops[key]

    async def take_yes(self, key: Key) -> Stop | None:
        """Return a stop, once, if a person has let the sessions go on at each of its limits; raises OurFault."""
        stop = self.of(key)
        if stop is None or not stop.bounds:
            return None
        for limit, bound in stop.bounds.items():
            if min(self._memory.allowed(limit), self._memory.allowed(wake_key(limit))) <= bound:
                return None
        self._stops[key] = replace(stop, bounds={})
        await self.save()
        return stop

    async def save(self) -> None:
        """Store the changes; raises OurFault."""
        await self._file.save(dict(self._stops), if_changed=True)
