"""Agreement on holds between the machines of one owner, as an observed-remove set; no I/O.

Every machine publishes all holds that it has stored, whoever set them, so a hold outlives its author and its first
record, and a machine's record is its confirmation. An end names a hold and its round, so it ends nothing that its
machine has not seen.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from mesh.base.codec import encode
from node.base.config.project_names import names_of
from node.base.messages.hold import ENDS_MAX, FLEET, MACHINE, PROJECT, SESSION, Hold, HoldBody, HoldEnd
from node.tasks.state.holds import StoredHolds

PAGES_MAX = 7
"""Records with holds of one machine; a further hold of a project or session is refused."""
ENDS_KEY = bytes([PAGES_MAX])
BODY_BYTES_MAX = 448
"""Bytes of a record before it is sealed; released versions pass on 512."""
IN_FORCE_MAX = 64
"""Holds in force from which on a machine takes only those of the whole fleet, and twice as many from which on it takes
none.
"""
ENDS_TOLD_MS = 7 * 86_400_000
"""Time for which an end is published; after it, only while some machine still publishes the hold."""


@dataclass(frozen=True, slots=True)
class Published:
    """Content of all records of one machine.

    Attributes:
        may_set: It has the right to brake; else its holds only confirm those of others.
        may_end: It is a trusted member, which may end holds of other machines.
        name: Its name, if no other machine has that; it may end the holds that were set in this name.
        is_me: They are this machine's own, and bring back what a restored task store lacks.
        clones: Identity and name of the repositories of its held projects.
    """

    holds: tuple[Hold, ...] = ()
    ends: tuple[HoldEnd, ...] = ()
    may_end: bool = False
    is_me: bool = False
    may_set: bool = True
    clones: tuple[tuple[str, str], ...] = ()
    name: str = ""


def is_wide(hold: Hold) -> bool:
    """Return whether a hold applies to all tasks of a machine."""
    return hold.scope in (FLEET, MACHINE)


def is_only_of(phone: bytes, hold: Hold) -> bool:
    """Return whether a phone has set a hold, and nobody else has repeated it."""
    return bool(phone) and hold.id.startswith(phone) and hold.round == 1


def covering(holds: Iterable[Hold], project: str, clones: Collection[str] = ()) -> list[Hold]:
    """List the holds that apply to the tasks of a project."""
    return [
        one for one in holds if is_wide(one) or (one.scope == PROJECT and one.target in (*names_of(project), *clones))
    ]


def shared(holds: Iterable[Hold]) -> list[Hold]:
    """List the holds that other machines take over."""
    return [one for one in holds if one.scope != MACHINE]


def ended_round(stored: StoredHolds, id_: bytes) -> int:
    """Return the last ended round of a hold; 0 if there is none."""
    return stored.ended.get(id_, (0, 0))[0]


def news(stored: StoredHolds, published: Iterable[Published], my_name: str = "") -> tuple[list[Hold], list[HoldEnd]]:
    """Return the holds and ends that are published and not stored yet.

    A session's hold that another machine publishes in this one's name loses its reason, so that this one never vouches
    for it.
    """
    known = {one.id: one for one in stored.in_force}
    holds: dict[bytes, Hold] = {}
    ends: dict[bytes, HoldEnd] = {}
    for theirs in published:
        for hold in theirs.holds if theirs.is_me else shared(theirs.holds) if theirs.may_set else ():
            before = holds.get(hold.id) or known.get(hold.id)
            if before and before.by != hold.by:  # Or a machine could make a hold its own, and then end it.
                continue
            has_room = before or len(known) + len(holds) < IN_FORCE_MAX * (1 + is_wide(hold))
            if has_room and hold.round > (before.round if before else ended_round(stored, hold.id)):
                holds[hold.id] = (
                    replace(hold, reason="")
                    if (hold.scope, hold.by, theirs.is_me) == (SESSION, my_name, False)
                    else hold
                )
        for end in theirs.ends:
            is_ours = end.id in known and known[end.id].scope == MACHINE
            is_theirs = bool(theirs.name) and end.id in known and known[end.id].by == theirs.name
            allowed = theirs.is_me or ((theirs.may_end or is_theirs) and not is_ours)
            if allowed and end.round > (ends[end.id].round if end.id in ends else ended_round(stored, end.id)):
                ends[end.id] = end
    return list(holds.values()), list(ends.values())


def pages(holds: Sequence[Hold]) -> list[HoldBody]:
    """Spread holds over records, in their order; if those are too many, without reasons and repositories."""
    found = _pages(holds)
    return found if len(found) < PAGES_MAX else _pages([replace(one, reason="", repositories=()) for one in holds])


def _pages(holds: Sequence[Hold]) -> list[HoldBody]:
    found: list[HoldBody] = []
    for hold in holds:
        if (
            found
            and len(found[-1].holds) < 16
            and len(encode(longer := HoldBody((*found[-1].holds, hold)))) <= BODY_BYTES_MAX
        ):
            found[-1] = longer
        else:
            found.append(HoldBody((hold,)))
    return found


def bodies(stored: StoredHolds, others: Iterable[Published], now_ms: int) -> dict[bytes, HoldBody]:
    """Return this machine's records by key, the ends last; none if it has nothing to tell."""
    found = {bytes([number]): page for number, page in enumerate(pages(stored.in_force)[:PAGES_MAX])}
    needed = {one.id for theirs in others for one in theirs.holds if one.round <= ended_round(stored, one.id)}
    ends = [
        HoldEnd(id_, last)
        for id_, (last, at_ms) in stored.ended.items()
        if id_ in needed or now_ms - at_ms < ENDS_TOLD_MS
    ]
    if len(ends) > ENDS_MAX:
        ends = sorted(ends, key=lambda one: one.id not in needed)[:ENDS_MAX]
    return found | ({ENDS_KEY: HoldBody(ends=tuple(ends))} if ends else {})


def has_taken(theirs: Published, hold: Hold) -> bool:
    """Return whether a machine has confirmed a hold."""
    return any(one.id == hold.id and one.round >= hold.round for one in theirs.holds)


def agrees(stored: StoredHolds, theirs: Published) -> bool:
    """Return whether a machine has confirmed all holds and ends that are stored here."""
    stale = any(one.round <= ended_round(stored, one.id) for one in shared(theirs.holds))
    return not stale and all(has_taken(theirs, one) for one in shared(stored.in_force))


def without(holds: Iterable[Hold], ends: Iterable[HoldEnd]) -> list[Hold]:
    """List the holds that are left after some ends."""
    last: Mapping[bytes, int] = {one.id: one.round for one in ends}
    return [one for one in holds if one.round > last.get(one.id, 0)]
