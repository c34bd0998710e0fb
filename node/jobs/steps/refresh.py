"""Merges the job's branch into the work of a step between two of its turns, when a person has asked for that."""

from __future__ import annotations

from node.jobs.state.actions import Merge
from node.jobs.state.events import Failed, Merged
from node.jobs.state.job import Step
from node.jobs.steps import commands, escalation, graph, merge_queue
from node.jobs.steps.turn import Turn


def begin(turn: Turn, step: Step) -> bool:
    """Start the merge for a step that is ready or is to be inspected; tell whether it has started."""
    job = turn.job
    # The files of a pair's test are found against the old start, until that test is proved.
    if not step.wants_line or (commands.is_paired(job, step) and not step.is_proved):
        return False
    if step.start == job.line or (step.state == "ready" and step.next == "fresh"):
        step.wants_line = False
        return False
    step.onto = job.line
    if step.state == "ready":
        turn.move(step, "running", "refresh")
    message = "Merge the job's newest work"
    turn.emit(
        Merge(
            id=turn.new_id(step.plan.name, "refresh"),
            onto=job.line,
            old=step.start,
            new=step.commit,
            message=message,
            keeps_commits=True,
        )
    )
    return True


def on_merged(turn: Turn, step: Step, event: Merged | Failed) -> None:
    """Go on with the merged work; a conflict goes to the writer."""
    job, name = turn.job, step.plan.name
    step.wants_line = False
    if isinstance(event, Failed):
        turn.log(name, f"the newest work could not be merged into it: {event.reason}")
    else:
        step.start, step.commit = step.onto, event.commit
        step.seen = [job.base, *(one.commit for one in job.landings)].index(step.onto)
        turn.log(name, "the newest work is merged into it")
    if isinstance(event, Merged) and event.conflicts:
        graph.stop(turn, step)
        step.failure, step.waived, step.conflicts = merge_queue.conflict_of(event), [], max(step.conflicts, 1)
        step.pair_files = tuple(path for path in step.pair_files if path not in event.conflicts)
        step.next = "same" if escalation.can_continue(step) else "resume"
        turn.move(step, "ready", reason=step.failure.reason)
    elif step.state == "running":
        turn.move(step, "ready")
