"""Run worlds: ``python -m tests.sim --seed 17``, ``python -m tests.sim --seeds 2000 --jobs 2``, ``--mutants``."""

from __future__ import annotations

import argparse
import multiprocessing
import os
import sys
import time
from collections.abc import Callable

from tests.sim.knowledge import make_knowledge_plan, play_knowledge
from tests.sim.knowledge_mutants import KNOWLEDGE_MUTANTS
from tests.sim.mutants import MUTANTS, Mutant
from tests.sim.plan import CHAOS_S, Plan, make_plan
from tests.sim.shrink import shrink, told
from tests.sim.world import Outcome, play

QUICK_S = 45.0
MUTANT_SEEDS = 40


def _plan(seed: int, options: argparse.Namespace) -> Plan:
    return make_knowledge_plan(seed) if options.hive else make_plan(seed, chaos_s=options.chaos, nodes=options.nodes)


def _player(options: argparse.Namespace) -> Callable[..., Outcome]:
    return play_knowledge if options.hive else play


def replay(seed: int, options: argparse.Namespace) -> str:
    """Write the one command that runs a seed again."""
    nodes = "" if options.nodes is None else f" --nodes {options.nodes}"
    return f"PYTHONHASHSEED=0 python -m tests.sim --seed {seed} " + (
        "--hive" if options.hive else f"--chaos {options.chaos:g}{nodes}"
    )


def _one(work: tuple[int, argparse.Namespace]) -> tuple[int, Outcome]:
    seed, options = work
    return seed, _player(options)(_plan(seed, options))


def run_seeds(options: argparse.Namespace) -> int:
    """Run many seeds; returns how many failed."""
    seeds = range(options.first, options.first + options.seeds)
    started, failed, done, simulated = time.monotonic(), [], 0, 0.0
    with multiprocessing.get_context("fork").Pool(options.jobs) as pool:
        for seed, outcome in pool.imap_unordered(_one, [(seed, options) for seed in seeds], chunksize=4):
            done += 1
            simulated += outcome.simulated_s
            if outcome.wrong:
                failed.append(seed)
                print(f"seed {seed}: {outcome.wrong}\n  again: {replay(seed, options)}", flush=True)
            elif done % 100 == 0:
                print(f"{done} seeds, {time.monotonic() - started:.0f} s", flush=True)
    print(
        f"{done} seeds, {len(failed)} failed, {simulated / 3600:.1f} simulated hours in "
        f"{time.monotonic() - started:.0f} s"
    )
    return len(failed)


def run_one(options: argparse.Namespace) -> int:
    """Run one seed; a failing one is shrunk and shown."""
    plan = _plan(options.seed, options)
    outcome = _player(options)(plan)
    print(
        f"seed {options.seed}: {outcome.wrong or 'every invariant holds'}; "
        f"level {outcome.level_s:.0f} s after healing; "
        f"{outcome.messages} messages in {outcome.simulated_s:.0f} s; trace {outcome.digest}"
    )
    if outcome.wrong and options.shrink:
        print(told(*shrink(plan, _player(options), seconds=options.shrink)))
    return bool(outcome.wrong)


def caught(
    mutant: Mutant, expected: str, options: argparse.Namespace, seeds: int = MUTANT_SEEDS
) -> tuple[int, str] | None:
    """Say at which seed a planted bug is noticed by its invariant, and how; None where it is not."""
    for seed in range(seeds):
        outcome = _player(options)(_plan(seed, options), mutant())
        if outcome.wrong.startswith(f"{expected}:"):
            return seed, outcome.wrong
    return None


def run_mutants(options: argparse.Namespace) -> int:
    """Print the table of planted bugs."""
    missed = 0
    for name, (mutant, expected) in (KNOWLEDGE_MUTANTS if options.hive else MUTANTS).items():
        found = caught(mutant, expected, options)
        missed += found is None
        summary = (mutant.__doc__ or "").strip()
        print(
            f"| {name} | {summary} | {expected} | "
            f"{'not noticed' if found is None else f'seed {found[0]}: {found[1][:90]}'} |",
            flush=True,
        )
    return missed


def main() -> int:
    """Read the arguments and do it."""
    parser = argparse.ArgumentParser(prog="python -m tests.sim", description=__doc__)
    parser.add_argument("--seed", type=int, help="run one seed, and shrink it where it fails")
    parser.add_argument("--seeds", type=int, default=50, help="run so many seeds")
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--jobs", type=int, default=2)
    parser.add_argument(
        "--chaos",
        type=float,
        default=QUICK_S,
        help=f"seconds of faults, on the world's clock; a long world has {CHAOS_S:g}",
    )
    parser.add_argument("--nodes", type=int, help="so many machines; else five to eight, by the seed")
    parser.add_argument("--shrink", type=float, default=60.0, metavar="S", help="real seconds to spend on shrinking")
    parser.add_argument("--mutants", action="store_true", help="show which invariant notices each planted bug")
    parser.add_argument(
        "--hive", action="store_true", help="run worlds whose machines learn, and check the theorems T1 to T5"
    )
    options = parser.parse_args()
    if os.environ.get("PYTHONHASHSEED") != "0":
        # The order of a set of bytes follows the hash seed; one that is fixed makes a run the same in every process.
        os.execve(
            sys.executable, [sys.executable, "-m", "tests.sim", *sys.argv[1:]], {**os.environ, "PYTHONHASHSEED": "0"}
        )
    if options.mutants:
        return run_mutants(options)
    return run_one(options) if options.seed is not None else run_seeds(options)


if __name__ == "__main__":
    sys.exit(min(main(), 1))
