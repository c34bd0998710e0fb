"""The explanation of a lesson for ``lesson show``: every number of its score, the reason for its state, and signs of
abuse.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from hive.knowledge.lessons import HALF_LIFE_MS, MASS_MAX, Lesson, Viewpoint, Vote, decay, mass
from hive.knowledge.trust import QUARANTINE
from hive.unit import Unit
from mesh.base.names import base32

INFLATED_COUNT = 100_000
"""Counter from which a unit is pointed out as made up; like any other, it weighs no more than 31 decisions."""
_STATES = {
    "muted": "muted, forgotten, or only of muted people; it is not used",
    "accepted": "you accepted exactly this content",
    "stale": "not observed for 90 days, or archived; it is not used",
    "contested": "both sides have strong evidence; it is not used",
    "mine": "your own machines decide it; other people move only the score",
    "trial": "a job met it; prompts get it once you accept it",
    "suggested": "it comes from others or a transcript, and is not accepted here",
}


def is_inflated(unit: Unit) -> bool:
    """Return whether a unit claims more decisions than a person makes."""
    return unit.positive + unit.negative >= INFLATED_COUNT


def explain(lesson: Lesson) -> dict[str, Any]:
    """Explain a lesson as of the moment of its fold, as JSON fields; only ``score`` is rounded."""
    view = lesson.viewpoint
    return {
        "score": lesson.score,
        "state": lesson.state,
        "why": _STATES[lesson.state],
        "half_life_ms": HALF_LIFE_MS,
        "mass_max": MASS_MAX,
        "people": [_person(vote, view) for vote in sorted(lesson.votes, key=lambda vote: -vote.weight)],
        "warnings": [warning for vote in lesson.votes for warning in _warnings(vote, view)],
    }


def _person(vote: Vote, view: Viewpoint) -> dict[str, Any]:
    ages = [max(0, view.now_ms - part.unit.last_observed_ms) for part in vote.parts]
    return {
        "owner": view.name_of(vote.owner),
        "trust": view.standing(vote.owner),
        "weight": vote.weight,
        "stance": vote.stance,
        "units": [
            {
                "node": base32(p.author),
                "positive": p.unit.positive,
                "negative": p.unit.negative,
                "age_ms": age,
                "decay": decay(age),
            }
            for p, age in zip(vote.parts, ages, strict=True)
        ],
        "positive": vote.yes,
        "negative": vote.no,
        "positive_mass": mass(vote.yes),
        "negative_mass": mass(vote.no),
        "score": vote.approve - vote.deny,
    }


def _warnings(vote: Vote, view: Viewpoint) -> Iterator[str]:
    name = view.name_of(vote.owner)
    if not any(vote.owner):  # the id of imported units, which no person has
        yield "an imported lesson has no weight; to use it: hivemesh lesson accept LESSON"
    elif view.standing(vote.owner) == QUARANTINE:
        yield f"{name} is in quarantine and has no weight until: hivemesh lesson share trust {name} normal"
    if vote.owner != view.owner and len(vote.parts) > 1:
        yield f"the {len(vote.parts)} machines of {name} count as one person"
    if any(is_inflated(part.unit) for part in vote.parts):
        yield f"the counters of {name} are too high to be true; they weigh no more than 31 decisions"
    if any(part.unit.text and part.unit.content_id not in view.accepted.get(part.key, ()) for part in vote.parts):
        yield f"a text of {name} is not accepted on this machine"
