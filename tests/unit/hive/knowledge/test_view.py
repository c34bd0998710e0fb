"""Seeded properties of the view; ``tests/sim/test_knowledge.py`` has them for whole nodes."""

from __future__ import annotations

import json
import math
from dataclasses import replace
from random import Random

import pytest

from hive.advice.advise import advise
from hive.knowledge.explain import explain
from hive.knowledge.trust_store import TABLES, TrustStore
from hive.knowledge.wildcard_index import WildcardIndex
from hive.sharing.imported import IMPORTED
from hive.unit import COUNT_MAX
from mesh.base.db import Database
from mesh.base.errors import Usage
from mesh.base.names import base32
from tests.support.fakes.lessons import by, node, owner, view_of

SEEDS = range(25)
LEVELS = {"ann": "high", "ben": "normal", "cat": "normal", "dan": "muted"}
PATTERNS = ("pytest *", "pytest tests/*", "rm -rf *", "make")
CALLS = ("pytest tests/a.py", "make && rm -rf x", "make")


def drawn(seed, names=("me", "new", *LEVELS)):
    draw, counts = Random(seed), (0, 0, 0, 1, 2, 9, COUNT_MAX)
    places = draw.sample(
        [(name, machine, pattern) for name in names for machine in range(3) for pattern in PATTERNS], 3 * len(names)
    )
    return [
        by(name, *draw.choices(counts, k=2), pattern, machine=n, days=draw.uniform(-1, 110))
        for name, n, pattern in places
    ]


def advice(view):
    return [advise(view, "Bash", line, "app", dangerous=False) for line in CALLS]


def answers(view):
    return view.lessons(), advice(view)


def test_any_history_of_changes_gives_the_view_of_its_result():
    for seed in SEEDS:
        final, view = drawn(seed), view_of(*drawn(seed + 100), **LEVELS)
        for part in Random(seed).sample(final * 2, 2 * len(final)):
            view.put(part)
        for author, key in {(p.author, p.key) for p in drawn(seed + 100)} - {(p.author, p.key) for p in final}:
            view.remove(author, key)
        assert answers(view) == answers(view_of(*final, **LEVELS)), seed


def test_the_spread_of_decisions_over_a_persons_keys_changes_nothing():
    for seed in SEEDS:
        a, b, c, d = Random(seed).choices(range(40), k=4)
        (whole,), (split,) = (
            view_of(by("me", a + c, b + d)).lessons(),
            view_of(by("me", a, b), by("me", c, d, machine=1)).lessons(),
        )
        assert whole.shown() == split.shown(), seed


@pytest.mark.parametrize(("name", "bound"), [("me", 5), ("ann", 2.5), ("ben", 1.25), ("dan", 0), ("new", 0)])
def test_one_owner_shifts_a_score_by_at_most_five_times_its_weight(name, bound):
    for seed in SEEDS:
        without = {
            one.key: one.score
            for one in view_of(*(p for p in drawn(seed) if p.owner != owner(name)), **LEVELS).lessons()
        }
        assert all(
            abs(one.score - without.get(one.key, 0)) <= bound + 0.0011
            for one in view_of(*drawn(seed), **LEVELS).lessons()
        ), seed


def test_a_removed_or_barred_owner_is_as_one_never_seen():
    for seed in SEEDS:
        parts, removed = drawn(seed), view_of(*drawn(seed), **LEVELS)
        for part in parts:
            if part.owner == owner("ann"):
                removed.remove(part.author, part.key)
        never = view_of(*(part for part in parts if part.owner != owner("ann")), **LEVELS)
        assert answers(removed) == answers(never) == answers(view_of(*parts, **LEVELS | {"ann": "none"})), seed


def test_other_people_change_no_allow_no_deny_and_no_state_of_the_users():
    words = set()
    for seed in SEEDS:
        own = drawn(seed, ["me"])
        alone, crowded = view_of(*own), view_of(*own, *drawn(seed, ["new", *LEVELS]), **LEVELS)
        for lesson in alone.lessons():
            after = crowded.lesson(lesson.key)
            assert (after.state, after.stance, after.unit) == (lesson.state, lesson.stance, lesson.unit), seed
        words |= {(before.advice, after.advice) for before, after in zip(advice(alone), advice(crowded), strict=True)}
    assert words == {("allow", "allow"), ("deny", "deny"), ("none", "none"), ("none", "ask")}


def test_the_users_other_machines_bring_about_no_allow():
    for seed in range(100):
        here = [replace(part, author=node("me", 0)) for part in drawn(seed, ["me"])]
        stolen = [by("me", COUNT_MAX, 0, pattern, machine=1, by_hand=True) for pattern in PATTERNS]
        alone, pushed = (
            advise(view_of(*parts), "Bash", CALLS[0], "app", dangerous=False) for parts in (here, here + stolen)
        )
        assert pushed.advice != "allow" or alone.advice == "allow", seed


def recomputed(shown):
    """Compute a score from the counts, ages and weights of ``hive show --json``, and check each step that it states."""
    total = 0.0
    for person in shown["people"]:
        decays = [0.5 ** (unit["age_ms"] / shown["half_life_ms"]) for unit in person["units"]]
        counts = [
            sum(u[side] * d for u, d in zip(person["units"], decays, strict=True)) for side in ("positive", "negative")
        ]
        masses = [min(shown["mass_max"], math.log2(1 + count)) for count in counts]
        part = person["weight"] * (masses[0] - masses[1])
        stated = [person[name] for name in ("positive", "negative", "positive_mass", "negative_mass", "score")]
        assert [*(unit["decay"] for unit in person["units"]), *stated] == pytest.approx(
            [*decays, *counts, *masses, part]
        )
        total += part
    return round(total, 3)


def test_a_score_can_be_recomputed_from_its_explanation():
    for seed in SEEDS:
        view = view_of(*drawn(seed), **LEVELS)
        for lesson in view.lessons():
            assert recomputed(json.loads(json.dumps(explain(lesson), allow_nan=False))) == lesson.score


def test_a_lesson_is_found_by_the_start_of_its_id():
    view = view_of(*(by("me", 1, 0, f"make t{n}") for n in range(200)))
    for lesson in view.lessons()[:20]:
        assert view.resolve(lesson.lesson.upper()) == view.resolve(base32(lesson.key)) == lesson
    for wrong in ("", "-", "a!a", "é", "a" * 27, "a" * 26):
        with pytest.raises(Usage, match="no lesson"):
            view.resolve(wrong)
    with pytest.raises(Usage, match="several"):
        view.resolve("a")


def test_an_imported_lesson_asks_for_acceptance_and_not_for_trust():
    (lesson,) = view_of(replace(by("file", 1), owner=IMPORTED)).lessons()
    assert explain(lesson)["warnings"] == ["an imported lesson has no weight; to use it: hivemesh lesson accept LESSON"]
    assert [one.positive for one in (lesson, *view_of(*lesson.votes[0].parts, by("ann", 1)).lessons())] == [1, 1]


def test_the_index_offers_only_wildcards_of_the_same_scope_and_program():
    index, wanted = WildcardIndex(), by("me", 1)
    for part in (wanted, by("me", 1, scope="global"), by("me", 1, 0, "ls *"), by("me", 1, 0, "pytest -k a")):
        index.add(part)
    assert list(index.candidates(["project:app"], "Bash", ["pytest -k a"])) == [
        (wanted.owner, {wanted.key: "pytest *"})
    ]


def test_a_machine_that_changes_its_owner_leaves_nothing_behind():
    part = by("ann", 1)
    view = view_of(part, replace(part, owner=owner("ben")))
    view.remove(node("ann", 0), part.key)
    assert (len(view), list(view.wildcards.candidates(["project:app"], "Bash", ["pytest"]))) == (0, [])


async def test_three_overrides_mute_across_restarts_until_the_user_trusts_again(tmp_path):
    parts = [by(name, 0, COUNT_MAX, f"make t{n}") for name in ("ann", "ben") for n in range(200)]
    database = Database(tmp_path / "hive.db", (TABLES,), durable=False)

    async def interruptions():
        count = 0
        for n in range(10):
            view = view_of(*parts)
            store = TrustStore(database, view)
            found = advise(view, "Bash", f"make t{n}", "app")
            count += found.advice != "none"
            await store.overridden(found.cautioners)
        return count

    def store():
        return TrustStore(database, view_of())

    try:
        assert await interruptions() == 0
        await store().set_level(owner("ann"), "high")
        assert await interruptions() == 0
        await store().set_level(owner("ben"), "normal")
        assert [await interruptions(), await interruptions()] == [3, 0]
        await store().set_level(owner("ann"), "normal")
        await store().mute_person(owner("ben"), muted=False)
        for part in parts[:9]:
            await store().mute_lesson(part.key, muted=True)
        await store().mute_lesson(parts[0].key, muted=False)
        assert await interruptions() == 2
    finally:
        database.close()
