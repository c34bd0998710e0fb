"""The way of a result from its writer to the merge queue: its paths are inspected, then its checks run in order.

No command runs on a commit before that commit has been inspected, so a changed script of the checks never runs.
"""

from __future__ import annotations

from node.jobs.state.actions import Inspect
from node.jobs.state.events import Ended, Failed, Inspected
from node.jobs.state.job import Failure, Obstacle, Pending, Step
from node.jobs.steps import budget, checks, commands, escalation, graph, refresh, review
from node.jobs.steps.turn import Turn, brief, listed


def advance(turn: Turn) -> list[tuple[Step, float]]:
    """Start the next check of every step that waits for none; return those that lack money for it, with the amounts."""
    job, starved = turn.job, []
    busy = {one.step for one in job.pending.values() if not one.is_lead and not one.is_dropped}
    for name, step in job.steps.items():
        if step.state != "checking" or name in busy or step.is_paused:
            continue
        if step.stage == "inspect" and not refresh.begin(turn, step):
            _begin(turn, step)
        elif step.stage == "verify" and (lack := _next(turn, step)):
            starved.append((step, lack))
    return starved


def on_inspected(turn: Turn, step: Step, pending: Pending, event: Inspected | Failed) -> None:
    """Take the paths that a result changed: the whole of it, its red commit, or its part after a pair's test."""
    if isinstance(event, Failed):
        escalation.park(turn, step, Obstacle(f"Its result could not be read: {event.reason}", is_written=True))
        return
    job = turn.job
    is_paired = commands.is_paired(job, step)
    must_prove = commands.test_mode(job, step) == "tdd" and "verify" not in step.waived
    if pending.stage == "inspect":
        step.changed = event.changed[: commands.CHANGED_MAX]
        step.weakened = tuple(brief(one, 300) for one in event.weakened[:20])
        failure = _objection(step, event)
        if failure is None and not event.changed:
            step.commit = step.start
            _begin(turn, step)
            return
        if failure is None and must_prove and not step.is_proved:
            if event.red:
                step.red = event.red
                _inspect(turn, step, "inspect-red", step.start, step.red)
                return
            failure = _failure(
                "red", f"`{brief(step.red, 80)}`, at which the test should fail, is none of the step's commits."
            )
    elif pending.stage == "inspect-red":
        step.pair_files = event.changed[: commands.CHANGED_MAX] if is_paired else ()
        failure = _pinned(event)
    else:
        touched = [path for path in event.changed if path in step.pair_files]
        failure = (
            _failure("pair", f"The result changes the other agent's tests: {listed(touched)}.") if touched else None
        )
    if failure is not None:
        _fail(turn, step, failure)
    elif pending.stage != "inspect-pair" and must_prove and step.pair_files:
        _inspect(turn, step, "inspect-pair", step.red, step.commit)
    else:
        _list_checks(turn, step)


def on_command(turn: Turn, step: Step, pending: Pending, event: Ended | Failed) -> None:
    """Take the end of a step's next check, which is a command."""
    result = checks.settle(turn, pending, event)
    if isinstance(result, Obstacle):
        escalation.park(turn, step, result)
    elif result is not None:
        assert isinstance(event, Ended)
        check = step.todo.pop(0)
        checks.keep(turn, step, result)
        step.is_proved |= check.kind == "red" and result.passed
        if not result.passed:
            _fail(turn, step, checks.failure_of(check, event))


def _begin(turn: Turn, step: Step) -> None:
    if step.commit != step.start:
        _inspect(turn, step, "inspect", step.start, step.commit)
        return
    step.changed, step.weakened = (), ()
    if turn.job.is_planned and step.plan.owns != () and not step.plan.run and "verify" not in step.waived:
        escalation.fail(turn, step, _failure("agent", "The attempt changed no file."))
    else:
        _list_checks(turn, step)


def _inspect(turn: Turn, step: Step, stage: str, old: str, new: str) -> None:
    job, profile = turn.job, commands.profile_of(turn.job)
    must_prove = stage == "inspect" and commands.test_mode(job, step) == "tdd" and not step.is_proved
    turn.emit(
        Inspect(
            id=turn.new_id(step.plan.name, stage),
            old=old,
            new=new,
            owns=step.plan.owns,
            protect=step.plan.protect,
            protected=job.profile.protected if job.profile else (),
            generated=profile.generated,
            commands=commands.profile_commands(job),
            red=step.red if must_prove else "",
            verifiers=commands.verifier_commands(step),
            cwd=step.plan.cwd,
        )
    )


def _objection(step: Step, event: Inspected) -> Failure | None:
    if event.pinned:
        return _pinned(event)
    if event.markers and step.conflicts:
        reason = f"Conflict markers are left in {listed(event.markers)}."
        return Failure("conflict", reason, signature=escalation.signature(reason), paths=event.markers[:40])
    if event.protected and "protected" not in step.waived:
        return _failure(
            "protected",
            f"The result changes protected files, which must stay as they were: {listed(event.protected)}.",
            event.protected,
        )
    if event.unowned and "unowned" not in step.waived:
        return _failure(
            "unowned", f"The result changes files that the step does not own: {listed(event.unowned)}.", event.unowned
        )
    return None


def _pinned(event: Inspected) -> Failure | None:
    if not event.pinned:
        return None
    return _failure(
        "pinned",
        f"The result changes {listed(event.pinned)}, which the checks run. "
        "Only a step whose `owns` names the file may do that.",
        event.pinned,
    )


def _failure(kind: str, reason: str, paths: tuple[str, ...] = ()) -> Failure:
    output = "\n".join(paths)[:4096] if len(paths) > 5 else ""
    return Failure(kind, reason, output, "the list of these files", escalation.signature(reason))


def _fail(turn: Turn, step: Step, failure: Failure) -> None:
    if failure.kind in ("red", "pinned") and commands.is_paired(turn.job, step):
        # The writer may not touch the other agent's test, so the pair begins again.
        step.report = ""
    escalation.fail(turn, step, failure, is_final=failure.kind == "conflict")


def _list_checks(turn: Turn, step: Step) -> None:
    step.todo = [] if "verify" in step.waived else commands.checks_of(turn.job, step)
    turn.move(step, "checking", "verify")


def _next(turn: Turn, step: Step) -> float:
    """Start a step's next check, or pass it on after the last; return the money that is lacking for it."""
    job, name = turn.job, step.plan.name
    if not step.todo:
        if step.commit == step.start:
            graph.finish(turn, step)
        else:
            step.reserved_usd = 0
            job.queue.append(name)
            turn.move(step, "checking", "queue")
        return 0
    check, step.reason = step.todo[0], ""
    if check.kind == "model":
        review.ask_model(turn, step)
    elif check.kind in ("agent", "review"):
        amount = budget.checker_usd(job, step)
        if lack := budget.lacks_usd(job, step, amount):
            return lack
        review.ask_agent(turn, step, amount)
    else:
        checks.run(turn, name, check.kind, check)
    return 0
