"""The sealed records that carry holds: reads those of the owner's machines, and keeps this machine's current."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace

from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.names import NodeId
from mesh.base.ports import Directory, Entry, Records
from mesh.base.printable import truncate
from mesh.records.kinds import HOLD
from mesh.records.schemas import SealedBody
from mesh.records.sealing import FleetSealer
from node.base.agents.transcript import one_line
from node.base.messages.hold import REASON_BYTES_MAX, SESSION, TARGET_BYTES_MAX, Hold, HoldBody
from node.base.peers.rights import BRAKE, roles_for
from node.limits.hold.merge import BODY_BYTES_MAX, ENDS_KEY, Published

REFRESH_MS = 86_400_000
"""Age at which an unchanged record is published again; it would expire after a week."""
FOR_WORKERS = b"w"
"""Start of the key of a record's copy for the workers that have no group key."""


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
class HoldRecords:
    """Reads and writes the records of holds."""

    records: Records
    directory: Directory
    sealer: FleetSealer

    def read(self) -> dict[NodeId, Published]:
        """Return what each machine of this owner has published, this one included."""
        found: dict[NodeId, Published] = {}
        entries = self.records.entries(HOLD)
        copying = (
            set()
            if self.directory.me.is_reader
            else {entry.author for entry in entries if entry.key.startswith(FOR_WORKERS)}
        )
        for entry in entries:
            is_me = entry.author == self.directory.me.node
            author = self.directory.me if is_me else self.directory.member(entry.author)
            if (
                author is not None
                and entry.key.startswith(FOR_WORKERS) == (entry.author in copying)
                and (body := self._body(entry)) is not None
            ):
                before = found.get(entry.author) or Published(
                    may_end="member" in author.roles, is_me=is_me, may_set=not author.roles.isdisjoint(roles_for(BRAKE))
                )
                found[entry.author] = replace(
                    before,
                    holds=before.holds + body.holds,
                    ends=body.ends if entry.key[-1:] == ENDS_KEY else before.ends,
                )
        return found

    def _body(self, entry: Entry) -> HoldBody | None:
        key = entry.key.removeprefix(FOR_WORKERS)
        if len(key) == 1 and key <= ENDS_KEY and (data := self.sealer.unseal(entry.body, entry.author)) is not None:
            with suppress(Malformed):
                return read_body_untrusted(data)
        return None

    async def publish(self, wanted: Mapping[bytes, HoldBody], now_ms: int) -> None:
        """Replace this machine's records where they differ, are a day old, or are sealed with a key that newer machines
        lack.
        """
        own = {entry.key: entry for entry in self.records.entries(HOLD, self.directory.me.node)}
        if (
            wanted
            and self.directory.me.is_reader
            and any(one.is_mere_worker and one.is_in for one in self.directory.members())
        ):
            wanted = {**wanted, **{FOR_WORKERS + key: _for_workers(body) for key, body in wanted.items()}}
        for key, body in wanted.items():
            seal = self.sealer.seal_for_workers if key.startswith(FOR_WORKERS) else self.sealer.seal
            sealed, entry = seal(encode(body)), own.get(key)
            is_fresh = entry is not None and abs(now_ms - entry.received_ms) < REFRESH_MS and self._body(entry) == body
            if entry is None or not is_fresh or _epoch(entry.body) != _epoch(sealed):
                await self.records.publish(HOLD, key, sealed)
        for key in own.keys() - wanted.keys():
            await self.records.withdraw(HOLD, key)


def _for_workers(body: HoldBody) -> HoldBody:
    """Leave out the reasons for holding sessions, which tell of their work."""
    return replace(body, holds=tuple(replace(one, reason="") if one.scope == SESSION else one for one in body.holds))


def _epoch(sealed: bytes) -> int:
    return decode_untrusted(SealedBody, sealed, bytes_max=2 * BODY_BYTES_MAX).epoch
