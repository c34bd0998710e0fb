"""Messages with which machines of one owner compare their clocks, for ``doctor``."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Range, Registry

MESSAGE_BYTES_MAX = 64
"""Bytes of the answer; a longer one is ignored."""


@dataclass(frozen=True, slots=True)
class ClockReading:
    """A machine's wall clock when it answered, in milliseconds since 1970; the request is empty."""

    wall_ms: Annotated[int, Range(0, (1 << 47) - 1)]


CLOCK_MESSAGES = Registry({245: ClockReading})
"""Messages on channels with purpose 245 only."""
