"""Rules that keep typed keys from arriving late, or from answering a prompt that their viewer has not seen.

The terminal's machine stamps its output with its steady clock. A viewer states in that same clock when keys were typed,
and which output it had drawn. The clocks of two machines are never compared; only their rates have to be about equal.
"""

from __future__ import annotations

import re
import time
from typing import NamedTuple

KEYS_BYTES_MAX = 512
"""Bytes of one frame of keys, half of what a terminal holds on macOS; more are sent as several frames."""
TEXT_BYTES_MAX = 1 << 20
"""Bytes of one ``type`` or paste; more are refused."""
LATE_MS = 2000
"""Age at which keys are dropped."""
DRAW_MS = 300
"""Time that a program has to draw a prompt after it was announced; output from before then does not count as showing
it.
"""
PAUSE_MS = 1000
"""Pause in typing that shows that the user has noticed a loss of keys."""
BEAT_S = 1.0
"""Longest time without a frame to a viewer."""
DRIFT = 0.001
"""Largest assumed difference between the rates of two clocks."""
INTERRUPT = b"\x03"
PASTE_START, PASTE_END = b"\x1b[200~", b"\x1b[201~"
DROPS = {
    "late": "they took more than 2 s to arrive",
    "prompt": "a prompt has just appeared",
    "unread": "the program does not read its input",
    "ended": "the program has ended",
    "long": "the program reads whole lines, and one is longer than a terminal holds",
    "large": "the paste is larger than 1 MiB",
    "behind": "keys before them were lost",
}
"""Explanations of dropped keys, by reason."""
_MARKERS = (PASTE_START, PASTE_END, b"\xc2\x9b200~", b"\xc2\x9b201~")
_CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


def steady_ms() -> int:
    """Read a clock that never jumps, and counts on while the machine sleeps."""
    return time.clock_gettime_ns(_CLOCK) // 1_000_000


def without_paste_markers(text: bytes) -> bytes:
    """Remove the markers of a bracketed paste, also those that the removal of others would form."""
    if not any(marker in text for marker in _MARKERS):
        return text
    kept = bytearray()
    for part in re.split(rb"(?<=~)", text):
        kept += part
        while kept.endswith(_MARKERS):
            del kept[-len(PASTE_END) :]
    return bytes(kept)


class Stamp(NamedTuple):
    """Header of a frame of keys.

    Attributes:
        typed_ms: Earliest time at which they can have been typed.
        seen_ms: Time up to which the viewer had drawn the output.
        drops: Number of losses that the viewer has reported to its user.
    """

    typed_ms: int
    seen_ms: int
    drops: int


class KeyJudge:
    """Decides about the frames of one viewer, on the terminal's machine."""

    def __init__(self) -> None:
        self.drops = 0

    def judge(self, stamp: Stamp, now_ms: int, prompt_ms: int | None = None) -> str:
        """Return the reason to drop a frame, or an empty text; ``prompt_ms`` is when the last prompt was announced."""
        if stamp.drops != self.drops:
            return "behind"
        if abs(now_ms - stamp.typed_ms) > LATE_MS:
            return self.drop("late")
        if prompt_ms is not None and min(stamp.seen_ms, now_ms) < prompt_ms + DRAW_MS:
            return self.drop("prompt")
        return ""

    def drop(self, reason: str) -> str:
        """Count a loss, so that all frames are dropped until the viewer knows of it; returns the reason."""
        self.drops += 1
        return reason


class KeySender:
    """Stamps a viewer's keys, and refuses them without a connection and after a loss; ``now_ms`` is the viewer's own
    clock.
    """

    def __init__(self) -> None:
        self.seen_ms = 0
        self._heard: tuple[int, int] | None = None
        self._drops = 0
        self._lost_ms: int | None = None

    def heard(self, at_ms: int, now_ms: int) -> None:
        """Take a reading of the other clock. The one that travelled fastest counts, so that delayed output does not age
        keys.
        """
        if at_ms >= self.remote_ms(now_ms):
            self._heard = (at_ms, now_ms)

    def remote_ms(self, now_ms: int) -> int:
        """Return a lower bound of the other clock."""
        return max(0, self._heard[0] + int((now_ms - self._heard[1]) * (1 - DRIFT))) if self._heard else 0

    def stamp(self, data: bytes, now_ms: int) -> Stamp | None:
        """Return the stamp for keys that were just typed, or None if they must not be sent."""
        unnoticed = self._lost_ms is not None and now_ms - self._lost_ms < PAUSE_MS and data != INTERRUPT
        if self._heard is None or unnoticed:
            self.lost(now_ms)
            return None
        self._lost_ms = None
        return self.current(now_ms)

    def current(self, now_ms: int) -> Stamp:
        """Return the stamp for input that nobody typed, such as a report of the focus."""
        return Stamp(self.remote_ms(now_ms), self.seen_ms, self._drops)

    def dropped(self, drops: int, now_ms: int) -> None:
        """Record that the terminal's machine has dropped keys."""
        self._drops = drops
        self.lost(now_ms)

    def lost(self, now_ms: int) -> None:
        """Refuse keys until the user pauses, because they would continue a command with a gap in it."""
        self._lost_ms = now_ms

    def disconnected(self) -> None:
        """Refuse keys until the first frame of a new connection."""
        self._heard, self._drops, self.seen_ms = None, 0, 0
