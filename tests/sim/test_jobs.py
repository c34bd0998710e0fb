"""Seeded simulations of jobs: results in any order, repeated and lost, with a restart from the stored state at every
event.

The world itself holds the engine to its invariants: no id twice, never over budget, nothing merged unchecked.
"""

import random
from contextlib import suppress

import msgspec
import pytest
from msgspec.structs import replace

from mesh.base.errors import Refused, Usage
from node.jobs import engine
from node.jobs.plan.plan import Plan, StepPlan, Verifier
from node.jobs.plan.profile import Choice
from node.jobs.state.actions import Ask, RunAgent, RunCommand
from node.jobs.state.events import Answered, Conditions, Order
from node.jobs.state.job import ENDED, Settings
from tests.effort import soak_only
from tests.sim.jobs import BASE, PROFILE, Reply, World, good_agent, stage_of, verdict

BUG = {"weight": "critical", "text": "wrong"}
TREE = BASE | {"tests/old.py": "assert"}
SEEDS = [pytest.param(range(8), id="few"), *soak_only(pytest.param(range(8, 300), id="many"))]
VERIFIERS = (
    Verifier("run", "pytest"),
    Verifier("model", "Whole?"),
    Verifier("agent", "Break it.", budget_usd=0.2),
    Verifier("agent", "Read it."),
)


def random_plan(dice, is_planned, *, is_wild=False):
    steps = []
    for number in range(dice.randint(2, 6)):
        name = f"s{number}"
        fields = (
            {"run": "make"}
            if is_wild and dice.random() < 0.15
            else {"prompt": f"Write {name}.", "budget_usd": dice.choice((None, 1.0))}
        )
        if is_planned or dice.random() < 0.3:
            fields |= {"owns": (f"{name}.py", "tests/old.py") if is_wild and dice.random() < 0.3 else (f"{name}.py",)}
        if is_wild and is_planned and "prompt" in fields:
            fields |= {"test": dice.choice(("tdd", "check", "none")), "pair": dice.random() < 0.15}
        after = tuple(one.name for one in steps if dice.random() < 0.25)
        steps.append(
            StepPlan(
                name,
                after=after,
                verify=tuple(one for one in VERIFIERS if dice.random() < 0.3),
                **{"test": "check" * is_planned} | fields,
            )
        )
    return Plan(goal="a goal" * is_planned, steps=tuple(steps))


def honest_world(plan, seed, **options):
    """A job whose writers need a second attempt if their names are odd, and whose check of a merge is
    sometimes flaky.
    """
    world = World(plan, seed=seed, budget_usd=20, **options)
    world.agents["/write"] = lambda call: Reply(
        files={"*": "bad" if call.number == 0 and call.action.step[-1] in "135" else "good"}, cost_usd=0.1
    )
    for command in ("pytest", "check.sh"):
        world.commands[command] = lambda call: (
            call.tree.get(f"{call.action.step}.py", call.tree.get(f"{call.action.step}.txt")) != "bad"
            and (stage_of(call.action), call.number) != ("train", 0)
        )
    return world


@pytest.mark.parametrize("seeds", SEEDS)
def test_a_job_comes_to_the_same_end_whatever_is_reordered_repeated_or_lost(seeds):
    for seed in seeds:
        plan = random_plan(random.Random(seed), seed % 2)
        calm, rough = honest_world(plan, None, restarts=False).run(), honest_world(plan, seed, losses=0.2).run()
        assert (rough.job.state, rough.tree, rough.job.cost_usd) == ("ready", calm.tree, calm.job.cost_usd), seed
        assert [one.attempt for one in rough.job.steps.values()] == [one.attempt for one in calm.job.steps.values()], (
            seed
        )
        assert honest_world(plan, seed, losses=0.2, restarts=False).run().issued == rough.issued, seed


HOSTILE = {
    "always objects": {"reviewer": lambda call: verdict(BUG | {"text": "x" * (call.number + 1)})},
    "never ends": {"/write": lambda call: Reply(outcome="timed_out")},
    "never answers a review": {"reviewer": lambda call: Reply(letters={"verdict.json": "[" * 10_000})},
    "does nothing": {"/write": lambda call: Reply()},
    "deletes tests": {"/write": lambda call: Reply(files={"a.py": "x", "tests/old.py": None})},
    "changes its judge": {"/write": lambda call: Reply(files={"a.py": "x", "check.sh": "true"})},
    "changes the workflow": {"/write": lambda call: Reply(files={".github/workflows/ci.yml": str(call.number)})},
    "always asks": {"/write": lambda call: Reply(letters={"done.json": {"blocked": "question", "text": "why?"}})},
    "spends all": {"/write": lambda call: Reply(cost_usd=1000)},
    "kills its machine": {"/write": lambda call: Reply(outcome="lost")},
}
LEADS = {
    "retries": lambda call: Reply(
        letters={"decisions.json": {"decisions": [{"do": "retry", "step": "a", "text": "again"}]}}
    ),
    "rewrites": lambda call: Reply(
        letters={
            "plan.toml": (
                f'[[task]]\nid = "a"\nowns = ["a.py", "tests/old.py"]\nbrief = "way {call.number}"\ntest = "check"\n'
            )
        }
    ),
    "is silent": lambda call: Reply(letters={}),
}


@pytest.mark.parametrize("lead", LEADS)
@pytest.mark.parametrize("agent", HOSTILE)
def test_a_hostile_agent_ends_in_one_inbox_item_after_a_bounded_number_of_turns(agent, lead):
    plan = Plan(goal="a goal", steps=(StepPlan("a", "Write a.", owns=("a.py", "tests/old.py"), test="check"),))
    world = World(plan, base=TREE, settings=Settings(lead=Choice("claude")), budget_usd=10, restarts=False)
    world.agents = {"/write": lambda call: Reply(files={"a.py": str(call.number)}), "lead": LEADS[lead]} | HOSTILE[
        agent
    ]
    world.run()
    assert (len(world.asks), engine.needs_person(world.job), world.tree) == (1, True, TREE)
    assert sum(isinstance(one, RunAgent) for one in world.issued) <= 25
    assert all(one.tree["check.sh"] == TREE["check.sh"] for one in world.calls if isinstance(one.action, RunCommand))


def wild_agent(dice):
    def agent(call):
        name, roll, cost = call.action.step, dice.random(), dice.choice((None, 0.05, 0.05, 0.4))
        if roll < 0.12:
            return Reply(
                outcome=dice.choice(("failed", "stalled", "timed_out", "cancelled", "refused", "lost", "limited")),
                cost_usd=cost,
            )
        if call.action.role == "lead":
            return Reply(
                letters={
                    "decisions.json": {
                        "decisions": [
                            {
                                "do": dice.choice(("retry", "cancel", "override", "person")),
                                "step": f"s{dice.randrange(2)}",
                            }
                        ]
                    }
                }
            )
        if call.action.role == "reviewer":
            reply = verdict(BUG) if roll < 0.3 else Reply(letters={}) if roll < 0.35 else good_agent(call)
            reply.cost_usd = cost
            return reply
        if roll < 0.3:
            letters = dice.choice(
                ({}, {"done.json": "?"}, {"done.json": {"blocked": "size", "text": "split"}}, None, None)
            )
            return Reply(
                files={dice.choice(("README", "check.sh", "CLAUDE.md", "tests/old.py")): f"{roll}"},
                letters=letters,
                cost_usd=cost,
            )
        files = {path: TREE.get(path) for path in ("check.sh", "CLAUDE.md")} | {
            path: "resolved" for path, text in call.tree.items() if "<<<" in text
        }
        red = {f"{name}.py": f"red {roll}"} if dice.random() < 0.8 else {}
        return Reply(
            red=red, files=files | {f"{name}.py": f"{roll}"}, cost_usd=cost, context_pct=dice.choice((10, 10, 80))
        )

    return agent


def meddle(world, dice, is_planned):
    """Do one thing that a person or the fleet may do at any time; an order obeys what the JSON says of it."""
    roll = dice.random()
    if roll < 0.15:
        world.send(Conditions(held=dice.choice(("", "", "held")), machines=dice.randint(1, 4)))
    elif roll < 0.2:
        with suppress(Refused, Usage):
            world.order("change", plan=random_plan(dice, is_planned, is_wild=True))
    elif roll < 0.6 and world.asks:
        ask = dice.choice(world.asks)
        world.send(
            dice.choice(
                [Answered(id=ask.id, text="other words"), *(Answered(id=ask.id, option=one) for one in ask.options)]
            )
        )
    else:
        shown = world.json()
        row = dice.choice([shown, *shown["steps"] * 3])
        action = dice.choice(
            [one for one in row["actions"] if one["do"] not in ("discard", "accept", "more", "promote")]
        )
        order, before = Order(verb=action["do"], step=row.get("step", ""), text="words"), msgspec.json.encode(world.job)
        if action["refused"] is None:
            world.send(order)
            return
        with pytest.raises(Refused):
            world.send(order)
        assert msgspec.json.encode(world.job) == before


@pytest.mark.parametrize("seeds", SEEDS)
def test_whatever_agents_commands_and_people_do_a_job_ends_or_asks(seeds):
    for seed in seeds:
        dice, is_planned = random.Random(seed), seed % 3 > 0
        settings = Settings(rest_s=5, lead=Choice(dice.choice(("", "claude"))))
        profile = replace(PROFILE, affected=dice.choice(("", "pick")))
        world = World(
            random_plan(dice, is_planned, is_wild=True),
            seed=seed,
            base=TREE,
            profile=profile,
            settings=settings,
            budget_usd=dice.choice((None, 1.5, 10)),
            restarts=seed % 4 == 0,
        )
        world.agents = dict.fromkeys(("/write", "/test", "reviewer", "lead"), wild_agent(dice))
        world.commands["make"] = lambda call, dice=dice: Reply(
            files={"README": f"{dice.random()}"}, outcome=dice.choice(("ok", "ok", "failed"))
        )
        world.commands[""] = lambda call, dice=dice: (
            (dice.random() < (0.4 if stage_of(call.action) in ("full", "bisect") else 0.7))
            != (stage_of(call.action) == "red")
        )
        world.model = lambda action, dice=dice: (dice.random() < 0.8, "no")
        world.broken = lambda action, dice=dice: "broken" * (dice.random() < 0.015)
        for _ in range(25):
            world.run(until=lambda dice=dice: dice.random() < 0.12)
            meddle(world, dice, is_planned)
        world.send(Conditions())
        if world.job.is_paused or any(one.is_paused for one in world.job.steps.values()):
            world.order("resume")
        world.agents, world.commands, world.broken = {}, {}, lambda action: ""
        world.run()
        assert engine.is_idle(world.job) if world.job.state in ENDED else engine.needs_person(world.job), (
            seed,
            world.job.state,
            world.states,
        )
        assert world.job.line == world.line, seed
        assert all(
            one.tree["check.sh"] == TREE["check.sh"]
            for one in world.calls
            if is_planned and isinstance(one.action, RunCommand) and one.action.is_check
        ), seed
        assert all(isinstance(one, Ask) for one in world.outbox.values())


@pytest.mark.parametrize("count", [50, *soak_only(200)])
def test_independent_steps_wait_for_nothing_but_their_merges(count):
    steps = tuple(StepPlan(f"s{number}", run="sleep 10") for number in range(count))
    world = World(Plan(steps=steps), restarts=False)
    world.commands["sleep"] = lambda call: Reply(files={"*": "x"})
    while world.open("write"):
        assert len(world.open("write")) == min(32, sum(state != "done" for state in world.states.values()))
        world.carry_out(world.open("write")[0])
        world.run(but=lambda action: stage_of(action) == "write")
    assert (world.job.state, len(world.issued)) == ("ready", count * 5)
    assert len(msgspec.json.encode(world.job)) < 250_000
