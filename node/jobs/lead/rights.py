"""The things that only a person may grant, and the limits of the lead."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from node.jobs.lead.change import is_within, members, profile_of
from node.jobs.plan.command_files import command_files, find_pinned
from node.jobs.plan.file_kinds import BUILD_FILES, TEST_SETTINGS, is_test, lists_dependencies
from node.jobs.plan.patterns import is_exact, matches_any, names, owns_overlap
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.plan.protected import is_protected
from node.jobs.state.job import STEP_ACTIVE, STEP_ENDED, Job, Step
from node.jobs.state.lead import Decision
from node.jobs.steps.commands import protected_by_steps
from node.jobs.steps.turn import listed
from node.tasks.apply.plan import runs_later

_TOOL_FILES: Final = re.compile(
    r"(gnu)?makefile|\.?justfile|tox\.(ini|toml)|noxfile\.py|rakefile(\.rb)?|taskfile\.ya?ml", re.I
)
_SCRIPT: Final = re.compile(r"[^.]*|.*\.(ba|z)?sh|(run[-_]?)?(checks?|tests?|verify|lint|ci)\.\w+", re.I)
_STRICTNESS: Final = {"none": 0, "": 1, "check": 1, "tdd": 2}

OF_STEP_MAX: Final = 3
OF_JOB_MAX: Final = 6
ADDING_RULE: Final = f"The lead may add ordinary files: {OF_STEP_MAX} to a step, {OF_JOB_MAX} to the job."


class Grant(NamedTuple):
    """A path that a step may change only because its ``owns`` names it.

    Attributes:
        is_grave: It steers agents, a check or a program outside the sandbox, so no answer in advance covers it.
    """

    step: str
    path: str
    about: str
    is_grave: bool


def grants_of(job: Job, plan: Plan) -> list[Grant]:
    """List the protected paths and the files of the checks that an addition opens, the grave ones first."""
    profile = profile_of(job, plan)
    commands = (profile.check, profile.test_one, profile.affected)
    # The plan is judged without the tree, so each word of a command may be a file.
    pinned = find_pinned(commands, (), "", command_files(commands).words)
    found = []
    for one in members(plan):
        for path in filter(names, one.owns or ()):
            last = names(path)[-1]
            if is_protected("/".join(names(path)), profile.protected):
                found.append(
                    Grant(
                        one.name,
                        path,
                        "protected" if is_exact(path) else "protected; only an exact name opens a file",
                        True,
                    )
                )
            elif runs_later(path.encode()):
                found.append(Grant(one.name, path, "runs later", True))
            elif "/".join(names(path)) in pinned or _TOOL_FILES.fullmatch(last):
                is_script = bool(_TOOL_FILES.fullmatch(last) or _SCRIPT.fullmatch(last))
                found.append(Grant(one.name, path, "runs the checks" if is_script else "named by a check", is_script))
    return sorted(found, key=lambda grant: not grant.is_grave)


def approved_build_files(job: Job) -> list[str]:
    """List the manifests and build files that a person saw named in a plan. Like the source, and unlike hooks and the
    settings of agents, they run only when somebody builds or tests the project.
    """
    found = []
    for path in job.lead.named:
        name = path.rpartition("/")[2]
        is_build_file = lists_dependencies(name) or name == "conftest.py" or _TOOL_FILES.fullmatch(name)
        if is_build_file and "/." not in f"/{path}":
            found.append(path)
    return found


def approved_patterns(job: Job) -> list[str]:
    """List the patterns that a person has approved; the engine's own steps add none."""
    steps = (one.plan for one in job.steps.values() if one.is_approved and not (one.is_fix or one.is_documents))
    return list(
        dict.fromkeys(
            [*job.lead.owned, *(entry for one in steps for entry in (("**",) if one.owns is None else one.owns))]
        )
    )


def unapproved_entries(job: Job, plan: Plan) -> list[str]:
    """List what a change's steps own and no person has approved; that includes the files which the lead added."""
    approved = [one for one in approved_patterns(job) if one not in job.lead.added]
    return [entry for one in plan.steps for entry in one.owns or () if not is_within(entry, approved)]


def ordinary_patterns(job: Job) -> list[str]:
    """List the approved patterns without the grants, which a person gave to one step only."""
    patterns = approved_patterns(job)
    granted = {grant.path for grant in grants_of(job, Plan((StepPlan("", owns=tuple(patterns)),)))}
    return [one for one in patterns if one not in granted]


def why_only_proposes(job: Job, decision: Decision, plan: Plan) -> str:
    """Return why a decision of the lead needs a person's yes; empty if it does not."""
    if decision.do == "override":
        return "only a person overrides a review or a check"
    if decision.do in ("ask", "person") or (decision.do == "retry" and not decision.text):
        return ""
    if job.lead.outside is not None:
        return f"it has read text from outside the repository ({job.lead.outside.source})"
    return _why_change_needs_person(job, plan) if decision.do == "plan" else ""


def _why_change_needs_person(job: Job, plan: Plan) -> str:
    if grants := grants_of(job, plan):
        return f"only a person grants {listed([grant.path for grant in grants])}"
    outside = unapproved_entries(job, plan)
    if outside and not job.lead.may_add_files:
        return f"no approved step owns {listed(outside)}"
    if job.lead.may_add_files and (why := _why_files_need_person(job, plan, outside)):
        return why
    if plan.decided or plan.out_of_scope or any(one not in job.plan.requirements for one in plan.requirements):
        return "it changes what the job is to do"
    for name, old in job.steps.items():
        heirs = [one for one in plan.steps if name in (one.name, one.replaces)]
        if not heirs or old.state == "done":
            continue
        if old.state in ("needs_human", "cancelled") or not old.is_approved:
            return f"{name} is in your hands"
        if old.plan.run or max(_STRICTNESS[one.test] for one in heirs) < _STRICTNESS[old.plan.test]:
            return f"{name} would be tested less strictly"
        if lost := [one for one in old.plan.covers if all(one not in step.covers for step in plan.steps)]:
            return f"{listed(lost)} of {name} would not be covered"
    return ""


def _why_files_need_person(job: Job, plan: Plan, outside: list[str]) -> str:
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
