"""Faults of the environment: a setup that fails, or a program or module that is missing without the step's work too.

They cost no attempt. The setup first runs again without its cache. If that does not help, the steps with the same cause
wait for one inbox item.
"""

from __future__ import annotations

import re
from typing import Final

from node.jobs.state.events import SETUP, Ended
from node.jobs.state.job import Failure, Obstacle, Step
from node.jobs.steps import escalation, graph
from node.jobs.steps.prompts import quoted
from node.jobs.steps.turn import Turn, awaited, brief

_REPORTED: Final = "reported"
"""The cause of a fault of which only a writer's words tell."""
SETUP_HINT: Final = 'To correct it: hivemesh job profile edit setup "COMMAND"'
_REMEDY: Final = (
    f"Repair the machine, or correct the repository's profile, which the job takes at once.\n{SETUP_HINT}\n"
    "Of what a setup writes into the home, agents get only the folders in the machine's setting tasks.keep."
)


def obstacle_of(event: Ended, machine: str, *, last_words: str = "", is_written: bool = False) -> Obstacle:
    """Describe the fault of a task that lacked something although its setup ran anew."""
    where = f" on {brief(machine, 64)}" if machine else ""
    parts = (
        brief(event.diagnosis, 1000),
        event.tail.strip() and quoted("the task's output", event.tail, 1500),
        last_words and quoted("the agent", last_words, 1000),
        _REMEDY,
    )
    return Obstacle(
        f"The setup fails{where}." if event.lacks == SETUP else f"The checks lack {brief(event.lacks, 100)}{where}.",
        is_written=is_written,
        cause=event.lacks,
        text="\n\n".join(filter(None, parts)),
    )


def is_added_by(step: Step, lacks: str) -> bool:
    """Tell whether a missing module or program has the name of a file or folder that a step changes."""
    name = re.split(r"[./:]", lacks.rpartition(" ")[2].rstrip("./"))
    words = {word for path in step.changed for word in re.split(r"[./]", path)}
    return lacks != SETUP and name[-1] in words


def on_setup_failed(turn: Turn, step: Step, event: Ended, machine: str) -> None:
    """Take the end of a writer's task that did not get past its setup."""
    _repair(turn, step, obstacle_of(event, machine), "its setup failed")


def on_reported(turn: Turn, step: Step, words: str, machine: str) -> None:
    """Take a writer's report that its machine lacks something."""
    step.failure = Failure("environment", "The agent's machine lacked something.", words[:4096], "the agent")
    step.next = "same" if escalation.can_continue(step) else "resume"
    obstacle = Obstacle(
        f"The agent on {brief(machine, 64)} says: {brief(words, 200)}",
        cause=_REPORTED,
        text=f"{quoted('the agent', words, 2000)}\n\n{_REMEDY}",
    )
    _repair(turn, step, obstacle, f"the agent says: {brief(words, 200)}")


def advance(turn: Turn) -> None:
    """Open an inbox item for each cause that has none."""
    by_cause: dict[str, list[Step]] = {}
    for step in turn.job.steps.values():
        if cause := escalation.cause_of(step):
            by_cause.setdefault(cause, []).append(step)
    by_cause.pop(escalation.RED_START, None)  # Its item is the whole job's.
    for steps in by_cause.values():
        if not any(awaited(turn.job, one.plan.name) for one in steps):
            escalation.ask_person(turn, steps[0])


def _repair(turn: Turn, step: Step, obstacle: Obstacle, why: str) -> None:
    if step.without_cache:
        escalation.park(turn, step, obstacle)
        return
    graph.stop(turn, step)
    step.without_cache = True
    turn.move(step, "ready", reason=f"the setup runs again without its cache, because {why}")
