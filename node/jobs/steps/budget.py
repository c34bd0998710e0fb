"""A job's money: set aside for a step before it starts, handed to its tasks, and given back.

At all times the cost so far and everything set aside together stay within the job's budget. A step holds the money for
its writer and for its checkers, so that work which has been paid for can also be checked. Nothing is set
aside against a limit that the job shares with other work, since that work may spend the same money.

A lost task is charged its whole budget until its cost is known. So no task gets more than half of what is left, and
one that has used up its share goes on with a new one.
"""

from __future__ import annotations

import math
from typing import Final

from node.jobs.state.events import Ended, Judged
from node.jobs.state.job import ENDED, STEP_ENDED, Job, LostTask, Pending, Step

CENT: Final = 0.01
USEFUL_USD: Final = 0.5
"""A share below which a step without its own budget rather waits for money that others will give back."""
_CHECKERS_PART: Final = 0.25
_USED_UP: Final = 0.9
"""Part of its budget from which a task counts as ended by it, and not by a lower limit of its machine."""
_ROUNDING: Final = 1e-9


def reserved_usd(job: Job) -> float:
    """Add up the money that is set aside."""
    return sum(one.reserved_usd for one in job.pending.values()) + sum(one.reserved_usd for one in job.steps.values())


def free_usd(job: Job) -> float | None:
    """Return the money that may still be set aside, or None without a budget."""
    left = own_left_usd(job)
    return None if left is None else left - reserved_usd(job)


def own_left_usd(job: Job) -> float | None:
    """Return the unspent part of the job's own budget, if it has one."""
    return None if job.budget_usd is None else job.budget_usd - (job.cost_usd or 0) - job.lost_usd


def writer_left_usd(step: Step) -> float | None:
    """Return the unspent part of a step's own budget, if it has one."""
    if step.plan.run or step.plan.budget_usd is None:
        return None
    return max(0.0, step.plan.budget_usd - step.spent_usd)


def is_spent(step: Step) -> bool:
    """Tell whether a step's own budget is too far gone for another turn."""
    left = writer_left_usd(step)
    return left is not None and step.spent_usd > 0 and left < CENT


def needs_agents(job: Job) -> bool:
    """Tell whether a job still has work that costs money."""
    if job.state in ENDED:
        return False
    open_steps = (step for step in job.steps.values() if step.state not in STEP_ENDED)
    return job.is_planned or any(not step.plan.run or any(_checkers(job, step)) for step in open_steps)


def need_usd(job: Job, step: Step) -> float:
    """Return the least money with which a step's turn can start."""
    known, unknown = _checkers(job, step)
    own = _turn_usd(job, step)
    if own is None:
        return known + CENT * (unknown + (not step.plan.run))
    return known + own


def set_aside(job: Job, step: Step, sharers: int) -> bool:
    """Set aside the money for a step's next turn and its checks, if there is enough.

    Args:
        job: The job.
        step: The step, which holds nothing yet.
        sharers: Steps that may come to run beside it, itself included; one without a budget takes an equal share.
    """
    free, need = free_usd(job), need_usd(job, step)
    known, unknown = _checkers(job, step)
    own = _turn_usd(job, step)
    if free is None:
        step.reserved_usd = known + (own or 0)
    elif not need:
        step.reserved_usd = 0
    elif free + _ROUNDING < need:
        return False
    elif own is not None:
        step.reserved_usd = max(need, min(free, need + own * _CHECKERS_PART * unknown))
    elif step.plan.run and not unknown:
        step.reserved_usd = need
    elif free - known < USEFUL_USD and reserved_usd(job) > 0:
        return False
    else:
        share = max((free - known) / sharers, USEFUL_USD)
        step.reserved_usd = known + min(free - known, share, _task_usd_max(job))
    return True


def writer_usd(job: Job, step: Step) -> float | None:
    """Work out the budget of a step's next writer."""
    amount = _turn_usd(job, step)
    if amount is None and free_usd(job) is not None:
        known, unknown = _checkers(job, step)
        amount = max(CENT, (step.reserved_usd - known) / (1 + _CHECKERS_PART * unknown))
    return None if amount is None else min(amount, _task_usd_max(job))


def has_used_share(job: Job, pending: Pending, ended: Ended) -> bool:
    """Tell whether a task has ended only because its share of the job's budget was used up."""
    if job.budget_usd is None or ended.outcome != "over_budget":
        return False
    return (ended.cost_usd or 0) >= _USED_UP * pending.reserved_usd > 0


def checker_usd(job: Job, step: Step) -> float | None:
    """Work out the budget of a step's next checker."""
    check, *later = step.todo
    free = free_usd(job)
    if check.budget_usd is not None or free is None:
        return check.budget_usd
    paid = [one.budget_usd for one in later if one.kind in ("agent", "review")]
    share = (step.reserved_usd - sum(one or 0 for one in paid)) / (1 + paid.count(None))
    return min(max(share, min(USEFUL_USD, step.reserved_usd + free), CENT), _task_usd_max(job))


def lacks_usd(job: Job, step: Step, amount: float | None) -> float:
    """Return how much of an amount neither the step's money nor the job's free money covers."""
    free = free_usd(job)
    lack = 0 if free is None or amount is None else amount - step.reserved_usd - free
    return lack if lack > _ROUNDING else 0


def take(step: Step, amount: float | None) -> float | None:
    """Hand money to a task: the step's first, and the rest from the job's."""
    step.reserved_usd = max(0.0, step.reserved_usd - (amount or 0))
    return None if amount is None else int(amount * 1e4 + 1e-3) / 1e4


def book(job: Job, pending: Pending, ended: Ended | Judged) -> None:
    """Count the cost of a task or a model's answer, and return the rest of its budget to its step.

    A task that was lost before it told its cost may have spent all of its budget, so nothing of that comes back
    before :func:`recount`.
    """
    step = None if pending.is_lead else job.steps.get(pending.step)
    cost = ended.cost_usd if ended.cost_usd is not None and 0 < ended.cost_usd < math.inf else 0
    accounts: list[Job | Step] = [job] if step is None else [job, step]
    for account in accounts:
        account.tokens += ended.tokens
        if ended.cost_usd is not None:
            account.cost_usd = round((account.cost_usd or 0) + cost, 6)
    if isinstance(ended, Ended) and ended.outcome == "lost" and ended.cost_usd is None and pending.task:
        cost = pending.reserved_usd
        if cost and job.budget_usd is not None:
            job.lost_usd = round(job.lost_usd + cost, 6)
            is_writer = pending.stage in ("write", "test") and not pending.is_dropped
            job.lost[pending.task] = LostTask(pending.step if step else "", cost, is_writer)
    if step is not None and not pending.is_dropped:
        step.reserved_usd = max(0.0, step.reserved_usd + pending.reserved_usd - cost)
        if pending.stage in ("write", "test"):
            step.spent_usd += cost


def recount(job: Job, task: str, cost_usd: float) -> None:
    """Replace the charge for a lost task by its cost."""
    lost = job.lost.pop(task)
    job.lost_usd = max(0.0, round(job.lost_usd - lost.usd, 6))
    job.cost_usd = round((job.cost_usd or 0) + cost_usd, 6)
    if (step := job.steps.get(lost.step)) is not None:
        step.cost_usd = round((step.cost_usd or 0) + cost_usd, 6)
        if lost.is_writer:
            step.spent_usd = max(0.0, step.spent_usd - lost.usd + cost_usd)


def lost_note(job: Job) -> str:
    """Write the sentence about the charges for lost tasks, behind a space; empty without any."""
    if not job.lost_usd:
        return ""
    return f" It counts ${job.lost_usd:.2f} that lost tasks may have spent, until their machines tell the true cost."


def _task_usd_max(job: Job) -> float:
    """Return the most that one task gets: half of what is left, or a small rest whole."""
    if job.budget_usd is None:
        return math.inf
    return max((own_left_usd(job) or 0) / 2, min(USEFUL_USD, job.budget_usd / 2), CENT)


def _turn_usd(job: Job, step: Step) -> float | None:
    """Return the money for the next turn of a step with its own budget.

    A step that has begun goes on with less if the job has at least half of it: its earlier turns and their reviews may
    be why the job lacks the rest.
    """
    own, left = writer_left_usd(step), own_left_usd(job)
    if own is None or left is None or not step.cost_usd:
        return own
    left -= _checkers(job, step)[0]
    return left if own / 2 <= left < own else own


def _checkers(job: Job, step: Step) -> tuple[float, int]:
    """Add up the budgets of a step's checking agents, and count those that have none."""
    budgets = [one.budget_usd for one in step.plan.verify if one.kind == "agent"]
    is_reviewed = (job.is_planned or job.settings.is_reviewed) and step.plan.owns != ()
    return sum(one or 0 for one in budgets), budgets.count(None) + is_reviewed
