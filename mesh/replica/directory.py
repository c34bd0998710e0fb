"""The directory of machines: each with its certificate's data, its newest presence, and whether it is live.

It is informative only; rights are decided by certificates (``mesh.records.members``).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache

from mesh.base.clock import Now
from mesh.base.names import NodeId, OwnerId, clean_name, name_key
from mesh.base.ports import Member
from mesh.records import presence
from mesh.records.certificates import Certified
from mesh.records.invite import LIFE_S_MAX
from mesh.records.kinds import role_names
from mesh.records.members import Members
from mesh.records.presence import SeenPresence
from mesh.records.record import Record

CACHED_S = 0.25
LARGE_MESH = 64
CACHED_S_A_MEMBER = 0.004
"""Beyond LARGE_MESH members, who is live is computed once in this time for each member, whatever presences arrive: 4 s
at 1,000 members. The computation grows with the members, so its share of the processor stays the same."""
JUST_JOINED_S = 300


@dataclass(frozen=True, slots=True)
class _Liveness:
    """The states of the machines, and what they were computed from."""

    members: Members
    linked: frozenset[NodeId]
    presences: int
    until_s: float
    states: dict[NodeId, str]


class MemberDirectory:
    """Lists the machines of the mesh with their current state.

    Args:
        current_members: Returns the current members.
        own: Returns this machine's certificate.
        read_clock: Reads both clocks.
        linked: Returns the machines this one has a link to now.
        my_name: Returns this machine's current name; its certificate contains the name it joined with.
    """

    def __init__(
        self,
        current_members: Callable[[], Members],
        own: Callable[[], Certified],
        read_clock: Callable[[], Now],
        linked: Callable[[], Collection[NodeId]],
        my_name: Callable[[], str],
    ) -> None:
        self._current_members = current_members
        self._own = own
        self._read_clock = read_clock
        self._linked = linked
        self._my_name = my_name
        self._cached: _Liveness | None = None
        self._ids: tuple[Members | None, list[Certified], tuple[int, tuple[NodeId, ...]]] = (None, [], (0, ()))
        self.outage = presence.OutageDetector()
        self._newest: dict[NodeId, SeenPresence] = {}
        self._seen_ms: dict[NodeId, int] = {}
        self.other_revision: set[NodeId] = set()
        """The machines that spoke another revision on their last link."""
        self._names: tuple[Sequence[NodeId] | None, Counter[str]] = (None, Counter())

    def records_changed(self) -> None:
        """Drop the cached states, unless the mesh is so large that they are computed by the clock."""
        if len(self._current_members().certificates) <= LARGE_MESH:
            self._cached = None

    def record_presence(self, record: Record, received_ms: int, at_s: float) -> None:
        """Apply an admitted presence record, with its time of arrival on the wall clock and on the steady clock."""
        held = self._newest.get(record.author)
        name_before = self._name(record.author)
        parsed = presence.read_untrusted(record)
        if parsed is None:
            self._newest.pop(record.author, None)
        elif held is None or record.version > held.version:
            self._newest[record.author] = SeenPresence(parsed, record.version, at_s)
        self._seen_ms[record.author] = max(received_ms, self._seen_ms.get(record.author, 0))
        if self._name(record.author) != name_before:
            self._names = (None, Counter())

    def _name(self, node: NodeId) -> str:
        certified = self._current_members().certificates.get(node)
        return "" if certified is None else _name_of(certified, self._newest.get(node))

    def _bearers(self, name: str) -> int:
        """Count the members that have a name, this machine included."""
        ids = self.member_ids()
        if self._names[0] is not ids:
            self._names = (ids, Counter(_name_key(self._name(node)) for node in ids))
        return self._names[1][_name_key(name)] + (_name_key(self._my_name()) == _name_key(name))

    @property
    def me(self) -> Member:
        """This machine, as described by its certificate and settings; ``live`` unless it is expelled or expired."""
        return replace(self._member(self._own(), "live", self._read_clock()), name=self._my_name())

    def member(self, node: NodeId) -> Member | None:
        """Look up one machine; expelled ones are found too. None if no certificate is known."""
        certified = self._current_members().certificates.get(node)
        if certified is None:
            return None
        now = self._read_clock()
        return self._member(certified, "live" if node in self._linked() else self._states(now).get(node, "live"), now)

    def is_expired(self, node: NodeId) -> bool:
        """Return whether a machine's state is ``expired``, without computing who is live, which takes long in a large
        mesh.
        """
        members, own = self._current_members(), self._own()
        certified = own if node == own.node else members.certificates.get(node)
        if certified is None or certified.not_after_s is None or self._read_clock().wall_s <= certified.not_after_s:
            return False
        return not members.is_out(certified) and node not in members.left

    def members(self) -> list[Member]:
        """List every other machine, by name; without ephemeral machines whose time is over."""
        now = self._read_clock()
        states = self._states(now)
        unseen = self._current_members().hidden | {self._own().node}
        others = (c for n, c in self._current_members().certificates.items() if n not in unseen)
        there = (c for c in others if not is_over(c, now.wall_s))
        return sorted((self._member(c, states.get(c.node, "gone"), now) for c in there), key=lambda m: (m.name, m.node))

    def member_ids(self) -> Sequence[NodeId]:
        """List the ids of the other machines that still belong to the mesh, ascending; the same object until they
        change.
        """
        members, now_s = self._current_members(), self._read_clock().wall_s
        known_for, ephemeral, (over, ids) = self._ids
        if known_for is not members or over != sum(is_over(c, now_s) for c in ephemeral):
            unseen = members.hidden | members.left | {self._own().node}
            others = [c for node, c in members.certificates.items() if node not in unseen and not members.is_out(c)]
            ephemeral, ids = (
                [c for c in others if is_ephemeral(c)],
                tuple(sorted(c.node for c in others if not is_over(c, now_s))),
            )
            self._ids = (members, ephemeral, (len(others) - len(ids), ids))
        return ids

    def _states(self, now: Now) -> dict[NodeId, str]:
        """Compute every machine's state. The result is cached briefly, since one command asks for every member."""
        linked, members, cached = frozenset(self._linked()), self._current_members(), self._cached
        if (
            cached is None
            or cached.members is not members
            or now.steady_s >= cached.until_s
            or not self._is_close(cached, linked)
        ):
            # Ignore presences of machines that are out: they do not show that another machine is reachable.
            counted = [
                node for node, c in members.certificates.items() if not members.is_out(c) and node not in members.left
            ]
            found = self.outage.judge(self._own().node, counted, linked, self._newest, now.steady_s)
            cached = self._cached = _Liveness(
                members,
                linked,
                len(self._newest),
                now.steady_s + max(CACHED_S, CACHED_S_A_MEMBER * len(counted)),
                found,
            )
        return cached.states

    def _is_close(self, cached: _Liveness, linked: frozenset[NodeId]) -> bool:
        """Return whether cached states still serve; in a large mesh they do unless this machine is just finding or
        losing the others.
        """
        if len(cached.members.certificates) <= LARGE_MESH:
            return cached.linked == linked
        return bool(cached.linked) == bool(linked) and len(self._newest) <= 2 * cached.presences

    def _owner_of(self, certified: Certified) -> OwnerId:
        author = self._current_members().author(certified.node)
        return certified.owner if author is None else author.owner

    def _member(self, certified: Certified, state: str, now: Now) -> Member:
        node, heard = certified.node, self._newest.get(certified.node)
        linked, members = node in self._linked(), self._current_members()
        if linked:
            state = "live"
        elif state == "gone" and node not in self._seen_ms and now.wall_s - certified.not_before_s < JUST_JOINED_S:
            state = "stale"  # It joined moments ago, and its first presence has not arrived yet.
        if members.is_out(certified):
            state = "expelled"
        elif node in members.left:
            state = "gone"
        elif certified.not_after_s is not None and now.wall_s > certified.not_after_s:
            state = "expired"
        owner = self._owner_of(certified)
        name = _name_of(certified, heard)
        is_in = state != "expelled" and node not in members.left
        is_other_revision = node in self.other_revision
        if heard is not None and not linked and node != self._own().node:
            is_other_revision = heard.presence.revision != presence.REVISION
        return Member(
            node=node,
            public_key=certified.public_key,
            name=name,
            owner=owner,
            owner_name=certified.owner_name,
            mine=owner == self._owner_of(self._own()),
            roles=_roles(certified.roles),
            state=state,
            last_seen_ms=now.wall_ms if linked else self._seen_ms.get(node),
            linked=linked,
            addresses=() if heard is None else heard.presence.addresses,
            version=None if heard is None else heard.presence.software,
            left=node in members.left,
            clusters=() if heard is None else heard.presence.clusters,
            has_namesake=self._bearers(name) > (1 if is_in or node == self._own().node else 0),
            is_ephemeral=is_ephemeral(certified),
            is_other_revision=is_other_revision,
        )

    @property
    def heard(self) -> Mapping[NodeId, SeenPresence]:
        """The newest presence of every machine that has published one."""
        return self._newest


_name_key = lru_cache(maxsize=8192)(name_key)
_clean_name = lru_cache(maxsize=8192)(clean_name)


@lru_cache(maxsize=256)
def _roles(roles: int) -> frozenset[str]:
    return frozenset(role_names(roles))


def _name_of(certified: Certified, heard: SeenPresence | None) -> str:
    return certified.name if heard is None else _clean_name(heard.presence.name, fallback=certified.name)


def is_ephemeral(certified: Certified) -> bool:
    """Return whether a machine was invited for a limited time only."""
    return certified.not_after_s is not None and certified.not_after_s - certified.not_before_s <= LIFE_S_MAX


def is_over(certified: Certified, now_s: int) -> bool:
    """Return whether a machine was invited for a limited time only, and that time is over."""
    return certified.not_after_s is not None and now_s > certified.not_after_s and is_ephemeral(certified)
