"""The table of shares, which is the same on all machines of one owner.

A share travels as a sealed grant record with a random key, and its end as the revocation of that key. A revocation
never expires and applies whatever the clocks say, and sharing again takes a new key, so no order of arrival revives
a share. Versions that know no shares forward both kinds of records.
"""

from __future__ import annotations

import logging
import math
import secrets
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Annotated

import trio

from mesh.base.clock import version_ms
from mesh.base.codec import Count, Malformed, Range, Size, decode_untrusted, encode
from mesh.base.db import Database
from mesh.base.errors import Damaged, MeshError, Refused
from mesh.base.names import OwnerId
from mesh.base.ports import Entry, Member, Sealer
from mesh.records.kinds import (
    CERTIFICATE,
    DAY_MS,
    EXPULSION,
    GRANT,
    GRANT_REVOCATION,
    LEAVING,
    ROTATION,
    Role,
)
from mesh.records.schemas import ABOUT_BYTES_MAX, AboutBody
from mesh.replica import store
from mesh.replica.replica import Replica
from node.messages.share import SHARES_MAX, AwaitShares, ShareKey
from node.share.grant_records import make_room
from node.share.levels import LEVELS

RECORD_KINDS = frozenset({GRANT, GRANT_REVOCATION, CERTIFICATE, EXPULSION, LEAVING, ROTATION})
"""Kinds of the records that can change the table."""
ENDED_MAX = 4_096
"""Ended shares that a machine remembers besides their revocations; the oldest are forgotten."""
RENEW_MS = 30 * DAY_MS
"""Age at which the record of a share is published again; it would expire after a year."""
CHECK_S = 600.0
"""Longest time between two checks of the records, and shortest between two publications of one record."""
RETRY_S = 2.0
"""Pause between two checks after a failure, and while shares are suspended."""

_PREFIX = b"share"
_KEY_BYTES = len(_PREFIX) + 16
_FACT = "shares"

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Share:
    """One project that is shared with one person.

    Attributes:
        person: Id of the person's key, which alone decides.
        name: The person's name at the time.
        see: One of ``LEVELS``.
        since_ms: Time of its creation, for display only.
    """

    key: ShareKey
    project: Annotated[str, Size(1, 64)]
    person: Annotated[bytes, Size(16, 16)]
    name: Annotated[str, Size(0, 128)]
    see: Annotated[str, Size(1, 16)]
    since_ms: Annotated[int, Range(0, (1 << 47) - 1)]


@dataclass(frozen=True, slots=True)
class _Stored:
    """This machine's part of the table.

    Attributes:
        made: Shares that were made here; this machine keeps their records alive.
        ended: Keys of ended shares, newest first. A revocation is void once its author is expelled; this list stays.
        since_restore: After a restore, the keys of the only shares that are served; else None.
    """

    made: Annotated[tuple[Share, ...], Count(SHARES_MAX)] = ()
    ended: Annotated[tuple[ShareKey, ...], Count(ENDED_MAX)] = ()
    since_restore: Annotated[tuple[ShareKey, ...], Count(SHARES_MAX)] | None = None

    def without(self, keys: Sequence[bytes]) -> _Stored:
        ended = dict.fromkeys((*keys, *self.ended))
        return replace(self, made=tuple(share for share in self.made if share.key not in ended), ended=tuple(ended)[:ENDED_MAX])


class ShareTable:
    """The shares of this machine's owner.

    Args:
        database: The open ``mesh.db``.
        replica: This machine's copy of the records.
        sealer: Encrypts for the owner's machines.
        is_restored: Returns whether the node has detected a restore and not resumed yet.

    Raises:
        Damaged: The stored part of the table cannot be read.
    """

    def __init__(self, database: Database, replica: Replica, sealer: Sealer, is_restored: Callable[[], bool]) -> None:
        self._database = database
        self._replica = replica
        self._sealer = sealer
        self.is_restored = is_restored
        self._writing = trio.Lock()
        self._changes = replica.changes(RECORD_KINDS)
        self._cached: dict[int, list[Entry]] = {}
        self._published_s: dict[tuple[int, bytes], float] = {}
        data = store.fact(database.reader, _FACT)
        try:
            self._stored = decode_untrusted(_Stored, data, bytes_max=1 << 20) if data else _Stored()
        except Malformed:
            raise Damaged("the shares in mesh.db cannot be read", path="mesh.db", hint="restore the file from a backup") from None

    def shares(self) -> list[Share]:
        """List the shares that have not ended, by project and person; of two for the same ones, the lower level is last."""
        ended = {*self._stored.ended, *(entry.key for entry in self._own(GRANT_REVOCATION))}
        found = {share.key: share for share in (*map(self._unsealed, self._own(GRANT)), *self._stored.made) if share}
        live = (share for share in found.values() if share.key not in ended)
        return sorted(live, key=lambda share: (share.project, share.name, share.person, -LEVELS.index(share.see)))

    def levels_for(self, machine: Member | None) -> dict[str, str]:
        """Return the level of each project that another person's machine may see now."""
        if machine is None or not machine.is_in:
            return {}
        return {share.project: share.see for share in self.shares() if share.person == machine.owner and not self.is_suspended(share)}

    def is_suspended(self, share: Share) -> bool:
        """Return whether a share is not served here, because its end may be missing in a restored backup."""
        return self.is_restored() or (self._stored.since_restore is not None and share.key not in self._stored.since_restore)

    def sharing_people(self) -> set[OwnerId]:
        """Return the other people who share anything with anybody, which is all that their records reveal."""
        ended = {(entry.owner, entry.key) for entry in self._entries(GRANT_REVOCATION)}
        return {entry.owner for entry in self._entries(GRANT) if (entry.owner, entry.key) not in ended} - {self._replica.me.owner}

    def has_records(self, owner: OwnerId, wanted: AwaitShares) -> bool:
        """Return whether the records of a person's change have arrived."""
        begun, ended = ({entry.key for entry in self._entries(kind) if entry.owner == owner} for kind in (GRANT, GRANT_REVOCATION))
        return begun.issuperset(wanted.begun) and ended.issuperset(wanted.ended)

    async def add(self, project: str, person: Member, see: str) -> tuple[Share, list[Share]]:
        """Share a project durably with the owner of a machine; returns the share, and those that it replaces.

        Raises:
            Refused: There are too many shares, or shares and grants.
            OurFault: The disk cannot be written; nothing has changed.
        """
        async with self._writing:
            present = self.shares()
            old = [share for share in present if (share.project, share.person) == (project, person.owner)]
            if len(present) - len(old) >= SHARES_MAX:
                raise Refused(f"you have {SHARES_MAX} shares, which is the limit", reason="limit", hint="end one: hivemesh unshare PROJECT")
            await make_room(self._replica)
            new = Share(_PREFIX + secrets.token_bytes(16), project, person.owner, person.owner_name, see, self._replica.now_ms())
            stored = self._stored.without([*(share.key for share in old), *(entry.key for entry in self._own(GRANT_REVOCATION))])
            if stored.since_restore is not None:
                stored = replace(stored, since_restore=(new.key, *(one.key for one in stored.made if one.key in stored.since_restore)))
            await self._store(replace(stored, made=(*stored.made, new)))
            await self._publish([share.key for share in old])
        return new, old

    async def end(self, shares: Sequence[Share]) -> None:
        """End shares durably.

        Raises:
            OurFault: The disk cannot be written; nothing has changed.
        """
        async with self._writing:
            await self._store(self._stored.without([share.key for share in shares]))
            await self._publish([share.key for share in shares])

    async def suspend(self) -> None:
        """Keep all shares suspended when the node resumes after a restore.

        It resumes after a sync with any member, and that may be the person who gains by holding a revocation back.
        """
        async with self._writing:
            await self._store(replace(self._stored, since_restore=()))

    async def run(self, is_synced_with_own: Callable[[], bool]) -> None:
        """Keep the stored part and the records in step, until cancelled.

        Args:
            is_synced_with_own: Returns whether this machine has the records of another machine of its owner.
        """
        with self._replica.changes(RECORD_KINDS) as changes:
            while True:
                async with self._writing:
                    done = await self._check(is_synced_with_own())
                with trio.move_on_after(CHECK_S if done and self._stored.since_restore is None else RETRY_S):
                    await changes.receive()

    async def _check(self, is_synced: bool) -> bool:
        revoked = [entry.key for entry in self._own(GRANT_REVOCATION)]
        stored = self._stored.without([*self._of_expelled(), *revoked])
        try:
            await self._store(replace(stored, since_restore=None) if is_synced else stored)
        except MeshError as fault:
            _log.error("the end of shares was not stored: %s", fault.message)
            return False
        return await self._publish()

    def _of_expelled(self) -> list[bytes]:
        """List the keys of the shares with people whose last machine was expelled."""
        shares = self.shares()
        members = self._replica.members() if shares else []
        out = {member.owner for member in members if member.state == "expelled"} - {member.owner for member in members if member.is_in}
        return [share.key for share in shares if share.person in out]

    async def _store(self, stored: _Stored) -> None:
        if stored != self._stored:
            data = encode(stored)
            with trio.CancelScope(shield=True):
                await self._database.write(lambda connection: store.put_fact(connection, _FACT, data))
                self._stored = stored
            self._replica.wake({GRANT})

    async def _publish(self, just_ended: Collection[bytes] = ()) -> bool:
        """Publish the records that are missing; returns False if that must be tried again."""
        if not self._replica.may(Role.MEMBER):
            return True
        me, ended = self._replica.me.node, set(self._stored.ended)
        revoked = {entry.key for entry in self._own(GRANT_REVOCATION)}
        mine = {entry.key: version_ms(entry.version) for entry in self._own(GRANT) if entry.author == me}
        # The author revokes its record in any case, so that the end outlasts the expulsion of the machine that revoked first.
        standing = {entry.key for entry in self._own(GRANT) if entry.author == me or entry.key not in revoked}
        try:
            for key in {*just_ended, *(standing & ended)}:
                await self._publish_once(GRANT_REVOCATION, key, b"")
                await self._replica.withdraw(GRANT, key)
            for share in self._stored.made:
                if not self.is_suspended(share) and self._replica.now_ms() - mine.get(share.key, -RENEW_MS) >= RENEW_MS:
                    await self._publish_once(GRANT, share.key, self._sealer.seal(encode(share)))
        except MeshError as fault:
            _log.error("shares were not published: %s", fault.message)
            return False
        return True

    async def _publish_once(self, kind: int, key: bytes, content: bytes) -> None:
        """Publish a record, unless that was just done: to a wrong clock it looks expired at once."""
        now_s = trio.current_time()
        if now_s - self._published_s.get((kind, key), -math.inf) >= CHECK_S:
            await self._replica.publish(kind, key, encode(AboutBody(self._replica.me.node, content)))
            self._published_s = {one: at_s for one, at_s in self._published_s.items() if now_s - at_s < CHECK_S} | {(kind, key): now_s}

    def _entries(self, kind: int) -> list[Entry]:
        with suppress(trio.WouldBlock):
            self._changes.receive_nowait()
            self._cached.clear()
        if kind not in self._cached:
            self._cached[kind] = [one for one in self._replica.entries(kind) if len(one.key) == _KEY_BYTES and one.key.startswith(_PREFIX)]
        return self._cached[kind]

    def _own(self, kind: int) -> list[Entry]:
        owner = self._replica.me.owner
        return [entry for entry in self._entries(kind) if entry.owner == owner]

    def _unsealed(self, entry: Entry) -> Share | None:
        if entry.author in self._replica.members_now.left:
            return None
        try:
            plain = self._sealer.unseal(decode_untrusted(AboutBody, entry.body, bytes_max=512).content, entry.author)
            share = decode_untrusted(Share, plain or b"", bytes_max=ABOUT_BYTES_MAX)
        except Malformed:
            return None
        return share if share.key == entry.key and share.see in LEVELS else None
