"""The way of a result from its writer to the merge queue: its paths are inspected, then its checks run in order.

No command runs on a commit before that commit has been inspected, so a changed script of the checks never runs.
"""

from __future__ import annotations

from msgspec.structs import replace

from node.jobs.state.actions import Inspect, Merge
from node.jobs.state.events import Ended, Failed, Inspected, Merged
from node.jobs.state.job import Failure, Obstacle, Pending, Step
from node.jobs.steps import base_check, budget, checks, commands, escalation, graph, outage, red_start, refresh, review
from node.jobs.steps.turn import Turn, brief, listed


def advance(turn: Turn) -> list[tuple[Step, float]]:
    """Start the next check of every step that waits for none; return those that lack money for it, with the amounts."""
    job, starved = turn.job, []
    busy = {one.step for one in job.pending.values() if not one.is_lead and not one.is_dropped}
    for name, step in job.steps.items():
        if step.state != "checking" or name in busy or step.is_paused:
            continue
        if step.todo and step.todo[0].kind in ("agent", "review") and outage.why_agents_wait(job):
            continue
        if step.stage == "inspect" and (why := base_check.why_waits(job, step)):
            step.reason = why
        elif step.stage == "inspect" and not refresh.begin(turn, step):
            _begin(turn, step)
        elif step.stage == "verify" and (lack := _next(turn, step)):
            starved.append((step, lack))
    return starved


def on_inspected(turn: Turn, step: Step, pending: Pending, event: Inspected | Failed) -> None:
    """Take the paths that a result changed: the whole of it, a pair's test, or its part after that test."""
    if isinstance(event, Failed):
        escalation.park(turn, step, Obstacle(f"Its result could not be read: {event.reason}", is_written=True))
    elif pending.stage == "inspect":
        _on_result(turn, step, event)
    elif pending.stage == "inspect-red":
        step.pair_files = tuple(path for path in event.changed if path in step.changed)
        _inspect(turn, step, "inspect-pair", step.red, step.commit)
    elif commands.is_paired(turn.job, step) and (touched := [one for one in event.changed if one in step.pair_files]):
        _fail(turn, step, _failure("pair", f"The result changes the other agent's tests: {listed(touched)}."))
    elif step.tests_only:
        _list_checks(turn, step)


def on_strays_dropped(turn: Turn, step: Step, event: Merged | Failed) -> None:
    """Go on with a result from which the files that its step does not own were left out."""
    if isinstance(event, Failed):
        escalation.park(turn, step, Obstacle(f"Its result could not be read: {event.reason}", is_written=True))
        return
    step.whole, step.commit = step.commit, event.commit
    turn.log(step.plan.name, f"its changes to files that it does not own are left out: {listed(step.strays)}")


def _on_result(turn: Turn, step: Step, event: Inspected) -> None:
    job = turn.job
    step.changed, step.tests_only = event.changed[: commands.CHANGED_MAX], event.red
    if event.unowned:
        step.created = event.created[: commands.CHANGED_MAX]
    step.weakened, step.changed_tests = tuple(brief(one, 300) for one in event.weakened[:20]), event.changed_tests
    if strays := [path for path in commands.disowned(job, step) if path in event.changed]:
        event = replace(event, unowned=tuple(dict.fromkeys((*event.unowned, *strays))))
    failure = _objection(step, event)
    if failure is not None and failure.kind == "unowned" and _spare_attempt(turn, step, event, failure):
        return
    if failure is not None:
        _fail(turn, step, failure)
    elif not event.changed:
        step.commit = step.start
        _begin(turn, step)
    elif commands.must_prove(job, step) and not event.red:
        _begin(turn, step)  # The inspection was begun for another profile, or by an older version.
    elif not (commands.must_prove(job, step) and commands.is_paired(job, step) and step.red) or "pair" in step.waived:
        _list_checks(turn, step)
    elif step.pair_files or step.is_proved:
        _inspect(turn, step, "inspect-pair", step.red, step.commit)
    else:
        _inspect(turn, step, "inspect-red", step.red_start or step.start, step.red)


def _spare_attempt(turn: Turn, step: Step, event: Inspected, failure: Failure) -> bool:
    """Deal with stray files beside real work without counting an attempt; tell whether that was possible.

    A planned job shows them to its lead, and then leaves them out; its checks and its reviewer notice if they were
    needed. A task file may have neither, so its writer is asked, once.
    """
    job = turn.job
    if step.plan.run or len(event.unowned) == len(event.changed) or (step.whole if job.is_planned else step.strays):
        return False
    is_new = not set(event.unowned[:20]) <= set(step.strays)
    step.strays = tuple(dict.fromkeys((*event.unowned, *step.strays)))[:20]
    if not job.is_planned:
        escalation.send_back(turn, step, failure)
        return True
    if is_new and job.lead.is_led and step.update is None:
        graph.stop(turn, step)
        step.failure = replace(failure, can_drop=True)
        turn.move(step, "checking", "lead", f"with the lead: {failure.reason}")
        return True
    turn.emit(
        Merge(
            id=turn.new_id(step.plan.name, "strays"),
            onto=step.start,
            old=step.start,
            new=step.commit,
            message="Leave out the files that the step does not own",
            keeps_commits=True,
            only=commands.own_paths(job, step),
            without=commands.disowned(job, step),
        )
    )
    return True


def on_command(turn: Turn, step: Step, pending: Pending, event: Ended | Failed) -> None:
    """Take the end of a step's next check, which is a command."""
    result = checks.settle(turn, pending, event)
    if isinstance(result, Obstacle):
        escalation.park(turn, step, result)
    elif result is not None:
        assert isinstance(event, Ended)
        assert pending.check is not None
        step.todo.pop(0)
        checks.keep(turn, step, result)
        step.is_proved |= result.kind == "red" and result.passed
        if red_start.fails_as_before(turn.job, step, pending.check, event):
            base_check.stop_step(turn, step, pending.check)
        elif not result.passed and not (result.kind == "red" and commands.proves_by_check(turn.job, step)):
            _fail(turn, step, _with_strays(step, checks.failure_of(pending.check, event)))


def _with_strays(step: Step, failure: Failure) -> Failure:
    """Give a step its stray files back if a check fails without them, so that the lead or a person can allow them."""
    if not step.whole or failure.kind in ("red", "red_before"):
        return failure
    step.commit, step.whole = step.whole, ""
    reason = f"{failure.reason} It ran without the changes to files that the step does not own: {listed(step.strays)}."
    step.strays = ()
    return replace(failure, kind="unowned", reason=reason, check="")


def _begin(turn: Turn, step: Step) -> None:
    if step.commit != step.start:
        _inspect(turn, step, "inspect", step.start, step.commit)
        return
    step.changed, step.weakened, step.changed_tests, step.tests_only = (), (), (), ""
    must_change = turn.job.is_planned and step.plan.owns != () and not step.plan.run and step.update is None
    if must_change and not step.waived:
        escalation.fail(turn, step, _failure("agent", "The attempt changed no file."))
    else:
        _list_checks(turn, step)


def _inspect(turn: Turn, step: Step, stage: str, old: str, new: str) -> None:
    job, profile = turn.job, commands.profile_of(turn.job)
    added = commands.added_to(job, step)
    turn.emit(
        Inspect(
            id=turn.new_id(step.plan.name, stage),
            old=old,
            new=new,
            owns=step.plan.owns and tuple(entry for entry in step.plan.owns if entry not in added),
            added=added,
            protect=step.plan.protect,
            protected=job.profile.protected if job.profile else (),
            generated=profile.generated,
            commands=commands.profile_commands(job),
            test=step.test if stage == "inspect" and commands.must_prove(job, step) else "",
            needs_tests_only=stage == "inspect" and commands.proves_by_check(job, step),
            verifiers=commands.verifier_commands(step),
            cwd=step.plan.cwd,
        )
    )


def _objection(step: Step, event: Inspected) -> Failure | None:
    if event.pinned:
        return _failure(
            "pinned",
            f"The result changes {listed(event.pinned)}, which the checks run. "
            "Only a step whose `owns` names the file may do that.",
            event.pinned,
        )
    if event.markers and (step.conflicts or step.has_markers):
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


def _failure(kind: str, reason: str, paths: tuple[str, ...] = ()) -> Failure:
    output = "\n".join(paths)[:4096] if len(paths) > 5 else ""
    return Failure(kind, reason, output, "the list of these files", escalation.signature(reason))


def _fail(turn: Turn, step: Step, failure: Failure) -> None:
    if failure.kind == "red" and commands.is_paired(turn.job, step):
        # The writer may not touch the other agent's test, so that agent gets the next turn.
        step.red, step.context_pct = "", 100
    # No retry gives a writer another file, but the lead can.
    lacks_file = failure.kind == "unowned" and turn.job.lead.may_add_files and not step.was_asked
    escalation.fail(turn, step, failure, is_final=lacks_file or failure.kind == "conflict")


def _list_checks(turn: Turn, step: Step) -> None:
    step.todo = commands.checks_of(turn.job, step)
    turn.move(step, "checking", "verify")


def _next(turn: Turn, step: Step) -> float:
    """Start a step's next check, or pass it on after the last; return the money that is lacking for it."""
    job, name = turn.job, step.plan.name
    if not step.todo:
        if step.commit == step.start and step.update is None:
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
