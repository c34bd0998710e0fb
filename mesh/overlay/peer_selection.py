"""Peer selection: to which machines to keep links.

Up to twelve members all are linked; in a larger mesh each has a few. In a large mesh each machine connects to three
random machines and to its successor on the ring of ids, and keeps at most eight links that others opened. The ring
keeps the network connected, and the random links keep paths short. Further links are temporary: they serve a current
command, or let a new machine learn about others, and are closed when idle.

All functions are pure; randomness comes in as one number that is drawn at the node's start.

A temporary link is closed with the reason ``full; others have room:`` and up to four node ids, which the dialler tries
next. A link stays if it is in use, leads to a neighbour on the ring, or is the peer's only one.

Source: random graphs of degree three and more stay connected and short (Voulgaris, "CYCLON", 2005; HyParView, 2007).
"""

from __future__ import annotations

import re
from base64 import b32decode
from bisect import bisect_right
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from mesh.base.names import NodeId, base32

FULL_MESH_MAX = 12
"""Up to this many members, every machine is linked to every other one."""
DIALLED_RANDOM = 3
"""Number of random machines a node connects to, besides its successor on the ring of ids."""
INBOUND_MAX = 8
"""Maximum number of links opened by others that are kept. Idle ones beyond it are closed, with the names
of machines that have room."""
DEGREE_MAX = 12
"""Maximum number of links a machine keeps in all; idle ones beyond it are closed, those in use stay."""
PASSING_MAX = 8
"""Maximum number of links opened by others that are accepted beyond INBOUND_MAX, as temporary ones;
further ones are refused at once."""
SETTLE_S = 10.0
"""Shortest life of a temporary link, so that a new machine can learn about others over it."""
NAMED_MAX = 4
"""Maximum number of machines with room a refusal names; a receiver ignores further ones."""

_FULL = "full; others have room: "
_NODE = re.compile(r"[a-z2-7]{26}\Z")


@dataclass(frozen=True, slots=True)
class OtherMember:
    """Another member, with the facts that matter for the selection.

    Attributes:
        dialable: True if it has a known address that this machine may connect to.
        due: True if its back-off allows an attempt now.
        live: True if it is live, as far as this machine knows.
        links: Number of links in its newest presence; 0 if it has none.
    """

    node: NodeId
    dialable: bool
    due: bool
    live: bool
    links: int


@dataclass(frozen=True, slots=True)
class Neighbour:
    """An existing link.

    Attributes:
        dialled: True if this machine opened it.
        busy: True if it has open channels, or is needed by a command now.
        age_s: Age of the link.
        links: Number of links in the peer's newest presence, this one included; 0 if it has none.
    """

    dialled: bool
    busy: bool
    age_s: float
    links: int


def spread(nodes: Iterable[NodeId], draw: int) -> list[NodeId]:
    """Sort machines in a random order that depends only on ``draw``, so that it stays stable when members come or go.

    Args:
        nodes: Any ids.
        draw: 128 random bits.

    Source: multiply-shift hashing (Dietzfelbinger, 1997).
    """
    factor, mask = draw | 1, (1 << 128) - 1
    return sorted(nodes, key=lambda node: int.from_bytes(node, "big") * factor & mask)


def successor(me: NodeId, nodes: Sequence[NodeId]) -> NodeId | None:
    """Return the next machine on the ring of ids: the one with the next greater id, or after the greatest the one with
    the smallest.

    Args:
        me: This machine.
        nodes: The others, in ascending order.
    """
    return nodes[bisect_right(nodes, me) % len(nodes)] if nodes else None


def shortlist(
    me: NodeId,
    ring: Sequence[NodeId],
    order: Iterable[NodeId],
    involved: Collection[NodeId],
    facts: Callable[[NodeId], OtherMember],
) -> list[OtherMember]:
    """Gather the facts of only those members that can affect :func:`choose` and :func:`with_room`, which give the same
    for all members.

    Args:
        me: This machine.
        ring: All other members that may be linked to, ascending.
        order: The same, in the order of :func:`spread`; one may stand there twice.
        involved: Those of them that are linked, being connected to, or needed by a command.
        facts: Returns the facts of one.
    """
    found: dict[NodeId, OtherMember] = {}
    good = 0
    for node in (node for node in order if node not in found):
        other = found[node] = facts(node)
        good += node not in involved and other.dialable and other.due and other.live and other.links < DEGREE_MAX
        if good > max(DIALLED_RANDOM, NAMED_MAX) and len(found) >= FULL_MESH_MAX:
            break
    at = bisect_right(ring, me)
    for step in range(len(ring)):
        node = ring[(at + step) % len(ring)]
        other = found[node] = found.get(node) or facts(node)
        if other.dialable and other.due:
            break
    return [*found.values(), *(facts(node) for node in involved if node not in found)]


def choose(
    me: NodeId,
    others: Sequence[OtherMember],
    links: Mapping[NodeId, Neighbour],
    dialling: Collection[object],
    wanted: Collection[NodeId],
) -> list[NodeId]:
    """Choose the machines to connect to now.

    Args:
        me: This machine.
        others: All other members that may be linked to, in the order of :func:`spread`.
        links: The existing links.
        dialling: The machines that are being connected to already.
        wanted: The machines that a command needs now; the limits do not apply to them.

    Returns:
        Their ids; those that a command needs come first.
    """
    taken: set[NodeId] = {*links, *(NodeId(what) for what in dialling if isinstance(what, bytes))}
    free = [other for other in others if other.dialable and other.due and other.node not in taken]
    chosen = [other.node for other in free if other.node in wanted]
    if len(others) < FULL_MESH_MAX:
        return chosen + [other.node for other in free if other.node not in wanted]
    after = _next_on_ring(me, others, taken)
    if after is not None and after not in taken and after not in chosen:
        chosen.append(after)
    own = {node for node in taken if node not in links or links[node].dialled}
    missing = DIALLED_RANDOM - len(own - {after})
    # Live machines first, then those with room; otherwise in the random order.
    spare = sorted((o for o in free if o.node not in chosen), key=lambda o: (not o.live, o.links >= DEGREE_MAX))
    return chosen + [other.node for other in spare[: max(0, missing)]]


def _next_on_ring(me: NodeId, others: Sequence[OtherMember], taken: Collection[NodeId]) -> NodeId | None:
    """Find the successor among the machines that are linked, being connected to, or due for an attempt."""
    reachable = sorted(o.node for o in others if o.node in taken or (o.dialable and o.due))
    return successor(me, reachable)


def may_enter(members: int, inbound: int) -> bool:
    """Return whether to accept a link from one more machine, if only as a temporary one.

    Args:
        members: All members but this one.
        inbound: The number of links that others opened.
    """
    return members < FULL_MESH_MAX or inbound < INBOUND_MAX + PASSING_MAX


def surplus(me: NodeId, members: Collection[NodeId], links: Mapping[NodeId, Neighbour]) -> list[NodeId]:
    """Choose the links to close now because this machine has too many.

    Links that are in use stay, as do those to both neighbours on the ring, and those that are a machine's only link
    according to its presence. Machines with the most links come first, since they lose the least.

    Args:
        me: This machine.
        members: All other members that may be linked to.
        links: The existing links.
    """
    if len(members) < FULL_MESH_MAX:
        return []
    ring = sorted(members)
    at = bisect_right(ring, me)
    kept = {ring[at % len(ring)], ring[at - 1]}
    idle = [
        n for n, link in links.items() if not link.busy and link.age_s >= SETTLE_S and n not in kept and link.links != 1
    ]
    idle.sort(key=lambda node: (-links[node].links, links[node].age_s, node))
    inbound = [node for node in idle if not links[node].dialled]
    over = sum(not link.dialled for link in links.values()) - INBOUND_MAX
    gone = inbound[: max(0, over)]
    over = len(links) - len(gone) - DEGREE_MAX
    return gone + [node for node in idle if node not in gone][: max(0, over)]


def with_room(others: Iterable[OtherMember], asking: NodeId, links: Collection[NodeId]) -> list[NodeId]:
    """List machines that another one can try instead of this one: live, reachable, with room, and without a link to
    this one.
    """
    roomy = (other.node for other in others if other.live and other.dialable and other.links < DEGREE_MAX)
    return [node for node in roomy if node != asking and node not in links][:NAMED_MAX]


def full_reason(named: Sequence[NodeId]) -> str:
    """Make the reason for closing a link for lack of room, with the ids of at most NAMED_MAX machines that
    have room.
    """
    return _FULL + " ".join(base32(node) for node in named[:NAMED_MAX])


def named_untrusted(reason: str) -> list[NodeId] | None:
    """Parse the ids of machines with room from the reason of a closed link.

    Args:
        reason: The untrusted reason, at most 200 bytes; other text may precede it.

    Returns:
        At most NAMED_MAX ids; None if the link was closed for another reason.
    """
    # A reason that names no machine arrives without its final space.
    _, found, names = reason.partition(_FULL.rstrip())
    if not found:
        return None
    return [NodeId(b32decode(name.upper() + "======")) for name in names.split()[:NAMED_MAX] if _NODE.match(name)]
