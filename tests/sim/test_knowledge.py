"""The hive in simulated worlds: its theorems, their planted bugs, and faults of gossip that need days, restarts or many
records.
"""

from __future__ import annotations

from dataclasses import replace

import pytest
import trio

from hive.knowledge.by_hand import Statement
from hive.unit import Observation
from mesh.base.errors import Usage
from mesh.records.kinds import LESSON
from tests.effort import soak_only
from tests.sim.knowledge import KnowledgeWorld, make_knowledge_plan, play_knowledge
from tests.sim.knowledge_mutants import KNOWLEDGE_MUTANTS
from tests.sim.plan import Event

DAY_MS = 86_400_000
SHOWN_BY = {
    "last_arrival_wins": [("decide", 1)] * 4,
    "order_of_arrival": [("decide", number) for number in range(5)],
    "restore_shrinks": [("decide", 1), *[("restore", 1)] * 4],
    "no_saturation": [("insist", 0)],
    "no_refold": [("decide", 1), ("expel", 1)],
}
"""For each planted bug, the steps that show it, each with the number of its machine."""


@pytest.mark.parametrize("seed", [0, *soak_only(*range(1, 40))])
def test_across_restarts_new_keys_hops_and_backups(seed):
    assert play_knowledge(make_knowledge_plan(seed)).wrong == ""


@pytest.mark.parametrize("name", KNOWLEDGE_MUTANTS)
def test_a_planted_bug_is_noticed_by_its_theorem(name):
    mutant, expected = KNOWLEDGE_MUTANTS[name]
    events = tuple(Event(at, what, (number,)) for at, (what, number) in enumerate(SHOWN_BY[name]))
    outcome = play_knowledge(replace(make_knowledge_plan(0), events=events), mutant())
    assert outcome.wrong.partition(":")[0] == expected


def tell(story):
    assert play_knowledge(make_knowledge_plan(0), kind=type("Told", (KnowledgeWorld,), {"story": story})).wrong == ""


def test_a_machine_that_was_off_for_eight_days_revives_no_dead_one():
    async def story(world):
        *others, sleeper, dead = world.machines
        await world.settled()
        for machine in (sleeper, dead, *others):
            await machine.stop(silent=False)
            machine.shift_ms += 8 * DAY_MS
        for machine in (*others, sleeper):
            await world.start_again(machine)
        for _ in range(60):
            assert {machine.replica.member(dead.id).state for machine in (*others, sleeper)} == {"gone"}
            await trio.sleep(2)
        assert sleeper.linked(others[0])

    tell(story)


def test_a_restart_brings_no_old_record_as_news():
    async def story(world):
        machine = world.machines[1]
        for author in world.machines * 2:
            await world.decide(author)
        await world.settled()
        before = machine.replica.entries(LESSON)
        await machine.stop(silent=False)
        await world.start_again(machine)
        news = machine.curator.changes()
        await trio.sleep(120)
        assert machine.linked(world.machines[0])
        assert (machine.replica.entries(LESSON), news.statistics().current_buffer_used) == (before, 0)

    tell(story)


def test_a_lesson_from_a_clock_fifty_years_ahead_is_superseded():
    async def story(world):
        machine = world.machines[1]
        await world.settled()
        for shift_ms in (50 * 365 * DAY_MS, 0):
            machine.shift_ms = shift_ms
            await world.answer(machine, "./deploy", "deny", 1)
            await trio.sleep(30)
        await world.until(world.t3_counts)

    tell(story)


def test_many_lessons_arrive_in_pages_and_a_huge_one_is_refused():
    async def story(world):
        author, reader = world.machines[:2]
        await world.settled()
        link = author.overlay.links[reader.id]
        with pytest.raises(Usage, match="1024"):
            await author.ask(author.curator.teach, Statement("word " * 600_000, "deny", "Bash", "./x"))
        seen = [
            Observation(author.entropy(16), "claude", "s", "app", "Bash", f"./t{n}", "deny", author.now().wall_ms)
            for n in range(150)
        ]
        await author.ask(author.curator.observe, seen)
        await world.until(lambda: "" if len(reader.curator.view) == len(seen) else "T3: lessons are missing")
        assert author.overlay.links[reader.id] is link

    tell(story)
