"""Choice of an agent, its model and a machine for an action, from what the machines told about themselves."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from mesh.base.names import NodeId, base32
from node.base.agents.catalog import JOB_AGENTS, job_part
from node.base.agents.registry import DEFAULT
from node.base.messages.tasks import Capacity
from node.jobs.plan.profile import Choice
from node.jobs.plan.profile_keys import model_text
from node.jobs.state.actions import Placement, RunAgent
from node.tasks.requester.placement import Candidate, Requirement, why_unfit

SANDBOX = "sandbox"
"""Condition of a placement that only machines with a sandbox meet."""
INSTALLS = "installs"
"""Condition that only machines with automatic setup meet."""
LISTED_MAX = 6
"""Machines whose reasons a sentence gives; further ones are left out."""


@dataclass(frozen=True, slots=True)
class Option:
    """One way to carry out an action.

    Attributes:
        note: Sentence for the user if it is taken; ``{why}`` stands for the reason against the first option.
        at_quota: It is also taken if the earlier ones only wait for their quota, and not only if no machine has them.
    """

    choice: Choice
    note: str = ""
    at_quota: bool = False


COMMAND = (Option(Choice()),)


def options_of(action: RunAgent, defaults: Mapping[str, str]) -> tuple[Option, ...]:
    """List the options of an action that starts a conversation.

    Args:
        action: The action.
        defaults: The model that each agent was last seen to use when none was named.
    """
    wished = next(
        (
            part.strip()[6:]
            for text in action.placement.where
            for part in text.split(",")
            if part.strip().startswith("agent=")
        ),
        "",
    )
    first, fallback = _with_agent(action.choice, wished), action.fallback and _with_agent(action.fallback, "")
    if fallback is not None and not fallback.agent:
        fallback = replace(fallback, agent=first.agent or DEFAULT)
    options = [Option(first)] if first.agent else [Option(replace(first, agent=agent)) for agent in JOB_AGENTS]
    if fallback is not None:
        options.append(Option(fallback, f"runs with its fallback {model_text(fallback)}: {{why}}", at_quota=True))
    if action.unlike is not None and action.unlike.agent in JOB_AGENTS:
        options = _for_reviewer(options, action.unlike, defaults, is_named=bool(first.agent))
    return tuple(options)


def _with_agent(choice: Choice, wished: str) -> Choice:
    if choice.agent or not (wished or choice.model):
        return choice
    makers = (name for name in JOB_AGENTS if (names := job_part(name).model_names) and re.match(names, choice.model))
    return replace(choice, agent=wished or next(makers, DEFAULT))


def _for_reviewer(
    options: list[Option], author: Choice, defaults: Mapping[str, str], *, is_named: bool
) -> list[Option]:
    """Keep what the user named if it is not the author's; then comes the other agent, and then another model of the
    author's.
    """
    authors = author.model or defaults.get(author.agent, "")

    def is_authors(choice: Choice) -> bool:
        model = choice.model or defaults.get(choice.agent, "")
        return choice.agent == author.agent and (
            choice.model == author.model or bool(model and authors and (model in authors or authors in model))
        )

    kept = [
        option
        for option in options
        if not is_authors(option.choice) and (is_named or option.at_quota or option.choice.agent != author.agent)
    ]
    effort = options[0].choice.effort
    others = [
        Option(Choice(agent, effort=effort))
        for agent in JOB_AGENTS
        if agent != author.agent and all(one.choice.agent != agent for one in kept)
    ]
    models = job_part(author.agent).review_models
    model = next(model for model in models if model not in (authors or models[0]))
    same = Choice(author.agent, model, effort)
    note = f"is reviewed by the author's agent with another model, {model_text(same)}: {{why}}"
    return [*kept, *others, Option(same, note, at_quota=True)]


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
            return Slot(
                found.node,
                option,
                found.capacity,
                option.note.replace("{why}", against.why if against else "no other can"),
            )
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
