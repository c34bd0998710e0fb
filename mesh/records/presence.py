"""Liveness of machines, computed from what each machine reports about itself, never from what others report about it.

Each presence record lists its author's links as short hashes, salted by the author. A machine is live if it can be
reached from here over links that the newest presences of both ends list (of one end, where the other's is older);
otherwise it is stale. So nobody can make a machine stale while a reachable machine has a link to it, and a false claim
of a link lasts at most 2.5 periods. A machine that slept or lagged, or has no recent presence from more than half of
its neighbours, does not trust its own view: until that is over, it keeps live machines live.

``links`` has 4 bytes for each link: ``H(peer's node id; 4 bytes, "hivemesh-links") xor H(author's node id; 4 bytes,
"hivemesh-salts")``. The two ids are hashed separately, so that a reader can find the peer without hashing every pair of
machines.

Source: decisions/0004; SWIM (Das, 2002) for what is avoided here: third parties that declare a machine dead.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Annotated

from mesh.base.clock import Now
from mesh.base.codec import Count, Range, Size, added_later, decode_or_none
from mesh.base.crypto import digest
from mesh.base.names import NodeId
from mesh.base.recent import put_newest
from mesh.records.record import Record

REVISION = 12
"""Machines work together only at the same revision. ``tests/house/test_revision.py`` has the digest of its messages."""
PERIOD_S_MIN = 30.0
"""The shortest interval between two regular presence records of a machine; larger meshes use a longer one."""
LIVE_PERIODS = 2.5
GONE_PERIODS = 10.0
LINKS_MAX = 64
"""Maximum number of links a presence record lists; further ones are left out."""
CLUSTERS_MAX = 4
"""Clusters for which one machine is the gateway; a further one is refused."""
GATHER_S = 0.1
"""Changes within this time are published in one presence record."""
FLAP_S = 60.0
"""A new link to a machine whose last link ended this recently is published only once it is stable (``STEADY_S``)."""
STEADY_S = 5.0
"""The age at which a link to a machine with a recently lost link is published; all other
links are published at once."""
TICK_S = 1.0
"""Interval at which this machine checks that its own clock and event loop are on time."""
LAG_S = 1.0
"""Tolerated delay of a check. After a later one this machine lagged, and marks no machine stale for ``LISTEN_S``."""
LISTEN_S = 5.0
"""After a check of its own clock and event loop was late, this machine marks no other one stale for this time."""
JUMP_S = 15.0
"""A check that is this late shows that this machine was suspended or its clock was set; it then marks no other
machine stale for the same time."""


@dataclass(frozen=True, slots=True)
class Presence:
    """A machine's report about itself, the body of its presence record.

    Attributes:
        boot: Id of this start of the node.
        period_s: Interval at which it publishes a presence when nothing changes.
        links: A 4-byte hash of every machine it is linked to, salted with its own id.
        running: Number of tasks it runs for others now.
        revision: Its ``REVISION``; 0 for the first release.
        clusters: Names of the clusters to which it hands tasks.
    """

    boot: Annotated[bytes, Size(8, 8)]
    period_s: Annotated[int, Range(1, 3600)]
    name: Annotated[str, Size(1, 63)]
    software: Annotated[str, Size(1, 32)]
    addresses: Annotated[tuple[Annotated[str, Size(3, 80)], ...], Count(4)]
    links: Annotated[tuple[Annotated[bytes, Size(4, 4)], ...], Count(LINKS_MAX)]
    running: Annotated[int, Range(0, 10_000)]
    slots: Annotated[int, Range(0, 10_000)]
    revision: Annotated[int, Range(0, 65_535)] = added_later(0)
    clusters: Annotated[tuple[Annotated[str, Size(1, 32)], ...], Count(CLUSTERS_MAX)] = added_later(())


@dataclass(frozen=True, slots=True)
class SeenPresence:
    """The newest presence of one machine, and when it arrived, on this machine's steady clock."""

    presence: Presence
    version: int
    at_s: float


def period_s(members: int) -> int:
    """Return how often a machine publishes its presence when nothing changes, for a mesh of this size."""
    return int(max(PERIOD_S_MIN, 0.04 * members))


def link_mark(author: NodeId, other: NodeId) -> bytes:
    """Hash the id of a linked machine, as presence records list it.

    The author's salt is added by exclusive or, so that a reader who knows the members finds one
    by look-up, not by trying all.
    """
    return (_named(other) ^ _salt(author)).to_bytes(4, "big")


@lru_cache(maxsize=8192)
def _named(node: NodeId) -> int:
    return int.from_bytes(digest(node, size=4, person=b"hivemesh-links"), "big")


@lru_cache(maxsize=8192)
def _salt(author: NodeId) -> int:
    return int.from_bytes(digest(author, size=4, person=b"hivemesh-salts"), "big")


def links_stated(presences: Mapping[NodeId, SeenPresence], node: NodeId) -> int:
    """Count the links that a machine's newest presence lists; 0 where there is no presence."""
    return len(presences[node].presence.links) if node in presences else 0


def states_link(presences: Mapping[NodeId, SeenPresence], node: NodeId, other: NodeId) -> bool:
    """Return whether a machine's newest presence lists a link to another one."""
    return node in presences and link_mark(node, other) in presences[node].presence.links


def read_untrusted(record: Record) -> Presence | None:
    """Parse a presence record's body; None for a tombstone (the node was stopped) or an invalid body."""
    return decode_or_none(Presence, record.body, bytes_max=1024)


def states(
    me: NodeId,
    members: Iterable[NodeId],
    linked: Collection[NodeId],
    presences: Mapping[NodeId, SeenPresence],
    now_s: float,
) -> dict[NodeId, str]:
    """Compute the liveness of every member except this machine.

    Args:
        me: This machine.
        members: Every member's id.
        linked: The machines this one has a link to now.
        presences: Each machine's newest presence.
        now_s: This machine's steady clock.

    Returns:
        Id to ``live``, ``stale`` or ``gone``.
    """
    ids = [node for node in members if node != me]
    listed = _read_marks(ids, presences)
    near: dict[NodeId, set[NodeId]] = {node: set() for node in ids}
    for author, others in listed.items():
        for other in others:
            near[author].add(other)
            near[other].add(author)
    reached: set[NodeId] = {node for node in ids if node in linked}
    frontier = list(reached)
    while frontier:
        here = frontier.pop()
        for there in near[here]:
            if there not in reached and _joined(here, there, presences, listed, now_s):
                reached.add(there)
                frontier.append(there)
    return {node: "live" if node in reached else _without_link(presences.get(node), now_s) for node in ids}


def _read_marks(ids: Collection[NodeId], presences: Mapping[NodeId, SeenPresence]) -> dict[NodeId, set[NodeId]]:
    """Resolve the hashes in every presence to machines. If two members have the same 4-byte hash, both are meant."""
    named: dict[int, list[NodeId]] = {}
    for node in ids:
        named.setdefault(_named(node), []).append(node)
    listed: dict[NodeId, set[NodeId]] = {}
    for author in ids:
        if author in presences:
            salt = _salt(author)
            marks = presences[author].presence.links
            listed[author] = {n for mark in marks for n in named.get(int.from_bytes(mark, "big") ^ salt, ())}
    return listed


def _joined(
    here: NodeId,
    there: NodeId,
    presences: Mapping[NodeId, SeenPresence],
    listed: Mapping[NodeId, set[NodeId]],
    now_s: float,
) -> bool:
    """Return whether the newest presences of two machines show a link between them."""
    one, other = presences.get(here), presences.get(there)
    if other is None or now_s - other.at_s > LIVE_PERIODS * other.presence.period_s:
        return False
    there_lists = here in listed[there]
    if one is None:
        return there_lists
    here_lists = there in listed[here]
    if here_lists and there_lists:
        return True
    # Only one end lists the link: the newer presence decides.
    newest_lists = here_lists if one.at_s > other.at_s else there_lists
    return newest_lists


def _without_link(last: SeenPresence | None, now_s: float) -> str:
    if last is None or now_s - last.at_s > GONE_PERIODS * last.presence.period_s:
        return "gone"
    return "stale"


class OutageDetector:
    """Detects that this machine was asleep, lagging or cut off, so that its view of other machines may be out of date.

    Until the first :meth:`tick` it trusts its view.
    """

    def __init__(self) -> None:
        self._last: Now | None = None
        self._until_s = 0.0
        self._before: dict[NodeId, str] = {}

    def tick(self, now: Now) -> bool:
        """Check both clocks, once per TICK_S. After a late check, no machine is marked stale for a while.

        Returns:
            True if this machine has slept, or its clock was set.
        """
        last, self._last = self._last or now, now
        steady_s = now.steady_s - last.steady_s
        wall_s = (now.wall_ms - last.wall_ms) / 1000
        if steady_s > TICK_S + JUMP_S or abs(wall_s - steady_s) > JUMP_S:
            self._until_s = now.steady_s + JUMP_S
            return True
        if steady_s > TICK_S + LAG_S:
            self.doubt(now)
        return False

    def doubt(self, now: Now) -> None:
        """Mark no machine stale for LISTEN_S, because the fault may be this machine's."""
        self._until_s = max(self._until_s, now.steady_s + LISTEN_S)

    def judge(
        self,
        me: NodeId,
        members: Iterable[NodeId],
        linked: Collection[NodeId],
        presences: Mapping[NodeId, SeenPresence],
        now_s: float,
    ) -> dict[NodeId, str]:
        """Compute the liveness of every other member as :func:`states` does; while this machine's view may be out of
        date, live ones stay live.
        """
        found = states(me, members, linked, presences, now_s)
        self._before = keep_live(self._before, found) if self.holds(linked, presences, now_s) else found
        return self._before

    def holds(self, linked: Collection[NodeId], presences: Mapping[NodeId, SeenPresence], now_s: float) -> bool:
        """Return whether this machine's view may be out of date: it slept or lagged, or most neighbours' presences are
        old.

        Args:
            linked: The machines it has a link to now.
            presences: Each machine's newest presence.
            now_s: The steady clock.
        """
        if self._last is None:
            return False
        if now_s < self._until_s or now_s - self._last.steady_s > TICK_S + LAG_S:
            return True
        known = [presences[node] for node in linked if node in presences]
        fresh = sum(now_s - h.at_s <= LIVE_PERIODS * h.presence.period_s for h in known)
        return 2 * fresh < len(known)


def keep_live(before: Mapping[NodeId, str], found: Mapping[NodeId, str]) -> dict[NodeId, str]:
    """Combine old and new states while this machine's view may be out of date: machines that were live stay live."""
    return {node: "live" if before.get(node) == "live" else state for node, state in found.items()}


@dataclass(slots=True)
class LinkDamper:
    """Decides when a link is published in the presence record: at once, or after a delay if that machine's last link
    just ended.

    This damps unstable links. At most ``kept_max`` machines with a recently ended link are remembered.
    """

    kept_max: int = 1024
    _ended_s: dict[NodeId, float] = field(default_factory=dict)

    def ended(self, node: NodeId, now_s: float) -> None:
        """Record that the link to a machine ended."""
        put_newest(self._ended_s, node, now_s, self.kept_max)

    def wait_s(self, node: NodeId, since_s: float, now_s: float) -> float:
        """Return in how many seconds the presence record may list a link; 0 for now.

        Args:
            node: The machine at the other end.
            since_s: When the link began, on the steady clock.
            now_s: The steady clock.
        """
        if since_s - self._ended_s.get(node, -FLAP_S) >= FLAP_S:
            return 0.0
        return max(0.0, since_s + STEADY_S - now_s)
