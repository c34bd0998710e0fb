"""Runs one command as a check: again if its task is lost or lacks something, and once more elsewhere if it is red."""

from __future__ import annotations

import re
from typing import Final

from msgspec.structs import replace

from node.jobs.plan.file_kinds import lists_dependencies
from node.jobs.state.actions import Record, RunCommand
from node.jobs.state.events import IGNORED, QUARANTINE_RUNS, SETUP, Ended, Failed
from node.jobs.state.job import Check, Failure, Obstacle, Pending, Result, Step
from node.jobs.steps import commands, environment, escalation, models, red_start, setups
from node.jobs.steps.turn import Turn, brief

TRIES_MAX: Final = 4
RESULTS_MAX: Final = 16
"""Verdicts that a step keeps; the oldest are dropped."""
AVOIDED_MAX: Final = 16
NO_VERDICT: Final = frozenset({"lost", "limited", "refused", "cancelled"})
HOPELESS: Final = frozenset({"refused", "cancelled"})
_MUST_FAIL: Final = frozenset({"red", "red_before"})
_MEANINGS: Final = {
    ("red", True): "the test fails without the step's code, as it should",
    ("red", False): "no test fails without the step's code",
    ("prove", True): "the new test passes",
    ("prove", False): "the new test fails",
    ("control", True): "the check passes with the old tests too",
    ("control", False): "the check fails with the old tests",
}
_TOLERATED: Final = "only tolerated tests fail"
_EXCERPT_CHARS_MAX: Final = 400
_NEVER_A_STEPS: Final = re.compile(rf"{SETUP}|the program [^/]+|{IGNORED} .+")
_STACK_FRAME: Final = re.compile(r"\s+at \S.*:\d+\)?(?: \{)?")
_NOT_FOUND: Final = re.compile(
    r"ERROR: (?:file or directory )?not found|no tests ran|\d deselected in |Ran 0 tests|NO TESTS RAN"
    r"|_FailedTest(?s:.)*?(?:has no attribute|No module named) '(?:[\w.]*\.)?[tT]est\w*'"
    r"|No tests? (?:files )?found|^Could not find '|no test target named",
    re.MULTILINE,
)
"""Output by which runners say that they did not find a test."""
_NOT_BUILT: Final = re.compile(r"ERROR collecting|errors? during collection|while loading conftest|\[build failed\]")


def run(turn: Turn, name: str, stage: str, check: Check, prefer: str = "") -> None:
    """Start a check of a step, or of the job's branch if ``name`` is empty; on the machine ``prefer`` if it can."""
    job = turn.job
    step = job.steps.get(name)
    place = models.placement(job, step if check.kind in ("run", "red_before", "control") else None, check.avoid)
    # The control and a step's start are to be free of what the step has changed.
    owner = None if check.kind in ("control", "red_before") or check.failure else step
    if not prefer and (stocked := setups.machine_with(job, step)) not in place.avoid:
        prefer = stocked
    may_fail = check.kind in (*_MUST_FAIL, "control") or stage in ("bisect", "base")
    turn.emit(
        RunCommand(
            id=turn.new_id(name, stage),
            step=name,
            commit=check.commit,
            command=red_start.command_for(job, check),
            # A condition about agents says who writes, and would only narrow the machines that can check.
            placement=replace(
                place, where=tuple(one for one in place.where if not one.startswith("agent")), prefer=prefer
            ),
            cwd=check.cwd,
            env=commands.env_of(job),
            timeout_s=check.timeout_s
            or (step.plan.timeout_s if step and check.kind in ("run", "red_before") else None),
            is_check=True,
            # The work of a step that changed no file is elsewhere, such as a deployment.
            must_run=check.without_cache or (step is not None and step.commit == step.start),
            expects_failure=may_fail or bool(check.lacks) or job.red_start is not None,
            is_begun=stage != "base",
            without_cache=check.without_cache,
            setups_of=setups.usable_by(job, owner),
        ),
        check=check,
    )


def settle(turn: Turn, pending: Pending, event: Ended | Failed) -> Result | Obstacle | None:
    """Judge the end of a check's task; None if it runs again."""
    assert pending.check is not None
    found = _judge(turn, pending, pending.check, event)
    if isinstance(found, Obstacle):
        return replace(found, check=pending.check.key)
    return found


def _judge(turn: Turn, pending: Pending, check: Check, event: Ended | Failed) -> Result | Obstacle | None:
    avoid = (*check.avoid, pending.node) if pending.node else check.avoid
    if isinstance(event, Failed) or event.outcome in NO_VERDICT:
        if isinstance(event, Failed) or event.outcome in HOPELESS or check.tries + 1 >= TRIES_MAX:
            why = event.reason or "its task was cancelled or lost"
            return Obstacle(f"{label(check)} could not run: {brief(why, 300)}", is_written=True)
        run(turn, pending.step, pending.stage, replace(check, tries=check.tries + 1, avoid=avoid))
        return None
    if check.failure is None and red_start.tolerates(turn.job, turn.job.steps.get(pending.step), event):
        # Old failures are no proof that a new test fails without the step's code.
        passed = check.kind not in _MUST_FAIL
        return Result(
            check.kind,
            brief(check.text, 200),
            passed,
            0,
            (_TOLERATED,),
            event.took_ms,
            task=event.task,
            is_tolerated=passed,
        )
    if check.failure is not None:
        return _compared(turn, pending, check, event)
    is_suspect = _is_suspect(turn, pending, check, event)
    if is_suspect and _look_further(turn, pending, replace(check, avoid=avoid), event):
        return None
    if is_suspect and (pending.stage == "base" or _is_setup_broken(turn, pending, check, event)):
        return environment.obstacle_of(event, pending.name, is_written=True)
    if check.lacks and not event.lacks:
        turn.job.avoid = tuple(dict.fromkeys((*turn.job.avoid, *check.avoid[-1:])))[-AVOIDED_MAX:]
    passed = _is_red(check, event) if check.kind in _MUST_FAIL else event.outcome == "ok"
    may_be_flaky = event.outcome == "failed" and not (passed or is_suspect or check.kind in _MUST_FAIL)
    if may_be_flaky and check.reds + 1 < (QUARANTINE_RUNS if event.is_quarantined else 2):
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
        reasons = [_reason(check, event), _excerpt(event.tail)]
    return Result(
        check.kind,
        brief(check.text, 200),
        passed,
        reasons=tuple(filter(None, reasons)),
        took_ms=event.took_ms,
        task=event.task or pending.task,
        is_flaky=is_flaky,
    )


def _excerpt(output: str) -> str:
    """Return the last whole lines of an output, without the stack frames that would push its cause out."""
    text = "\n".join(line for line in output.split("\n") if line.strip() and not _STACK_FRAME.fullmatch(line[:400]))
    end = text[-_EXCERPT_CHARS_MAX:]
    return (end.partition("\n")[2] or end if end != text else end).strip()


def _is_suspect(turn: Turn, pending: Pending, check: Check, event: Ended) -> bool:
    """Tell whether the environment may be at fault. A new test lacks what its step adds, and is meant to."""
    if event.outcome != "failed" or event.lacks in ("", turn.job.base_lacks):
        return False
    return check.kind not in _MUST_FAIL or not environment.is_added_by(turn.job.steps[pending.step], event.lacks)


def _is_setup_broken(turn: Turn, pending: Pending, check: Check, event: Ended) -> bool:
    """Tell whether a check that must fail did so only by its setup. A step's own manifest may need the step's code."""
    if check.kind not in _MUST_FAIL or event.lacks != SETUP:
        return False
    return check.kind != "red" or not any(map(lists_dependencies, turn.job.steps[pending.step].changed))


def _look_further(turn: Turn, pending: Pending, check: Check, event: Ended) -> bool:
    """Run a check that lacks something without the cache, then elsewhere, then on its step's start; tell whether one of
    these was left.
    """
    job, step = turn.job, turn.job.steps.get(pending.step)
    if not check.without_cache:
        lacked = "its setup failed" if event.lacks == SETUP else f"it lacked {event.lacks}"
        turn.log(pending.step, f"a check runs again without the setup's cache, because {lacked}")
        run(turn, pending.step, pending.stage, replace(check, without_cache=True, avoid=check.avoid[:-1]), pending.node)
    elif not check.lacks and job.machines > 1:
        run(turn, pending.step, pending.stage, replace(check, lacks=event.lacks))
    elif step is None or check.kind in _MUST_FAIL:
        return False
    elif check.kind == "run" and not _NEVER_A_STEPS.fullmatch(event.lacks):
        return False  # A step's own command may name just what the step is to write.
    else:
        command = check.text if check.kind == "run" else commands.profile_of(job).check or check.text
        probe = replace(check, commit=step.start, command=command, avoid=(), lacks=event.lacks)
        run(turn, pending.step, pending.stage, replace(probe, failure=failure_of(check, event)), pending.node)
    return True


def _compared(turn: Turn, pending: Pending, check: Check, event: Ended) -> Result | Obstacle:
    """Blame the environment if a step's start lacks the same as its result, and else the work."""
    assert check.failure is not None
    if event.lacks == check.lacks:
        words = turn.job.steps[pending.step].message
        return environment.obstacle_of(event, pending.name, last_words=words, is_written=True)
    reasons = (check.failure.reason, _excerpt(check.failure.output))
    return Result(check.kind, brief(check.text, 200), False, reasons=tuple(filter(None, reasons)))


def _is_red(check: Check, event: Ended) -> bool:
    """Tell whether a test failed or could not be built; one that was not found did neither."""
    return event.outcome == "failed" and (check.kind != "red" or not is_not_found(event.tail))


def is_not_found(output: str) -> bool:
    """Tell whether a runner has failed only because it did not find the test."""
    return bool(_NOT_FOUND.search(output)) and not _NOT_BUILT.search(output)


def failure_of(check: Check, event: Ended) -> Failure:
    """Describe a red check for the next attempt."""
    if check.failure is not None:
        return check.failure
    mark = escalation.signature(check.text, event.outcome) + (event.signature or escalation.signature(event.tail))
    return Failure(check.kind, _reason(check, event), event.tail[-4096:], brief(check.text, 200), mark, check=check.key)


def keep(turn: Turn, step: Step, result: Result) -> None:
    """Keep a verdict with its step, and log it."""
    step.results = [*step.results[-RESULTS_MAX + 1 :], replace(result, attempt=step.attempt, commit=step.commit)]
    turn.log(step.plan.name, describe(result))


def describe(result: Result) -> str:
    """Put a verdict into one line."""
    if result.is_tolerated:
        return f"{result.kind}: {_TOLERATED} ({brief(result.text, 80)})"
    word = "flaky" if result.is_flaky else "pass" if result.passed else "fail"
    why = f": {result.reasons[0]}" if result.reasons and result.kind in ("model", "agent", "review") else ""
    meaning = _MEANINGS.get((result.kind, result.passed)) if not result.is_flaky else None
    return (meaning or f"{result.kind} {word}") + (f" ({brief(result.text, 80)})" if result.text else "") + why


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
        how = "is not found" if event.outcome == "failed" and not event.failures else "does not fail"
        return f"{label(check)} {how} on the step's start with only the new test files, so it proves nothing."
    if check.kind == "red_before":
        return f"{label(check)} passes without the step's work, so it proves nothing."
    if event.lacks == SETUP:
        return f"{label(check)} could not run, because the setup fails on the result."
    if event.lacks:
        return f"{label(check)} lacks {brief(event.lacks, 100)}, which the setup does not install from the result."
    return f"{label(check)} failed" + (f" ({brief(event.reason, 300)})." if event.reason else ".")
