"""File with the times at which the user was present."""

from __future__ import annotations

import logging
from collections.abc import Callable

import trio

from mesh.base.codec import decode_untrusted, encode
from mesh.base.errors import OurFault
from node.base.messages.report import Attendance
from node.base.storage.state_file import StateFile
from node.base.wakeup import Wakeup
from node.limits.report.absence import with_sign

WRITE_PERIOD_S = 120.0
"""Least time between two writes for mere signs of presence; a node that is killed may forget those of this time."""
_BYTES_MAX = 4_096

_log = logging.getLogger(__name__)


class AttendanceFile:
    """The user's presence as this machine knows it; a damaged file counts as none."""

    def __init__(self, path: str, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self._changed = Wakeup()
        self._file = StateFile(
            path,
            Attendance(),
            lambda fields: decode_untrusted(Attendance, bytes.fromhex(fields["attendance"]), bytes_max=_BYTES_MAX),
            lambda known: {"attendance": encode(known).hex()},
            failure=f"{path} cannot be written",
        )
        self.known = self._file.state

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
        try:
            await self._file.save(self.known, if_changed=True)
        except OurFault as fault:
            _log.warning("%s", fault.message)

    async def run(self) -> None:
        """Write new signs until cancelled."""
        try:
            while True:
                await self._changed.wait()
                await self.flush()
                await trio.sleep(WRITE_PERIOD_S)
        finally:
            await self.flush()
