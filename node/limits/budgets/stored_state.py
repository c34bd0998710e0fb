"""Durable state of the limits: what persons have allowed, which notices were sent, and the periods that the clock was
last in.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any

import trio

from mesh.base.clock import Now
from mesh.base.errors import OurFault
from node.base.storage.checksummed import read_object
from node.limits.pauses import store_brakes

FILE = "budgets.json"
ENTRIES_MAX = 2_000
"""Allowances, and sent notices, that are remembered; the oldest are forgotten, so their limits hold and are announced
again.
"""
JUMP_S = 120.0
"""Seconds by which a period may end before its time on the steady clock; an earlier end is a jump."""

_log = logging.getLogger(__name__)


class Memory:
    """The state in ``gate/budgets.json``. A lost file allows nothing.

    Args:
        gate_dir: The gate's folder.
        boot: Id of this start of the machine, within which the steady clock counts; empty if unknown.
        granted: Returns the amount that a person has allowed on another machine, or 0.
    """

    def __init__(self, gate_dir: str, boot: str, granted: Callable[[str], int] = lambda _: 0) -> None:
        self._gate_dir, self._boot, self._granted = gate_dir, boot, granted
        self._storing, self._is_unsaved = trio.Lock(), False
        stored = read_object(f"{gate_dir}/{FILE}") or {}
        self._allowed: dict[str, int] = stored.get("allowed", {})
        self._told: dict[str, int] = stored.get("told", {})
        self._periods: dict[str, list[Any]] = stored.get("periods", {}) if boot and stored.get("boot") == boot else {}

    def allowed(self, key: str) -> int:
        """Return the amount that a person has allowed; 0 if none."""
        return max(self._allowed.get(key, 0), self._granted(key))

    async def allow(self, key: str, amount: int) -> None:
        """Store a person's allowance.

        Raises:
            OurFault: Nothing is allowed.
        """
        async with self._storing:
            await self._store(_with(self._allowed, key, amount))
            self._allowed = _with(self._allowed, key, amount)

    def forget(self, key: str) -> None:
        """Forget the allowances and notices whose names begin with a key."""
        kept = [
            {name: value for name, value in one.items() if not name.startswith(key)}
            for one in (self._allowed, self._told)
        ]
        if kept != [self._allowed, self._told]:
            self._allowed, self._told = kept
            self._is_unsaved = True

    async def is_news(self, key: str) -> bool:
        """Return True the first time for a key."""
        if key in self._told:
            return False
        self._told = _with(self._told, key, 1)
        self._is_unsaved = True
        await self.save()
        return True

    def has_jumped(self, period: str, bounds_ms: tuple[int, int], now: Now) -> bool:
        """Return whether the wall clock has left a day or week that, by the steady clock, still lasts."""
        start_ms, end_s = self._periods.get(period, (None, 0.0))
        if start_ms == bounds_ms[0]:
            return False
        if start_ms is not None and now.steady_s < end_s - JUMP_S:
            return True
        self._periods[period] = [bounds_ms[0], now.steady_s + (bounds_ms[1] - now.wall_ms) / 1_000]
        self._is_unsaved = True
        return False

    async def accept_clock(self) -> None:
        """Take the present day and week for the right ones."""
        self._periods = {}
        self._is_unsaved = True
        await self.save()

    async def save(self) -> None:
        """Store the changes of :meth:`forget` and :meth:`has_jumped`, whose callers cannot wait for the disk."""
        if not self._is_unsaved:
            return
        self._is_unsaved = False
        try:
            async with self._storing:
                await self._store(self._allowed)
        except OurFault as fault:
            _log.warning("notifications of limits may be repeated after a restart: %s", fault.message)

    async def _store(self, allowed: dict[str, int]) -> None:
        fields = {"allowed": allowed, "told": self._told, "periods": dict(self._periods), "boot": self._boot}
        await trio.to_thread.run_sync(store_brakes, self._gate_dir, FILE, fields)


def _with(entries: dict[str, int], key: str, value: int) -> dict[str, int]:
    return dict([*((name, one) for name, one in entries.items() if name != key), (key, value)][-ENTRIES_MAX:])
