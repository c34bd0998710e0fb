"""Checks of a plan as a whole: names, order, paths, coverage, sizes, and the rights of an agent that wrote it."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from graphlib import CycleError, TopologicalSorter
from itertools import chain, islice

from node.base.agents.catalog import JOB_AGENTS
from node.jobs.plan.errors import PROBLEMS_MAX, Place, Problem, quoted, suggestion
from node.jobs.plan.patterns import PATTERN_CHARS_MAX, is_in_tree
from node.jobs.plan.placeholders import KINDS, dotted_words
from node.jobs.plan.plan import Part, Plan, StepPlan
from node.jobs.plan.profile import Profile
from node.jobs.plan.profile_keys import override
from node.jobs.plan.size import FILES_MAX, judge_size, source_entries

STEPS_MAX = 200
PARTS_MAX = 20
PATTERNS_MAX = 64
VERIFIERS_MAX = 10
PLACEHOLDERS_MAX = 32
USD_MAX = 100_000
WISHES = ("os=linux", "os=macos", "gpu", *(f"agent={agent}" for agent in JOB_AGENTS))
"""The values of ``where``; the module that places tasks loads too slowly to be asked."""
_NAME = re.compile(r"\w[\w.-]{0,63}")
_CHOICE = re.compile(r"(?:\w[\w.:/@\[\]-]{0,127})?", re.ASCII)
_SEVERAL = re.compile(r"^!|\{[^{},]*+,")
_PERSONS_KEYS = {
    "machines": ("on", "where", "role"),
    "agents and models": ("agent", "model", "effort"),
    "budgets and limits": ("budget_usd", "max_retries", "timeout_s"),
    "commands and checks": ("run", "verify"),
}
"""Fields of a step that an agent's plan must leave alone, by what they choose."""


def check_graph(plan: Plan, known: Collection[str] = ()) -> list[str]:
    """List the problems of a plan's names, order, paths and placeholders.

    Args:
        plan: Any plan.
        known: Names of the steps and parts that the job has already.
    """
    return [problem.text for problem in find_problems(plan, None, known)]


def check_plan(plan: Plan, profile: Profile, known: Collection[str] = ()) -> list[str]:
    """List the problems of :func:`check_graph`, and those of coverage and size in a plan with a goal."""
    return [problem.text for problem in find_problems(plan, profile, known)]


def find_problems(
    plan: Plan, profile: Profile | None, known: Collection[str] = (), *, by_agent: bool = False
) -> list[Problem]:
    """List problems with their places, such as ``("steps", 2, "after")``. Coverage and size are checked only with a
    profile.
    """
    if len(plan.steps) > STEPS_MAX or len(plan.parts) > PARTS_MAX:
        return [Problem((), f"a plan has at most {STEPS_MAX} tasks and {PARTS_MAX} parts; split it into several jobs")]
    found = [
        _names(plan, known),
        _order(plan),
        _budgets(plan),
        *(_step(step, ("steps", at)) for at, step in enumerate(plan.steps)),
    ]
    found += (_paths(part.name, part.owns, ("parts", at, "owns")) for at, part in enumerate(plan.parts))
    if by_agent:
        found.append(_rights(plan))
    if profile is not None and (plan.goal or by_agent):
        found += [_coverage(plan, known), _sizes(plan, profile if by_agent else override(profile, plan.profile))]
    return list(islice(chain(*found), PROBLEMS_MAX))


def _members(plan: Plan) -> list[tuple[Place, StepPlan | Part]]:
    steps: list[tuple[Place, StepPlan | Part]] = [(("steps", at), step) for at, step in enumerate(plan.steps)]
    return steps + [(("parts", at), part) for at, part in enumerate(plan.parts)]


def _names(plan: Plan, known: Collection[str]) -> Iterator[Problem]:
    members = _members(plan)
    if not members and not known:
        yield Problem((), "there is no task; add a [[task]] with a name and a prompt")
    every = {member.name for _, member in members} | set(known)
    seen = set()
    for place, member in members:
        name = quoted(member.name)
        if not member.name:
            yield Problem(place, "a task has no 'name'")
        elif not _NAME.fullmatch(member.name) or ".." in member.name:
            yield Problem((*place, "name"), f"{name} cannot be a name; use up to 64 letters, digits, - and _")
        elif member.name.casefold() in seen:
            yield Problem((*place, "name"), f"two tasks are named {name}")
        seen.add(member.name.casefold())
        for at, other in enumerate(member.after):
            if other not in every:
                yield Problem(
                    (*place, "after", at),
                    f"{name} comes after {quoted(other)}, but no task has that "
                    f"name{suggestion(other, every - {member.name})}",
                )
        if isinstance(member, StepPlan):
            yield from _references(member, place, every, known)
        elif not member.brief.strip():
            yield Problem(place, f"the part {name} has no 'brief'")


def _references(step: StepPlan, place: Place, every: set[str], known: Collection[str]) -> Iterator[Problem]:
    if step.replaces and step.replaces not in known:
        yield Problem(
            (*place, "replaces"),
            f"{quoted(step.name)} replaces {quoted(step.replaces)}, but the job has no such "
            f"task{suggestion(step.replaces, known)}",
        )
    key = "run" if step.run else "prompt"
    words = dotted_words(step.run or step.prompt)
    if sum(kind in KINDS for _, kind in words) > PLACEHOLDERS_MAX:
        yield Problem((*place, key), f"{quoted(step.name)} has more than {PLACEHOLDERS_MAX} placeholders")
    for name, kind in dict.fromkeys(words):
        word = quoted(f"{{{{{name}.{kind}}}}}")
        if name in every and kind not in KINDS:
            yield Problem((*place, key), f"{word}: a task gives its message, stdout or diff, not {quoted(kind)}")
        elif name not in every and kind in KINDS:
            yield Problem(
                (*place, key),
                f"{word}: no task is named {quoted(name)}"
                + (suggestion(name, every) or "; a backslash before it makes it text"),
            )
        elif name == step.name:
            yield Problem((*place, key), f"{word}: a task cannot quote itself")


def _order(plan: Plan) -> Iterator[Problem]:
    members = {member.name: (place, member) for place, member in _members(plan)}
    try:
        TopologicalSorter({name: member.after for name, (_, member) in members.items()}).prepare()
    except CycleError as error:
        cycle = error.args[1][::-1]
        shown = " after ".join(quoted(name) for name in cycle[:8]) + " after ..." * (len(cycle) > 8)
        yield Problem((*members[cycle[0]][0], "after"), f"tasks wait for each other in a cycle: {shown}")
    stages = {step.name: step.stage for step in plan.steps}
    for at, step in enumerate(plan.steps):
        for other in step.after:
            if stages.get(other, 0) > step.stage:
                yield Problem(
                    ("steps", at, "after"),
                    f"{quoted(step.name)} of stage {step.stage} cannot come after {quoted(other)} of stage "
                    f"{stages[other]}",
                )


def _budgets(plan: Plan) -> Iterator[Problem]:
    """Check the amounts of a plan that came as data, and not through the grammar; setting aside a negative one would
    add money.
    """
    amounts = (
        plan.budget_usd,
        *(step.budget_usd for step in plan.steps),
        *(one.budget_usd for step in plan.steps for one in step.verify),
    )
    if not all(usd is None or 0 < usd <= USD_MAX for usd in amounts):
        yield Problem((), f"'budget_usd' is a number above 0 and up to {USD_MAX}")


def _step(step: StepPlan, place: Place) -> Iterator[Problem]:
    name = quoted(step.name) if step.name else "a task"
    if step.prompt.strip() and step.run.strip():
        yield Problem(
            (*place, "run"),
            f"{name} has both 'prompt' and 'run'; a command that checks an agent's work goes under 'verify'",
        )
    elif not step.prompt.strip() and not step.run.strip():
        yield Problem(place, f"{name} needs a 'prompt' for an agent, or a command to 'run'")
    if not is_in_tree(step.cwd):
        yield Problem(
            (*place, "cwd"), f"the 'cwd' of {name}, {quoted(step.cwd)}, is not a folder inside the repository"
        )
    yield from _placement(step, place)
    for key, word in (("model", step.model), ("effort", step.effort), *(("verify", one.model) for one in step.verify)):
        if not _CHOICE.fullmatch(word):
            yield Problem((*place, key), f"{quoted(word)} cannot be the name of a model or an effort")
    if len(step.verify) > VERIFIERS_MAX:
        yield Problem((*place, "verify"), f"{name} has more than {VERIFIERS_MAX} verifiers")
    yield from _paths(step.name, step.owns or (), (*place, "owns"))
    yield from _paths(step.name, step.protect, (*place, "protect"))


def _placement(step: StepPlan, place: Place) -> Iterator[Problem]:
    if step.agent not in ("", *JOB_AGENTS):
        yield Problem((*place, "agent"), f"'agent' is {' or '.join(JOB_AGENTS)}, not {quoted(step.agent)}")
    for wish in (part.strip() for text in step.where for part in text.split(",")):
        if wish not in WISHES:
            yield Problem((*place, "where"), f"'where' takes {', '.join(WISHES)}, not {quoted(wish)}")


def _paths(name: str, patterns: tuple[str, ...], place: Place) -> Iterator[Problem]:
    if len(patterns) > PATTERNS_MAX:
        yield Problem(
            place,
            f"{quoted(place[-1])} of {quoted(name)} has more than {PATTERNS_MAX} entries; use patterns such as src/**",
        )
    for at, pattern in enumerate(patterns[:PATTERNS_MAX]):
        if not pattern or len(pattern) > PATTERN_CHARS_MAX or not is_in_tree(pattern):
            yield Problem(
                (*place, at),
                f"{quoted(pattern)} is not a path inside the repository; write it from the top, as in src/app.py",
            )
        elif _SEVERAL.search(pattern):
            yield Problem((*place, at), f"{quoted(pattern)}: patterns know only *, ? and **; list each path by itself")


def _rights(plan: Plan) -> Iterator[Problem]:
    for key in ("profile", "budget_usd", "parallel"):
        if getattr(plan, key):
            yield Problem((key,), f"only a person may set {quoted(key)}; leave it out")
    plain = StepPlan("")
    for at, step in enumerate(plan.steps):
        for subject, keys in _PERSONS_KEYS.items():
            for key in keys:
                if getattr(step, key) != getattr(plain, key):
                    yield Problem(
                        ("steps", at, key),
                        f"only a person chooses {subject}; leave {quoted(key.replace('timeout_s', 'timeout_min'))} "
                        f"out of {quoted(step.name)}",
                    )


def _coverage(plan: Plan, known: Collection[str]) -> Iterator[Problem]:
    covered = {one for _, member in _members(plan) for one in member.covers}
    stated = set()
    for at, requirement in enumerate(plan.requirements):
        if not _NAME.fullmatch(requirement.id) or not requirement.text.strip():
            yield Problem(("requirements", at), "a requirement needs an 'id' such as R1 and a 'text'")
        elif requirement.id in stated:
            yield Problem(("requirements", at), f"two requirements have the id {quoted(requirement.id)}")
        elif requirement.id not in covered:
            yield Problem(
                ("requirements", at),
                f"no task covers the requirement {quoted(requirement.id)}; name it in a task's 'covers'",
            )
        stated.add(requirement.id)
    # An addition to a job may cover requirements of its earlier plans.
    for place, member in () if known else _members(plan):
        for one in member.covers:
            if one not in stated:
                yield Problem(
                    (*place, "covers"), f"{quoted(member.name)} covers {quoted(one)}, but no requirement has that id"
                )


def _sizes(plan: Plan, profile: Profile) -> Iterator[Problem]:
    for at, step in enumerate(plan.steps):
        if step.owns is None and not step.run:
            yield Problem(
                ("steps", at), f"{quoted(step.name)} needs 'owns', the files that it may change; [] for a report"
            )
        elif len(step.owns or ()) <= PATTERNS_MAX and judge_size(step, profile) == "L":
            source = source_entries(step, profile)
            size = f"{len(source)} source files"
            if len(source) <= FILES_MAX:
                size = f"files of several modules ({', '.join(map(quoted, source))})"
            yield Problem(
                ("steps", at, "owns"),
                f"{quoted(step.name)} owns {size}; split it into tasks of up to {FILES_MAX} files in one module",
            )
