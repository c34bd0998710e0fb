"""Messages with which the ends of a circuit arrange a direct link."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Registry, Size

MESSAGE_BYTES_MAX = 256
"""Bytes of a message; a longer one ends the attempt."""


@dataclass(frozen=True, slots=True)
class ObservedAddress:
    """The public ``IP:PORT`` at which a neighbour sees the machine that asks; the request is empty."""

    address: Annotated[str, Size(1, 80)]


@dataclass(frozen=True, slots=True)
class Punch:
    """The public ``IP:PORT`` from which the sender connects; the request and the answer."""

    address: Annotated[str, Size(1, 80)]


PUNCH_MESSAGES = Registry({26: ObservedAddress, 27: Punch})
"""Messages on channels with the purposes 26 and 27 only."""
