"""Messages between machines of one owner about jobs: tags 260 to 262.

A channel carries one operation. Its arguments, events and reply are JSON documents, and a pack is bytes; each is sent
in parts.

A document has ``args``, ``event``, ``result`` or ``error``. The operations ``job.give``, ``job.update`` and
``job.fetch`` also carry a pack (:mod:`node.jobs.service.job_transfer`).
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Registry, Size

PART_BYTES = 48 * 1024
"""Bytes of a document or pack in one message."""
GIVE = "job.give"
"""The only operation that a machine without jobs serves; at any other it closes the channel."""


@dataclass(frozen=True, slots=True)
class JobCall:
    """Opens the channel of an operation; its arguments follow."""

    verb: Annotated[str, Size(1, 32)]


@dataclass(frozen=True, slots=True)
class JobPart:
    """Part of a document or pack."""

    data: Annotated[bytes, Size(1, PART_BYTES)]


@dataclass(frozen=True, slots=True)
class JobEnd:
    """End of a document or pack."""


JOB_MESSAGES = Registry({260: JobCall, 261: JobPart, 262: JobEnd})
"""Messages of :mod:`node.base.peers.remote_calls`."""
