"""The sealed records by which a keeper makes itself known, also to machines that it has no link to."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Malformed, decode_untrusted, encode
from mesh.base.names import NodeId
from mesh.base.ports import Entry, Records, Sealer
from mesh.records.kinds import KEEPER
from mesh.records.schemas import SealedBody
from node.base.messages.keeper import Note

PAGE_MAX = 5
PAGES_MAX = 4
"""Records of one machine, each for five repositories; the keeper of further ones is known only from its messages."""
REFRESH_MS = 86_400_000
_BODY_BYTES_MAX = 1_024


@dataclass(frozen=True, slots=True)
class KeeperBody:
    """Content of a ``keeper`` record."""

    notes: Annotated[tuple[Note, ...], Count(PAGE_MAX)]


def read_body_untrusted(data: bytes) -> KeeperBody:
    """Decode the content of a record.

    Raises:
        Malformed: It is none.
    """
    return decode_untrusted(KeeperBody, data, bytes_max=_BODY_BYTES_MAX)


@dataclass(frozen=True, slots=True)
class KeeperRecords:
    """Reads and writes the records."""

    records: Records
    sealer: Sealer
    me: NodeId

    def read(self, voters: frozenset[NodeId]) -> list[Note]:
        """List the registers in which some machines name themselves."""
        bodies = ((entry.author, self._body(entry)) for entry in self.records.entries(KEEPER) if entry.author in voters)
        return [
            note
            for author, body in bodies
            if body
            for note in body.notes
            if note.register and note.register.keeper == author
        ]

    def _body(self, entry: Entry) -> KeeperBody | None:
        if (data := self.sealer.unseal(entry.body, entry.author)) is not None:
            with suppress(Malformed):
                return read_body_untrusted(data)
        return None

    async def publish(self, notes: Sequence[Note], now_ms: int) -> None:
        """Replace this machine's records where they differ, are a day old, or are sealed with a key that newer machines
        lack.
        """
        own = {entry.key: entry for entry in self.records.entries(KEEPER, self.me)}
        pages = (tuple(notes[at * PAGE_MAX : (at + 1) * PAGE_MAX]) for at in range(PAGES_MAX))
        wanted = {bytes([at]): KeeperBody(page) for at, page in enumerate(pages) if page}
        for key, body in wanted.items():
            sealed, entry = self.sealer.seal(encode(body)), own.get(key)
            if (
                entry is None
                or abs(now_ms - entry.received_ms) >= REFRESH_MS
                or self._body(entry) != body
                or _epoch(entry.body) != _epoch(sealed)
            ):
                await self.records.publish(KEEPER, key, sealed)
        for key in own.keys() - wanted.keys():
            await self.records.withdraw(KEEPER, key)


def _epoch(sealed: bytes) -> int:
    return decode_untrusted(SealedBody, sealed, bytes_max=_BODY_BYTES_MAX).epoch
