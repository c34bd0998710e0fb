"""Messages between machines of one owner for ``machine update``.

The updated machine repeats ``UpdateReport`` until the reply is ``noted``. These messages never change, since they pass
between machines of different revisions.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Id16, Range, Registry, Size

WHEEL_BYTES_MAX = 16 << 20
"""Bytes of an offered wheel; a larger one is neither sent nor taken."""
CHUNK_BYTES = 48 * 1024
REASON_BYTES_MAX = 400


@dataclass(frozen=True, slots=True)
class UpdateOffer:
    """Announcement of a wheel, whose chunks follow the reply ``ready``.

    Attributes:
        offer: Random id, which the report repeats.
        older: The person asked for this version even if the receiver has a newer one.
    """

    offer: Id16
    version: Annotated[str, Size(1, 14)]
    build: Annotated[str, Size(16, 16)]
    size: Annotated[int, Range(1, WHEEL_BYTES_MAX)]
    older: bool


@dataclass(frozen=True, slots=True)
class UpdateChunk:
    """The next part of the wheel."""

    data: Annotated[bytes, Size(1, CHUNK_BYTES)]


@dataclass(frozen=True, slots=True)
class UpdateReply:
    """A reply: ``ready``, ``same``, ``restarting``, ``asked``, ``started`` or ``refused`` to an offer, and ``noted`` to
    a report.

    Attributes:
        detail: The id of the inbox item, or the reason for a refusal.
    """

    state: Annotated[str, Size(1, 16)]
    detail: Annotated[str, Size(0, REASON_BYTES_MAX)] = ""


@dataclass(frozen=True, slots=True)
class UpdateReport:
    """The end of an offer, sent to the machine that made it: ``updated``, ``taken_back``, ``failed`` or
    ``declined``.
    """

    offer: Id16
    version: Annotated[str, Size(1, 32)]
    state: Annotated[str, Size(1, 16)]
    reason: Annotated[str, Size(0, REASON_BYTES_MAX)] = ""


UPDATE_MESSAGES = Registry({250: UpdateOffer, 251: UpdateChunk, 252: UpdateReply, 253: UpdateReport})
"""Messages on channels with purpose 250 only."""
