"""The engine of a job: a pure function from an event to the job's next state and actions.

An event is first handed to the part that awaits it. Then the lead and the scheduler look at the state as it stands and
start whatever can start, until neither changes anything. So the state alone says what comes next, and may be stored and
read back between any two events.
"""

from __future__ import annotations

from typing import Final

from mesh.base.errors import Refused, Usage
from node.jobs.lead import answers, lead
from node.jobs.lead.prompts import red_start_section
from node.jobs.lead.rights import ordinary_patterns
from node.jobs.plan.plan import Plan
from node.jobs.state.actions import Action, RunAgent
from node.jobs.state.events import (
    Answered,
    Conditions,
    Done,
    Ended,
    Event,
    Failed,
    Inspected,
    Judged,
    Merged,
    Order,
    Rebased,
    Started,
    Tick,
)
from node.jobs.state.job import ENDED, STEP_ACTIVE, STEP_ENDED, Job, JobState, Pending, Settings, Step
from node.jobs.steps import (
    base_check,
    budget,
    documents,
    escalation,
    full_check,
    graph,
    merge_queue,
    orders,
    outage,
    profile_change,
    refresh,
    review,
    schedule,
    update,
    verify,
    write,
)
from node.jobs.steps.prompts import DONE
from node.jobs.steps.turn import ENTRY_CHARS_MAX, Turn, brief, is_working, listed

LEAD_VERBS: Final = ("approve", "reject", "changes", "edit", "back", "rethink", "more", "promote", "ask")
TASKS_MAX: Final = 12
"""Ids of its writers' tasks that a step keeps."""
_PASSES_MAX: Final = 10_000
_ON_COMMIT: Final = {
    "merge": merge_queue.on_merged,
    "refresh": refresh.on_merged,
    "documents": documents.on_written,
    "strays": verify.on_strays_dropped,
}

_Outcome = Ended | Judged | Inspected | Merged | Rebased | Answered | Done | Failed


def new_job(
    id: str,
    *,
    project: str,
    text: str,
    base: str,
    now: float,
    settings: Settings = Settings(),  # noqa: B008 - frozen
    plan: Plan | None = None,
    branch: str = "",
    budget_usd: float | None = None,
    parallel: int | None = None,
) -> Job:
    """Make a job from a plan that has been checked, or from the goal ``text``. Its first event is ``Conditions``."""
    plan = Plan(goal=text) if plan is None else plan
    is_planned = bool(plan.goal)
    job = Job(
        id=id,
        project=project,
        text=plan.goal or text,
        base=base,
        line=base,
        created=now,
        settings=settings,
        is_planned=is_planned,
        is_planning=is_planned,
        branch=branch,
        plan=plan,
        state="planning" if is_planned else "running",
        parallel=parallel,
        budget_usd=plan.budget_usd if budget_usd is None else budget_usd,
    )
    if not is_planned:
        graph.set_plan(Turn(job, now), plan)
    return job


def handle(job: Job, event: Event, now: float) -> list[Action]:
    """Change a job by one event, and return the actions that follow. A result that nothing awaits is ignored.

    Raises:
        Refused: An order cannot be carried out now; nothing has changed.
        Usage: An order is wrong; nothing has changed.
    """
    turn = Turn(job, now)
    if isinstance(event, Order):
        check_order(job, event)
        (lead.on_order if _is_for_lead(job, event.verb, event.step) else orders.carry_out)(turn, event)
    elif isinstance(event, Conditions):
        job.held = event.held
        job.machines = event.machines
        if event.base and job.profile is None and not job.lead.is_begun:
            job.base = job.line = event.base
        if event.profile is not None:
            profile_change.adopt(turn, event.profile)
    elif isinstance(event, Started):
        _on_started(turn, event)
    elif not isinstance(event, Tick) and (pending := job.pending.pop(event.id, None)) is not None:
        if isinstance(event, Ended | Judged):
            budget.book(job, pending, event)
        if not pending.is_dropped:
            _on_result(turn, pending, event)
    _advance(turn)
    return turn.actions


def fail(job: Job, reason: str, now: float) -> list[Action]:
    """End a job as failed for a reason from outside, such as a profile that was rejected."""
    turn = Turn(job, now)
    if job.state not in ENDED:
        graph.end_job(turn, "failed", reason)
    return turn.actions


def charge(job: Job, ended: Ended) -> list[Action]:
    """Count the cost of a task that ran for a job outside the engine; the same task twice in a row counts once."""
    if job.charged != ended.id:
        job.charged = ended.id
        budget.book(job, Pending("RunAgent", "", ""), ended)
    return []


def recount(job: Job, task: str, cost_usd: float, now: float) -> list[Action]:
    """Count the true cost of a lost task that was seen to end; a second time changes nothing."""
    turn = Turn(job, now)
    if (lost := job.lost.get(task)) is not None:
        budget.recount(job, task, cost_usd)
        turn.log(lost.step, f"the lost task {task[:12]} has cost ${cost_usd:.2f} of its ${lost.usd:.2f}")
        escalation.resume_starved(turn)
        _advance(turn)
    return turn.actions


def wake_at(job: Job) -> float | None:
    """Return the time of the next ``Tick``, if one is needed."""
    if job.state in ENDED:
        return None
    times = [one.not_before for one in job.steps.values() if one.state == "ready"]
    return min(filter(None, (*times, full_check.due_at(job), lead.due_at(job), outage.due_at(job))), default=None)


def refusal(job: Job, verb: str, step: str = "") -> str | None:
    """Return why an order cannot be carried out now, or None; ``step`` must be one of the job's."""
    if _is_for_lead(job, verb, step):
        return lead.refusal(job, verb, step)
    if verb in LEAD_VERBS:
        return "a task file has no lead and no gate"
    return orders.refusal(job, verb, job.steps[step] if step else None)


def check_order(job: Job, order: Order) -> None:
    """Raise as ``handle`` would for an order that is wrong or refused."""
    if not _is_for_lead(job, order.verb, order.step):
        if order.step and order.step not in job.steps:
            raise Usage(
                f"the job has no step {order.step!r}",
                hint=f"its steps are {listed(job.steps, 10) or 'not planned yet'}",
            )
        orders.check(job, order)
    if (why := refusal(job, order.verb, order.step)) is not None:
        is_early = order.verb == "accept" and not job.ended
        raise Refused(why, reason="state", hint="see what it waits for: hivemesh job show" if is_early else "")


def directions_for(job: Job, action: RunAgent) -> str:
    """Return what the running agent of an action should know, and its prompt lacks."""
    pending = job.pending.get(action.id)
    if pending is None or pending.is_dropped:
        return ""
    if pending.stage == "plan" and (text := red_start_section(job)) not in str(action.prompt[0]):
        return text
    if pending.stage == "write" and not (step := job.steps[pending.step]).is_paused:
        return step.words.removeprefix(step.told)
    return ""


def is_idle(job: Job) -> bool:
    """Tell whether a job has ended and awaits no result."""
    return job.state in ENDED and not job.pending


def needs_person(job: Job) -> bool:
    """Tell whether nothing goes on until a person answers."""
    is_asking = any(one.kind == "Ask" for one in job.pending.values())
    return is_asking and job.state in ("waiting", "held") and not _is_busy(job)


def _is_for_lead(job: Job, verb: str, step: str) -> bool:
    return job.is_planned and (verb in LEAD_VERBS or (verb == "say" and not step))


def _on_started(turn: Turn, event: Started) -> None:
    pending = turn.job.pending.get(event.id)
    if pending is not None and not event.task and not pending.is_dropped:
        turn.job.steps[pending.step].node, turn.job.steps[pending.step].name = event.node, event.name
        turn.log(pending.step, event.note)
    if pending is None or event.task in ("", pending.task):
        return
    pending.task, pending.node, pending.name, pending.choice = event.task, event.node, event.name, event.choice
    pending.since = turn.now
    if pending.is_dropped:
        return
    if event.note and all(one.text != brief(event.note, ENTRY_CHARS_MAX) for one in turn.job.log):
        turn.log(pending.step, event.note)
    if not pending.is_lead and pending.stage in ("write", "test"):
        step = turn.job.steps[pending.step]
        step.node, step.name, step.platform, step.choice = event.node, event.name, event.platform, event.choice
        step.tasks = [*step.tasks[-TASKS_MAX + 1 :], event.task]
        turn.log(
            pending.step,
            f"attempt {step.attempt} is task {event.task[:12]} on {event.name}"
            + f", which asks for its {DONE}" * bool(step.letters),
        )


def _on_result(turn: Turn, pending: Pending, event: _Outcome) -> None:
    """Hand a result to the part that awaits it."""
    if pending.stage == answers.STAGE:
        assert isinstance(event, Ended | Failed)
        answers.on_ended(turn, event)
        return
    if isinstance(event, Ended) and event.is_outage:
        outage.on_failure(turn, pending, event)
    elif isinstance(event, Ended) and event.outcome == "ok" and pending.kind == "RunAgent":
        outage.end(turn)
    if pending.is_lead:
        lead.on_result(turn, pending, event)
    elif pending.stage == outage.STAGE:
        assert isinstance(event, Answered | Failed)
        outage.on_answer(turn, event)
    elif pending.step:
        _on_step_result(turn, turn.job.steps[pending.step], pending, event)
    elif pending.stage == "base":
        assert isinstance(event, Ended | Answered | Failed)
        base_check.on_result(turn, pending, event)
    elif pending.stage == escalation.RED_START:
        assert isinstance(event, Answered | Failed)
        base_check.choose(turn, event.option if isinstance(event, Answered) else "cancel")
    elif pending.stage == "rebase":
        if isinstance(event, Rebased):
            update.add(turn, event.update, ordinary_patterns(turn.job))
        elif isinstance(event, Failed):
            turn.log("", f"new commits of {turn.job.branch} cannot be taken in: {event.reason}")
    elif pending.kind == "Ask":
        assert isinstance(event, Answered | Failed)
        full_check.on_answer(turn, event)
    else:
        assert isinstance(event, Ended | Failed)
        full_check.on_checked(turn, pending, event)


def _on_step_result(turn: Turn, step: Step, pending: Pending, event: _Outcome) -> None:
    match pending.stage, event:
        case "write" | "test", Ended() | Failed():
            write.on_ended(turn, step, pending, event)
        case "inspect" | "inspect-red" | "inspect-pair", Inspected() | Failed():
            verify.on_inspected(turn, step, pending, event)
        case "red" | "prove" | "red_before" | "run" | "check", Ended() | Failed():
            verify.on_command(turn, step, pending, event)
        case "model" | "agent" | "review", Ended() | Judged() | Failed():
            review.on_result(turn, step, pending, event)
        case "merge" | "refresh" | "documents" | "strays", Merged() | Failed():
            _ON_COMMIT[pending.stage](turn, step, event)
        case "train", Ended() | Failed():
            merge_queue.on_checked(turn, step, pending, event)
        case "move", Done() | Failed():
            merge_queue.on_moved(turn, step, event)
        case "ask", Answered() | Failed():
            escalation.on_answer(turn, step, event)
        case _:
            raise AssertionError(f"{type(event).__name__} is no result of {event.id}")


def _advance(turn: Turn) -> None:
    job = turn.job
    outage.advance(turn)
    for _ in range(_PASSES_MAX):
        changes = turn.changes
        if job.is_planned and job.state not in ENDED:
            lead.advance(turn)
        if job.state in ENDED:
            return
        schedule.advance(turn)
        if changes == turn.changes:
            break
    else:
        raise AssertionError("the engine does not come to rest")
    if not outage.why_agents_wait(job) and not is_working(job):  # No agent is left to try.
        outage.end(turn)
    state, reason = _state_of(job)
    if state == "ready" and update.is_due(job):
        update.look(turn)
        state = "running"
    if state == "ready" or state == "failed":
        graph.end_job(turn, state, reason)
        return
    if state != job.state:
        turn.log("", f"{state}: {reason}" if reason else state)
    job.state, job.reason = state, reason


def _is_busy(job: Job) -> bool:
    """Tell whether the job goes on by itself, now or after a pause."""
    return is_working(job) or bool(outage.due_at(job)) or any(one.not_before for one in job.steps.values())


def _state_of(job: Job) -> tuple[JobState, str]:
    steps = job.steps.values()
    if job.halt:
        return "held", job.halt
    if job.is_paused and (job.is_planning or job.lead.errands or any(one.state not in STEP_ENDED for one in steps)):
        return "held", "it is paused; `job resume` lets it go on"
    if why := outage.why_agents_wait(job):
        if not _is_busy(job):
            return "waiting", why
        return "planning" if job.state == "planning" else "running", why
    is_active = any(one.state in STEP_ACTIVE for one in steps)
    if job.is_planned and not is_active and (found := lead.state_of(job)) is not None:
        return found
    if job.held and any(one.state in ("ready", "running") and not one.tasks for one in steps):
        return "held", job.held
    awaited = [one for one in job.pending.values() if not one.is_dropped]
    if (awaited and is_working(job)) or any(one.not_before for one in steps):
        return "running", ""
    if asked := next((one for one in awaited if one.kind == "Ask"), None):
        return "waiting", asked.title
    return _state_at_rest(job)


def _state_at_rest(job: Job) -> tuple[JobState, str]:
    """Return the state of a job that awaits no result."""
    steps = job.steps.values()
    if paused := [name for name, one in job.steps.items() if one.is_paused and one.state not in STEP_ENDED]:
        return "held", f"paused: {listed(paused)}; `job say JOB/STEP` or `job resume` lets it go on"
    if any(one.reason == schedule.NO_MONEY for one in steps):
        return ("running", "") if is_working(job) else ("held", "its budget leaves too little money for its next step")
    if job.is_planning or any(
        one.stage == "lead" or not one.is_approved for one in steps if one.state not in STEP_ENDED
    ):
        return ("held", job.held) if job.held else ("running", "")
    if stuck := [name for name, one in job.steps.items() if one.state not in STEP_ENDED]:
        return "failed", f"these steps wait for steps that cannot come: {listed(stuck)}"
    lost = [
        name
        for name, one in job.steps.items()
        if one.state in ("failed", "cancelled") and not (one.is_replaced or one.is_documents)
    ]
    return ("failed", f"not done: {listed(lost)}") if lost else ("ready", "")
