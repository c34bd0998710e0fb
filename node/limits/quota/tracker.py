"""The quota of each login over all machines of one owner, and the brake that lets an agent's tasks wait while it is
nearly used up.
"""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import trio

from mesh.base.clock import Now, rfc3339
from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.errors import MeshError
from mesh.base.names import base32
from mesh.records.kinds import ACCEPTANCE, QUOTA
from mesh.records.sealing import FleetSealer
from mesh.replica.replica import Replica
from node.base.agents.extras import QUOTAS, STATUS_LINE_AGENT
from node.base.agents.parts.extras import Report
from node.base.agents.registry import title_of
from node.base.journal.journal import Journal
from node.base.wakeup import Wakeup
from node.limits.quota.logins import Logins
from node.limits.quota.readings import PUBLISHED_MAX, Known, QuotaBody, Reading, reading_of, standing, with_readings
from node.limits.quota.state_file import QuotaFile

LOOK_S = 2.0
"""Pause between two checks while a login is braked: its user may log in to another account, and clocks may jump."""
REST_S = 60.0
"""Longest pause between two checks while any reading counts."""
REPEAT_MS = 60_000
"""Time within which a reading that says the same as this machine's last one is dropped."""
JUMP_MS = 60_000
"""Difference between the two clocks from which the reason for waiting mentions a jump."""
_RECORD_KEY, _WORKERS_KEY = b"q", b"w"
_WINDOW_NAMES = {"5h": "5-hour", "7d": "7-day"}

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class QuotaSettings:
    """The settings ``limits.*``.

    Attributes:
        pause_pct: Used percentage from which tasks wait, by window; empty if the brake is off.
    """

    pause_pct: dict[str, int]
    fresh_ms: int
    resume: str


@dataclass(slots=True)
class QuotaTracker:
    """Keeps this machine's readings and those of the others.

    Attributes:
        listeners: Called after each change of the percentages or the brakes.
    """

    file: QuotaFile
    logins: Logins
    replica: Replica
    sealer: FleetSealer
    journal: Journal
    settings: Callable[[], QuotaSettings]
    clock: Callable[[], Now]
    listeners: list[Callable[[], None]] = field(default_factory=list)
    _changed: Wakeup = field(default_factory=Wakeup)
    _published: tuple[Reading, ...] = ()

    def _standing(self) -> list[Known]:
        return standing(self.file.state.known, self.clock())

    def _is_braked(self, one: Known) -> bool:
        return one.reading.used_pct >= self.settings().pause_pct.get(one.reading.window, math.inf)

    def _end_ms(self, one: Known) -> int:
        """Return the end of a reading on the wall clock as it is set now."""
        now = self.clock()
        end_ms = now.wall_ms + one.left_ms(now)
        return end_ms if end_ms - one.until_ms > JUMP_MS else one.until_ms

    def of_login(self, login: bytes) -> dict[str, int]:
        """Return the used percentages of a login by window."""
        return {one.reading.window: one.reading.used_pct for one in self._standing() if one.reading.login == login}

    def used_pct(self, agent: str) -> dict[str, int]:
        """Return the used percentages of an agent's login here by window, of several logins the highest; empty without
        a reading.
        """
        found = sorted(
            (one.reading for one in self._standing() if one.reading.agent == agent), key=lambda one: one.used_pct
        )
        logins = self.logins.here(agent) if found and agent in QUOTAS else set()
        return {one.window: one.used_pct for one in found if one.login in logins}

    def tasks_pct(self, agent: str) -> int | None:
        """Return the used percentage of the fullest window of the login with which tasks run here; None without a
        reading.
        """
        return (
            max(self.of_login(self.logins.of_tasks(agent)).values(), default=None)
            if agent in QUOTAS and self.file.state.known
            else None
        )

    def why_wait(self, agent: str, folder: Path | None = None) -> str:
        """Say why a task of an agent must wait here, and until when; empty if it need not."""
        braked = [
            one for one in self._standing() if one.reading.agent == agent and agent in QUOTAS and self._is_braked(one)
        ]
        one = max(
            (one for one in braked if one.reading.login == self.logins.of_tasks(agent, folder)),
            key=self._end_ms,
            default=None,
        )
        if one is None:
            return ""
        end_ms, reading = self._end_ms(one), one.reading
        until = time.strftime("%Y-%m-%d %H:%M %Z", time.localtime(end_ms // 1000))
        jumped = "; the clock jumped, so the time that was left counts" if end_ms != one.until_ms else ""
        return (
            f"{title_of(agent)} has used {reading.used_pct}% of its {_WINDOW_NAMES[reading.window]} quota, "
            f"until {until}{jumped}"
        )

    def rows(self) -> list[dict[str, object]]:
        """List the quotas for ``fleet holds``."""
        return [self._row(one) for one in self._standing()]

    def _row(self, one: Known) -> dict[str, object]:
        reading, end = one.reading, rfc3339(self._end_ms(one))
        row = {
            "login": base32(reading.login),
            "agent": reading.agent,
            "window": reading.window,
            "used_pct": reading.used_pct,
        }
        times = {"at": rfc3339(reading.at_ms), "resets_at": rfc3339(reading.resets_ms)}
        return {**row, **times, "braked_until": end if self._is_braked(one) else None}

    def unmeasured(self, agents: Sequence[str]) -> list[str]:
        """Say what the brake cannot know about the given agents of this machine."""
        found = [
            f"{title_of(agent)} has no reading of its quota here, so it is not braked"
            for agent in agents
            if self.tasks_pct(agent) is None
        ]
        if STATUS_LINE_AGENT in agents and not self.used_pct(STATUS_LINE_AGENT):
            found.append(f"your own sessions of {title_of(STATUS_LINE_AGENT)} tell their quota only once it is used up")
        return found

    def warnings(self) -> tuple[str, ...]:
        """Say why the readings are not on disk."""
        return (self.file.trouble,) if self.file.trouble else ()

    def wake(self) -> None:
        """Have the brakes checked."""
        self._changed.set()

    async def take(self, agent: str, login: bytes, reports: Sequence[Report]) -> None:
        """Add reports of an agent on this machine; they count at once, and are on disk when this returns."""
        me, now_ms = self.replica.me.node, self.clock().wall_ms
        said = {_gist(one.reading): one.reading.at_ms for one in self._standing() if one.author == me}
        readings = [reading_of(report, login, agent, now_ms) for report in reports]
        self._add([(me, one) for one in readings if abs(one.at_ms - said.get(_gist(one), 0)) >= REPEAT_MS])
        await self.file.save()

    def _add(self, arrived: Sequence[tuple[bytes, Reading]]) -> None:
        state = self.file.state
        known = with_readings(state.known, arrived, self.clock(), self.settings().fresh_ms)
        if known != state.known:
            self.file.state = replace(state, known=known)
            self.wake()

    def read_records(self) -> None:
        """Add the readings in the records of this owner's machines."""
        try:
            self._add(list(self._recorded()))
        except MeshError as error:
            _log.warning("the records of quotas cannot be read: %s", error.message)

    def _recorded(self) -> Iterator[tuple[bytes, Reading]]:
        for entry in self.replica.entries(QUOTA):
            try:
                body = decode_untrusted(QuotaBody, self.sealer.unseal(entry.body, entry.author) or b"", bytes_max=512)
            except Malformed:
                continue
            if (entry.author, entry.key) == (self.replica.me.node, _RECORD_KEY):
                self._published = body.readings
            yield from ((entry.author, reading) for reading in body.readings)

    async def run(self) -> None:
        """Exchange readings with the other machines and tell the listeners of changes, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._run_checking)
            # The second kind also wakes when a group key arrives, which may open further records.
            with self.replica.changes({QUOTA, ACCEPTANCE}) as changes:
                self.read_records()
                async for _ in changes:
                    self.read_records()

    async def _run_checking(self) -> None:
        braked = self._braked()
        told: object = None
        while True:
            self._add(())
            self._changed.clear()
            now = self.clock()
            before, braked = braked, self._braked()
            for place in braked.keys() ^ before.keys():
                row = braked.get(place) or {name: before[place][name] for name in ("login", "agent", "window")}
                self.journal.record(
                    "quota.braked" if place in braked else "quota.freed",
                    **{name: row[name] for name in row if name not in ("at", "resets_at")},
                )
            rest_s = min(
                (
                    min(one.left_ms(now) / 1000, LOOK_S if braked else REST_S)
                    for one in standing(self.file.state.known, now)
                ),
                default=math.inf,
            )
            if (view := (self.rows(), [(self.used_pct(agent), self.why_wait(agent)) for agent in QUOTAS])) != told:
                told = view
                for listener in self.listeners:
                    listener()
            await self._publish()
            await self.file.save()
            await self._changed.wait(rest_s)

    def _braked(self) -> dict[tuple[bytes, str], dict[str, object]]:
        return {one.place[1:]: self._row(one) for one in self._standing() if self._is_braked(one)}

    async def _publish(self) -> None:
        """Publish this machine's readings if one is new; those that are over need no withdrawal."""
        own = tuple(one.reading for one in self.file.state.known if one.author == self.replica.me.node)[:PUBLISHED_MAX]
        if set(own) <= set(self._published):
            return
        try:
            await self.replica.publish(QUOTA, _RECORD_KEY, self.sealer.seal(encode(QuotaBody(own))))
            if self.replica.me.is_reader and any(one.is_mere_worker and one.is_in for one in self.replica.members()):
                await self.replica.publish(QUOTA, _WORKERS_KEY, self.sealer.seal_for_workers(encode(QuotaBody(own))))
            self._published = own
        except MeshError as error:
            _log.warning("the quota was not published: %s", error.message)


def _gist(reading: Reading) -> Reading:
    return replace(reading, at_ms=0)
