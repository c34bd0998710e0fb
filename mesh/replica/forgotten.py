"""Forgotten machines: gone and expelled ones that a user removed from the lists of all their machines.

This changes lists only: an expelled machine stays expelled, and a gone one is listed again as soon as it is back.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Annotated

import trio

from mesh.base.clock import version_ms
from mesh.base.codec import Count, Id16, Range, decode_or_none, decode_untrusted, encode
from mesh.base.db import Database
from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from mesh.base.ports import Member
from mesh.records.kinds import DAY_MS, FORGOTTEN, rule_of
from mesh.records.schemas import ForgottenBody
from mesh.replica import store
from mesh.replica.replica import Replica

LOOK_S = 3600.0
"""Interval at which old records are renewed."""
RENEW_MS = 3 * DAY_MS
"""Age at which a record is published again, because records of this kind expire after seven days."""
MACHINES_MAX = 1024
"""Maximum number of forgotten machines; beyond it those that were forgotten first are listed again."""
_FACT = "forgotten machines"

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Machine:
    node: Id16
    at_ms: Annotated[int, Range(0, 1 << 48)]


@dataclass(frozen=True, slots=True)
class _Stored:
    machines: Annotated[tuple[_Machine, ...], Count(MACHINES_MAX)]


class ForgottenMachines:
    """The forgotten machines of this owner, stored here and shared as records.

    Args:
        database: The open ``mesh.db``.
        replica: This machine's copy of the records.
    """

    def __init__(self, database: Database, replica: Replica) -> None:
        self._database = database
        self._replica = replica
        self._at_ms = self._load()

    def _load(self) -> dict[NodeId, int]:
        stored = decode_or_none(_Stored, store.fact(self._database.reader, _FACT), bytes_max=1 << 18)
        return {NodeId(machine.node): machine.at_ms for machine in stored.machines} if stored else {}

    def hides(self, member: Member) -> bool:
        """Return whether lists leave a machine out: it was forgotten, and has not been back since."""
        at_ms = self._at_ms.get(member.node)
        if at_ms is None or member.state not in ("gone", "expelled"):
            return False
        return member.state == "expelled" or member.left or (member.last_seen_ms or 0) <= at_ms

    async def forget(self, members: Iterable[Member]) -> None:
        """Forget machines on all machines of this owner.

        Raises:
            OurFault: The disk cannot be written.
        """
        for member in members:
            await self._replica.publish(FORGOTTEN, member.node, encode(ForgottenBody(self._replica.now_ms())))
        await self._merge()

    async def run(self) -> None:
        """Store what this owner's machines have forgotten, and renew the records before they expire, until
        cancelled.
        """
        changes = self._replica.changes({FORGOTTEN})
        while True:
            try:
                await self._merge()
                await self._renew()
            except MeshError as fault:
                log.error("the list of forgotten machines was not updated: %s", fault.message)
            with trio.move_on_after(LOOK_S):
                await changes.receive()

    def _records(self) -> dict[NodeId, tuple[int, int]]:
        """List this owner's records by machine: when it was forgotten, and when the newest record was made."""
        found: dict[NodeId, tuple[int, int]] = {}
        for entry in self._replica.entries(FORGOTTEN):
            if entry.owner == self._replica.me.owner:
                node, at_ms = NodeId(entry.key), decode_untrusted(ForgottenBody, entry.body, bytes_max=32).at_ms
                known_ms, made_ms = found.get(node, (0, 0))
                found[node] = max(at_ms, known_ms), max(version_ms(entry.version), made_ms)
        return found

    @staticmethod
    def _newest(machines: dict[NodeId, int], count_max: int) -> list[tuple[NodeId, int]]:
        return sorted(machines.items(), key=lambda item: item[1])[-count_max:]

    async def _merge(self) -> None:
        known = dict(self._at_ms)
        for node, (at_ms, _) in self._records().items():
            known[node] = max(at_ms, known.get(node, 0))
        known = {
            node: at_ms
            for node, at_ms in self._newest(known, MACHINES_MAX)
            if node in self._replica.members_now.certificates
        }
        if known != self._at_ms:
            stored = encode(_Stored(tuple(_Machine(*item) for item in known.items())))
            await self._database.write(store.put_fact, _FACT, stored)
            self._at_ms = known

    async def _renew(self) -> None:
        records, now_ms = self._records(), self._replica.now_ms()
        for node, at_ms in self._newest(self._at_ms, rule_of(FORGOTTEN).quota):
            if records.get(node, (0, 0))[1] < now_ms - RENEW_MS:
                await self._replica.publish(FORGOTTEN, node, encode(ForgottenBody(at_ms)))
