"""Escalation of a step that fails: the same conversation, a fresh and stronger one, the lead, a person.

One counter counts every kind of failure, so that no mixture of causes can loop. Each attempt of an agent goes on from
the work of the one before, merged with the newest work of the job.
"""

from __future__ import annotations

import hashlib
import math
import re
from typing import Final

from mesh.base.quantities import read_usd
from node.jobs.state.actions import Ask
from node.jobs.state.events import Answered, Failed
from node.jobs.state.job import Attempt, Failure, Job, Obstacle, Step
from node.jobs.steps import budget, graph, models
from node.jobs.steps.prompts import quoted
from node.jobs.steps.turn import Turn, brief

ATTEMPTS_MAX: Final = 5
CONTEXT_PCT_MAX: Final = 60
REVIEWS_MAX: Final = 2
LEAD_CALLS_MAX: Final = 3
LEAD_RETRIES_MAX: Final = 2
LOSSES_MAX: Final = 5
WORDS_MAX: Final = 16_000
RED_START: Final = "red-start"
"""The cause of the steps that stopped at failures from before the job, and the stage of their inbox item."""
REPLACE_HINT: Final = "To send the changed plan: hivemesh job revise replace"
_PAUSE_S: Final = {"lost": 0, "limited": 60}
_GRANTS: Final = frozenset({"protected", "unowned", "control"})
"""Kinds of failure that a person can accept by themselves, so that the other checks still count."""


def signature(*texts: str) -> str:
    """Make equal the failures that differ only in numbers, case and spacing."""
    text = " ".join(re.sub(r"\d+", "", " ".join(texts).lower()).split())
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:16]


def fail(turn: Turn, step: Step, failure: Failure, *, is_final: bool = False, is_refusal: bool = False) -> None:
    """Take a step one rung up after a failed attempt.

    Args:
        turn: The turn.
        step: The step.
        failure: The reason.
        is_final: No further attempt of the writer can help, so the rungs of retries are left out.
        is_refusal: The model's service has refused the content, so the lead is left out too.
    """
    job = turn.job
    is_repeated = step.failure is not None and bool(failure.signature) and step.failure.signature == failure.signature
    graph.stop(turn, step)
    step.failure = failure
    step.earlier = [
        *step.earlier[-ATTEMPTS_MAX + 1 :],
        Attempt(failure.reason, step.changed[:40], step.message[-1000:]),
    ]
    # A planned job, and a fallback that the user named, have stronger rungs for just this case.
    is_stuck = is_repeated and not job.is_planned and (bool(step.plan.run) or models.fallback_of(job, step) is None)
    if is_refusal or failure.kind in ("pinned", "control", "red_before"):
        ask_person(turn, step)
    elif budget.is_spent(step):
        ask_person(turn, step, f"Its budget of ${step.plan.budget_usd:.2f} is used up; `retry` grants it once more.")
    elif is_final or is_stuck or step.attempt >= attempts_max(job, step):
        escalate(turn, step, "It failed in the same way twice." if is_stuck else "")
    else:
        step.next = "same" if step.attempt == 1 and can_continue(step) else "resume"
        if step.attempt > 1:
            models.strengthen(job, step)
        _grant(turn, step, failure.reason)


def send_back(turn: Turn, step: Step, failure: Failure) -> None:
    """Give a step's writer another turn for something that costs no attempt."""
    graph.stop(turn, step)
    step.failure, step.waived = failure, []
    step.next = "same" if can_continue(step) else "resume"
    turn.move(step, "ready", reason=failure.reason)


def attempts_max(job: Job, step: Step) -> int:
    """Count the attempts that a step gets before the lead or a person is asked."""
    if step.attempts_max:
        return step.attempts_max
    if step.plan.max_retries is not None:
        return min(step.plan.max_retries + 1, ATTEMPTS_MAX)
    if step.plan.run:
        return 1
    return 3 if models.fallback_of(job, step) is None else 4


def can_continue(step: Step) -> bool:
    """Tell whether a step has a conversation with room for another turn."""
    return not step.plan.run and bool(step.report) and (step.context_pct or 0) < CONTEXT_PCT_MAX


def lose(turn: Turn, step: Step, outcome: str, reason: str, node: str) -> None:
    """Repeat a turn whose task was lost or met a quota; that is no attempt, but it is bounded too."""
    graph.stop(turn, step)
    step.losses += 1
    step.avoid = [*step.avoid[-3:], node] if node else step.avoid
    if step.next == "same":
        step.next = "resume"
    if step.losses > LOSSES_MAX:
        park(turn, step, Obstacle(f"Its task could not be carried out {step.losses} times in a row: {reason}"))
        return
    pause_s = _PAUSE_S[outcome] * 2 ** (step.losses - 1)
    step.not_before = turn.now + pause_s if pause_s else 0
    turn.move(step, "ready", reason=f"its task was {outcome}: {reason}" if reason else f"its task was {outcome}")


def escalate(turn: Turn, step: Step, note: str = "") -> None:
    """Hand a step with a failure to the lead, or else to a person."""
    assert step.failure is not None
    if not turn.job.is_planned or step.was_asked or step.lead_calls >= LEAD_CALLS_MAX:
        ask_person(turn, step, note)
        return
    graph.stop(turn, step)
    step.lead_calls += 1
    turn.move(step, "checking", "lead", f"with the lead: {step.failure.reason}")
    if step.began and step.lead_calls == 1:
        graph.record(turn, step, "blocked")


def park(turn: Turn, step: Step, obstacle: Obstacle) -> None:
    """Ask a person about something that is no fault of the step's work."""
    step.obstacle = obstacle
    if obstacle.cause:  # Its item may be open already, for another step.
        graph.stop(turn, step)
        turn.move(step, "needs_human", reason=obstacle.reason)
    else:
        ask_person(turn, step)


def cause_of(step: Step) -> str:
    """Name the fault of the environment at which a step has stopped; empty if there is none."""
    return step.obstacle.cause if step.state == "needs_human" and step.obstacle else ""


def ask_person(turn: Turn, step: Step, note: str = "") -> None:
    """Put a step into the inbox; the steps that do not depend on it go on."""
    job, name, failure = turn.job, step.plan.name, None if step.obstacle else step.failure
    graph.stop(turn, step)
    reason = step.obstacle.reason if step.obstacle else failure.reason if failure else "It needs a decision."
    if failure is not None and step.began and not step.was_asked and not step.lead_calls:
        graph.record(turn, step, "blocked")
    step.was_asked |= failure is not None
    turn.move(step, "needs_human", reason=reason)
    options = options_of(step)
    waiting = [other for other, one in job.steps.items() if name in one.plan.after]
    is_question = failure is not None and failure.kind == "blocked"
    title = brief(f"{name}: {failure.output if failure and is_question else reason}", 160)
    parts = (
        note if title.endswith(reason) or cause_of(step) else f"{reason} {note}".strip(),
        step.obstacle.text if step.obstacle else job.base_failure * (_kind(step) == "check"),
        quoted(failure.source or "the check", failure.output, 2000) if failure and failure.output else "",
        f"Waiting for it: {brief(', '.join(waiting), 200)}" if waiting else "",
        _explain(step, options),
    )
    turn.emit(
        Ask(
            id=turn.new_id(name, "ask"),
            kind="question" if is_question else "problem",
            step=name,
            title=title,
            text="\n\n".join(filter(None, parts)),
            options=options,
        )
    )


def options_of(step: Step) -> tuple[str, ...]:
    """List the words that answer a step's inbox item."""
    if is_halting(step):
        return ("resume", "cancel")
    if override_refusal(step) is not None:
        return ("retry", "cancel")
    # A plain yes takes the first word, so it may grant what the item shows, and never merges work that has failed.
    return ("accept", "retry", "cancel") if _kind(step) in _GRANTS else ("retry", "accept", "cancel")


def is_halting(step: Step) -> bool:
    """Tell whether a step halts its job, because it changed a file of its own judge."""
    return step.state == "needs_human" and _kind(step) == "pinned"


def override_refusal(step: Step) -> str | None:
    """Return why a person cannot accept a step's result as it is, or None."""
    kind = step.failure.kind if step.failure else ""
    if step.obstacle.is_written if step.obstacle else kind == "full":
        return None
    if not step.report or step.obstacle:
        return f"{step.plan.name} has no result to accept"
    if kind == "pinned":
        return f"{step.plan.name} changed a file of the checks, which only its `owns` can allow"
    if kind == "conflict":
        return f"{step.plan.name} is in conflict with the merged steps"
    return None


def on_answer(turn: Turn, step: Step, event: Answered | Failed) -> None:
    """Act on a person's answer about a step."""
    if isinstance(event, Failed):
        step.ended = turn.now
        turn.move(step, "failed", reason=f"{step.reason} Nobody could be asked: {event.reason}")
        graph.record(turn, step, "failed")
        return
    word = event.option or event.text.strip().lower()
    words = event.text if event.option else ""
    if word == "cancel":
        graph.cancel_step(turn, step, words or "cancelled by a person")
    elif word == "accept" and (refusal := override_refusal(step)):
        ask_person(turn, step, f"It cannot be accepted: {refusal}.")
    elif word == "accept":
        override(turn, step)
    else:
        retry(turn, step, words if word in ("retry", "resume") else event.text)


def lead_may_retry(step: Step) -> bool:
    """Tell whether the lead may grant a step another attempt."""
    return step.lead_retries < LEAD_RETRIES_MAX and not budget.is_spent(step)


def retry(turn: Turn, step: Step, words: str = "", *, by_lead: bool = False, reason: str = "") -> None:
    """Grant a step that has stopped one more attempt, with words for its prompt. The steps that the same fault of the
    environment has stopped go on too.
    """
    cause = cause_of(step)
    _retry(turn, step, words, by_lead=by_lead, reason=reason)
    for other in turn.job.steps.values():
        if cause and cause_of(other) == cause:
            _retry(turn, other, "", by_lead=False, reason=reason)


def resume_starved(turn: Turn) -> None:
    """Let the steps that wait for a larger budget try again, because money has come back."""
    for step in turn.job.steps.values():
        if step.state == "needs_human" and (obstacle := step.obstacle) and obstacle.lacks_usd:
            graph.stop(turn, step)
            step.obstacle = None
            if obstacle.is_written:
                turn.move(step, "checking", "inspect")
            else:
                turn.move(step, "ready")


def _retry(turn: Turn, step: Step, words: str, *, by_lead: bool, reason: str) -> None:
    job, obstacle = turn.job, step.obstacle
    was_ended = step.state in ("cancelled", "failed")
    graph.stop(turn, step)
    step.obstacle, step.losses, step.ended, step.is_paused = None, 0, 0, step.is_paused and by_lead
    step.lead_retries += by_lead
    if obstacle is not None and obstacle.lacks_usd and not was_ended:
        words = _raise_budget(turn, obstacle, words)
    add_words(step, words)
    if not by_lead and (obstacle is None or budget.is_spent(step)):
        step.spent_usd = 0
    again = reason or "a person asks for its checks again"
    reason = "the lead asks for another attempt" if by_lead else "a person asks for another attempt"
    step.wants_line |= obstacle is not None and bool(obstacle.cause) and not step.plan.run
    if obstacle is not None and obstacle.is_written and not step.words:
        turn.move(step, "checking", "inspect", again)
    elif not step.attempt:
        step.failure = None
        turn.move(step, "waiting")
    elif obstacle is not None and not obstacle.is_written:
        step.wants_line = not step.plan.run
        turn.move(step, "ready", reason=reason)
    else:
        step.next = "same" if can_continue(step) and not was_ended else "resume"
        step.attempts_max = max(step.attempt + 1, 0 if step.failure else attempts_max(job, step))
        _grant(turn, step, reason)


def override(turn: Turn, step: Step) -> None:
    """Waive the one check or objection at which a step has stopped, on a person's word. All others still apply."""
    kind = _kind(step)
    if kind == "full":
        turn.job.checked, turn.job.fixes = len(turn.job.landings), 0
        graph.cancel_step(turn, step, "a person accepts the line without a green full check", is_replaced=True)
        return
    cause = step.obstacle or step.failure
    if waiver := (cause and cause.check) or kind:
        step.waived = sorted({*step.waived, waiver})
    if step.obstacle and step.obstacle.cause != RED_START and waiver not in ("", "merge", *step.skipped):
        step.skipped += (waiver,)
    graph.stop(turn, step)
    step.obstacle, step.is_paused = None, False
    turn.move(step, "checking", "queue" if kind == "control" else "inspect", "accepted by a person")
    if kind == "control":
        turn.job.queue.append(step.plan.name)


def add_words(step: Step, words: str) -> None:
    """Keep words for a step's next turn; a command has no use for any."""
    if not step.plan.run:
        step.words = "\n\n".join(filter(None, (step.words, words.strip())))[-WORDS_MAX:]


def _kind(step: Step) -> str:
    """Name the kind of failure at which a step has stopped; empty at an obstacle."""
    return "" if step.obstacle or step.failure is None else step.failure.kind


def _grant(turn: Turn, step: Step, reason: str) -> None:
    step.attempt += 1
    step.letters, step.waived, step.wants_line = 0, [], not step.plan.run
    turn.move(step, "ready", reason=reason)


def _raise_budget(turn: Turn, obstacle: Obstacle, words: str) -> str:
    """Raise the job's budget to the amount in an answer, or by what is lacking; return the words that are left."""
    job = turn.job
    amount = read_usd(words)
    if amount is not None and amount < 1_000_000:
        job.budget_usd = amount
    elif not words.strip():
        job.budget_usd = math.ceil(((job.budget_usd or 0) + obstacle.lacks_usd) * 100 - 1e-6) / 100
    else:
        return words
    turn.log("", f"a person sets the budget to ${job.budget_usd:.2f}")
    return ""


def _explain(step: Step, options: tuple[str, ...]) -> str:
    if step.obstacle and step.obstacle.lacks_usd:
        return (
            f"`retry` adds ${step.obstacle.lacks_usd:.2f} to the job's budget, an amount sets it, "
            "`cancel` drops the step."
        )
    meanings = {
        "accept": "`accept` waives this failure; the other checks still run",
        "retry": "`retry` tries again",
        "resume": "`resume` has it undo that change",
        "cancel": "`cancel` drops it and the steps after it",
    }
    if _kind(step) in _GRANTS:
        meanings["accept"] = "`accept` allows that change"
    elif _kind(step) == "full":
        meanings |= {
            "retry": "`retry` has an agent fix it",
            "accept": "`accept` continues although the check fails",
            "cancel": "`cancel` fails the job",
        }
    if cause_of(step):
        meanings["retry"] = "`retry` continues all steps that this has stopped"
    words = "" if step.plan.run else "\nOther words go to its next attempt."
    if is_halting(step):
        words += f"\nIf the change is intended, add the file to the step's `owns` in the plan.\n{REPLACE_HINT}"
    return "\n".join(f"{meanings[one]}." for one in options) + words
