"""Equivocation: a machine signed two different records with the same kind, key and version.

Both are stored as proof, once per author. All machines keep the record with the greater id, so their stores stay
equal. The user decides what to do about the author. A machine that works correctly never equivocates; one whose
home was copied or restored may.
"""

from __future__ import annotations

import logging

from mesh.base.clock import Now
from mesh.base.db import Database
from mesh.base.errors import OurFault
from mesh.base.names import NodeId, suffix
from mesh.records.record import Record
from mesh.replica import store

log = logging.getLogger(__name__)


class Equivocations:
    """The proofs of equivocation that this machine has.

    Args:
        database: The open ``mesh.db``.
    """

    def __init__(self, database: Database) -> None:
        self._database = database
        self.authors = store.equivocators(database.reader)
        """Authors that equivocated, with the time in ms at which this machine noticed it."""

    async def note(self, one: Record, other: Record, now: Now) -> None:
        """Store two different records with one version as proof against their author; does nothing if there is a proof
        about that machine already.

        If cancelled: the proof may be missing; the next such pair is as good.
        """
        author: NodeId = one.author
        if author in self.authors:
            return
        self.authors[author] = now.wall_ms
        log.warning("%s signed two different records as one version", suffix(author))
        try:
            await self._database.write(lambda connection: store.put_equivocation(connection, one, other, now.wall_ms))
        except OurFault as fault:
            log.error("the proof of two records with one version could not be stored: %s", fault.message)
