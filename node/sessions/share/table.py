"""The table of shares, which is the same on all machines of one owner.

A share travels as a sealed grant record with a random key, and its end as the revocation of that key. A revocation
never expires and applies whatever the clocks say, and sharing again takes a new key, so no order of arrival revives
a share. Versions that know no shares forward both kinds of records.

Shares of lessons alone, and the entries that hide lessons, travel the same way. Every machine stores and renews the
hiding entries of all, so that no lesson appears again because the machine that hid it is gone.
"""

from __future__ import annotations

import logging
import math
import secrets
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Annotated

import trio

from hive.sharing.selection import Coverage
from mesh.base.clock import version_ms
from mesh.base.codec import Count, Id16, Malformed, Range, Size, added_later, decode_untrusted, encode
from mesh.base.db import Database
from mesh.base.errors import Damaged, MeshError, Refused
from mesh.base.names import OwnerId
from mesh.base.ports import READING_ROLES, Entry, Member, Sealer
from mesh.records.kinds import CERTIFICATE, DAY_MS, EXPULSION, GRANT, GRANT_REVOCATION, LEAVING, LESSON, ROTATION, Role
from mesh.records.schemas import ABOUT_BYTES_MAX, AboutBody
from mesh.replica import store
from mesh.replica.replica import Replica
from node.base.messages.share import SHARES_MAX, AwaitShares, ShareKey
from node.sessions.share.grant_records import make_room
from node.sessions.share.levels import LEVELS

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

LESSONS = "lessons"
"""Value of ``Share.see`` for a share of lessons alone."""
HIDDEN = "hidden"
"""Value of ``Share.see`` for an entry that hides lessons, whatever is shared."""
ALL_ENTRIES = (*LEVELS, LESSONS, HIDDEN)

_PREFIX = b"share"
_LESSONS_PREFIX = b"teach"
_KEY_BYTES = len(_PREFIX) + 16
_FACT = "shares"

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Share:
    """One project that is shared with one person, or lessons that are shared or hidden.

    Attributes:
        project: The project's name; for LESSONS and HIDDEN, the scope of the lessons.
        person: Id of the person's key, which alone decides; zeros hide from everybody.
        name: The person's name at the time.
        see: One of ALL_ENTRIES.
        since_ms: Time of its creation, for display only.
        has_lessons: The project's lessons are included; never in a share of a version that did not say so.
        lesson: Key of the only lesson concerned, or empty.
        repository: Identity of the project's repository; empty while the machine that made it knows none, or several.
    """

    key: ShareKey
    project: Annotated[str, Size(1, 72)]
    person: Id16
    name: Annotated[str, Size(0, 128)]
    see: Annotated[str, Size(1, 16)]
    since_ms: Annotated[int, Range(0, (1 << 47) - 1)]
    has_lessons: bool = False
    lesson: Annotated[bytes, Size(0, 16)] = b""
    repository: Annotated[str, Size(0, 64)] = added_later("")

    @property
    def target(self) -> tuple[str, bytes]:
        """The scope and key of the lessons concerned."""
        return f"project:{self.project}" if self.see in LEVELS else self.project, self.lesson


def lesson_entry(see: str, target: tuple[str, bytes], person: bytes, name: str, now_ms: int) -> Share:
    """Make an entry of the kind LESSONS or HIDDEN."""
    return Share(_LESSONS_PREFIX + secrets.token_bytes(16), target[0], person, name, see, now_ms, lesson=target[1])


@dataclass(frozen=True, slots=True)
class _Stored:
    """This machine's part of the table.

    Attributes:
        made: Shares that were made here; this machine keeps their records alive.
        ended: Keys of ended shares, newest first. A revocation is void once its author is expelled; this list stays.
        since_restore: After a restore, the keys of the only shares that are served; else None.
        hidden: The hiding entries, wherever they were made.
    """

    made: Annotated[tuple[Share, ...], Count(SHARES_MAX)] = ()
    ended: Annotated[tuple[ShareKey, ...], Count(ENDED_MAX)] = ()
    since_restore: Annotated[tuple[ShareKey, ...], Count(SHARES_MAX)] | None = None
    hidden: Annotated[tuple[Share, ...], Count(SHARES_MAX)] = ()

    def without(self, keys: Sequence[bytes]) -> _Stored:
        ended = dict.fromkeys((*keys, *self.ended))
        made, hidden = (tuple(share for share in part if share.key not in ended) for part in (self.made, self.hidden))
        return replace(self, made=made, hidden=hidden, ended=tuple(ended)[:ENDED_MAX])


class ShareTable:
    """The shares of this machine's owner.

    Args:
        database: The open ``mesh.db``.
        replica: This machine's copy of the records.
        sealer: Encrypts for the owner's machines.
        is_restored: Returns whether the node has detected a restore and not resumed yet.

    Attributes:
        coverage: Returns the repository whose lessons a project's share includes; None for another kind of share.

    Raises:
        Damaged: The stored part of the table cannot be read.
    """

    def __init__(self, database: Database, replica: Replica, sealer: Sealer, is_restored: Callable[[], bool]) -> None:
        self._database = database
        self._replica = replica
        self._sealer = sealer
        self.is_restored = is_restored
        self.coverage: Callable[[Share], Coverage | None] = lambda share: None
        self._writing = trio.Lock()
        self._changes = replica.changes(RECORD_KINDS)
        self._cached: dict[int, list[Entry]] = {}
        self._decoded: dict[bytes, Share] = {}
        self._published_s: dict[tuple[int, bytes], float] = {}
        data = store.fact(database.reader, _FACT)
        try:
            self._stored = decode_untrusted(_Stored, data, bytes_max=1 << 20) if data else _Stored()
        except Malformed:
            raise Damaged(
                "the shares in mesh.db cannot be read", path="mesh.db", hint="restore the file from a backup"
            ) from None

    def shares(self, kinds: Sequence[str] = LEVELS) -> list[Share]:
        """List the shares that have not ended, by project and person; of two for the same ones, the lower level is
        last.
        """
        ended = {*self._stored.ended, *(entry.key for entry in self._own(GRANT_REVOCATION))}
        known = self._decoded
        self._decoded = {
            one.record_id: share
            for one in self._standing()
            if (share := known.get(one.record_id) or self._unsealed(one))
        }
        found = {share.key: share for share in (*self._decoded.values(), *self._stored.made, *self._stored.hidden)}
        live = (share for share in found.values() if share.key not in ended and share.see in kinds)
        return sorted(live, key=lambda share: (share.project, share.name, share.person, -kinds.index(share.see)))

    def levels_for(self, machine: Member | None) -> dict[str, str]:
        """Return the level of each project that another person's machine may see now."""
        return {share.project: share.see for share in self.shares_for(machine)}

    def shares_for(self, machine: Member | None) -> list[Share]:
        """List the shares that are served to another person's machine now, one for each project."""
        if machine is None or not machine.is_in or machine.roles.isdisjoint(READING_ROLES):
            return []
        return list(
            {
                share.project: share
                for share in self.shares()
                if share.person == machine.owner and not self.is_suspended(share)
            }.values()
        )

    def is_made_here(self, share: Share) -> bool:
        """Return whether this machine keeps a share's record."""
        return share in self._stored.made

    def changes(self) -> trio.MemoryReceiveChannel[None]:
        """Subscribe to changes of the shares, until the channel is closed."""
        return self._replica.changes(RECORD_KINDS)

    async def set_repositories(self, identities: Mapping[bytes, str]) -> None:
        """Store the repositories of shares that were made here, by their keys, which stay, so that an end elsewhere
        still holds.

        Raises:
            OurFault: The disk cannot be written; nothing has changed.
        """
        async with self._writing:
            made = tuple(replace(one, repository=identities.get(one.key, one.repository)) for one in self._stored.made)
            for share in set(made) - set(self._stored.made):
                self._published_s.pop((GRANT, share.key), None)
            await self._store(replace(self._stored, made=made))
        self._replica.wake({LESSON})

    def is_suspended(self, share: Share) -> bool:
        """Return whether a share is not served here, because its end may be missing in a restored backup."""
        return self.is_restored() or (
            self._stored.since_restore is not None and share.key not in self._stored.since_restore
        )

    def sharing_people(self) -> set[OwnerId]:
        """Return the other people who share a project with anybody, which is all that their records reveal."""
        ended = {(entry.owner, entry.key) for entry in self._entries(GRANT_REVOCATION)}
        projects = (entry for entry in self._entries(GRANT) if entry.key.startswith(_PREFIX))
        return {entry.owner for entry in projects if (entry.owner, entry.key) not in ended} - {self._replica.me.owner}

    def has_records(self, owner: OwnerId, wanted: AwaitShares) -> bool:
        """Return whether the records of a person's change have arrived."""
        begun, ended = (
            {entry.key for entry in self._entries(kind) if entry.owner == owner} for kind in (GRANT, GRANT_REVOCATION)
        )
        return begun.issuperset(wanted.begun) and ended.issuperset(wanted.ended)

    async def add(self, project: str, person: Member, see: str, repository: str = "") -> tuple[Share, list[Share]]:
        """Share a project durably with the owner of a machine; returns the share, and those that it replaces.

        Without a ``repository`` it is for that of the share that it replaces.

        Raises:
            Refused: There are too many shares, or shares and grants.
            OurFault: The disk cannot be written; nothing has changed.
        """
        async with self._writing:
            old = [share for share in self.shares() if (share.project, share.person) == (project, person.owner)]
            key = _PREFIX + secrets.token_bytes(16)
            repository = repository or next((share.repository for share in old), "")
            new = Share(
                key,
                project,
                person.owner,
                person.owner_name,
                see,
                self._replica.now_ms(),
                see != LEVELS[0],
                repository=repository,
            )
            await self._change([new], old)
        return new, old

    async def change(self, new: Sequence[Share], old: Sequence[Share]) -> None:
        """Add some entries and end others, durably and at once.

        Raises:
            Refused: There are too many entries.
            OurFault: The disk cannot be written; nothing has changed.
        """
        async with self._writing:
            await self._change(new, old)

    async def _change(self, new: Sequence[Share], old: Sequence[Share]) -> None:
        hidden, made = [one for one in new if one.see == HIDDEN], [one for one in new if one.see != HIDDEN]
        if made and len({*self.shares((*LEVELS, LESSONS)), *made} - set(old)) > SHARES_MAX:
            raise Refused(
                f"you have {SHARES_MAX} shares, which is the limit",
                reason="limit",
                hint="end one: hivemesh share remove PROJECT",
            )
        if hidden and len({*self.shares((HIDDEN,)), *hidden} - set(old)) > SHARES_MAX:
            hint = "forget the lesson instead, or stop hiding another: hivemesh lesson share add LESSON"
            raise Refused(f"you hide {SHARES_MAX} lessons or scopes, which is the limit", reason="limit", hint=hint)
        if new:
            await make_room(self._replica)
        stored = self._stored.without(
            [*(share.key for share in old), *(entry.key for entry in self._own(GRANT_REVOCATION))]
        )
        if stored.since_restore is not None:
            served = (*made, *(one for one in stored.made if one.key in stored.since_restore))
            stored = replace(stored, since_restore=tuple(one.key for one in served))
        await self._store(replace(stored, made=(*stored.made, *made), hidden=(*stored.hidden, *hidden)))
        await self._publish([share.key for share in old])

    async def end(self, shares: Sequence[Share]) -> None:
        """End shares durably.

        Raises:
            OurFault: The disk cannot be written; nothing has changed.
        """
        await self.change((), shares)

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
                    self._replica.wake({LESSON})

    async def _check(self, is_synced: bool) -> bool:
        revoked = [entry.key for entry in self._own(GRANT_REVOCATION)]
        stored = self._stored.without([*self._of_expelled(), *revoked])
        stored = replace(stored, hidden=tuple(dict.fromkeys((*stored.hidden, *self.shares((HIDDEN,)))))[:SHARES_MAX])
        try:
            await self._store(replace(stored, since_restore=None) if is_synced else stored)
        except MeshError as fault:
            _log.error("the end of shares was not stored: %s", fault.message)
            return False
        return await self._publish()

    def _of_expelled(self) -> list[bytes]:
        """List the keys of the shares with people whose last machine was expelled."""
        shares = self.shares((*LEVELS, LESSONS))
        members = self._replica.members() if shares else []
        out = {member.owner for member in members if member.state == "expelled"} - {
            member.owner for member in members if member.is_in
        }
        return [share.key for share in shares if share.person in out]

    async def _store(self, stored: _Stored) -> None:
        if stored != self._stored:
            data = encode(stored)
            with trio.CancelScope(shield=True):
                await self._database.write(store.put_fact, _FACT, data)
                self._stored = stored
            self._replica.wake({GRANT})

    async def _publish(self, just_ended: Collection[bytes] = ()) -> bool:
        """Publish the records that are missing; returns False if that must be tried again."""
        if not self._replica.may(Role.MEMBER):
            return True
        me, ended = self._replica.me.node, set(self._stored.ended)
        revoked = {entry.key for entry in self._own(GRANT_REVOCATION)}
        mine = {entry.key: version_ms(entry.version) for entry in self._own(GRANT) if entry.author == me}
        # The author revokes its record in any case, so that the end outlasts the expulsion of the machine that revoked
        # first.
        standing = {entry.key for entry in self._own(GRANT) if entry.author == me or entry.key not in revoked}
        fresh = {
            entry.key for entry in self._standing() if self._replica.now_ms() - version_ms(entry.version) < RENEW_MS
        }
        try:
            for share in self._stored.hidden:
                if share.key not in fresh:
                    await self._publish_once(GRANT, share.key, self._sealer.seal(encode(share)))
            for key in {*just_ended, *(standing & ended)}:
                await self._publish_once(GRANT_REVOCATION, key, b"")
                await self._replica.withdraw(GRANT, key)
            outdated = {one.key for one in self._decoded.values() if one not in self._stored.made}
            for share in self._stored.made:
                if not self.is_suspended(share) and (
                    share.key in outdated or self._replica.now_ms() - mine.get(share.key, -RENEW_MS) >= RENEW_MS
                ):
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
            self._published_s = {one: at_s for one, at_s in self._published_s.items() if now_s - at_s < CHECK_S} | {
                (kind, key): now_s
            }

    def _entries(self, kind: int) -> list[Entry]:
        with suppress(trio.WouldBlock):
            self._changes.receive_nowait()
            self._cached.clear()
        if kind not in self._cached:
            entries = self._replica.entries(kind)
            self._cached[kind] = [
                one for one in entries if len(one.key) == _KEY_BYTES and one.key.startswith((_PREFIX, _LESSONS_PREFIX))
            ]
        return self._cached[kind]

    def _own(self, kind: int) -> list[Entry]:
        owner = self._replica.me.owner
        return [entry for entry in self._entries(kind) if entry.owner == owner]

    def _standing(self) -> list[Entry]:
        return [entry for entry in self._own(GRANT) if entry.author not in self._replica.members_now.left]

    def _unsealed(self, entry: Entry) -> Share | None:
        try:
            plain = self._sealer.unseal(decode_untrusted(AboutBody, entry.body, bytes_max=512).content, entry.author)
            share = decode_untrusted(Share, plain or b"", bytes_max=ABOUT_BYTES_MAX)
        except Malformed:
            return None
        return share if share.key == entry.key and share.see in ALL_ENTRIES else None
