"""The cached setups that a job's task may use, besides that of its own commit and that of the user's tree.

A setup can run any file of its tree. So it is passed on only if those files were reviewed and merged, or are part of
the very work that the task has in its tree.
"""

from __future__ import annotations

from node.base.messages.steps import SETUPS_MAX
from node.jobs.plan.file_kinds import lists_dependencies
from node.jobs.state.job import Job, Step


def usable_by(job: Job, step: Step | None) -> tuple[str, ...]:
    """List the commits whose setups may serve a step's present work, or without a step the job's branch."""
    commits = [*_of_result(step), step.start] if step else []
    if job.is_planned or job.settings.is_reviewed:
        merged = [job.steps[one.step] for one in reversed(job.landings)]
        # The merge that changed the dependencies has the setup for all later ones, however many follow.
        for one in [*filter(_changes_dependencies, merged)][:1] + merged:
            commits += [one.merged, *_of_result(one)]
    return tuple(dict.fromkeys(filter(None, commits)))[:SETUPS_MAX]


def machine_with(job: Job, step: Step | None) -> str:
    """Return the machine on which a step's checks need the fewest installs; empty if all have the dependencies."""
    if step is None or step.plan.run:
        return ""
    merged = (job.steps[one.step] for one in job.landings)
    return step.node if any(map(_changes_dependencies, (step, *merged))) else ""


def _of_result(step: Step) -> list[str]:
    return [step.commit, step.tests_only]


def _changes_dependencies(step: Step) -> bool:
    return any(map(lists_dependencies, step.changed))
