"""Exchange of units with other machines: the only place where lesson records are published and read."""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import Any, Protocol

import trio

from hive.knowledge.lessons import Contribution
from hive.sharing import pages, writer
from hive.sharing.imported import IMPORTED
from hive.sharing.pages import RETRACTIONS, SHARED, WRAPS
from hive.sharing.reader import AuthorRecords
from hive.sharing.selection import Audience, Offer, Policy, Route, Selection, select, serialise
from hive.sharing.writer import Draft
from hive.unit import LESSON_KIND, Unit
from mesh.base.clock import version_ms
from mesh.base.errors import Refused
from mesh.base.names import NodeId, OwnerId, base32, suffix
from mesh.base.ports import Directory, Records, Sealer

WAKING_KINDS = frozenset({LESSON_KIND})
"""Record kinds after whose change there is something to read or publish; a change of the policy is signalled as one
too.
"""
READ_STEP = 500
"""Records and units after which one call of ``read`` leaves further machines to the next."""
_DAY_MS = 86_400_000

Change = tuple[NodeId, bytes, Contribution | None]
"""Author, topic key, and the new unit; None if it is gone."""


class Sharing(Protocol):
    """The user's choices, and the keys that carry them out."""

    def policy(self, *, with_suspended: bool = False) -> Policy:
        """Return the current choices; by default without the shares that are suspended after a restore."""
        ...

    def pair_key(self, author: NodeId, reader: NodeId) -> bytes | None:
        """Return the key that only these two machines have, one of which is this one; None if there is none."""
        ...


class PeerLessons:
    """The units in the records of the mesh, and imported ones.

    Args:
        records: Reads and publishes the records of the mesh.
        directory: Lists the members of the mesh.
        sealer: Encrypts for the machines of this machine's owner.
        sharing: The user's choices.

    Attributes:
        is_behind: The last ``read`` has left changes for the next.
    """

    def __init__(self, records: Records, directory: Directory, sealer: Sealer, sharing: Sharing) -> None:
        self._records = records
        self._directory = directory
        self._sealer = sealer
        self.sharing = sharing
        self.is_behind = False
        self._authors: dict[NodeId, AuthorRecords] = {}
        self._seen: dict[NodeId, tuple[int, float]] = {}
        self._unreported: set[NodeId] = set()
        self._units: dict[NodeId, dict[bytes, Contribution]] = {}
        self._names: dict[bytes, str] = {IMPORTED: "imported"}
        self._selected: tuple[object, Selection] = (None, Selection())
        self._written: object = None
        self._loading = trio.Lock()
        self._imports: dict[bytes, Unit | None] = {}

    # Reading.

    async def read(self, now_ms: int) -> list[Change]:
        """List the changes since the last call, those of this machine's own records included; other tasks run after
        each page.
        """
        me, work = self._directory.me, 0
        changed = self._changed(now_ms)
        for author in sorted(changed, key=lambda author: (author != me.node, author in self._seen)):
            if work < READ_STEP:
                work += await self._load(author, changed.pop(author))
        # A machine that was never read may retract units of its owner's other machines, so these wait for it.
        waiting = {
            member.owner
            for author in changed
            if author not in self._seen and (member := self._directory.member(author))
        }
        ready = sorted(
            author
            for author in self._unreported
            if self._authors[author].mine or self._authors[author].owner not in waiting
        )
        found = [change for author in ready for change in self._changes_of(author, me.owner)]
        self._unreported.difference_update(ready)
        found += [self._take_import(key) for key in list(islice(self._imports, READ_STEP))]
        self.is_behind = bool(changed or self._imports)
        return found

    def set_imported(self, units: Mapping[bytes, Unit | None]) -> None:
        """Add or remove imported units by topic key; ``read`` reports them."""
        self._imports.update(units)

    def published(self) -> list[Contribution]:
        """List all units as of the last ``read``."""
        return [contribution for units in self._units.values() for contribution in units.values()]

    def rejected(self) -> dict[NodeId, dict[str, int]]:
        """Count the invalid records and units that each machine currently publishes, by reason."""
        counts = {
            node: Counter(why for one in held.records.values() for why in one.rejected)
            for node, held in self._authors.items()
        }
        return {node: dict(reasons) for node, reasons in counts.items() if reasons}

    def is_mine(self, contribution: Contribution) -> bool:
        """Return whether a unit is from a machine of the user."""
        return contribution.owner == self._directory.me.owner

    def _changed(self, now_ms: int) -> dict[NodeId, int]:
        """Return the revisions of the machines whose records have changed or expired, in the order in which they were
        last read.
        """
        seen = self._seen
        revisions = dict.fromkeys((*seen, self._directory.me.node), -1) | self._records.revisions(LESSON_KIND)
        return {
            node: number
            for node, number in revisions.items()
            if node not in seen or seen[node][0] != number or seen[node][1] <= now_ms
        }

    async def _load(self, author: NodeId, revision: int) -> int:
        """Open the changed records of one machine; returns the work done, in records and units."""
        async with self._loading:
            return await self._load_alone(author, revision)

    async def _load_alone(self, author: NodeId, revision: int) -> int:
        me = self._directory.me
        member = me if author == me.node else self._directory.member(author)
        entries = (
            self._records.entries(LESSON_KIND, author)
            if member and (member.mine or (member.is_in and me.is_in))
            else []
        )
        held, work = self._authors.get(author), len(entries)
        if member is not None and (held is None or held.owner != member.owner):
            self._names.setdefault(member.owner, member.owner_name)
            pair_key = partial(self.sharing.pair_key, author, me.node)
            held = self._authors[author] = AuthorRecords(member.owner, member.owner == me.owner, self._sealer, pair_key)
        if held is not None:
            retracted = held.items(RETRACTIONS)
            for units in filter(None, held.opening(entries)):
                work += units
                await trio.lowlevel.checkpoint()
            self._unreported.add(author)
            if held.items(RETRACTIONS) != retracted:
                self._unreported.update(node for node, other in self._authors.items() if other.owner == held.owner)
        self._seen.pop(author, None)
        self._seen[author] = (
            revision,
            min((version_ms(entry.version) + writer.LIFE_MS for entry in entries), default=float("inf")),
        )
        return work

    def _changes_of(self, author: NodeId, reader: OwnerId) -> list[Change]:
        held, units = self._authors[author], self._units.setdefault(author, {})
        fleet = [] if held.mine else [other for other in self._authors.values() if other.owner == held.owner]
        current = held.units(reader, {token for other in fleet for token in other.items(RETRACTIONS)})
        found: list[Change] = [(author, key, None) for key in units if key not in current]
        for _, key, _ in found:
            del units[key]
        for key, opened in current.items():
            known, unit = units.get(key), opened.units[key]
            if known is None or (known.owner, known.unit) != (held.owner, unit):
                units[key] = Contribution(author, held.owner, opened.record_id, unit, key)
                found.append((author, key, units[key]))
        return found

    def _take_import(self, key: bytes) -> Change:
        author, unit = NodeId(IMPORTED), self._imports.pop(key)
        units = self._units.setdefault(author, {})
        if unit is None:
            units.pop(key, None)
        else:
            units[key] = Contribution(author, OwnerId(IMPORTED), b"", unit, key)
        return author, key, units.get(key)

    # Publishing.

    async def select(self, offers: Sequence[Offer]) -> tuple[Selection, dict[OwnerId, list[bytes]]]:
        """Decide who gets each unit; also returns the pair keys of each person's machines."""
        if "member" not in self._directory.me.roles:
            return Selection([Route(offer.unit.topic.key, offer.unit, False, "role") for offer in offers]), {}
        for number, offer in enumerate(offers):
            serialise(offer.unit)  # The search for secrets is slow the first time, so it is done in steps.
            if number % 32 == 31:
                await trio.lowlevel.checkpoint()
        me, policy = self._directory.me.node, self.sharing.policy()
        people = {person for audience in policy.shared.values() for person in audience}
        readers: dict[OwnerId, list[bytes]] = {}
        for member in self._directory.members() if people else ():
            may_read = member.owner in people and member.is_in and member.state != "expired"
            if may_read and (key := self.sharing.pair_key(me, member.node)):
                readers.setdefault(member.owner, []).append(key)
        inputs = (tuple(offers), policy, {person: len(keys) for person, keys in readers.items()})
        if inputs != self._selected[0]:
            self._selected = inputs, select(*inputs)
        return self._selected[1], readers

    async def publish(self, offers: Sequence[Offer], is_forgotten: Callable[[Contribution], bool], now_ms: int) -> None:
        """Make this machine's records match its units and the user's choices; only differences are written.

        Args:
            offers: All units that may be published, the most important first.
            is_forgotten: Returns whether the user has forgotten a unit of another of their machines.
            now_ms: The wall clock.

        Raises:
            MeshError: The mesh refused a record, or the disk failed.

        If cancelled: some records are written; the next call writes the others.
        """
        me = self._directory.me
        if "member" not in me.roles:
            return
        own = await self._own(now_ms)
        selection, readers = await self.select(offers)
        retractions = self._retractions(is_forgotten)
        inputs = (selection, readers, retractions, now_ms // _DAY_MS)
        revision = self._seen[me.node]
        if self._written == (inputs, revision):
            return
        drafts = writer.draft_pages(
            selection, own, self.sharing.pair_key(me.node, me.node) or secrets.token_bytes(32), readers
        )
        drafts |= {key: Draft(plain) for key, plain in pages.list_pages(RETRACTIONS, retractions).items()}
        for key, opened in list(own.records.items()):
            if key not in drafts and pages.series_of(key):
                await self._records.withdraw(LESSON_KIND, key)
            elif key not in drafts and opened.units:
                # A tombstone under the key of a topic would mean that it is forgotten.
                await self._write(key, Draft(b""))
        own = await self._own(now_ms)
        if changed := writer.due(drafts, own, now_ms):
            versions = self._records.withdrawn(LESSON_KIND) | {
                key: opened.version for key, opened in own.records.items()
            }
            for key in writer.write_order(changed, drafts, versions):
                await self._write(key, drafts[key])
            if writer.due(drafts, await self._own(now_ms), now_ms):
                raise Refused(
                    "published lessons are outdated at once; this machine's clock may be wrong", reason="clock"
                )
        self._written = inputs, revision  # After any write the revision differs, so the next call checks once more.

    async def _own(self, now_ms: int) -> AuthorRecords:
        """Read the changed records of the user's machines, and return those of this one."""
        me = self._directory.me.node
        for author, revision in self._changed(now_ms).items():
            if author == me or ((member := self._directory.member(author)) and member.mine):
                await self._load(author, revision)
        return self._authors[me]

    def _retractions(self, is_forgotten: Callable[[Contribution], bool]) -> list[bytes]:
        me, policy = self._directory.me, self.sharing.policy(with_suspended=True)

        def audience_of(author: NodeId, key: bytes, unit: Unit) -> Audience:
            known = self._units.get(author, {}).get(key) or Contribution(author, me.owner, b"", unit, key)
            return frozenset() if is_forgotten(known) else policy.readers(known.unit, key)

        others = (node for node in sorted(self._authors) if self._authors[node].mine and node != me.node)
        return [
            token for node in others for token in writer.retractions(self._authors[node], partial(audience_of, node))
        ]

    async def _write(self, key: bytes, draft: Draft) -> None:
        series = pages.series_of(key)
        if series == SHARED:
            body = pages.seal_page(draft.plain, draft.audience_key, self._directory.me.node, secrets.token_bytes)
        else:
            body = pages.envelope(draft.plain) if series in (WRAPS, RETRACTIONS) else self._sealer.seal(draft.plain)
        await self._records.publish(LESSON_KIND, key, body)

    # Names.

    def owner_name(self, owner: OwnerId) -> str:
        """Return an owner's name for display."""
        if owner in self._names:
            return self._names[owner]
        for member in (self._directory.me, *self._directory.members()):
            if member.owner == owner:
                return member.owner_name
        return suffix(owner)

    def node_name(self, node: NodeId) -> str:
        """Return a machine's name for display."""
        if node == IMPORTED:
            return "file"
        me = self._directory.me
        member = me if node == me.node else self._directory.member(node)
        return suffix(node) if member is None else member.name

    def machine(self, contribution: Contribution) -> dict[str, Any]:
        """Describe one machine's unit of a lesson, as JSON fields; its time is in milliseconds."""
        unit = contribution.unit
        return {
            "node": base32(contribution.author),
            "name": self.node_name(contribution.author),
            "owner": self.owner_name(contribution.owner),
            "mine": contribution.owner == self._directory.me.owner,
            "stance": unit.stance,
            "positive": unit.positive,
            "negative": unit.negative,
            "last_observed": unit.last_observed_ms,
            "record": base32(contribution.record_id) or None,
            "text": unit.text,
        }
