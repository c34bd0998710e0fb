"""Messages between machines of one owner about the work of sessions: a start context, and the change for a
job's step.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Registry, Size

PIECE_BYTES_MAX = 32 << 10


@dataclass(frozen=True, slots=True)
class Fetch:
    """Request for the ``context`` of a session, or the ``change`` of a message, by its id."""

    what: Annotated[str, Size(1, 16)]
    id: Annotated[str, Size(1, 128)]


@dataclass(frozen=True, slots=True)
class Piece:
    """A part of the answer; the last one is empty, or has the reason why there is no answer."""

    data: Annotated[bytes, Size(0, PIECE_BYTES_MAX)] = b""
    error: Annotated[str, Size(0, 400)] = ""


HANDOFF_MESSAGES = Registry({340: Fetch, 341: Piece})
"""Messages on channels with purpose 251 only."""
