"""Frames of ``run -t``, which go unchanged from the user's command to the executor.

Each states the size of the window and how much output it has shown, so a lost frame needs no repair. An executor
imports this module, so it imports little.
"""

from __future__ import annotations

import struct
from typing import NamedTuple

from node.base.system.late_keys import DROPS

WINDOW_BYTES = 128 * 1024
"""Bytes of output that a connected viewer has not shown yet; then the command waits, so that Ctrl-C ends a flood at
once.
"""
CELLS_MAX = 1000
"""Columns or rows of a window; a larger one is used only in part."""
KEYS_BYTES_MAX = 480
"""Bytes of keys in one frame, so that every FIFO takes all of a frame or none; more are sent as several."""
REASONS = {
    "": "",
    **{reason: DROPS[reason] for reason in ("late", "unread")},
    "unseen": "this screen was more than 2 s behind",
}
"""Explanations of dropped keys, by reason."""
_HEAD = struct.Struct("!QQIHHH")


class TtyFrame(NamedTuple):
    """State of a viewer, and the keys that were typed since its last frame.

    Attributes:
        typed_ms: Earliest time at which they can have been typed, on the worker's steady clock.
        shown: Offset up to which the viewer had shown the output.
        drops: Number of losses that the viewer has reported to its user.
    """

    typed_ms: int
    shown: int
    drops: int
    cols: int
    rows: int
    keys: bytes

    def encode(self) -> bytes:
        """Return its bytes."""
        return _HEAD.pack(self.typed_ms, self.shown, self.drops, self.cols, self.rows, len(self.keys)) + self.keys


def split_frames_untrusted(data: bytes) -> tuple[list[TtyFrame], bytes]:
    """Return the frames at the start of some bytes, and the start of an incomplete one; after an invalid one nothing
    counts.
    """
    frames: list[TtyFrame] = []
    at = 0
    while len(data) - at >= _HEAD.size:
        typed_ms, shown, drops, cols, rows, size = _HEAD.unpack_from(data, at)
        if size > KEYS_BYTES_MAX or not (0 < cols <= CELLS_MAX and 0 < rows <= CELLS_MAX):
            return frames, b""
        if (end := at + _HEAD.size + size) > len(data):
            break
        frames.append(TtyFrame(typed_ms, shown, drops, cols, rows, data[end - size : end]))
        at = end
    return frames, data[at:]
