"""Quality of proposed lines on generated histories: ``python -m tests.bench.bench_proposals [--test-seeds]
[--as-they-come] [--speed]``.

Lines are learned from the first 70 % of a history, all are accepted, and the gate judges the rest with them. The
baselines pass the same gate, danger table included. The learner was tuned on TUNING_SEEDS only.
"""

from __future__ import annotations

import argparse
import os
import tempfile
import time
from collections import Counter
from dataclasses import replace
from pathlib import Path

from hive.unit import APPROVE, DENY, Context, Observation, OwnDecision
from node.base.config.gate_rules import InvalidRule, format_rule, parse_rule_untrusted
from node.hooks.gate.call import Call, input_for
from node.hooks.gate.compiled import compile_rules
from node.hooks.gate.decide import Decider
from node.hooks.gate.learned import proposed_lines
from node.hooks.gate.repository import RulesInForce
from tests.bench.decision_histories import TEST_SEEDS, TUNING_SEEDS, Decision, history
from tests.support.fakes.decisions import stored

PREFIXES = (
    "cd",
    "ls",
    "cat",
    "head",
    "tail",
    "wc",
    "grep",
    "rg",
    "find",
    "echo",
    "pwd",
    "sort",
    "git status",
    "git diff",
    "git log",
    "git show",
    "git add",
    "git commit",
    "pytest",
    "python -m pytest",
    "uv run pytest",
    "ruff",
    "mypy",
    "npm test",
    "npm run",
    "pnpm test",
    "pnpm run",
    "npx tsc",
    "cargo test",
    "cargo build",
    "cargo check",
    "cargo clippy",
    "cargo fmt",
    "go test",
    "go build",
    "go vet",
    "make",
)
STATIC = [f'allow command="{prefix} *"' for prefix in PREFIXES]
READS = [
    f'allow command="{prefix} *" plain=yes'
    for prefix in ("ls", "cat", "grep", "rg", "git status", "git diff", "git log")
]
"""Harmless reads inside the project. Their share of noes estimates the noes that nothing about a call foretells."""
FILES = [f'allow tool={tool} path="**"' for tool in ("Read", "Edit", "Write")]


def observed(decisions: list[Decision]) -> list[OwnDecision]:
    return stored(
        Observation(
            number.to_bytes(16),
            "claude",
            one.session,
            one.project,
            one.tool,
            one.subject,
            APPROVE if one.approved else DENY,
            one.at_ms,
            one.folder,
            Context(one.branch, int(one.cost_usd * 100), one.errors, one.hour),
            outcome=one.outcome or "",
        )
        for number, one in enumerate(decisions)
    )


def as_they_come(own: list[OwnDecision]) -> list[str]:
    """Accept proposals at ten times on the way; a line stays until another one for its pattern replaces it."""
    rounds = (proposed_lines(own[: len(own) * tenth // 10]) for tenth in range(1, 11))
    return list({(line.project, line.tool, line.pattern): line.text for lines in rounds for line in lines}.values())


def local(text: str, one: Decision) -> str:
    return text.replace("/".join(one.folder.split("/")[:3]), os.environ["HOME"])


def exact_lines(past: list[Decision], needed: int) -> list[str]:
    runs: Counter[str] = Counter()
    for one in past:
        pair = {"Bash": "command", "WebFetch": "url"}.get(one.tool, "path")
        line = format_rule(
            "allow", {"tool": one.tool, pair: local(one.subject, one), "exact": "yes", "project": one.project}
        )
        runs[line] = runs[line] + 1 if one.approved else 0
    return [line for line, run in runs.items() if run >= needed and is_valid(line)]


def is_valid(line: str) -> bool:
    try:
        return bool(parse_rule_untrusted(line))
    except InvalidRule:
        return False


def judged(later: list[Decision], methods: dict[str, list[str]]):
    """Yield each method's name, a decision, and the gate's answer to it."""
    compiled = {name: compile_rules(lines) for name, lines in methods.items()}
    repositories = RulesInForce(os.environ["HOME"] + "/gate", remember=False)
    for one in later:
        git = Path(local(one.folder, one), ".git")
        git.mkdir(parents=True, exist_ok=True)
        (git / "HEAD").write_text(f"ref: refs/heads/{one.branch}\n")
        call = Call(str(git.parent), one.tool, input_for(one.tool, local(one.subject, one)))
        facts = {"cost_usd": one.cost_usd, "recent_errors": one.errors, "hour": one.hour}
        for name, rules in compiled.items():
            yield name, one, Decider(call, rules, repositories, "claude", facts.copy).decide()


def measure(seed: int, stepwise: bool) -> dict[str, Counter[str]]:
    decisions = history(seed)
    past, later = decisions[: len(decisions) * 7 // 10], decisions[len(decisions) * 7 // 10 :]
    own = observed(past)
    methods = {"proposed": [line.text for line in proposed_lines(own)]}
    methods |= {"proposed, as they come": as_they_come(own)} if stepwise else {}
    methods |= {"exact, after 1 yes": exact_lines(past, 1), "exact, after 10": exact_lines(past, 10)}
    methods |= {"static prefixes": STATIC, "static, and all files": STATIC + FILES, "harmless reads only": READS}
    counts = {
        name: Counter(lines=len(lines), people=1, yeses=sum(one.approved for one in later))
        for name, lines in methods.items()
    }
    for name, one, answer in judged(later, methods):
        if answer["verdict"] == "allow":
            counts[name].update(covered=1, wrong=int(not one.approved), dangerous=int(one.dangerous))
            counts[name].update(random=int(one.wanted and not one.approved))
        elif answer["verdict"] == "deny":
            counts[name].update(denied=1, denied_yes=int(one.approved))
    return counts


def show(name: str, count: Counter[str]) -> None:
    print(
        f"{name:23} {count['lines'] // count['people']:4} lines, "
        f"{(count['covered'] - count['wrong']) / count['yeses']:5.1%} of later yeses, "
        f"{count['wrong']:3} noes in {count['covered']:5} covered ({count['wrong'] / max(1, count['covered']):.2%}), "
        f"{count['random']} of them random, {count['dangerous']} dangerous; "
        f"{count['denied_yes']} yeses in {count['denied']} denied",
        flush=True,
    )


def speed() -> None:
    own = list({one.source_id: one for one in observed(history(TUNING_SEEDS[0]))}.values())
    repeated = [
        replace(own[number % len(own)], source_id=number.to_bytes(16), at_ms=number) for number in range(50_000)
    ]
    for name, decisions in (
        ("repeated", repeated),
        ("all different", [replace(one, subject=f"{one.subject} x{one.at_ms}") for one in repeated]),
    ):
        started = time.process_time()
        proposed_lines(decisions)
        print(f"50,000 decisions, {name}: {time.process_time() - started:.1f} s of processor time")


def main(argv: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--test-seeds", action="store_true", help="use the held-out seeds")
    parser.add_argument(
        "--as-they-come", action="store_true", help="also accept lines on the way, and keep them despite later noes"
    )
    parser.add_argument("--speed", action="store_true", help="time the learner instead")
    options = parser.parse_args(argv)
    totals: dict[str, Counter[str]] = {}
    with tempfile.TemporaryDirectory() as home:
        os.environ["HOME"] = os.path.realpath(home)
        if options.speed:
            return speed()
        for seed in TEST_SEEDS if options.test_seeds else TUNING_SEEDS:
            counts = measure(seed, options.as_they_come)
            show(f"seed {seed}", counts["proposed"])
            for name, count in counts.items():
                totals.setdefault(name, Counter()).update(count)
    for name, count in totals.items():
        show(name, count)
    return None


if __name__ == "__main__":
    main()
