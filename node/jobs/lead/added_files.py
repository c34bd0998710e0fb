"""The few ordinary files that the lead may add to a step without a person."""

from __future__ import annotations

from typing import Final

from node.jobs.lead.change import is_within, profile_of
from node.jobs.plan.file_kinds import BUILD_FILES, TEST_SETTINGS, is_test, lists_dependencies
from node.jobs.plan.patterns import is_exact, matches_any, owns_overlap
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.state.job import STEP_ACTIVE, STEP_ENDED, Job, Step
from node.jobs.steps.commands import protected_by_steps

OF_STEP_MAX: Final = 3
OF_JOB_MAX: Final = 6
RULE: Final = f"The lead may add ordinary files: {OF_STEP_MAX} to a step, {OF_JOB_MAX} to the job."


def why_needs_person(job: Job, plan: Plan, outside: list[str]) -> str:
    """Return why the lead may not give a change's steps their files; empty if it may.

    Args:
        job: The job.
        plan: The change.
        outside: Its entries that no person has approved.
    """
    if len({*job.lead.added, *outside}) > OF_JOB_MAX:
        return f"it may add only {OF_JOB_MAX} files to a job"
    for step in plan.steps:
        old = job.steps.get(step.name) or job.steps.get(step.replaces)
        if old is not None and old.state in STEP_ENDED:
            old = None
        if sum(entry in outside for entry in step.owns or ()) > OF_STEP_MAX:
            return f"it may add only {OF_STEP_MAX} files to a step"
        for entry in step.owns or ():
            if entry in outside and entry not in job.lead.added and not (old and _is_ordinary(job, old, entry)):
                return f"only a person adds {entry} to {step.name}"
            if old and (rival := _running_owner(job, old, step, entry)):
                return f"{entry} belongs to {rival}, which is running"
    return ""


def _is_ordinary(job: Job, step: Step, entry: str) -> bool:
    """Tell whether an entry names one file that steers no check, and on which little depends."""
    name = entry.rpartition("/")[2]
    is_file = is_exact(entry) and ("." in name or entry in step.changed)
    is_hidden = "/." in f"/{entry}"
    is_manifest = lists_dependencies(entry) or BUILD_FILES.fullmatch(name) or name.startswith("deno.json")
    steers = is_manifest or TEST_SETTINGS.fullmatch(name.lower())
    # Only a step's result shows that a test is new.
    is_old_test = is_test(entry) and entry not in step.created
    guarded = (*profile_of(job).hub, *protected_by_steps(job))
    return is_file and not (is_hidden or steers or is_old_test or matches_any(guarded, entry))


def _running_owner(job: Job, old: Step, step: StepPlan, entry: str) -> str:
    """Name another step that is working on a file which is new to a step, and for which that step will not wait."""
    if old.plan.owns is None or is_within(entry, old.plan.owns):
        return ""
    for name, other in job.steps.items():
        is_running = other.state in STEP_ACTIVE and other.stage != "lead"
        if is_running and other is not old and name not in step.after and owns_overlap((entry,), other.plan.owns):
            return name
    return ""
