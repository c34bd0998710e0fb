"""Set reconciliation: finds the records that one of two stores lacks, with little data.

Pure: messages in, messages out. Each link has one :class:`Reconciler`. Both sides first exchange a digest per record
category; categories that differ are compared in rounds, then missing records are requested by name.

Records are ordered by (version, id), so that new ones are adjacent. The side that opened the connection divides its
records into sixteen ranges and sends a fingerprint of each. The other side skips ranges whose fingerprint equals its
own, divides the others again, and lists the names of its records in a range of sixteen or fewer. The receiver of such a
list knows what either side lacks. A fingerprint is the sum of the ids, hashed with the session's salt: sums allow any
division into ranges, and neither side can choose the salt.

A record that this store refused counts as present when it is compared with the peer that offered it; else the peer
would send it again every minute.

A range's first (version, id) pair is its inclusive start, and the end is exclusive; a whole category extends from
version 0 to version 2^63, both with an empty id. The id in a bound is the shortest prefix that separates two records,
and empty if their versions differ. The fingerprint of a range is ``H(sum, count u32; 12 bytes)``, where ``sum`` adds
the BLAKE2b-128 hashes of its ids, keyed with the salt, modulo 2^128, as 16 bytes.

Source: A. Meyer, "Range-Based Set Reconciliation", 2023; docs/internals/decisions/0016.
"""

from __future__ import annotations

import hashlib
from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from mesh.base.codec import Malformed
from mesh.base.crypto import digest
from mesh.base.recent import put_newest
from mesh.link.messages import (
    CUTS_MAX,
    END_VERSION_MAX,
    FINGERPRINT_BYTES,
    MESSAGE_BYTES_MAX,
    NAME_BYTES,
    NAMES_MAX,
    RECORDS_MAX,
    ROUNDS_MAX,
    SPANS_MAX,
    Cut,
    Digests,
    Have,
    Leaf,
    Ranges,
    RecordBatch,
    Span,
    Want,
)
from mesh.records.kinds import Category

REJECTED_MAX = 1024
"""Maximum number of refused records that are remembered per link; beyond that the oldest is forgotten, and
the peer sends it once more."""
PIECES_MAX = 4096
"""Maximum number of ranges of records (spans and leaves) that one round of a comparison may have in each direction;
further ones are left to the next comparison."""
OFFERED_MAX = 16_384
"""Maximum number of record names that are sent to a peer in one comparison; further ones are
left to the next comparison."""

CATEGORIES = tuple(Category)
Bound = tuple[int, bytes]
Message = Digests | Ranges | Have | Want | RecordBatch
BEGIN: Bound = (0, b"")
END: Bound = (END_VERSION_MAX, b"")


class Offers(Protocol):
    """This store's records by category, as far as they are offered to peers now."""

    def root(self, category: Category, also: Collection[bytes] = ()) -> bytes:
        """Hash the ids of a category's records, as if the store also had those in ``also``."""
        ...

    def size(self, category: Category) -> int:
        """Return about how many records a category has."""
        ...

    def items(self, category: Category) -> list[tuple[int, bytes]]:
        """List a category's records as (version, id), in ascending order."""
        ...

    def holds(self, name: bytes) -> bool:
        """Return whether the store has a record whose id begins with these bytes (its name)."""
        ...


def category_digest(salt: bytes, root: bytes) -> bytes:
    """Hash a record category's content with a link's salt; if both sides get the same hash, their stores
    agree in it.
    """
    return digest(root, size=16, key=salt, person=b"hivemesh-lanes")


def batches(wires: Iterable[bytes]) -> Iterator[RecordBatch]:
    """Pack records into messages, within the limits for size and number."""
    batch: list[bytes] = []
    size = 0
    for wire in wires:
        if batch and (size + len(wire) + 4 > MESSAGE_BYTES_MAX - 64 or len(batch) == RECORDS_MAX):
            yield RecordBatch(tuple(batch))
            batch, size = [], 0
        batch.append(wire)
        size += len(wire) + 4
    if batch:
        yield RecordBatch(tuple(batch))


def _later(category: Category, number: int) -> Ranges:
    return Ranges(category.value, number, (), (), last=True, later=True)


def announcements(category: Category, names: Sequence[bytes]) -> list[Have]:
    """Pack record names into messages."""
    return [Have(category.value, tuple(names[i : i + NAMES_MAX])) for i in range(0, len(names), NAMES_MAX)]


class Index:
    """The records of one category during a comparison: in order, with running sums of their salted hashes.

    Args:
        salt: The session's salt.
        items: (version, id) of each record, in ascending order.
    """

    def __init__(self, salt: bytes, items: Sequence[tuple[int, bytes]]) -> None:
        self._items = items
        self._sums = [0]
        for _, record_id in items:
            mark = hashlib.blake2b(record_id, key=salt, digest_size=16).digest()
            self._sums.append((self._sums[-1] + int.from_bytes(mark, "big")) & ((1 << 128) - 1))

    def find(self, bound: Bound) -> int:
        """Count the records before a position in the order of (version, id)."""
        return bisect_left(self._items, bound)

    def fingerprint(self, begin: int, end: int) -> bytes:
        """Compute the fingerprint of the records between two positions."""
        total = (self._sums[end] - self._sums[begin]) & ((1 << 128) - 1)
        return digest(total.to_bytes(16, "big"), (end - begin).to_bytes(4, "big"), size=FINGERPRINT_BYTES)

    def ids(self, begin: int, end: int) -> list[bytes]:
        """List the ids of the records between two positions."""
        return [record_id for _, record_id in self._items[begin:end]]

    def describe(self, lower: Bound, upper: Bound) -> Span | Leaf:
        """Describe a range: by the names of its records if they are few, else by the fingerprints of sixteen parts."""
        begin, end = self.find(lower), self.find(upper)
        count = end - begin
        if count <= CUTS_MAX:
            return Leaf(*lower, *upper, tuple(i[:NAME_BYTES] for i in self.ids(begin, end)))
        places = [begin + count * part // CUTS_MAX for part in range(CUTS_MAX + 1)]
        bounds = [*(self._between(place) for place in places[1:-1]), upper]
        cuts = tuple(
            Cut(*bound, self.fingerprint(start, stop))
            for bound, start, stop in zip(bounds, places[:-1], places[1:], strict=True)
        )
        return Span(*lower, cuts)

    def _between(self, place: int) -> Bound:
        """Find the shortest bound (version and start of an id) that separates a record from the one before it."""
        (before, before_id), (version, record_id) = self._items[place - 1], self._items[place]
        if before < version:
            return version, b""
        same = next(n for n in range(32) if before_id[n] != record_id[n])
        return version, record_id[: same + 1]


@dataclass(slots=True)
class _Comparison:
    """A running comparison of one category.

    Attributes:
        expected: Number of the next round expected from the peer.
        seen: Number of spans and leaves of that round that have arrived.
        behind: The end of the last span range and of the last leaf received, to check that they ascend.
        pieces: Spans and leaves to send in the answer.
    """

    category: Category
    index: Index
    expected: int
    seen: int = 0
    offered: int = 0
    behind: list[Bound] = field(default_factory=lambda: [BEGIN, BEGIN])
    pieces: list[Span | Leaf] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class _Rejected:
    """A record that this store refused; ``until_ms`` is the time from which it may be accepted, or None."""

    category: Category
    version: int
    record_id: bytes
    until_ms: int | None


@dataclass(slots=True)
class _Progress:
    """Progress of the sync of one category's records on one link.

    Attributes:
        own: This side's last digest of them.
        theirs: The peer's last digest of them.
        awaited: Names of the missing records that were offered since that digest.
        overdue: Those offered before it. The next digest ends the wait for them, because they may have been replaced.
    """

    compared: bool = False
    own: bytes = b""
    theirs: bytes = b""
    awaited: set[bytes] = field(default_factory=set)
    overdue: set[bytes] = field(default_factory=set)

    @property
    def settled(self) -> bool:
        return self.compared and not self.awaited and not self.overdue

    def note_theirs(self, theirs: bytes) -> None:
        self.theirs, self.compared = theirs, self.settled
        self.overdue, self.awaited = self.awaited, set()

    def note_own(self, own: bytes, *, is_open: bool) -> None:
        self.own = own
        if is_open and own == self.theirs:
            self.compared = True
            self.overdue.clear()


class Reconciler:
    """One side of keeping two stores in sync over a link.

    Args:
        salt: 16 bytes from the handshake.
        leads: True if this side starts comparisons, which is the side that opened the connection.
        offers: This store's records.
        is_open: Returns whether a category is synced on this link now; of others, nothing is sent or requested.
        may_index: Returns whether a comparison that must hash this many records may start now.
        may_digest: Returns whether a digest that includes refused records, and must hash
            this many, may be computed now.
    """

    def __init__(
        self,
        salt: bytes,
        *,
        leads: bool,
        offers: Offers,
        is_open: Callable[[Category], bool],
        may_index: Callable[[int], bool],
        may_digest: Callable[[int], bool],
    ) -> None:
        self._salt = salt
        self._leads = leads
        self._offers = offers
        self._is_open = is_open
        self._may_index = may_index
        self._may_digest = may_digest
        self._rejected: dict[bytes, _Rejected] = {}
        self._era: object = None
        self._began_ms = 0
        self._differing: list[Category] = []
        self._comparison: _Comparison | None = None
        self._awaited: set[bytes] = set()
        self._in_sync: set[Category] = set()
        self._progress = {category: _Progress() for category in (Category.CONTROL, Category.HIVE, Category.GRANTS)}

    @property
    def control_settled(self) -> bool:
        """True if the control records are in sync, as far as this side can know."""
        return Category.CONTROL in self._in_sync and not self._awaited

    @property
    def grants_settled(self) -> bool:
        """True if grants and revocations were compared on this link, and the missing ones have arrived."""
        return self._progress[Category.GRANTS].settled

    @property
    def lasting_settled(self) -> bool:
        """True if control records, hive records and grants were compared on this link, and the missing ones have
        arrived.
        """
        return all(progress.settled for progress in self._progress.values())

    def abandon_hive_requests(self) -> bool:
        """Require a new comparison of the hive's records if some that the last one found are missing; returns whether
        any are.
        """
        progress = self._progress[Category.HIVE]
        if is_waiting := progress.compared and not progress.settled:
            self._progress[Category.HIVE] = _Progress(own=progress.own, theirs=progress.theirs)
        return is_waiting

    # Digests ---------------------------------------------------------------------------------------------------

    def start(self, now_ms: int, era: object) -> list[Message]:
        """Start a comparison of both stores: returns the message with this side's hash of each record category.

        The leading side answers the peer's digests by comparing the categories that differ.

        Args:
            now_ms: Wall clock. If it was set back, refused records are forgotten, since they may be valid now.
            era: An object that changes whenever other records may be refused than before.
        """
        if era is not self._era or now_ms < self._began_ms:
            self._rejected.clear()
        self._era, self._began_ms = era, now_ms
        if not self._leads:
            self._differing = list(CATEGORIES)
        over = [n for n, r in self._rejected.items() if r.until_ms is not None and r.until_ms <= now_ms]
        for name in over:
            del self._rejected[name]
        digests = tuple(self._digest(category) for category in CATEGORIES)
        for category, progress in self._progress.items():
            progress.note_own(digests[category.value], is_open=self._is_open(category))
        return [Digests(digests)]

    def _digest(self, category: Category) -> bytes:
        if not self._is_open(category):
            return bytes(16)
        also = [r.record_id for r in self._rejected.values() if r.category is category]
        if also and not self._may_digest(self._offers.size(category)):
            also = []  # The category may then seem to differ; comparing it has a limit of its own.
        return category_digest(self._salt, self._offers.root(category, also))

    def on_digests(self, message: Digests, now_ms: int, era: object) -> list[Message]:
        """Process the peer's hash of each record category: determine which categories differ.

        Answers with own digests, or starts to compare them, control records first.
        """
        earlier = {category: progress.own for category, progress in self._progress.items()}
        for category, progress in self._progress.items():
            progress.note_theirs(dict(zip(CATEGORIES, message.lanes, strict=False)).get(category, b""))
        (own,) = self.start(now_ms, era)
        assert isinstance(own, Digests)
        differing = [
            category
            for category, mine, theirs in zip(CATEGORIES, own.lanes, message.lanes, strict=False)
            if mine != theirs
        ]
        self._in_sync = set(CATEGORIES[: len(message.lanes)]).difference(differing)
        for category, progress in self._progress.items():
            if category in self._in_sync and earlier[category] not in (b"", progress.own):
                differing.append(category)  # The peer saw the earlier digest, and waits for a comparison.
        # A store may change between the two digests, so the other side answers every category once that the leading
        # side compares.
        self._differing = differing if self._leads else list(CATEGORIES)
        self._comparison = None
        return self._next_lane() if self._leads else [own]

    def _next_lane(self) -> list[Message]:
        """Start to compare the next category that differs; one that may not be compared now is postponed."""
        out: list[Message] = []
        while self._differing:
            category = self._differing.pop(0)
            comparison = self._begin(category, expected=1)
            if comparison is not None:
                return out + self._pack_round(category, 0, [comparison.index.describe(BEGIN, END)])
            out.append(_later(category, 0))
        return out

    def _begin(self, category: Category, *, expected: int) -> _Comparison | None:
        self._comparison = None
        if not self._is_open(category) or not self._may_index(self._offers.size(category)):
            return None
        own = self._offers.items(category)
        also = [(r.version, r.record_id) for r in self._rejected.values() if r.category is category]
        items = sorted({*own, *also}) if also else own
        self._comparison = _Comparison(category, Index(self._salt, items), expected)
        return self._comparison

    def _finish(self, category: Category) -> None:
        """End the comparison of a category, which is now in sync."""
        self._in_sync.add(category)
        if category in self._progress:
            self._progress[category].compared = True
        self._comparison = None

    # Rounds ----------------------------------------------------------------------------------------------------

    def on_ranges_untrusted(self, message: Ranges) -> tuple[list[Message], list[bytes]]:
        """Process one message with ranges of records, from a round of comparing a category.

        Args:
            message: A decoded message; its ranges are not checked yet.

        Returns:
            The messages to send, and the names of records that the peer has and this store lacks.

        Raises:
            Malformed: The ranges are not ascending, or overlap.
        """
        category = CATEGORIES[message.lane]
        if message.round == 0 and not self._leads and category in self._differing:
            self._differing.remove(category)
            if message.later:
                self._comparison = None
            elif self._begin(category, expected=0) is None:
                return [_later(category, 1)], []
        comparison = self._comparison
        if comparison is None or comparison.category is not category or comparison.expected != message.round:
            return [], []  # It belongs to a comparison that has ended; the next one finds the same differences.
        if message.later:
            self._comparison = None
            return self._next_lane() if self._leads else [], []
        offered_names: list[bytes] = []
        lacking: list[bytes] = []
        for span in message.spans:
            self._take_span(comparison, span)
        for leaf in message.leaves:
            self._take_leaf(comparison, leaf, offered_names, lacking)
        out: list[Message] = list(announcements(category, offered_names))
        return (out + self._answered(comparison, message.round) if message.last else out), lacking

    def _answered(self, comparison: _Comparison, number: int) -> list[Message]:
        """After the last message of a comparison round: make the next round, or finish this category and start with the
        next.
        """
        category, out = comparison.category, list[Message]()
        if comparison.seen == 0 or number == ROUNDS_MAX - 1:
            self._finish(category)
        else:
            pieces, comparison.pieces = comparison.pieces, []
            comparison.seen, comparison.behind, comparison.expected = 0, [BEGIN, BEGIN], number + 2
            out += self._pack_round(category, number + 1, pieces)
            if not pieces or number + 1 == ROUNDS_MAX - 1:
                self._finish(category)
        return out + (self._next_lane() if self._leads and self._comparison is None else [])

    def _advance(self, comparison: _Comparison, sort: int, lower: Bound, upper: Bound) -> bool:
        """Check that a received range of records follows the previous ones; returns False if the round has more ranges
        than allowed.
        """
        if not comparison.behind[sort] <= lower < upper:
            raise Malformed("ranges that are not ascending, or overlap")
        comparison.behind[sort] = upper
        comparison.seen += 1
        return comparison.seen <= PIECES_MAX

    def _take_span(self, comparison: _Comparison, span: Span) -> None:
        lower = (span.version, span.record_id)
        index = comparison.index
        for cut in span.cuts:
            upper = (cut.version, cut.record_id)
            if not self._advance(comparison, 0, lower, upper):
                return
            if (
                index.fingerprint(index.find(lower), index.find(upper)) != cut.fingerprint
                and len(comparison.pieces) < PIECES_MAX
            ):
                comparison.pieces.append(index.describe(lower, upper))
            lower = upper

    def _take_leaf(self, comparison: _Comparison, leaf: Leaf, offered_names: list[bytes], lacking: list[bytes]) -> None:
        lower, upper = (leaf.version, leaf.record_id), (leaf.end_version, leaf.end_id)
        if not self._advance(comparison, 1, lower, upper):
            return
        index = comparison.index
        theirs = set(leaf.names)
        for record_id in index.ids(index.find(lower), index.find(upper)):
            name = record_id[:NAME_BYTES]
            if name in theirs:
                theirs.discard(name)
            elif self._rejected.pop(name, None) is None and comparison.offered < OFFERED_MAX:
                offered_names.append(name)
                comparison.offered += 1
        lacking += sorted(name for name in theirs if not self._offers.holds(name))

    @staticmethod
    def _pack_round(category: Category, number: int, pieces: Sequence[Span | Leaf]) -> list[Message]:
        """Pack a round into messages; a round without spans and leaves tells the peer that nothing is left
        to compare.
        """
        out: list[Message] = []
        spans: list[Span] = []
        leaves: list[Leaf] = []
        size = 0
        for piece in pieces:
            more = 24 + (len(piece.cuts) * 60 if isinstance(piece, Span) else 80 + len(piece.names) * (NAME_BYTES + 1))
            if size + more > MESSAGE_BYTES_MAX - 64 or len(spans) + len(leaves) == SPANS_MAX:
                out.append(Ranges(category.value, number, tuple(spans), tuple(leaves), last=False, later=False))
                spans, leaves, size = [], [], 0
            size += more
            if isinstance(piece, Span):
                spans.append(piece)
            else:
                leaves.append(piece)
        return [*out, Ranges(category.value, number, tuple(spans), tuple(leaves), last=True, later=False)]

    # Records ---------------------------------------------------------------------------------------------------

    def on_offered(self, category: Category, names: Sequence[bytes]) -> None:
        """Note that the peer has records which are missing here and are now requested. Until those of the control
        category arrive, it does not count as in sync.
        """
        if category is Category.CONTROL and len(self._awaited) < OFFERED_MAX:
            self._awaited.update(names)
        if (progress := self._progress.get(category)) and len(progress.awaited) < OFFERED_MAX:
            progress.awaited.update(names)

    def on_arrived(self, *names: bytes) -> None:
        """Note that missing records have arrived, from this peer or another one."""
        self._awaited.difference_update(names)
        for progress in self._progress.values():
            progress.awaited.difference_update(names)
            progress.overdue.difference_update(names)

    def on_wanted(self, names: Iterable[bytes]) -> None:
        """Forget refusals of records that the peer requests: it no longer has them, so they must not count
        as present.
        """
        for name in names:
            self._rejected.pop(name, None)

    def on_rejected(self, record_id: bytes, category: Category, version: int, until_ms: int | None) -> None:
        """Remember that this store refused a record from this peer, and until when at most."""
        rejected = _Rejected(category, version, record_id, until_ms)
        put_newest(self._rejected, record_id[:NAME_BYTES], rejected, REJECTED_MAX)

    def give_up_waiting(self) -> None:
        """Stop waiting for requested records that did not arrive; the next comparison requests them again."""
        self._awaited.clear()
