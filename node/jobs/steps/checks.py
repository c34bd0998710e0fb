"""Runs one command as a check: again if its task is lost, and once more elsewhere if it is red."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from node.jobs.state.actions import Record, RunCommand
from node.jobs.state.events import QUARANTINE_RUNS, Ended, Failed
from node.jobs.state.job import Check, Failure, Obstacle, Pending, Result, Step
from node.jobs.steps import commands, escalation, models
from node.jobs.steps.turn import Turn, brief

TRIES_MAX: Final = 4
RESULTS_MAX: Final = 16
"""Verdicts that a step keeps; the oldest are dropped."""
NO_VERDICT: Final = frozenset({"lost", "limited", "refused", "cancelled"})
HOPELESS: Final = frozenset({"refused", "cancelled"})
_MUST_FAIL: Final = frozenset({"red", "red_before"})


def run(turn: Turn, name: str, stage: str, check: Check) -> None:
    """Start a check of a step, or of the job's branch if ``name`` is empty."""
    job = turn.job
    step = job.steps.get(name)
    place = models.placement(job, step if check.kind in ("run", "red_before", "control") else None, check.avoid)
    turn.emit(
        RunCommand(
            id=turn.new_id(name, stage),
            step=name,
            commit=check.commit,
            command=check.command or check.text,
            # A condition about agents says who writes, and would only narrow the machines that can check.
            placement=replace(place, where=tuple(one for one in place.where if not one.startswith("agent"))),
            cwd=check.cwd,
            env=commands.env_of(job),
            timeout_s=check.timeout_s
            or (step.plan.timeout_s if step and check.kind in ("run", "red_before") else None),
            is_check=True,
            # The work of a step that changed no file is elsewhere, such as a deployment.
            must_run=step is not None and step.commit == step.start,
            expects_failure=check.kind in _MUST_FAIL or check.kind == "control" or stage == "bisect",
            is_begun=True,
        ),
        check=check,
    )


def settle(turn: Turn, pending: Pending, event: Ended | Failed) -> Result | Obstacle | None:
    """Judge the end of a check's task; None if it runs again."""
    check = pending.check
    assert check is not None
    avoid = (*check.avoid, pending.node) if pending.node else check.avoid
    if isinstance(event, Failed) or event.outcome in NO_VERDICT:
        if isinstance(event, Failed) or event.outcome in HOPELESS or check.tries + 1 >= TRIES_MAX:
            why = event.reason or "its task was cancelled or lost"
            return Obstacle(f"{label(check)} could not run: {brief(why, 300)}", is_written=True)
        run(turn, pending.step, pending.stage, replace(check, tries=check.tries + 1, avoid=avoid))
        return None
    passed = event.outcome == ("failed" if check.kind in _MUST_FAIL else "ok")
    if event.outcome == "failed" and not passed and check.reds + 1 < (QUARANTINE_RUNS if event.is_quarantined else 2):
        run(
            turn,
            pending.step,
            pending.stage,
            replace(check, reds=check.reds + 1, tests=check.tests or event.tests[:20], avoid=avoid),
        )
        return None
    is_flaky = passed and check.reds > 0
    if is_flaky:
        flaky = turn.new_id(pending.step, "record")
        turn.emit(
            Record(id=flaky, step=pending.step, outcome="flaky", tests=check.tests, node=avoid[0] if avoid else "")
        )
    if passed:
        reasons = ["flaky: it failed, and then passed on the same commit"] * is_flaky + [event.reason] * (
            event.outcome == "ok"
        )
    else:
        reasons = [_reason(check, event), event.tail[-300:].strip()]
    return Result(
        check.kind,
        brief(check.text, 200),
        passed,
        reasons=tuple(filter(None, reasons)),
        took_ms=event.took_ms,
        task=event.task or pending.task,
        is_flaky=is_flaky,
    )


def failure_of(check: Check, event: Ended) -> Failure:
    """Describe a red check for the next attempt."""
    mark = escalation.signature(check.text, event.outcome) + (event.signature or escalation.signature(event.tail))
    return Failure(check.kind, _reason(check, event), event.tail[-4096:], brief(check.text, 200), mark)


def keep(turn: Turn, step: Step, result: Result) -> None:
    """Keep a verdict with its step, and log it."""
    step.results = [*step.results[-RESULTS_MAX + 1 :], replace(result, attempt=step.attempt)]
    turn.log(step.plan.name, describe(result))


def describe(result: Result) -> str:
    """Put a verdict into one line."""
    word = "flaky" if result.is_flaky else "pass" if result.passed else "fail"
    why = f": {result.reasons[0]}" if result.reasons and result.kind in ("model", "agent", "review") else ""
    return f"{result.kind} {word}" + (f" ({brief(result.text, 80)})" if result.text else "") + why


def label(check: Check) -> str:
    """Name a check at the start of a sentence."""
    names = {
        "red": "The test",
        "prove": "The test",
        "full": "The full check",
        "model": "The model's check",
        "agent": "The agent's check",
    }
    if check.kind == "review":
        return "The review"
    if check.command and check.kind not in names:
        return "The check of the affected tests"
    return f"{names.get(check.kind, 'The check')} `{brief(check.text, 120)}`"


def _reason(check: Check, event: Ended) -> str:
    if event.outcome not in ("ok", "failed"):
        return f"{label(check)} {'stalled' if event.outcome == 'stalled' else 'ran out of time'}."
    if check.kind == "red":
        return f"{label(check)} passes at the commit where it should fail, so it proves nothing."
    if check.kind == "red_before":
        return f"{label(check)} passes without the step's work, so it proves nothing."
    return f"{label(check)} failed" + (f" ({brief(event.reason, 300)})." if event.reason else ".")
