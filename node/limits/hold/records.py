"""The sealed records that carry holds: reads those of the owner's machines, and keeps this machine's current."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Generic, TypeVar

from mesh.base.codec import Malformed, Struct, decode_untrusted, encode
from mesh.base.names import NodeId
from mesh.base.ports import Directory, Entry, Member, Records
from mesh.base.printable import truncate
from mesh.records.kinds import HOLD
from mesh.records.schemas import SealedBody
from mesh.records.sealing import FleetSealer
from node.base.agents.transcript import one_line
from node.base.messages.hold import REASON_BYTES_MAX, SESSION, TARGET_BYTES_MAX, Hold, HoldBody
from node.base.peers.rights import BRAKE, NO_SETTINGS, RightSettings, is_trusted, roles_for
from node.limits.hold.merge import BODY_BYTES_MAX, ENDS_KEY, Published

REFRESH_MS = 86_400_000
"""Age at which an unchanged record is published again; it would expire after a week."""
FOR_WORKERS = b"w"
"""Start of the key of a record's copy for the workers that have no group key."""
OF_RULES = b"r"
"""Start of the keys of the records with rules for all machines."""

T = TypeVar("T", bound=Struct)


def plain(text: str, bytes_max: int) -> str:
    """Return a text as one line without control characters, cut to fit."""
    return truncate(one_line(text, bytes_max), bytes_max)


def read_body_untrusted(data: bytes) -> HoldBody:
    """Decode the content of a record; its texts lose their control characters.

    Raises:
        Malformed: It is none.
    """
    body = decode_untrusted(HoldBody, data, bytes_max=2 * BODY_BYTES_MAX)
    return replace(body, holds=tuple(map(_cleaned, body.holds)))


def _cleaned(hold: Hold) -> Hold:
    return replace(
        hold,
        target=plain(hold.target, TARGET_BYTES_MAX),
        reason=plain(hold.reason, REASON_BYTES_MAX),
        by=plain(hold.by, 64),
    )


@dataclass(frozen=True, slots=True)
class SealedPages(Generic[T]):
    """One series of ``hold`` records, numbered by one byte, with copies for the workers that have no group key.

    Attributes:
        series: Start of the keys; empty for the holds, the only series that released versions read.
        decode: Reads the content of a record; raises ``Malformed``.
        for_workers: Leaves out what workers must not read.
    """

    records: Records
    directory: Directory
    sealer: FleetSealer
    series: bytes
    decode: Callable[[bytes], T]
    for_workers: Callable[[T], T] = field(default=lambda body: body)

    def _entries(self, author: NodeId | None = None) -> list[Entry]:
        starts = (self.series, self.series + FOR_WORKERS)
        return [entry for entry in self.records.entries(HOLD, author) if entry.key and entry.key[:-1] in starts]

    def _is_copy(self, key: bytes) -> bool:
        return key[:-1] != self.series

    def read(self) -> list[tuple[Member, dict[bytes, T]]]:
        """List the machines of this owner that have published something, this one included, each with its pages."""
        me, entries = self.directory.me, self._entries()
        copying = set() if me.is_reader else {entry.author for entry in entries if self._is_copy(entry.key)}
        found: dict[NodeId, dict[bytes, T]] = {}
        for entry in entries:
            if self._is_copy(entry.key) == (entry.author in copying) and (body := self._body(entry)) is not None:
                found.setdefault(entry.author, {})[entry.key[-1:]] = body
        authors = ((me if node == me.node else self.directory.member(node), one) for node, one in found.items())
        return [(author, one) for author, one in authors if author is not None]

    def _body(self, entry: Entry) -> T | None:
        if (data := self.sealer.unseal(entry.body, entry.author)) is not None:
            with suppress(Malformed):
                return self.decode(data)
        return None

    async def publish(self, pages: Mapping[bytes, T], now_ms: int) -> None:
        """Replace this machine's records where they differ, are a day old, or are sealed with a key that newer machines
        lack.
        """
        own = {entry.key: entry for entry in self._entries(self.directory.me.node)}
        wanted = {self.series + key: body for key, body in pages.items()}
        if (
            wanted
            and self.directory.me.is_reader
            and any(one.is_mere_worker and one.is_in for one in self.directory.members())
        ):
            wanted |= {self.series + FOR_WORKERS + key: self.for_workers(body) for key, body in pages.items()}
        for key, body in wanted.items():
            seal = self.sealer.seal_for_workers if self._is_copy(key) else self.sealer.seal
            sealed, entry = seal(encode(body)), own.get(key)
            is_fresh = entry is not None and abs(now_ms - entry.received_ms) < REFRESH_MS and self._body(entry) == body
            if entry is None or not is_fresh or _epoch(entry.body) != _epoch(sealed):
                await self.records.publish(HOLD, key, sealed)
        for key in own.keys() - wanted.keys():
            await self.records.withdraw(HOLD, key)


class HoldRecords:
    """Reads and writes the records of holds."""

    def __init__(self, records: Records, directory: Directory, sealer: FleetSealer) -> None:
        self._pages = SealedPages(records, directory, sealer, b"", read_body_untrusted, _for_workers)
        self.publish = self._pages.publish

    def read(self, rights: RightSettings = NO_SETTINGS) -> dict[NodeId, Published]:
        """Return what each machine of this owner has published, this one included."""
        directory = self._pages.directory
        machines = {one.node: one for one in (directory.me, *directory.members()) if one.is_in and one.mine}
        names = Counter(one.name for one in machines.values())
        return {
            author.node: Published(
                tuple(
                    replace(hold, repositories=())
                    for key, body in found.items()
                    if key <= ENDS_KEY
                    for hold in body.holds
                ),
                found.get(ENDS_KEY, HoldBody()).ends,
                may_end="member" in author.roles and is_trusted(author.node, rights),
                name=plain(author.name, 64) if "member" in author.roles and names[author.name] == 1 else "",
                is_me=author.node == directory.me.node,
                may_set=not author.roles.isdisjoint(roles_for(BRAKE)),
                clones=tuple(
                    (one, hold.target) for body in found.values() for hold in body.holds for one in hold.repositories
                ),
            )
            for author, found in self._pages.read()
        }


def _for_workers(body: HoldBody) -> HoldBody:
    """Leave out the reasons for holding sessions, which tell of their work."""
    return replace(body, holds=tuple(replace(one, reason="") if one.scope == SESSION else one for one in body.holds))


def _epoch(sealed: bytes) -> int:
    return decode_untrusted(SealedBody, sealed, bytes_max=2 * BODY_BYTES_MAX).epoch
