"""Exclusive claims in the simulation: random seeds, wrong cores that it must catch, and the single rules."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

import pytest

from mesh.base.codec import Malformed
from node.base.messages.keeper import CLOSED, FULL, KEEPER_MESSAGES, TAKEN, Ask, Free
from node.coordination.claims.exclusive import holder, keeper
from node.coordination.claims.exclusive.core import Nominate, Received, Refresh, Release
from node.coordination.claims.exclusive.election import Election
from node.coordination.claims.exclusive.fence import held_questions, stale_questions
from node.coordination.claims.exclusive.wire import read_message_untrusted, wish_of
from tests.effort import soak_only
from tests.sim.claims import REPOSITORY, Host, World, simulate


@pytest.mark.parametrize("nominates", [False, True])
@pytest.mark.parametrize("seeds", [range(2), *soak_only(range(2, 40))], ids=str)
def test_never_two_believing_holders_and_tokens_rise(seeds: range, nominates: bool) -> None:
    assert sum(simulate(seed, nominates=nominates)["taken"] for seed in seeds) > 5 * len(seeds)


MUTANTS = {
    "frees early": (keeper, "LATE_MS", -20_000),
    "believes long": (holder, "EARLY_MS", -40_000),
    "waits for nobody": (keeper.Keeper, "_awaited", lambda self, turn: {}),
    "elects itself": (Election, "on_vote", lambda self, turn, sender, vote, own: own),
}


@pytest.mark.parametrize("name", MUTANTS)
def test_the_simulation_catches_a_wrong_core(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*MUTANTS[name])
    for seed in range(300):
        with suppress(AssertionError):
            simulate(seed, nominates=name == "waits for nobody")
            continue
        return
    pytest.fail("no seed has caught it")


def begun(hosts: int = 3) -> tuple[World, Host, Host, Host]:
    """Make a world whose first machine is the keeper."""
    world = World(hosts=hosts)
    release(world, world.hosts[0], held(world, world.hosts[0], "first"))
    return world, *world.hosts


def held(world: World, host: Host, *paths: str, **more: object) -> str:
    key = world.take(host, *paths, **more)
    world.run(1)
    assert world.settled[key].claim is not None, world.settled[key]
    return key


def release(world: World, host: Host, key: str) -> None:
    world.give(host, Release(key))
    world.run(1)


def believed(world: World) -> list[str]:
    return [claim.id for claim, _ in world.believed()]


def wait(world: World, key: str) -> float:
    """Return the seconds until a waiting claim is granted."""
    began_s = world.now_s
    while key not in world.settled:
        world.run(1)
    assert world.settled[key].claim is not None
    return world.now_s - began_s


def test_a_frozen_holder_stops_early_and_the_keeper_frees_late() -> None:
    world, _, mini, tower = begun()
    first = held(world, mini, "db", life_s=120)
    world.run(600)
    assert believed(world) == [first]
    asked_s = mini.core.holder.own[first].asked_ms / 1000 + mini.boot_s
    mini.stopped.add("one")
    second = world.take(tower, "db/a", wait_s=600)
    world.run(asked_s + 89 - world.now_s)
    assert believed(world) == [first]
    world.run(2)
    assert (believed(world), world.reports[-1].event) == ([], "broken")
    assert 58 < wait(world, second) < 62
    mini.stopped.clear()
    world.run(5)
    assert believed(world) == [second]


def test_the_queue_is_served_in_order_also_after_a_crash_of_the_keeper() -> None:
    world, laptop, mini, tower = begun()
    order = [(laptop, held(world, laptop, "db", life_s=300))]
    for host, who in ((tower, "one"), (mini, "one"), (tower, "two")):
        order.append((host, world.take(host, "db", who=who, wait_s=300)))
        world.run(1)
    world.start(laptop)
    world.run(3)
    for host, key in order:
        assert believed(world) == [key]
        release(world, host, key)


def test_nobody_passes_the_queue_but_the_holder_that_it_waits_for() -> None:
    world, laptop, mini, tower = begun()
    held(world, laptop, "db")
    world.take(mini, "db", "lock", wait_s=300)
    world.run(1)
    late = world.take(tower, "lock")
    world.run(1)
    assert (world.settled[late].answer.verdict, world.settled[late].answer.obstacle.token) == (TAKEN, 0)
    held(world, laptop, "lock")
    held(world, tower, "dbx")


def test_a_new_keeper_waits_out_the_longest_claim_of_one_that_is_gone() -> None:
    world, laptop, mini, tower = begun()
    held(world, laptop, "db", life_s=600)
    laptop.core = None
    world.give(mini, Nominate(mini.node))
    refused, waiting = world.take(tower, "other"), world.take(tower, "db", wait_s=900)
    world.run(15)
    assert world.settled[refused].claim is None
    refused = world.take(tower, "other")
    assert 610 < wait(world, waiting) < 620
    assert world.settled[refused].answer.verdict == CLOSED


def test_a_keeper_without_claims_hands_over_at_once_although_a_machine_is_away() -> None:
    world, laptop, mini, tower = begun()
    tower.core = None
    world.give(laptop, Nominate(mini.node))
    world.run(1)
    held(world, laptop, "db")


def test_a_person_anywhere_frees_a_claim_of_the_earlier_keeper() -> None:
    world, laptop, mini, tower = begun()
    keys = [held(world, mini, path, life_s=3600) for path in ("db", "lock")]
    world.give(tower, Nominate(tower.node))
    world.run(1)
    release(world, laptop, keys[0])
    assert believed(world) == list(laptop.core.mirror.rows) == keys[1:]
    release(world, tower, keys[1])
    assert wait(world, world.take(laptop, "db", wait_s=60)) < 5


def test_a_keeper_that_was_replaced_while_cut_off_gives_way_when_they_meet() -> None:
    world, laptop, mini, _ = begun()
    laptop.side = 1
    old = held(world, laptop, "db")
    world.give(mini, Nominate(mini.node))
    wait(world, new := world.take(mini, "db", wait_s=200))
    assert believed(world) == [old, new]
    laptop.side = 0
    world.run(3)
    assert (believed(world), laptop.core.keeper) == ([new], None)
    assert world.settled[new].claim.token > world.settled[old].claim.token


def test_a_minority_elects_no_keeper_unless_a_person_names_one() -> None:
    world = World()
    laptop = world.hosts[0]
    laptop.side = 1
    refused = world.take(laptop, "db")
    world.run(1)
    assert (world.settled[refused].claim, world.settled[refused].answer, laptop.core.standing.register) == (
        None,
        None,
        None,
    )
    world.give(laptop, Nominate(laptop.node))
    world.run(7)
    held(world, laptop, "db")


def test_a_claim_that_is_freed_from_elsewhere_stands_until_its_holder_has_heard() -> None:
    world, laptop, mini, tower = begun()
    first = held(world, mini, "db", life_s=600)
    mini.side = 1
    release(world, tower, first)
    second = world.take(laptop, "db", wait_s=300)
    world.run(60)
    assert believed(world) == [first]
    mini.side = 0
    assert wait(world, second) < 5
    assert [one.cause for one in world.reports if one.event == "broken"] == ["revoked"]


def test_a_table_of_many_pages_reaches_a_machine_that_restarts_and_has_a_bound(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keeper, "REPOSITORY_CLAIMS_MAX", 120)
    world, laptop, mini, _ = begun()
    keys = [world.take(laptop, f"file{number}") for number in range(121)]
    world.run(1)
    world.start(mini)
    world.run(1)
    assert (set(mini.core.mirror.rows), world.settled[keys[-1]].answer.verdict) == (set(keys[:-1]), FULL)


def test_a_core_without_claims_needs_no_ticks() -> None:
    world, *hosts = begun()
    hosts[2].core = None
    world.run(70)
    assert not any(host.core.is_busy(int(world.now(host).steady_s * 1000)) for host in hosts[:2])


def test_a_result_under_an_older_token_is_refused_also_if_its_machine_was_away() -> None:
    world, _, mini, tower = begun()
    held(world, mini, "db")
    began_ms, mini.side = world.now(mini).wall_ms, 1
    wait(world, other := world.take(tower, "db/a", wait_s=200))
    claim = world.settled[other].claim

    def refusal(path: str, *, is_heard: bool = True) -> str:
        found = stale_questions(
            mini.core.holder.periods.during(began_ms, began_ms + 1), [path], lambda one: False, is_heard=is_heard
        )
        return next((question.message for question in found), "")

    assert "the keeper cannot be reached" in refusal("db/b", is_heard=False)
    assert next(held_questions([claim], ["db/a/x"], lambda one: False, 0)).reason == "claimed"
    assert not list(held_questions([claim], ["db/ab"], lambda one: False, 0))
    assert not list(held_questions([claim], ["db/a"], lambda one: True, 0))
    release(world, tower, other)
    mini.side = 0
    world.start(mini)
    world.give(mini, Refresh())
    world.run(1)
    assert (f"got token {claim.token}" in refusal("db/a"), refusal("db/b")) == (True, "")


def test_only_the_holders_machine_ends_a_claim_and_impossible_ones_are_not_read() -> None:
    world, laptop, mini, tower = begun()
    key = held(world, mini, "db")
    wish, register, mini.frozen = wish_of(world.settled[key].claim, 60), laptop.core.standing.register, True
    for message in (Ask(REPOSITORY, register, wish, 0, 1, 0, 0), Free(REPOSITORY, register, key)):
        world.give(laptop, Received(tower.node, message))
    refused = world.take(tower, "db")
    world.run(1)
    assert world.settled[refused].answer.verdict == TAKEN
    for wrong in (
        {"paths": ("../x",)},
        {"paths": ()},
        {"life_s": 1},
        {"why": "a\x1b[2J"},
        {"kind": "root"},
        {"id": "a b"},
    ):
        with pytest.raises(Malformed):
            read_message_untrusted(
                KEEPER_MESSAGES.encode(Ask(REPOSITORY, register, replace(wish, **wrong), 0, 1, 0, 0))
            )
