"""Choice of a machine and an agent for an action, from what the machines told about themselves."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace

from mesh.base.names import NodeId, base32
from node.base.messages.tasks import Capacity
from node.jobs.state.actions import Placement
from node.jobs.work.options import Option
from node.tasks.requester.placement import Candidate, Requirement, why_unfit

SANDBOX = "sandbox"
"""Condition of a placement that only machines with a sandbox meet."""
INSTALLS = "installs"
"""Condition that only machines with automatic setup meet."""
LISTED_MAX = 6
"""Machines whose reasons a sentence gives; further ones are left out."""


@dataclass(frozen=True, slots=True)
class Offer:
    """One machine, as it is for one option of an action.

    Attributes:
        capacity: Its answer; None if it is away, or cannot be asked.
        why_not: Reason why it does not take the action, or empty.
        is_away: It may come back.
        load: Tasks that run or wait there, with those on their way.
        may_ask: A request for approval may be opened there although another machine would take the action in time.
        is_asked: Such a request is open already.
    """

    node: NodeId
    name: str
    capacity: Capacity | None
    why_not: str = ""
    is_away: bool = False
    load: int = 0
    may_ask: bool = True
    is_asked: bool = False


@dataclass(frozen=True, slots=True)
class Slot:
    """A free slot, with the agent that is to use it and a note about that choice."""

    node: NodeId
    option: Option
    capacity: Capacity = field(repr=False)
    note: str = ""


@dataclass(frozen=True, slots=True)
class NoSlot:
    """Reason why an action does not start: ``never`` if no machine fits, ``away`` if one may, ``quota``, or
    ``wait``.
    """

    kind: str
    why: str


def find_slot(
    options: Sequence[Option],
    offers_of: Callable[[Option], list[Offer]],
    placement: Placement,
    requirements: Sequence[Requirement],
) -> Slot | NoSlot:
    """Take the first option that some machine has; a later one only if the earlier ones fit nowhere, or wait for their
    quota.
    """
    first: NoSlot | None = None
    waits: NoSlot | None = None
    for option in options:
        if waits is not None and waits.kind == "quota" and not option.at_quota:
            continue
        needs = [one for one in requirements if not (one.what == "agent" and option.choice.agent)]
        needs += [Requirement("agent", option.choice.agent)] * bool(option.choice.agent)
        found = _judge(option, offers_of(option), placement, needs)
        if isinstance(found, Slot):
            against = waits or first
            return replace(found, note=option.note.replace("{why}", against.why if against else "no other can"))
        if found.kind == "wait":
            return found
        first = first or found
        if found.kind != "never" and (waits is None or waits.kind == "away"):
            waits = found
    assert first is not None, "an action has an option"
    return waits or first


def _judge(
    option: Option, offers: list[Offer], placement: Placement, requirements: Sequence[Requirement]
) -> Slot | NoSlot:
    reasons = {offer.node: offer.why_not or _why_not(offer, placement, requirements) for offer in offers}
    fitting = [(offer, offer.capacity) for offer in offers if offer.capacity is not None and not reasons[offer.node]]
    if not fitting:
        listed = "; ".join(f"{offer.name} ({reasons[offer.node]})" for offer in offers[:LISTED_MAX])
        why = (
            f"no machine fits: {listed}"
            if offers
            else f"no machine of yours is named {placement.on[:40]!r}; see hivemesh machine list"
        )
        return NoSlot("away" if any(offer.is_away for offer in offers) else "never", why)
    free = [(offer, capacity) for offer, capacity in fitting if not capacity.braked]
    if not free:
        offer, capacity = min(fitting, key=lambda one: one[1].brake == "quota")
        return NoSlot("quota" if capacity.brake == "quota" else "wait", f"{offer.name}: {capacity.braked}")
    free = [one for one in free if base32(one[0].node) == placement.prefer] or free
    wanted = [one for one in free if base32(one[0].node) not in placement.avoid and one[1].verdict == "allow"]
    must_ask = all(capacity.verdict == "ask" and not offer.is_asked for offer, capacity in free)
    usable = [one for one in (wanted if wanted and placement.avoid else free) if one[0].load < one[1].slots]
    usable = [
        (offer, capacity)
        for offer, capacity in usable
        if capacity.verdict == "allow" or must_ask or (offer.may_ask and not offer.is_asked)
    ]
    if not usable:
        asked = [offer.name for offer, capacity in free if capacity.verdict == "ask"]
        return NoSlot(
            "wait",
            f"waits for approval on {asked[0]}: hivemesh inbox" if len(asked) == len(free) else "waits for a free slot",
        )
    offer, capacity = min(usable, key=_rank)
    return Slot(offer.node, option, capacity)


def _why_not(offer: Offer, placement: Placement, requirements: Sequence[Requirement]) -> str:
    capacity = offer.capacity
    assert capacity is not None, "a machine without an answer has a reason"
    if why := why_unfit(Candidate(offer.node, offer.name, capacity), requirements):
        return why
    if SANDBOX in placement.where and not capacity.has_sandbox:
        return "no sandbox"
    if INSTALLS in placement.where and not capacity.has_auto_setup:
        return "its sandbox runs no setup"
    if placement.platforms and {capacity.platform, capacity.system, base32(offer.node)}.isdisjoint(placement.platforms):
        return "the repository's check was not proved there"
    return ""


def _rank(one: tuple[Offer, Capacity]) -> tuple[bool, float, bool, bool, int, str]:
    offer, capacity = one
    return (
        capacity.verdict != "allow",
        offer.load / capacity.slots,
        not capacity.has_setup,
        not capacity.has_mirror,
        -capacity.idle_pct,
        offer.name,
    )
