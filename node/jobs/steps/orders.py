"""A person's orders about steps and about the job as a whole: when they are refused, and what they do."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from mesh.base.errors import Refused, Usage
from node.jobs.plan.checks import check_graph, check_plan
from node.jobs.plan.errors import PlanError
from node.jobs.state.events import Order
from node.jobs.state.job import ENDED, STEP_ENDED, Job, Step
from node.jobs.steps import escalation, full_check, graph, update, write
from node.jobs.steps.turn import Turn, brief, listed

_CLOSED: Final = ("accepted", "discarded")
_PACE: Final = ("pause", "resume", "finish", "refresh")
_OF_JOB: Final = ("accept", "discard", "change", "finish")


def refusal(job: Job, verb: str, step: Step | None) -> str | None:
    """Return why an order cannot be carried out now, or None."""
    if verb in ("update", "applied"):
        return update.refusal(job) if verb == "update" else None
    if verb == "cancel":
        return _cancel_refusal(job, step)
    if job.state in _CLOSED and (verb, job.state) != ("discard", "discarded"):
        return f"the job has been {job.state}"
    if verb in ("accept", "discard"):
        return _accept_refusal(job) if verb == "accept" else None
    if verb in _PACE:
        return (
            _resume_refusal(job, step)
            if verb == "resume"
            else f"the job is {job.state}"
            if job.ended
            else _pace_refusal(job, verb, step)
        )
    if verb == "change":
        is_early = job.is_planned and not any(one.is_approved for one in job.steps.values())
        return (
            "the job has no approved plan yet"
            if is_early
            else "the job was cancelled"
            if job.state == "cancelled"
            else None
        )
    if job.ended and job.is_planning:
        return "the job ended before its plan was whole"
    if step is not None:
        return _step_refusal(job, verb, step)
    if verb == "say":
        return "a task file has no lead; name a step, as in JOB/STEP"
    able = _targets(job, verb)
    if verb == "override" and len(able) > 1:
        return f"name one of the steps {listed([one.plan.name for one in able])}, as in JOB/STEP"
    is_unchecked = verb == "retry" and job.ended and not full_check.is_checked(job)
    return None if able or is_unchecked else "no step has stopped" if verb == "retry" else "no step waits with a result"


def check(job: Job, order: Order) -> None:
    """Check the arguments of an order.

    Raises:
        Usage: They are wrong.
        Refused: They are about an earlier state of the job.
    """
    if order.update is not None and order.update.line != job.line:
        raise Refused("the job has changed meanwhile; accept it again when it has finished", reason="changed")
    if order.step and order.verb in _OF_JOB:
        raise Usage(f"`{order.verb}` is for the whole job", hint="`job override JOB/STEP` accepts one step's result")
    if order.verb == "say" and not order.text.strip():
        raise Usage("there are no words to say")
    if len(order.text) > escalation.WORDS_MAX:
        raise Usage(f"the text has more than {escalation.WORDS_MAX} characters")
    if order.verb != "change":
        return
    if order.plan is None or not order.plan.steps:
        raise Usage("`change` needs a file with all the steps of the job")
    if bool(order.plan.goal) != job.is_planned:
        raise Usage(
            "the file must have the job's `goal`"
            if job.is_planned
            else "a task file cannot get a `goal`; start a new job"
        )
    known = set(job.steps) - {one.name for one in order.plan.steps}
    problems = (
        check_plan(order.plan, job.profile, known) if job.is_planned and job.profile else check_graph(order.plan, known)
    )
    if problems:
        raise PlanError(problems)


def carry_out(turn: Turn, order: Order) -> None:
    """Carry out an order that is not refused."""
    job, step = turn.job, turn.job.steps.get(order.step)
    if order.verb == "cancel":
        _cancel(turn, step, order.text)
    elif order.verb in ("accept", "discard"):
        if job.state not in _CLOSED:
            graph.end_job(turn, "accepted" if order.verb == "accept" else "discarded", order.text)
    elif order.verb == "change":
        assert order.plan is not None
        graph.reopen(turn)
        turn.log("", "a person changes the plan")
        _change_budget(turn, order.plan.budget_usd)
        graph.set_plan(turn, order.plan)
        graph.note_approval(job, order.plan.steps if job.is_planned else ())
    elif order.update is not None:
        update.add(turn, order.update, ())
    elif order.verb == "applied":
        job.applied = order.text
    elif order.verb == "say":
        assert step is not None
        _say(turn, step, order.text)
    elif order.verb in _PACE:
        _set_pace(turn, step, order)
    elif order.verb == "override":
        escalation.override(turn, target := step or _targets(job, "override")[0])
        if order.text:
            turn.log(target.plan.name, f"the reason: {order.text}")
    else:
        graph.reopen(turn)
        for one in [step] if step else _targets(job, "retry"):
            escalation.retry(turn, one, order.text)


def _set_pace(turn: Turn, step: Step | None, order: Order) -> None:
    job = turn.job
    if order.verb == "pause":
        _pause(turn, step, order.text)
    elif order.verb == "finish":
        job.is_finishing, job.is_paused, job.plan = True, False, replace(job.plan, parts=())
        turn.log("", "a person finishes the job with the steps that have begun")
    elif order.verb == "refresh":
        assert step is not None
        step.wants_line = True
        turn.log(order.step, "a person asks that the newest work be merged into it")
        if step.stage == "verify":
            _check_again(turn, step)
    elif step is not None and step.is_paused:
        _say(turn, step, order.text) if order.text.strip() and not step.plan.run else _go_on(turn, step)
    else:
        job.is_paused &= step is not None
        for one in () if step else job.steps.values():
            _go_on(turn, one)
        for one in _targets(job, "resume"):
            escalation.retry(turn, one, order.text)


def _pause(turn: Turn, step: Step | None, words: str) -> None:
    """Let running turns end, and begin no other. A step's result is held back too, and the words wait for its next
    turn.
    """
    turn.log(
        step.plan.name if step else "", f"a person pauses it: {brief(words, 200)}" if words else "a person pauses it"
    )
    if step is None:
        turn.job.is_paused = True
        return
    step.is_paused = True
    escalation.add_words(step, words)
    if step.state == "checking" and step.words:
        write.continue_with_words(turn, step)
    elif step.state == "checking":
        _check_again(turn, step)


def _go_on(turn: Turn, step: Step) -> None:
    if step.is_paused:
        step.is_paused, step.reason = False, step.reason if graph.has_stopped(step) else ""
        turn.log(step.plan.name, "a person lets it go on")


def _check_again(turn: Turn, step: Step) -> None:
    graph.stop(turn, step)
    turn.move(step, "checking", "inspect")


def _resume_refusal(job: Job, step: Step | None) -> str | None:
    if job.halt or (step.is_paused if step else job.is_paused or any(one.is_paused for one in job.steps.values())):
        return None
    if step is not None:
        return f"{step.plan.name} is not paused" + ("; resume the whole job" if job.is_paused else "")
    return (
        f"the job continues by itself once this ends: {job.held}"
        if job.held
        else "the job is neither paused nor halted"
    )


def _pace_refusal(job: Job, verb: str, step: Step | None) -> str | None:
    """Return why a job that runs cannot be paused or finished, or a step not be paused or refreshed."""
    if verb == "finish":
        is_early = any(not one.part and one.kind not in ("lead", "read_result") for one in job.lead.errands) or any(
            not one.name for one in job.lead.gates
        )
        return "its plan is not approved yet; reject or cancel it" if is_early or not job.steps else None
    if step is None:
        return "name a step, as in JOB/STEP" if verb == "refresh" else None
    name = step.plan.name
    if step.state in STEP_ENDED or graph.is_landed(job, step):
        return f"{name} is {step.state if step.state in STEP_ENDED else 'done'}"
    if verb == "refresh":
        return f"{name} is a command, and runs on the newest work each time" if step.plan.run else None
    return f"{name} has stopped already" if graph.has_stopped(step) else None


def _change_budget(turn: Turn, budget_usd: float | None) -> None:
    """Take a changed file's budget, and let the step that lacked money try again; a file removes only a budget that it
    has set.
    """
    job = turn.job
    if budget_usd == job.plan.budget_usd or (budget_usd is None and job.budget_usd != job.plan.budget_usd):
        return
    job.budget_usd = budget_usd
    for step in job.steps.values():
        if step.state == "needs_human" and step.obstacle and step.obstacle.lacks_usd:
            step.obstacle = replace(step.obstacle, lacks_usd=0)
            escalation.retry(turn, step)


def _cancel(turn: Turn, step: Step | None, reason: str) -> None:
    if step is not None and step.state not in STEP_ENDED:
        graph.cancel_step(turn, step, reason or "cancelled by a person")
    elif step is None and turn.job.state not in ENDED:
        graph.end_job(turn, "cancelled", reason)


def _say(turn: Turn, step: Step, words: str) -> None:
    turn.log(step.plan.name, f"a person says: {brief(words, 200)}")
    step.directions = f"{step.directions}\n\n{words}".strip()[-escalation.WORDS_MAX :]
    _go_on(turn, step)
    if graph.has_stopped(step):
        escalation.retry(turn, step, words)
        return
    escalation.add_words(step, words)
    if step.state == "checking":
        write.continue_with_words(turn, step)


def _targets(job: Job, verb: str) -> list[Step]:
    """List the steps that an order without a step means."""
    if verb == "resume":
        return [one for one in job.steps.values() if escalation.is_halting(one)]
    return [one for one in job.steps.values() if _step_refusal(job, verb, one) is None]


def _step_refusal(job: Job, verb: str, step: Step) -> str | None:
    name = step.plan.name
    if graph.is_landed(job, step):
        return f"{name} is done"
    if step.is_replaced:
        return f"{name} is no longer in the plan"
    if verb == "retry":
        if step.state == "skipped":
            return f"{name} is skipped because {step.reason}; retry that step"
        return None if graph.has_stopped(step) or step.state in ("failed", "cancelled") else f"{name} has not stopped"
    if step.state in STEP_ENDED:
        return f"{name} is {step.state}"
    if verb == "say":
        return f"{name} is a command, and has no agent to tell" if step.plan.run else None
    return escalation.override_refusal(step) if graph.has_stopped(step) else f"{name} waits for no decision"


def _cancel_refusal(job: Job, step: Step | None) -> str | None:
    if step is not None:
        return f"{step.plan.name} is done" if graph.is_landed(job, step) else None
    if job.state == "ready":
        return "the job has finished; accept or discard it"
    return "the job has been accepted" if job.state == "accepted" else None


def _accept_refusal(job: Job) -> str | None:
    if job.state not in ENDED or job.train:
        return "the job has not ended"
    if job.state == "ready":
        return None
    if not job.landings:
        return "no step of the job was merged"
    return None if full_check.is_checked(job) else "the full check has not passed on the job's work"
