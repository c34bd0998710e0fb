"""Additions to a job's plan: a round, a part or a change by the lead, each checked against the plan as it stands."""

from __future__ import annotations

import re
from collections.abc import Iterable
from graphlib import CycleError, TopologicalSorter
from typing import Final

from msgspec.structs import replace

from mesh.base.text import NotText, text_of
from node.jobs.plan.checks import PARTS_MAX, STEPS_MAX
from node.jobs.plan.errors import PlanError, quoted
from node.jobs.plan.grammar import parse_plan_untrusted
from node.jobs.plan.patterns import is_exact, matches, names
from node.jobs.plan.plan import Part, Plan, Requirement, StepPlan
from node.jobs.plan.profile import Profile
from node.jobs.plan.profile_keys import override
from node.jobs.state.job import STEP_ENDED, Job
from node.jobs.state.lead import Gate
from node.jobs.steps import graph

DOCUMENT_BYTES_MAX: Final = 64 * 1024
_PERSONS_FIELDS: Final = (
    "cwd",
    "on",
    "where",
    "role",
    "agent",
    "model",
    "effort",
    "budget_usd",
    "max_retries",
    "timeout_s",
    "verify",
)
_KEEP: Final = "This task is a command of the user. Keep it as it is, or drop it."
_REQUIREMENT: Final = re.compile(r"^[-*# \t]{0,12}(R\d{1,3})\*{0,2}[:.)]\*{0,2}[ \t]+(\S.*)$", re.M)


def profile_of(job: Job, addition: Plan | None = None) -> Profile:
    """Return a job's profile, with the keys that an addition overrides; a job that only plans may have none."""
    return override(job.profile or Profile(), addition.profile if addition else {})


def members(plan: Plan) -> list[StepPlan | Part]:
    """List a plan's steps and parts."""
    return [*plan.steps, *plan.parts]


def known_names(job: Job) -> set[str]:
    """List the names of a job's steps and parts."""
    return set(job.steps) | {part.name for part in job.plan.parts}


def with_steps(job: Job, steps: Iterable[StepPlan], without: Iterable[str] = ()) -> Plan:
    """Return a job's plan with steps added or rewritten, and without the named and the replaced ones."""
    gone = {*without, *(name for name, step in job.steps.items() if step.is_replaced)}
    kept = {one.name: one for one in job.plan.steps if one.name not in gone}
    return replace(job.plan, steps=tuple((kept | {one.name: one for one in steps}).values()))


def with_statements(plan: Plan, addition: Plan) -> Plan:
    """Return a plan with all that an addition states besides its steps."""
    return replace(
        plan,
        name=plan.name or addition.name,
        decided=tuple(dict.fromkeys(plan.decided + addition.decided)),
        out_of_scope=tuple(dict.fromkeys(plan.out_of_scope + addition.out_of_scope)),
        requirements=tuple({one.id: one for one in plan.requirements + addition.requirements}.values()),
        parts=tuple({one.name: one for one in plan.parts + addition.parts}.values()),
        profile=plan.profile | addition.profile,
        budget_usd=addition.budget_usd or plan.budget_usd,
        parallel=addition.parallel or plan.parallel,
    )


def plan_at(job: Job, gate: Gate) -> Plan:
    """Return the addition that a yes at a gate adopts, without the steps that a person has cancelled meanwhile and
    those after them.
    """
    if gate.kind not in ("plan", "part"):
        return gate.plan
    steps = {name: one for name in gate.steps if (one := job.steps.get(name)) and not one.is_approved}
    gone = {name for name, one in steps.items() if one.state == "cancelled"}
    while gone:
        steps = {name: one for name, one in steps.items() if name not in gone}
        gone = {name for name, one in steps.items() if not gone.isdisjoint(one.plan.after)}
    return replace(gate.plan, steps=tuple(one.plan for one in steps.values()))


def is_within(entry: str, patterns: Iterable[str]) -> bool:
    """Tell whether one of the patterns surely covers all that an entry of ``owns`` covers."""
    parts = names(entry)
    fixed = "/".join(parts[: next((at for at, name in enumerate(parts) if not is_exact(name)), len(parts))])
    return any(names(pattern) in (parts, ("**",)) or (bool(fixed) and matches(pattern, fixed)) for pattern in patterns)


def parse_document_untrusted(data: bytes, *, is_spec: bool) -> str:
    """Read a design document.

    Raises:
        PlanError: It is too large, empty or no text, or a specification without numbered requirements.
    """
    if len(data) > DOCUMENT_BYTES_MAX:
        raise PlanError([f"the document has more than {DOCUMENT_BYTES_MAX // 1024} KiB"])
    try:
        text = text_of(data, "the document").strip()
    except NotText as error:
        raise PlanError([error.message]) from None
    if not text:
        raise PlanError(["the document is empty"])
    if is_spec and not 0 < len(requirements_of(text)) <= STEPS_MAX:
        raise PlanError([f"a specification has 1 to {STEPS_MAX} requirements, each on a line such as `- R1: ...`"])
    return text


def requirements_of(spec: str) -> tuple[Requirement, ...]:
    """List a specification's requirements; a later mention of an id, as under "Disputes", is no new one."""
    found: dict[str, str] = {}
    for name, text in _REQUIREMENT.findall(spec):
        found.setdefault(name, text.strip())
    return tuple(Requirement(name, text) for name, text in found.items())


def read_addition(
    job: Job, data: bytes, *, part: Part | None = None, previous: Plan | None = None, is_change: bool = False
) -> Plan:
    """Read an agent's plan of a round or a part, or the lead's change.

    Raises:
        PlanError: With the objections that the agent is told.
    """
    known = known_names(job)
    plan = parse_plan_untrusted(data, by_agent=True, known=known, is_change=is_change, profile=profile_of(job))
    problems = problems_of(job, plan, is_change=is_change)
    if plan.parts and (part or is_change):
        problems.append("only the plan of a whole round can have parts")
    stated = {one.id: one.text for one in job.plan.requirements}
    covered = {name for one in members(plan) for name in one.covers}
    if part is not None:
        problems += [
            f"no task covers {quoted(name)}, which this part must cover" for name in part.covers if name not in covered
        ]
        outside = (
            (one.name, entry)
            for one in plan.steps
            for entry in one.owns or ()
            if part.owns and not is_within(entry, part.owns)
        )
        problems += [f"{quoted(name)} owns {quoted(entry)}, which is outside this part" for name, entry in outside]
    if job.lead.spec and part is None and not is_change:
        agreed = requirements_of(job.lead.spec)
        problems += [
            f"no task covers {one.id} of the specification"
            for one in agreed
            if stated.get(one.id) != one.text and one.id not in covered
        ]
        own = tuple(one for one in plan.requirements if one.id not in {other.id for other in agreed})
        plan = replace(plan, requirements=tuple(one for one in agreed if stated.get(one.id) != one.text) + own)
    else:
        problems += [
            f"the job has another requirement {quoted(one.id)}; use a new id"
            for one in plan.requirements
            if stated.get(one.id, one.text) != one.text
        ]
    if problems:
        raise PlanError(problems)
    return _with_persons_fields(job, plan, previous or Plan())


def problems_of(job: Job, plan: Plan, *, is_change: bool = False, free: Iterable[str] = ()) -> list[str]:
    """List what keeps an addition, sound in itself, from joining a job's plan; the ``free`` names may be used again."""
    freed = set(free)
    parts = {one.name for one in (*job.plan.parts, *plan.parts)}
    taken = {name.casefold() for name in known_names(job) - freed}
    problems = [] if plan.steps or plan.parts else ["there is no task"]
    for one in members(plan):
        old = job.steps.get(one.name)
        may_rewrite = (
            is_change
            and old is not None
            and old.is_approved
            and not graph.is_landed(job, old)
            and old.state not in STEP_ENDED
        )
        if one.name.casefold() in taken and not may_rewrite:
            problems.append(f"the job has a task or part {quoted(one.name)} already; use a new id")
    for step in plan.steps:
        problems += [
            f"{quoted(step.name)} needs the part {quoted(name)}; only a part can need a part"
            for name in step.after
            if name in parts
        ]
    if len(set(job.steps) - freed | {one.name for one in plan.steps}) > STEPS_MAX or len(parts) > PARTS_MAX:
        problems.append(
            f"a job has at most {STEPS_MAX} tasks and {PARTS_MAX} parts, and it has {len(job.steps)} tasks already"
        )
    stated = {one.id for one in (*job.plan.requirements, *plan.requirements)}
    problems += [
        f"{quoted(one.name)} covers {quoted(name)}, but no requirement has that id"
        for one in plan.steps
        for name in one.covers
        if name not in stated
    ]
    return problems or _cycle(job, plan)


def _cycle(job: Job, plan: Plan) -> list[str]:
    """Find a cycle that only the whole plan has; a replaced step stands for those that replace it."""
    steps = {name: step.plan for name, step in job.steps.items()} | {one.name: one for one in plan.steps}
    after = {name: set(one.after) - {one.replaces} for name, one in steps.items()}
    for name, one in steps.items():
        if one.replaces in job.steps and one.replaces != name and job.steps[one.replaces].state != "done":
            after[one.replaces].add(name)
    try:
        TopologicalSorter(after).prepare()
    except CycleError as error:
        return [f"tasks would wait for each other in a cycle: {' after '.join(map(quoted, error.args[1][::-1][:8]))}"]
    return []


def without_persons_fields(plan: Plan) -> Plan:
    """Return a plan as an agent may write it; :func:`read_addition` puts the person's fields back."""
    steps = (_inherit(replace(one, prompt=_KEEP) if one.run else one, StepPlan("")) for one in plan.steps)
    return replace(
        plan,
        steps=tuple(replace(one, run="", owns=one.owns or ()) for one in steps),
        profile={},
        budget_usd=None,
        parallel=None,
    )


def _with_persons_fields(job: Job, plan: Plan, previous: Plan) -> Plan:
    """Hand on what a person gave the plan that was sent back, and the steps that this one rewrites or replaces."""
    olds = {name: one.plan for name, one in job.steps.items() if one.state != "done"} | {
        one.name: one for one in previous.steps
    }
    steps = []
    for step in plan.steps:
        old = olds.get(step.name) or olds.get(step.replaces)
        is_command = old is not None and bool(old.run) and step.prompt.strip() == _KEEP
        steps.append(step if old is None else replace(old, after=step.after) if is_command else _inherit(step, old))
    return replace(
        plan,
        goal="",
        steps=tuple(steps),
        profile=previous.profile,
        budget_usd=previous.budget_usd,
        parallel=previous.parallel,
    )


def _inherit(step: StepPlan, old: StepPlan) -> StepPlan:
    protect = tuple(dict.fromkeys(old.protect + step.protect))
    return replace(
        step, protect=protect, pair=old.pair or step.pair, **{key: getattr(old, key) for key in _PERSONS_FIELDS}
    )
