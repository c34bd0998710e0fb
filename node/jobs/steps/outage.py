"""A job's wait for a failing model service: no agent starts until the next try, and no attempt is counted."""

from __future__ import annotations

from typing import Final

from node.base.agents.service_errors import pause_s
from node.jobs.state.actions import Ask
from node.jobs.state.events import Answered, Ended, Failed
from node.jobs.state.job import Job, Outage, Pending
from node.jobs.steps.turn import Turn, brief

ASK_S: Final = 3 * 3_600
"""Length of an outage from which a job asks the person; it still tries."""
TRIES_S: Final = 24 * 3_600
"""Length of an outage from which a job only waits for the answer."""
STAGE: Final = "outage"


def why_agents_wait(job: Job) -> str:
    """Say why no agent starts now; empty if they may."""
    return job.outage.reason if job.outage and job.outage.is_waiting else ""


def due_at(job: Job) -> float:
    """Return the time of the next try, or 0."""
    return job.outage.next_try if job.outage and not job.is_paused else 0


def on_failure(turn: Turn, pending: Pending, event: Ended) -> None:
    """Begin the next pause. Tasks that fail side by side count as one try."""
    outage = turn.job.outage = turn.job.outage or Outage(turn.now)
    if outage.is_waiting:
        return
    outage.is_waiting = True
    outage.tries += 1
    outage.reason = brief(f"waits for the model's service, which failed on {pending.name}: {event.reason}")
    if outage.tries == 1:
        turn.log(pending.step, outage.reason)
    lasted_s = turn.now - outage.since
    if lasted_s < TRIES_S:
        outage.next_try = turn.now + pause_s(outage.tries)
    if lasted_s >= ASK_S and not outage.question:
        outage.question = turn.new_id("", STAGE)
        text = (
            f"The job {outage.reason}\n\nIt tries again by itself until the outage has lasted a day, and uses up no "
            "attempt. `retry` tries now, and for another day. `pause` pauses the job."
        )
        title = "the model's service or the network has failed for hours"
        options = ("retry", "pause")
        turn.emit(Ask(id=outage.question, kind="problem", step="", title=title, text=text, options=options, says=True))


def advance(turn: Turn) -> None:
    """Let the agents start when the pause is over; a paused job makes no try."""
    outage = turn.job.outage
    if outage and 0 < due_at(turn.job) <= turn.now:
        outage.since = outage.since if outage.tries else turn.now
        outage.is_waiting = False
        outage.next_try = 0


def on_answer(turn: Turn, event: Answered | Failed) -> None:
    """Try again at once, or pause the job."""
    if isinstance(event, Answered) and event.option == "pause":
        turn.job.is_paused = True
        turn.job.outage = Outage(turn.now, "paused", is_waiting=True, next_try=turn.now)
    else:
        end(turn)


def end(turn: Turn) -> None:
    """Forget an outage, and withdraw its question."""
    if turn.job.outage:
        turn.cancel(turn.job.outage.question)
        turn.job.outage = None
