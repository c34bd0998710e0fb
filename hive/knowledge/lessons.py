"""Folds the units of one topic to a lesson with a score and a state; a pure function of units, trust and time.

The counts of one owner's machines are added up before they saturate, so that ten machines of one person do not outweigh
another person. Where the user has evidence, it alone decides stance and state; other people move only the score.
The fold is total: no counter, time or clock makes it raise.

The state is the first that applies: *muted*, *accepted* (by hand, this exact content), *stale* (not observed for
90 days), *contested* (strong evidence for both sides), *mine* (observed by a machine of the user), *trial* (a pitfall
that a job of the user met), *suggested*.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from hive.knowledge.trust import NONE, OWN_WEIGHT, UNNAMED, Trust
from hive.shell.pattern import kind_of
from hive.unit import APPROVE, DENY, LESSON, NOTE, PERMISSION, TECHNIQUE, Unit, short_id_of
from mesh.base.names import NodeId, OwnerId

HALF_LIFE_MS = 30 * 86_400_000
"""Age at which a decision counts only half."""
STALE_MS = 90 * 86_400_000
"""Time without an observation after which a lesson is ``stale``."""
MASS_MAX = 5.0
"""Highest weight of one owner's evidence for one side of a lesson; more decisions add nothing."""
CONTESTED_MASS = 1.5
CONTESTED_SHARE = 1 / 3
UNLUCKY_TASKS = 2.5
"""Failed tasks, after decay, that do not yet contest the user's lesson in words: a task can fail for any reason."""
QUORUM = 2
"""Trusted people who must agree before their side has any effect."""
USABLE_MASS = 2.0
"""Weight that a quorum needs before its lesson may be quoted to an agent."""
_TWO_SIDED = (PERMISSION, LESSON)
"""Categories whose two counters contradict each other."""


@dataclass(frozen=True, slots=True)
class Contribution:
    """One machine's unit of a lesson, with its record in the mesh.

    Attributes:
        record_id: 32 bytes, or empty if the unit is not published.
        key: The key of the unit's topic; computed if it is not given.
    """

    author: NodeId
    owner: OwnerId
    record_id: bytes
    unit: Unit
    key: bytes = b""

    def __post_init__(self) -> None:
        """Compute a missing key."""
        if not self.key:
            object.__setattr__(self, "key", self.unit.topic.key)


class Vote(NamedTuple):
    """One person's part of a score.

    Attributes:
        yes: Approvals on all their machines, after decay.
        no: Denials, likewise.
        approve: The weight times the mass of ``yes``.
        deny: The weight times the mass of ``no``.
        fresh: Their newest observation is not older than STALE_MS.
    """

    owner: OwnerId
    weight: float
    yes: float
    no: float
    approve: float
    deny: float
    stance: str
    fresh: bool
    parts: list[Contribution]

    @property
    def side(self) -> str:
        """The stance; for a note, ``approve`` if most of the evidence is in its favour."""
        return self.stance if self.stance != NOTE else APPROVE if self.yes > self.no else DENY


@dataclass(slots=True)
class Lesson:
    """All evidence on one topic, as this machine weighs it; made anew for each reader.

    Attributes:
        key: 16 bytes that identify the topic.
        score: Weight of the approvals minus weight of the denials.
        state: ``mine``, ``accepted``, ``trial``, ``suggested``, ``contested``, ``muted`` or ``stale``.
        owners: Names of the people whose machines observed it, sorted.
        last_observed: Time of the newest decision, in milliseconds since 1970.
        unit: The unit whose content stands for the lesson: the accepted one, else the user's, else the most trusted.
        author: The machine of that unit.
        owner: The person of that unit.
        mine: A machine of the user observed it.
        usable: It may be put before an agent; its text also needs an acceptance.
    """

    key: bytes
    scope: str
    category: str
    tool: str
    pattern: str
    stance: str
    positive: int
    negative: int
    score: float
    state: str
    owners: tuple[str, ...]
    last_observed: int
    unit: Unit
    author: NodeId
    owner: OwnerId
    mine: bool
    usable: bool
    votes: list[Vote] = field(compare=False, repr=False)
    viewpoint: Viewpoint = field(compare=False, repr=False)

    @property
    def lesson(self) -> str:
        """The short id: the first characters of the key in base32."""
        return short_id_of(self.key)

    @property
    def kind(self) -> str:
        """Kind of the tool's argument: ``command``, ``path``, ``url`` or ``other``."""
        return kind_of(self.tool)

    @property
    def accepted(self) -> bool:
        """True if the user accepted the content of ``unit``."""
        return self.state == "accepted"

    @property
    def parts(self) -> list[Contribution]:
        """The contributions of all votes, by author."""
        return sorted((part for vote in self.votes for part in vote.parts), key=lambda part: part.author)

    def repositories(self, content_id: bytes) -> list[str]:
        """List the marks that the user's machines state for one content; other people's say nothing here."""
        own = (part.unit for vote in self.votes if vote.owner == self.viewpoint.owner for part in vote.parts)
        return [unit.repository for unit in own if unit.repository and unit.content_id == content_id]

    def shown(self) -> dict[str, object]:
        """Return the fields for lists and ``--json``, in order; the time is still in milliseconds."""
        return {
            "lesson": self.lesson,
            "scope": self.scope,
            "category": self.category,
            "kind": self.kind,
            "tool": self.tool,
            "pattern": self.pattern,
            "stance": self.stance,
            "positive": self.positive,
            "negative": self.negative,
            "score": self.score,
            "state": self.state,
            "owners": list(self.owners),
            "last_observed": self.last_observed,
            "class": self.unit.class_,
        }


@dataclass(frozen=True, slots=True)
class Viewpoint:
    """Inputs of this machine for weighing the evidence.

    Attributes:
        owner: This machine's owner.
        name_of: Returns an owner's name for display.
        trust: The people whom the user has named or muted.
        accepted: Ids of the contents that the user accepted, by lesson key.
        muted: Keys of the muted lessons.
        forgotten: Keys of the forgotten lessons; other people's units of them are listed as muted.
        people: The results of ``look_up`` so far.
    """

    owner: OwnerId
    now_ms: int
    name_of: Callable[[OwnerId], str]
    trust: Mapping[OwnerId, Trust] = field(default_factory=dict)
    accepted: Mapping[bytes, Collection[bytes]] = field(default_factory=dict)
    muted: Collection[bytes] = frozenset()
    forgotten: Collection[bytes] = frozenset()
    people: dict[OwnerId, tuple[str, str, float]] = field(default_factory=dict, init=False, compare=False)

    def look_up(self, owner: OwnerId) -> tuple[str, str, float]:
        """Return a person's name, standing and weight, and remember them."""
        return self.people.setdefault(owner, (self.name_of(owner), self.standing(owner), self.weight(owner)))

    def weight(self, owner: OwnerId) -> float:
        """Return the factor of a person's evidence."""
        return OWN_WEIGHT if owner == self.owner else self.trust.get(owner, UNNAMED).weight

    def standing(self, owner: OwnerId) -> str:
        """Return ``own``, ``high``, ``normal``, ``quarantine``, ``muted`` or ``none``."""
        return "own" if owner == self.owner else self.trust.get(owner, UNNAMED).word


def decay(age_ms: int) -> float:
    """Compute the factor of a decision of this age; a negative age counts as 0."""
    return math.exp2(-age_ms / HALF_LIFE_MS) if age_ms > 0 else 1.0


def mass(decisions: float) -> float:
    """Saturate one person's decayed decisions for one side: their logarithm, from 0 to MASS_MAX."""
    found = math.log2(1.0 + decisions) if decisions > 0 else 0.0
    return found if found < MASS_MAX else MASS_MAX


def fold(contributions: Iterable[Contribution], view: Viewpoint) -> Lesson | None:
    """Fold the units of one topic, one for each machine and in any order; None if all are of people with trust
    ``none``.
    """
    by_owner: dict[OwnerId, list[Contribution]] = {}
    for part in contributions:
        by_owner.setdefault(part.owner, []).append(part)
    votes, names = [], set()
    for owner in sorted(by_owner):
        name, standing, weight = view.people.get(owner) or view.look_up(owner)
        if standing != NONE:
            votes.append(_vote(owner, by_owner[owner], weight, view.now_ms))
            names.add(name)
    if not votes:
        return None
    score, positive, negative, last_ms, own = 0.0, 0, 0, 0, None
    for vote in votes:
        score += vote.approve - vote.deny
        own = vote if vote.owner == view.owner else own
        if len(votes) > 1 and not any(vote.owner):
            continue  # an imported unit is usually a copy of the others
        for part in vote.parts:
            positive += part.unit.positive
            negative += part.unit.negative
            last_ms = max(last_ms, part.unit.last_observed_ms)
    chosen, state, usable = _judge_own(own) if own else _judge_others(votes, view)
    key, stance = chosen.key, own.stance if own else chosen.unit.stance
    if key in view.muted or key in view.forgotten:
        state, usable = "muted", False
    elif key in view.accepted and (accepted := _accepted(votes, own, view)):
        chosen, stance, state, usable = accepted, accepted.unit.stance, "accepted", True
    unit = chosen.unit
    return Lesson(
        key,
        unit.scope,
        unit.category,
        unit.tool,
        unit.pattern,
        stance,
        positive,
        negative,
        round(score, 3) + 0.0,
        state,
        tuple(sorted(names)),
        last_ms,
        unit,
        chosen.author,
        chosen.owner,
        own is not None,
        usable,
        votes,
        view,
    )


def _vote(owner: OwnerId, parts: list[Contribution], weight: float, now_ms: int) -> Vote:
    unit = parts[0].unit
    if len(parts) == 1:
        factor = decay(now_ms - unit.last_observed_ms)
        yes, no, stance = unit.positive * factor, unit.negative * factor, unit.stance
    else:
        parts.sort(key=lambda part: (-part.unit.last_observed_ms, part.author))
        (yes, no), stance, unit = _decayed(parts, now_ms), _stance(parts), parts[0].unit
    fresh = now_ms - unit.last_observed_ms <= STALE_MS
    return Vote(owner, weight, yes, no, weight * mass(yes), weight * mass(no), stance, fresh, parts)


def _decayed(parts: list[Contribution], now_ms: int) -> tuple[float, float]:
    aged = [(part.unit, decay(now_ms - part.unit.last_observed_ms)) for part in parts]
    return math.fsum(unit.positive * factor for unit, factor in aged), math.fsum(
        unit.negative * factor for unit, factor in aged
    )


def _stance(parts: list[Contribution]) -> str:
    """Return one person's decision: the one stated last, else the more frequent; a tie is a denial.

    It depends on no reader's clock or identity, so all machines agree. An approved call that broke is no denial.
    """
    newest = parts[0].unit
    if newest.stance == NOTE:
        return NOTE
    stated = [(part.unit.last_observed_ms, part.unit.stance) for part in parts if part.unit.is_stated]
    if stated:
        return max(stated)[1]
    units = [part.unit for part in parts]
    margin = math.fsum(
        (u.positive - u.negative + u.broke) * decay(newest.last_observed_ms - u.last_observed_ms) for u in units
    )
    return APPROVE if margin > 0 else DENY


def _speaker(vote: Vote) -> Contribution:
    """Choose the unit that stands for a person: the newest with their stance, and with a text if one has it."""
    if len(vote.parts) == 1:
        return vote.parts[0]
    return max(vote.parts, key=lambda part: (part.unit.stance == vote.stance, bool(part.unit.text)))


def _is_contested(unit: Unit, approve: float, deny: float) -> bool:
    smaller = min(approve, deny)
    return (
        smaller > 0
        and unit.category in _TWO_SIDED
        and smaller >= min(CONTESTED_MASS, max(approve, deny) * CONTESTED_SHARE)
    )


def _judge_own(own: Vote) -> tuple[Contribution, str, bool]:
    """Return the unit, the state and whether it is usable. Approvals do not contest a denial that the user stated."""
    chosen = _speaker(own)
    if not own.fresh:
        return chosen, "stale", False
    if chosen.unit.category == LESSON:
        is_settled = own.no <= max(own.yes, UNLUCKY_TASKS)
    else:
        is_settled = own.stance == DENY and any(part.unit.is_stated for part in own.parts)
        is_settled = is_settled or not _is_contested(chosen.unit, own.approve, own.deny)
    if not is_settled:
        return chosen, "contested", False
    if chosen.unit.category == LESSON and not any(part.unit.by_hand for part in own.parts):
        is_pitfall = chosen.unit.class_ == TECHNIQUE
        # words from a transcript are only an agent's claim
        return chosen, "trial" if is_pitfall else "suggested", False
    return chosen, "mine", True


def _judge_others(votes: list[Vote], view: Viewpoint) -> tuple[Contribution, str, bool]:
    """Judge like :func:`_judge_own`. A side counts only with a quorum, so one person neither contests nor
    overturns it.
    """
    approve = deny = 0.0
    leader = votes[0]
    if len(votes) > 1:
        approve, deny = _backing(votes, APPROVE), _backing(votes, DENY)
        margin = approve - deny if approve or deny else math.fsum(vote.approve - vote.deny for vote in votes)
        stance = APPROVE if margin > 0 else DENY
        leader = max(
            votes, key=lambda v: (v.weight > 0, view.standing(v.owner) != "muted", v.fresh, v.side == stance, v.weight)
        )
    chosen = _speaker(leader)
    if view.standing(leader.owner) == "muted":
        return chosen, "muted", False
    if not leader.fresh:
        return chosen, "stale", False
    if _is_contested(chosen.unit, approve, deny):
        return chosen, "contested", False
    support = deny - approve if chosen.unit.category == PERMISSION else approve - deny  # others never permit
    return chosen, "suggested", support >= USABLE_MASS


def backers(votes: Iterable[Vote], stance: str) -> list[Vote]:
    """Select the trusted people who have lately taken one side."""
    return [
        vote
        for vote in votes
        if vote.side == stance and vote.fresh and (vote.approve if stance == APPROVE else vote.deny) > 0
    ]


def _backing(votes: list[Vote], stance: str) -> float:
    side = backers(votes, stance)
    return math.fsum(vote.approve if stance == APPROVE else vote.deny for vote in side) if len(side) >= QUORUM else 0.0


def _accepted(votes: list[Vote], own: Vote | None, view: Viewpoint) -> Contribution | None:
    """Find a unit with accepted content, a denial first; none counts against the user's own stance, or from a muted
    person.
    """
    found = [
        part
        for vote in votes
        if view.standing(vote.owner) != "muted"
        for part in vote.parts
        if (own is None or part.unit.stance == own.stance) and part.unit.content_id in view.accepted[part.key]
    ]
    return max(found, key=lambda part: (part.unit.stance == DENY, view.weight(part.owner)), default=None)
