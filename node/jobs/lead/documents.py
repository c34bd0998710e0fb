"""The texts that a person reads: a gate's inbox item, the plan, the specification and the report.

An agent's words are put on one line or quoted, so that they cannot imitate the lines that the engine puts first.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final, NamedTuple

from mesh.base.errors import Usage
from mesh.base.printable import counted, escaped
from node.jobs.lead.change import DOCUMENT_BYTES_MAX, members, plan_at, profile_of, with_statements, with_steps
from node.jobs.lead.rights import ADDING_RULE, grants_of
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.plan.render import to_toml
from node.jobs.state.job import Job, Step
from node.jobs.state.lead import Decision, Gate
from node.jobs.steps import base_check, red_start
from node.jobs.steps.prompts import finding_line
from node.jobs.steps.schedule import tuned_parallel
from node.jobs.steps.turn import brief, listed

GRANTS_SHOWN: Final = 100
"""Protected paths that a gate names; the others are counted."""
_DOCUMENTS: Final = ("spec", "brainstorm")
_VERBS: Final = {
    "retry": "Try {} again",
    "cancel": "Cancel {}",
    "override": "Waive the failed check of {}",
    "plan": "Change the plan",
}


class Facts(NamedTuple):
    """The lines of a gate that only the node knows."""

    machines: str = ""
    network: str = "as tasks.network says on each machine"
    estimate: str = ""


def document_of(job: Job, name: str, *, has_head: bool = True) -> str:
    """Write a job's ``plan`` (a file that ``job revise edit``, ``job revise replace`` and ``job start --file`` take),
    ``spec``, ``brainstorm`` or ``report``.

    Raises:
        Usage: The job has no such document.
    """
    if name == "report":
        return _cut(_report(job), f"hivemesh job show {job.id[:12]} --json")
    if name in _DOCUMENTS:
        text = job.lead.spec if name == "spec" else job.lead.brainstorm
        if not text:
            raise Usage(
                f"the job has no {name} document",
                hint="it has one later" if job.settings.design == "full" else "only a job with --design full has one",
            )
        return text + "\n"
    if name != "plan":
        raise Usage(f"there is no document {name!r}", hint="plan, spec, brainstorm or report")
    plan, head = with_steps(job, ()), []
    for gate in job.lead.gates:
        if gate.kind in ("plan", "part"):
            plan = with_statements(plan, gate.plan)
            head += [*_first(job, plan_at(job, gate), Facts()), *_remarks(job, "plan")]
    if not plan.steps and not plan.parts:
        raise Usage("the job has no plan yet", hint=f"hivemesh job show {job.id[:12]}")
    return "".join(f"# {line}".rstrip() + "\n" for line in head * has_head) + to_toml(plan)


def title_of(job: Job, gate: Gate) -> str:
    """Write the one line of a gate's item."""
    goal, plan = _line(job.lead.request or job.text, 100), plan_at(job, gate)
    grants = [grant.path for grant in grants_of(job, plan) if grant.is_grave]
    warning = f"PROTECTED {_line(listed(grants, 2), 80)}: " if grants else ""
    if gate.kind in ("question", "problem"):
        return _line(gate.text.partition("\n")[0] if gate.kind == "problem" else gate.text, 160)
    if gate.kind == "proposal":
        return (
            f"{warning}the lead proposes: "
            f"{_line('; '.join(_VERBS[one.do].format(one.step) for one in gate.decisions), 120)}"
        )
    if gate.kind in _DOCUMENTS:
        return f"approve the {'specification' if gate.kind == 'spec' else 'approach'}: {goal}"
    size = f"{counted(len(plan.steps), 'step')}{', ' + counted(len(plan.parts), 'part') if plan.parts else ''}"
    return f"{warning}approve {f'part {gate.name}' if gate.name else 'the plan'} ({size}): {goal}"


def text_of(job: Job, gate: Gate, facts: Facts = Facts()) -> str:  # noqa: B008 - immutable
    """Write all that a person decides about at a gate; protected paths, commands, machines, network and cost come
    first.
    """
    plan, show = plan_at(job, gate), f"hivemesh job show {job.id[:12]} --document"
    if gate.kind == "question":
        return "\n".join(
            [
                "The lead asks:",
                *_quote(gate.text),
                *_outside(job),
                "",
                "Your words go to the lead; `skip` lets it decide.",
            ]
        )
    if gate.kind == "problem":
        return "\n".join(
            [*_quote(gate.text), "", "`retry` tries again, `cancel` gives it up.", "Other words go to the next try."]
        )
    if gate.kind in _DOCUMENTS:
        document = job.lead.spec if gate.kind == "spec" else job.lead.brainstorm
        lines = [
            "Approving starts no step: you approve the plan later.",
            *_outside(job),
            "",
            *_remarks(job, gate.kind),
            *_quote(document),
        ]
        return _cut(lines, f"{show} {gate.kind}")
    lines = _first(job, plan, facts) if plan.steps or plan.parts else []
    if job.red_start is not None and red_start_choices(job, gate):
        if not all(name in job.base_failure for name in job.red_start.tests):
            lines += _list("All that fails", job.red_start.tests, 200)
        lines += [
            *base_check.choice_lines(job),
            "Each also approves the plan. After `approve` alone, you are asked later.",
            "",
        ]
    if gate.kind == "plan" and lets_lead_add(job):
        lines += [ADDING_RULE, ""]
    if gate.kind == "proposal":
        lines += [
            f"The lead only proposes this, because {_line(gate.text)}.",
            "",
            *(line for one in gate.decisions for line in _decision(job, one)),
            "",
        ]
    else:
        lines += [*_list("Goal", [job.lead.request or job.text], 2000), *_statements(plan), *_remarks(job, "plan")]
    room = max(80, (DOCUMENT_BYTES_MAX // 2) // max(1, len(plan.steps) + len(plan.parts)))
    lines += [line for one in plan.steps for line in _step(one, room)]
    for part in plan.parts:
        lines += [
            f"Part {part.name}, planned later",
            *_fields(owns=part.owns, after=part.after, covers=part.covers),
            *_quote(part.brief, room),
            "",
        ]
    return _cut(lines, f"{show} plan")


def lets_lead_add(job: Job) -> bool:
    """Tell whether the approval of a job's plan lets its lead add files to steps."""
    return job.lead.is_led and not job.settings.by_agent


def red_start_choices(job: Job, gate: Gate) -> tuple[str, ...]:
    """List the choices about old failures that go with a plan; none if one of its steps is to fix them."""
    if gate.kind != "plan" or any(one.plan.fixes_tests for one in red_start.fixing_steps(job)):
        return ()
    return red_start.choices(job)


def item_text(job: Job, action: str, facts: Facts) -> str | None:
    """Write the item of a gate that shows steps, with the node's facts; None for any other item."""
    gate = next((one for one in job.lead.gates if one.action == action), None)
    return None if gate is None or not members(plan_at(job, gate)) else text_of(job, gate, facts)


def _first(job: Job, plan: Plan, facts: Facts) -> list[str]:
    profile, grants = profile_of(job, plan), grants_of(job, plan)
    opened = [f"{grant.path} ({grant.about}) by {grant.step}" for grant in grants[:GRANTS_SHOWN]]
    opened += [f"and {len(grants) - GRANTS_SHOWN} more"] * (len(grants) > GRANTS_SHOWN)
    commands = [profile.check, profile.test_one, profile.affected]
    commands += [
        text for one in plan.steps for text in (one.run, *(check.text for check in one.verify if check.kind == "run"))
    ]
    wishes = [
        *job.settings.where,
        *(wish for one in plan.steps for wish in one.where),
        *(f"on {one.on}" for one in plan.steps if one.on != "any"),
    ]
    only = f" ({_line(listed(dict.fromkeys(wishes), 10))})" if wishes else ""
    budget_usd = job.budget_usd or plan.budget_usd
    limit = f"at most ${budget_usd:.2f}" if budget_usd else "no budget"
    return [
        *_list("Protected paths", opened, 400)[:-1],
        *_list("Commands", list(dict.fromkeys(filter(None, commands))), 4096)[:-1],
        f"Machines: {facts.machines or f'any of yours that takes tasks ({job.machines} now)'}{only}",
        f"Network: {facts.network}",
        f"Cost: {limit}" + (f"; ${job.cost_usd:.2f} so far" if job.cost_usd else ""),
        *([facts.estimate] if facts.estimate else []),
        *tuned_lines(job, plan),
        "Tests: a step may change the tests in the files that it owns by name",
        *([_line(job.base_failure)] if job.base_failure else []),
        *_outside(job),
        "",
    ]


def tuned_lines(job: Job, plan: Plan) -> list[str]:
    """Name each value that the history has tuned, with its evidence."""
    tuning, lines = job.settings.tuning, []
    if parallel := tuned_parallel(job, plan):
        lines.append(f"Tuned: {counted(parallel, 'step')} at a time, since {tuning.parallel_evidence}")
    if tuning.size_evidence:
        lines.append(f"Tuned: one source file a step where possible, since {tuning.size_evidence}")
    return lines


def _statements(plan: Plan) -> list[str]:
    requirements = _list("Requirements", [f"{one.id}: {one.text}" for one in plan.requirements])
    return [*_list("Decided for you", plan.decided), *_list("Out of scope", plan.out_of_scope), *requirements]


def _step(step: StepPlan, room: int) -> list[str]:
    fixes = "fixes the failing tests" if step.fixes_tests else ""
    marks = ", ".join(filter(None, (step.size, step.test, fixes, step.replaces and f"replaces {step.replaces}")))
    owns = ("all that is not protected",) if step.owns is None else step.owns or ("nothing; it reports",)
    head = f"Step {step.name}{f' ({marks})' if marks else ''}{f': {_line(step.title)}' if step.title else ''}"
    done = [f"  done when: {_line(one, room)}" for one in step.done_when[: room // 80]]
    return [
        head,
        *_fields(owns=owns, after=step.after, covers=step.covers),
        *done,
        *_fields(risk=brief(step.risk).splitlines()),
        *_quote(step.prompt or step.run, room),
        "",
    ]


def _decision(job: Job, decision: Decision) -> list[str]:
    step = job.steps.get(decision.step)
    failure = step.failure if step else None
    lines = [_VERBS[decision.do].format(decision.step) + (f": {_line(decision.why)}" if decision.why else "")]
    lines += [f"  it stopped: {_line(failure.reason)}", *_quote(failure.output[-1000:])] if failure else []
    return lines + (["  the lead's words:", *_quote(decision.text)] if decision.text else [])


def _remarks(job: Job, kind: str) -> list[str]:
    if kind not in job.lead.remarks:
        return []
    return _list("An independent reader found", job.lead.remarks[kind]) or ["An independent reader found: none", ""]


def _outside(job: Job) -> list[str]:
    outside = job.lead.outside
    return (
        [f"Untrusted text read: {_line(outside.source)} at {datetime.fromtimestamp(outside.at, UTC):%H:%M} UTC"]
        if outside
        else []
    )


def _report(job: Job) -> list[str]:
    steps, lead = job.steps.values(), job.lead
    merged = sum(one.state == "done" for one in steps)
    cost = f", ${job.cost_usd:.2f}" if job.cost_usd is not None else ""
    lines = [
        f"Job {job.id[:12]}: {_line(job.text, 2000)}",
        f"{job.state}{f': {_line(job.reason)}' if job.reason else ''}",
    ]
    lines += [
        f"{merged} of {counted(sum(not one.is_replaced for one in steps), 'step')} done, {job.tokens} tokens{cost}",
        *_outside(job),
        "",
    ]
    if lead.request:
        lines += _list(f"Round {job.round}", [lead.request], 2000)
    if job.is_planned:
        lines += [*_list("Decided for you", job.plan.decided), *_list("Out of scope", job.plan.out_of_scope)]
    if job.plan.requirements:
        lines += _list(
            "Requirements", [f"{one.id} ({_coverage(job, one.id)}): {one.text}" for one in job.plan.requirements]
        )
    room = DOCUMENT_BYTES_MAX // 2 // max(1, len(steps))
    lines += [line for one in steps for line in _outcome(one, room)]
    if lead.findings:
        lines += _list("Review of the whole", [finding_line(one) for one in lead.findings])
    if job.plan.parts:
        lines += _list("Parts without a plan", [one.name for one in job.plan.parts])
    if lead.handled:
        lines += _list(
            "Handled by the lead", [f"{one.what}: {one.why}" if one.why else one.what for one in lead.handled]
        )
    return lines + (["The lead's last words:", *_quote(lead.reply)] if lead.reply else [])


def _coverage(job: Job, requirement: str) -> str:
    steps = {name: one for name, one in job.steps.items() if requirement in one.plan.covers and not one.is_replaced}
    return f"done by {listed(steps)}" if steps and all(one.state == "done" for one in steps.values()) else "not done"


def _outcome(step: Step, room: int) -> list[str]:
    title = f": {_line(step.plan.title)}" if step.plan.title else ""
    how = (
        step.state,
        step.attempt > 1 and f"attempt {step.attempt}",
        step.choice.agent,
        step.name and f"on {_line(step.name)}",
    )
    flaky = dict.fromkeys(_line(one.text, 100) for one in step.results if one.is_flaky)
    findings = [
        f"  {one.weight}, about the {one.about}: {_line(f'{one.file} {one.text}')}" for one in step.findings[:10]
    ]
    return [
        f"Step {step.plan.name} ({', '.join(one for one in how if one)}){title}",
        *([f"  {_line(step.reason)}"] if step.reason else []),
        *_fields(changed=step.changed, flaky=tuple(flaky)),
        *findings,
        *_quote(step.message, room if step.plan.owns == () else min(room, 600)),
        "",
    ]


def _fields(**fields: Sequence[str]) -> list[str]:
    return [f"  {name}: {escaped(listed(values, 64))}" for name, values in fields.items() if values]


def _list(title: str, items: Sequence[str], chars_max: int = 600) -> list[str]:
    return [f"{title}:", *(f"  - {_line(item, chars_max)}" for item in items), ""] if items else []


def _quote(text: str, chars_max: int = DOCUMENT_BYTES_MAX) -> list[str]:
    text = text.strip()
    shown = text if len(text) <= chars_max else f"{text[:chars_max]}… ({len(text) - chars_max} more characters)"
    return [f"  > {escaped(line.expandtabs(4))}".rstrip() for line in shown.splitlines()]


def _line(text: str, chars_max: int = 400) -> str:
    return escaped(brief(text, chars_max))


def _cut(lines: Sequence[str], command: str) -> str:
    data = "\n".join(lines).rstrip().encode()
    if len(data) >= DOCUMENT_BYTES_MAX:
        data = (
            data[: DOCUMENT_BYTES_MAX - 200].rpartition(b"\n")[0] + f"\n\nThis is not all. The rest: {command}".encode()
        )
    return data.decode() + "\n"
