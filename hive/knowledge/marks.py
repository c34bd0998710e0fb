"""Records with which a person's machines tell each other what was forgotten and accepted.

Marks travel in sealed pages under numbered record keys, so other people learn nothing from them. Every machine repeats
the forgettings that it has heard of, so they outlive the machine on which they were made. An acceptance is only
published by its own machine. So is its trust in people, which only that machine reads, after a restore.

- ``f0`` to ``f95`` forget lessons. The highest ``generation`` wins, and an odd one means forgotten.
- ``a0`` to ``a95`` accept lessons. Each machine's newest entry wins, and an empty hash withdraws the acceptance.
- ``t0`` to ``t7`` trust people. The newest entry wins.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from typing import Annotated, TypeVar

from hive.knowledge.trust import Trust
from hive.unit import ACCEPTANCE_KIND, KEY_BYTES, LESSON_KIND, TIME_MS_MAX
from mesh.base.clock import FUTURE_MS_MAX, version_ms
from mesh.base.codec import Count, Id16, Malformed, Range, Size, decode_untrusted, encode
from mesh.base.names import NodeId, OwnerId
from mesh.base.ports import Directory, Entry, Records, Sealer

PAGE_FORGETTINGS = 12
PAGE_ACCEPTANCES = 7
PAGES = 96
"""Pages of each sort that one machine publishes; a further one replaces the oldest."""
PAGE_TRUSTS = 10
TRUSTS_MAX = 80
"""People whose trust a machine gets back after a restore: those changed last. For the others it is as in the backup."""
RENEW_MS = 60 * 86_400_000
"""Age at which a page is published again, because records expire."""

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Forgetting:
    """Mark of a lesson that was forgotten.

    Attributes:
        generation: Odd while it is forgotten, even after it was taught again; the greatest wins, whatever the clocks
            say.
        before_ms: Evidence up to this time never counts again.
    """

    key: Annotated[bytes, Size(KEY_BYTES, KEY_BYTES)]
    generation: Annotated[int, Range(0, TIME_MS_MAX)]
    before_ms: Annotated[int, Range(0, TIME_MS_MAX)]

    @property
    def holds(self) -> bool:
        """True unless the lesson was taught again."""
        return self.generation % 2 == 1


@dataclass(frozen=True, slots=True)
class Acceptance:
    """Mark of a lesson that a person accepted on one machine.

    Attributes:
        content_id: ``Unit.content_id`` of what was accepted; empty after the acceptance was withdrawn.
        at_ms: Grows with each change.
    """

    key: Annotated[bytes, Size(KEY_BYTES, KEY_BYTES)]
    content_id: Annotated[bytes, Size(0, 32)]
    at_ms: Annotated[int, Range(0, TIME_MS_MAX)]


@dataclass(frozen=True, slots=True)
class TrustMark:
    """One machine's trust in a person, with the fields of ``Trust``."""

    owner: Id16
    level: Annotated[str, Size(1, 10)]
    muted: bool
    at_ms: Annotated[int, Range(0, TIME_MS_MAX)]


@dataclass(frozen=True, slots=True)
class MarkPage:
    """Body of one record of marks."""

    forgettings: Annotated[tuple[Forgetting, ...], Count(PAGE_FORGETTINGS)] = ()
    acceptances: Annotated[tuple[Acceptance, ...], Count(PAGE_ACCEPTANCES)] = ()
    trusts: Annotated[tuple[TrustMark, ...], Count(PAGE_TRUSTS)] = ()


def decode_marks_untrusted(body: bytes, written_ms: int) -> MarkPage:
    """Decode a page of marks. Its numbers are bounded by the time of its record, so that a later mark can always exceed
    them.

    Raises:
        Malformed: The bytes are no such page.
    """
    page, latest_ms = decode_untrusted(MarkPage, body, bytes_max=512), written_ms + FUTURE_MS_MAX
    return MarkPage(
        tuple(
            replace(mark, before_ms=min(mark.before_ms, latest_ms))
            for mark in page.forgettings
            if mark.generation <= latest_ms
        ),
        tuple(replace(mark, at_ms=min(mark.at_ms, latest_ms)) for mark in page.acceptances),
        tuple(replace(mark, at_ms=min(mark.at_ms, latest_ms)) for mark in page.trusts),
    )


def pages_of(forgettings: Mapping[int, Forgetting], acceptances: Mapping[int, Acceptance]) -> dict[bytes, bytes]:
    """Encode the newest marks, given by their serial numbers; returns the bodies by record key."""
    pages = {
        b"f%d" % slot: MarkPage(forgettings=marks) for slot, marks in _slots(forgettings, PAGE_FORGETTINGS).items()
    }
    pages |= {
        b"a%d" % slot: MarkPage(acceptances=marks) for slot, marks in _slots(acceptances, PAGE_ACCEPTANCES).items()
    }
    return {key: encode(page) for key, page in pages.items()}


def trust_pages(people: Mapping[OwnerId, Trust]) -> dict[bytes, bytes]:
    """Encode the trust that was changed last; returns the bodies by record key."""
    newest = sorted(sorted(people, key=lambda owner: (people[owner].at_ms, owner))[-TRUSTS_MAX:])
    marks = (TrustMark(owner, people[owner].level, people[owner].muted, people[owner].at_ms) for owner in newest)
    return {
        b"t%d" % slot: encode(MarkPage(trusts=page))
        for slot, page in _slots(dict(enumerate(marks)), PAGE_TRUSTS).items()
    }


def _slots(marks: Mapping[int, T], size: int) -> dict[int, tuple[T, ...]]:
    pages: dict[int, list[T]] = {}
    for serial in sorted(marks):
        pages.setdefault(serial // size, []).append(marks[serial])
    return {number % PAGES: tuple(page) for number, page in pages.items()}


class MarkRecords:
    """Reads the marks of this person's machines from the mesh, and publishes those of this one.

    Attributes:
        forgettings: The greatest of each lesson, as of the last ``read``.
        acceptances: The newest of each lesson and machine, as of the last ``read``.
        trusts: The newest that this machine published for each person.
        tombstones: Versions of this machine's withdrawn records of single lessons, which is how older versions forget.
    """

    def __init__(self, records: Records, directory: Directory, sealer: Sealer) -> None:
        self._records = records
        self._directory = directory
        self._sealer = sealer
        self._pages: dict[bytes, tuple[NodeId, MarkPage]] = {}
        self.forgettings: dict[bytes, Forgetting] = {}
        self.acceptances: dict[bytes, dict[NodeId, Acceptance]] = {}
        self.trusts: dict[OwnerId, Trust] = {}
        self.tombstones: dict[bytes, int] = {}
        self._revisions: dict[NodeId, int] = {}
        self._lessons_revision: int | None = None

    def read(self) -> bool:
        """Read the records; returns whether the marks have changed."""
        me, before = self._directory.me, (self._pages.keys(), self.tombstones)
        revisions = {
            node: revision for node, revision in self._records.revisions(ACCEPTANCE_KIND).items() if self._is_own(node)
        }
        if revisions != self._revisions:
            entries = (entry for node in revisions for entry in self._records.entries(ACCEPTANCE_KIND, node))
            self._pages = {
                entry.record_id: page
                for entry in entries
                if (page := self._pages.get(entry.record_id) or self._open(entry))
            }
            self._revisions = revisions
            self._merge(self._pages.values())
        if (revision := self._records.revisions(LESSON_KIND).get(me.node)) != self._lessons_revision:
            self.tombstones = {
                key: version for key, version in self._records.withdrawn(LESSON_KIND).items() if len(key) == KEY_BYTES
            }
            self._lessons_revision = revision
        return before != (self._pages.keys(), self.tombstones)

    def _is_own(self, node: NodeId) -> bool:
        member = self._directory.member(node)
        return node == self._directory.me.node or (member is not None and member.mine)

    def _open(self, entry: Entry) -> tuple[NodeId, MarkPage] | None:
        plain = self._sealer.unseal(entry.body, entry.author)
        try:
            return None if plain is None else (entry.author, decode_marks_untrusted(plain, version_ms(entry.version)))
        except Malformed:
            return None

    def _merge(self, pages: Collection[tuple[NodeId, MarkPage]]) -> None:
        self.forgettings, self.acceptances, me = {}, {}, self._directory.me.node
        trusts = sorted(
            (mark for author, page in pages if author == me for mark in page.trusts), key=lambda mark: mark.at_ms
        )
        self.trusts = {OwnerId(mark.owner): Trust(mark.level, mark.muted, at_ms=mark.at_ms) for mark in trusts}
        for author, page in pages:
            for mark in page.forgettings:
                self.forgettings[mark.key] = max(
                    mark, self.forgettings.get(mark.key, mark), key=lambda m: (m.generation, m.before_ms)
                )
            for acceptance in page.acceptances:
                machines = self.acceptances.setdefault(acceptance.key, {})
                machines[author] = max(
                    machines.get(author, acceptance), acceptance, key=lambda a: (a.at_ms, not a.content_id)
                )

    async def publish(self, pages: Mapping[bytes, bytes], now_ms: int) -> None:
        """Make this machine's records equal to these pages; only those that differ or are old are written.

        Raises:
            Refused, OurFault: The mesh or the disk did not take a record.
        """
        me = self._directory.me.node
        held = {entry.key: entry for entry in self._records.entries(ACCEPTANCE_KIND, me)}
        # a mark that moves is in its new page before it leaves the old one
        for key, body in reversed(list(pages.items())):
            entry = held.get(key)
            if (
                entry is None
                or now_ms - version_ms(entry.version) > RENEW_MS
                or self._sealer.unseal(entry.body, me) != body
            ):
                await self._records.publish(ACCEPTANCE_KIND, key, self._sealer.seal(body))
        for key in held.keys() - pages.keys():
            await self._records.withdraw(ACCEPTANCE_KIND, key)
