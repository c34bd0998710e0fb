"""File with the times at which the user was present."""

from __future__ import annotations

import logging
from collections.abc import Callable

import trio

from mesh.base.codec import Malformed, decode_untrusted, encode
from node.checkpoints.report.absence import with_sign
from node.gate.storage import read_object, write_object
from node.messages.report import Attendance

WRITE_PERIOD_S = 120.0
"""Least time between two writes for mere signs of presence; a node that is killed may forget those of this time."""
_BYTES_MAX = 4_096

_log = logging.getLogger(__name__)


class AttendanceFile:
    """The user's presence as this machine knows it; a damaged file counts as none."""

    def __init__(self, path: str, now_ms: Callable[[], int]) -> None:
        self._path = path
        self._now_ms = now_ms
        self._changed = trio.Event()
        self._writing = trio.Lock()
        try:
            self.known = decode_untrusted(Attendance, bytes.fromhex(str((read_object(path) or {}).get("attendance"))), bytes_max=_BYTES_MAX)
        except (Malformed, ValueError):
            self.known = Attendance()
        self._written = self.known

    def note_sign(self, at_ms: int | None = None) -> None:
        """Note that the user was present at a time, by default now."""
        now_ms = self._now_ms()
        self.known = with_sign(self.known, at_ms or now_ms, now_ms)
        self._changed.set()

    def note_key(self) -> None:
        """Note a typed key; of many only one a second costs time."""
        if not (self.known.spans and 0 <= self._now_ms() - self.known.spans[-1].last_ms < 1_000):
            self.note_sign()

    async def flush(self) -> None:
        """Write what has changed; after an error an absence may be reported twice."""
        async with self._writing:
            if (known := self.known) != self._written:
                try:
                    await trio.to_thread.run_sync(write_object, self._path, {"attendance": encode(known).hex()})
                    self._written = known
                except OSError as error:
                    _log.warning("%s cannot be written: %s", self._path, error.strerror)

    async def run(self) -> None:
        """Write new signs until cancelled."""
        try:
            while True:
                await self._changed.wait()
                self._changed = trio.Event()
                await self.flush()
                await trio.sleep(WRITE_PERIOD_S)
        finally:
            with trio.CancelScope(shield=True):
                await self.flush()
