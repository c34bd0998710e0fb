"""Check of an agent's report files on its worker, before its turn ends, which spares the job a further run.

It objects only to what the job's home would refuse too. All that needs the job's state is checked only there.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from mesh.base.errors import Usage
from node.base.messages.steps import StepSpec
from node.jobs.lead.decisions import parse_decisions_untrusted
from node.jobs.lead.prompts import DECISIONS, DOCUMENT, PLAN
from node.jobs.plan.agent_reports import parse_done_untrusted, parse_verdict_untrusted
from node.jobs.plan.errors import PlanError
from node.jobs.plan.grammar import parse_plan_untrusted
from node.jobs.plan.profile_keys import parse_profile_untrusted
from node.jobs.steps.commands import objection_to_test
from node.jobs.steps.prompts import DONE, VERDICT, bullets

_LAST_WORDS = "Then give your final message again in full, since only your last message is kept."


def objections_to(step: StepSpec, files: Mapping[str, bytes]) -> str:
    """Return the message for an agent whose reports are invalid or missing; empty if it may stop.

    Args:
        step: The terms of its task.
        files: Those of the step's report files that exist.
    """
    stage = "".join(step.action.split("/")[-2:-1])
    parsers: dict[str, Callable[[bytes], object]] = {
        VERDICT: parse_verdict_untrusted,
        PLAN: partial(parse_plan_untrusted, by_agent=True, known=None, is_change=stage == "lead"),
        DECISIONS: parse_decisions_untrusted,
        "profile.toml": parse_profile_untrusted,
    }
    # Only the writers of a planned job have a budget of calls or must only read; a task file ignores a bad report.
    if step.tool_calls or step.read_only:
        parsers[DONE] = partial(_check_done, step)
    owed = {
        DONE: bool(step.tool_calls) and not step.read_only,
        VERDICT: stage != "agent",  # A verifier may answer PASS or FAIL instead.
        PLAN: stage != "lead",
        DOCUMENT: True,
    }
    found = []
    for name in step.letters:
        if name not in files and owed.get(name):
            found.append(f"You have not written $HOME/{name}. Write it before you stop, in the form you were given.")
        elif name in files and name in parsers:
            try:
                parsers[name](files[name])
            except Usage as error:
                problems = error.problems if isinstance(error, PlanError) else (error.message,)
                found.append(f"$HOME/{name} cannot be used. Write it again without these faults:\n{bullets(problems)}")
    return "\n\n".join(("HiveMesh checked your report.", *found, _LAST_WORDS)) if found else ""


def _check_done(step: StepSpec, data: bytes) -> None:
    report = parse_done_untrusted(data)
    if step.names_test and not report.blocked and (problem := objection_to_test(report.test)):
        raise Usage(problem)
