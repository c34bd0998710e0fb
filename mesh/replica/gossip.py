"""Gossip: decides which new records are sent at once or only named, whom to request records from, and limits peers'
work.

All classes are pure. A node has one of each, shared by its links; a link is represented by any hashable object.

Control records, and records of up to 512 bytes, are sent in full. Machines that have their own link to a record's
source are skipped, except for control records. A named record is requested on one link, and after a second on the next.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, field

from mesh.base.names import NodeId
from mesh.base.recent import put_newest
from mesh.records.kinds import PRESENCE, Category, rule_of
from mesh.records.record import Record

EAGER_BYTES_MAX = 512
"""Records up to this size are sent to every link at once; of larger ones only the name is sent, and peers that
lack them request them. (Sending each record once along a tree would save 90 ms at a thousand machines, but
needs state on every link.)"""
OUTSTANDING_MAX = 512
"""Maximum number of records that may be requested on one link at a time."""
ANNOUNCED_MAX = 16_384
"""Maximum number of record names a link may have announced without being asked for them; further ones
wait for the next comparison."""
HOLDERS_MAX = 4
"""Maximum number of links that are remembered as sources of one missing record; more are not needed."""
RETRY_S = 1.0
"""Time in which a link may send none of the requested records; after that another link is asked."""
PATIENCE_S = 5.0
"""Time limit for one requested record, even if the link sends others; after that another link is asked."""
STATUS_S_MIN = 0.25
"""The shortest time between two updates of one session record that are sent to peers."""
REPEATS_S = 1.0
"""Time for which the names of presence records are collected before they are sent together."""
PRESENCES_AT_ONCE_MAX = 16
"""Maximum number of changed presences of other machines within FLOOD_S that are forwarded at once; while more arrive,
only their names are collected."""
FLOOD_S = 2 * REPEATS_S
HELD_BACK_MAX = 4096
"""Maximum number of records that may wait to be sent; beyond that the oldest is sent at once."""
INDEX_S = 40.0
"""The time in which a peer's budget for comparisons refills. Shorter than the time between two periodic comparisons, so
that those of a quiet link never wait."""
INDEX_FREE_MAX = 65_536
"""Maximum number of records a peer may make this node hash, by comparing stores, before it must wait. One category of
any size is allowed to exceed it."""
INDEX_SHARED_MAX = 524_288
"""Maximum number of records all peers together may make this node hash before they must wait; refills in INDEX_S."""
PEERS_COUNTED_MAX = 1024
"""Maximum number of peers whose budget for comparisons is remembered; the oldest is forgotten first."""
CUT_COST = 64
"""Cost of every comparison in a peer's budget, in addition to the number of records that it hashes."""


@dataclass(slots=True)
class _Asked:
    """The missing records that one link's peer has: those requested from it, and those that may be.

    Attributes:
        waiting: Names the link announced, in order, that were not requested from it yet.
        out: Names requested from the link, with the time of the request.
        source_count: For how many missing records this link is remembered as a source.
        answered_s: When it last sent a requested record, or was first asked.
    """

    waiting: OrderedDict[bytes, None] = field(default_factory=OrderedDict)
    out: dict[bytes, float] = field(default_factory=dict)
    source_count: int = 0
    answered_s: float = 0.0

    def wait_first(self, name: bytes) -> None:
        """Make a missing record the next one to request from this link's peer."""
        self.waiting[name] = None
        self.waiting.move_to_end(name, last=False)

    def let_go(self, name: bytes) -> None:
        """Remove this link as a source of a record."""
        self.source_count -= 1
        self.waiting.pop(name, None)


class Wants:
    """Tracks the missing records: which links have them, and which one was asked.

    Each record is requested from one link at a time.
    """

    def __init__(self) -> None:
        self._links: dict[Hashable, _Asked] = {}
        self._holders: dict[bytes, list[Hashable]] = {}
        self._asked: dict[bytes, Hashable] = {}

    def __len__(self) -> int:
        return len(self._holders)

    def opened(self, link: Hashable) -> None:
        """Add a new link, from whose peer missing records can be requested."""
        self._links[link] = _Asked()

    def closed(self, link: Hashable, now_s: float) -> list[tuple[Hashable, list[bytes]]]:
        """Remove a closed link; returns the requests to send to other links instead."""
        asked = self._links.pop(link)
        for name in asked.out:
            del self._asked[name]
            for holder in self._holders.get(name, ()):
                if holder in self._links:
                    self._links[holder].wait_first(name)
        for name in [name for name, holders in self._holders.items() if link in holders]:
            self._forget(name, link)
        return self._fill_all(now_s)

    def announced(self, link: Hashable, names: Iterable[bytes], now_s: float) -> list[bytes]:
        """Record that a link has records which are missing here.

        Returns:
            The names to request from it now.
        """
        asked = self._links[link]
        for name in names:
            holders = self._holders.setdefault(name, [])
            if asked.source_count >= ANNOUNCED_MAX or link in holders or len(holders) >= HOLDERS_MAX:
                if not holders:
                    del self._holders[name]
                continue
            holders.append(link)
            asked.source_count += 1
            asked.waiting[name] = None
        return self._fill(link, now_s)

    def asked(self, name: bytes) -> Hashable | None:
        """Return the link that was asked for a record, or None."""
        return self._asked.get(name)

    def arrived(self, name: bytes, now_s: float) -> list[tuple[Hashable, list[bytes]]]:
        """Record that a record arrived from any link; returns further requests that fit now."""
        asked_of = self._asked.pop(name, None)
        for holder in self._holders.pop(name, ()):
            if holder in self._links:
                self._links[holder].let_go(name)
        asked = None if asked_of is None else self._links.get(asked_of)
        if asked is None:
            return []
        asked.out.pop(name, None)
        asked.answered_s = now_s
        # Wait until half of the requests are answered, so that many records are requested in few messages.
        if len(asked.out) > OUTSTANDING_MAX // 2:
            return []
        more = self._fill(asked_of, now_s)
        return [(asked_of, more)] if more else []

    def due(self, now_s: float) -> list[tuple[Hashable, list[bytes]]]:
        """Give up on links that did not answer in time; returns the requests to send to others.

        To be called every second.
        """
        late = [
            (name, link)
            for link, asked in self._links.items()
            for name, at_s in asked.out.items()
            if now_s - at_s >= PATIENCE_S or (now_s - at_s >= RETRY_S and now_s - asked.answered_s >= RETRY_S)
        ]
        for name, link in late:
            del self._links[link].out[name]
            del self._asked[name]
            self._forget(name, link)
            for holder in self._holders.get(name, ()):
                if holder in self._links:
                    self._links[holder].wait_first(name)
        return self._fill_all(now_s)

    def _forget(self, name: bytes, link: Hashable) -> None:
        """Remove a link from the sources of a record."""
        holders = self._holders.get(name)
        if holders is None or link not in holders:
            return
        holders.remove(link)
        if link in self._links:
            self._links[link].let_go(name)
        if not holders:
            del self._holders[name]

    def _fill_all(self, now_s: float) -> list[tuple[Hashable, list[bytes]]]:
        return [(link, names) for link in self._links if (names := self._fill(link, now_s))]

    def _fill(self, link: Hashable, now_s: float) -> list[bytes]:
        asked = self._links[link]
        names: list[bytes] = []
        if not asked.out:
            asked.answered_s = now_s
        while asked.waiting and len(asked.out) < OUTSTANDING_MAX:
            name, _ = asked.waiting.popitem(last=False)
            if name in self._asked:
                continue  # Another link was asked; this one is asked if that one fails.
            self._asked[name] = link
            asked.out[name] = now_s
            names.append(name)
        return names


@dataclass(frozen=True, slots=True)
class NewRecords:
    """New records for links that lack them: some complete, of others only the names.

    Attributes:
        can_wait: True if they may wait for the next payload of a link, as presences that repeat the last one may.
    """

    eager: tuple[Record, ...]
    named: tuple[Record, ...]
    source: NodeId | None
    can_wait: bool = False


class Outbox:
    """Decides when new records are sent to peers. A session's status that changes constantly is sent four times a
    second at most.

    Large records are only named, except control records, which must not be delayed by a round trip. A presence of
    another machine that repeats its last one is only named too: in a large mesh most records are of this kind. It is
    then sent once per machine, not once per link, and the names of one second are sent together. So are changed
    presences when very many arrive, as after a power cut; otherwise each would cross every link in a message of its
    own.
    """

    def __init__(self) -> None:
        self._sent_s: dict[tuple[bytes, int, bytes], float] = {}
        self._held: dict[tuple[bytes, int, bytes], tuple[Record, NodeId | None]] = {}
        self._last_bodies: dict[bytes, bytes] = {}
        self._collected: dict[bytes, tuple[Record, NodeId]] = {}
        self._collected_since_s: float | None = None
        self._collected_can_wait = True
        self._changed_s: deque[float] = deque(maxlen=PRESENCES_AT_ONCE_MAX)

    def take(self, records: Sequence[Record], source: NodeId | None, now_s: float) -> NewRecords:
        """Divide new records into those that peers get at once and those of which they get only the names; an update
        that follows another too soon is held back.
        """
        now: list[Record] = []
        can_wait = True
        for record in records:
            if rule_of(record.kind).category is Category.INVENTORY and self._holds_back(record, source, now_s):
                continue
            repeats = self._only_repeats(record)
            if (
                record.kind == PRESENCE
                and source is not None
                and self._collects(record, source, now_s, repeats=repeats)
            ):
                continue
            now.append(record)
            can_wait = can_wait and repeats
        return self._sorted(now, source, can_wait=can_wait)

    def due(self, now_s: float) -> list[NewRecords]:
        """Return the records that were held back and may be sent now."""
        over = [register for register in self._held if now_s - self._sent_s.get(register, 0.0) >= STATUS_S_MIN]
        out: list[NewRecords] = []
        for register in over:
            record, source = self._held.pop(register)
            self._sent_s[register] = now_s
            out.append(self._sorted([record], source))
        if self._collected_since_s is not None and now_s - self._collected_since_s >= REPEATS_S:
            by_source: dict[NodeId, list[Record]] = {}
            for record, sender in self._collected.values():
                by_source.setdefault(sender, []).append(record)
            out += [
                NewRecords((), tuple(named), sender, self._collected_can_wait) for sender, named in by_source.items()
            ]
            self._collected, self._collected_since_s = {}, None
        return out

    def wait_s(self, now_s: float) -> float:
        """Return in how many seconds to call :meth:`due`; infinite if no new record is held back."""
        due_s = [self._sent_s.get(register, 0.0) + STATUS_S_MIN for register in self._held]
        if self._collected_since_s is not None:
            due_s.append(self._collected_since_s + REPEATS_S)
        return max(0.0, min(due_s, default=float("inf")) - now_s)

    def _collects(self, presence: Record, source: NodeId, now_s: float, *, repeats: bool) -> bool:
        """Keep the name of another machine's presence for later, unless it is to be forwarded now. Only a machine's
        newest is named.
        """
        self._collected.pop(presence.author, None)
        flooded = len(self._changed_s) == PRESENCES_AT_ONCE_MAX and now_s - self._changed_s[0] < FLOOD_S
        if not repeats:
            self._changed_s.append(now_s)
        if not (repeats or flooded) or len(self._collected) >= HELD_BACK_MAX:
            return False
        if self._collected_since_s is None:
            self._collected_since_s, self._collected_can_wait = now_s, True
        self._collected[presence.author] = (presence, source)
        self._collected_can_wait = self._collected_can_wait and repeats
        return True

    def _holds_back(self, record: Record, source: NodeId | None, now_s: float) -> bool:
        register = record.register
        sent_s = self._sent_s.get(register)
        if sent_s is not None and now_s - sent_s < STATUS_S_MIN and len(self._held) < HELD_BACK_MAX:
            self._held[register] = (record, source)
            return True
        self._held.pop(register, None)
        put_newest(self._sent_s, register, now_s, HELD_BACK_MAX)
        return False

    def _sorted(self, records: Iterable[Record], source: NodeId | None, *, can_wait: bool = False) -> NewRecords:
        eager: list[Record] = []
        named: list[Record] = []
        for record in records:
            at_once = rule_of(record.kind).category is Category.CONTROL or len(record.wire) <= EAGER_BYTES_MAX
            (eager if at_once else named).append(record)
        return NewRecords(tuple(eager), tuple(named), source, can_wait)

    def _only_repeats(self, record: Record) -> bool:
        if record.kind != PRESENCE:
            return False
        last_body = self._last_bodies.get(record.author)
        put_newest(self._last_bodies, record.author, record.body, HELD_BACK_MAX)
        return last_body == record.body


class ComparisonBudget:
    """Limits the hashing that peers can cause: a small store may be compared often, a large one once a minute.

    Each peer has a budget, shared by all its links. If the common budget is used up, a peer that has used nothing may
    still compare one category; otherwise a few peers could keep all others from comparing.
    """

    def __init__(self) -> None:
        self._debts: dict[Hashable, tuple[float, float]] = {}
        self._shared = (0.0, 0.0)

    def may(self, peer: Hashable, records: int, now_s: float) -> bool:
        """Return whether a category may be hashed for this peer now; if so, its cost is counted."""
        owed = self._left(self._debts.get(peer, (0.0, now_s)), now_s, INDEX_FREE_MAX)
        shared = self._left(self._shared, now_s, INDEX_SHARED_MAX)
        cost = records + CUT_COST
        if owed >= INDEX_FREE_MAX or (owed > 0 and shared >= INDEX_SHARED_MAX):
            return False
        put_newest(self._debts, peer, (owed + cost, now_s), PEERS_COUNTED_MAX)
        self._shared = (shared + cost, now_s)

        return True

    @staticmethod
    def _left(debt: tuple[float, float], now_s: float, free: int) -> float:
        """Compute how much of a peer's earlier hashing still counts against its budget; after INDEX_S nothing does."""
        amount, at_s = debt
        return max(0.0, amount - max(amount, free) * (now_s - at_s) / INDEX_S)
