"""Simulated worlds: a few short ones, and every planted bug by the first seed that shows it."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.effort import soak_only
from tests.sim.mutants import MUTANTS
from tests.sim.plan import Event, Plan, make_plan
from tests.sim.shrink import shrink
from tests.sim.world import Outcome, play

ROOT = Path(__file__).parents[2]
CHAOS_S = 45.0
ORDINARY_CHAOS_S = 20.0
"""Seconds of faults of the short worlds."""
SHOWN_BY = {
    "no_quota": 4,
    "no_salt": 0,
    "expelled_linked": 0,
    "expired_linked": 0,
    "unsigned": 5,
    "future_stored": 0,
    "terminal_by_clock": 3,
    "use_not_spent": 2,
    "started_before_stored": 2,
    "no_comparison": 0,
    "in_the_clear": 0,
    "malformed_escapes": 4,
}


def simulate(*options: object) -> str:
    """Run worlds in a new process, and return its output; a world that fails prints the command that repeats it."""
    command = [sys.executable, "-m", "tests.sim", *map(str, options)]
    environ = os.environ | {"PYTHONHASHSEED": "0"}  # Without it, the simulator starts a second time.
    run = subprocess.run(command, cwd=ROOT, env=environ, capture_output=True, text=True, check=False)
    assert run.returncode == 0, run.stdout[-8000:] + run.stderr[-2000:]
    return run.stdout


@pytest.mark.parametrize(("first", "seeds"), [(0, 4), *soak_only((4, 46))])
def test_every_invariant_holds_in_short_worlds(first: int, seeds: int) -> None:
    assert f"{seeds} seeds, 0 failed" in simulate("--first", first, "--seeds", seeds, "--chaos", ORDINARY_CHAOS_S)


FOUND = {
    94: "what an expelled machine had written into the control lane was kept by some and refused by others",
    147: "a link that formed while the expulsion of its peer arrived stood for ten seconds",
    1373: "the simulator started two nodes on one disk when a fault ended together with all others",
}
"""Seeds that showed a fault, and which."""


@pytest.mark.parametrize("seed", FOUND)
def test_a_fault_that_a_seed_found_stays_mended(seed: int) -> None:
    assert "every invariant holds" in simulate("--seed", seed, "--chaos", CHAOS_S, "--shrink", 0)


def test_the_same_seed_is_the_same_world_in_every_process() -> None:
    first, second = (simulate("--seed", 3, "--chaos", ORDINARY_CHAOS_S, "--nodes", 3) for _ in range(2))
    assert first == second
    other = make_plan(4, chaos_s=ORDINARY_CHAOS_S, nodes=3)
    digest = play(other).digest
    assert digest == play(other).digest
    assert digest != first.partition("trace ")[2].strip() != ""


@pytest.mark.parametrize("name", sorted(MUTANTS))
def test_a_planted_bug_is_noticed_by_its_invariant(name: str) -> None:
    mutant, expected = MUTANTS[name]
    outcome = play(make_plan(SHOWN_BY[name], chaos_s=CHAOS_S), mutant())
    assert outcome.wrong.partition(":")[0] == expected


def test_a_failing_world_is_shrunk_to_what_it_needs() -> None:
    plan = make_plan(2, chaos_s=CHAOS_S)
    needed: tuple[Event, ...] = (plan.events[1], plan.events[-2])

    def failing(tried: Plan) -> Outcome:
        """With less than is needed, another invariant fails."""
        is_shown = set(needed) <= set(tried.events) and tried.nodes >= 3
        return Outcome("I7: twice" if is_shown else "I2: not level", "", 0.0, 0, 100.0, ())

    smaller, outcome = shrink(plan, failing)
    assert (smaller.events, smaller.nodes, outcome.wrong) == (needed, 3, "I7: twice")
