"""The turns of a step's writer, or the run of its command."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from node.jobs.plan.agent_reports import DoneReport, parse_done_untrusted
from node.jobs.plan.errors import PlanError
from node.jobs.plan.placeholders import Kind, Placeholder, split_prompt
from node.jobs.state.actions import Offer, Quote, RunAgent, RunCommand
from node.jobs.state.events import SETUP, Ended, Failed
from node.jobs.state.job import Failure, Job, Obstacle, Pending, Step
from node.jobs.steps import budget, commands, documents, environment, escalation, graph, models, prompts, setups
from node.jobs.steps.turn import Turn, brief

REPORT_TURNS_MAX: Final = 3
MESSAGE_MAX: Final = 2000
QUESTION: Final = "The agent has a question."
"""The reason of an attempt that ends although nothing is wrong with its work."""
_GO_ON: Final = "The last turn was cut short by its budget, which is now renewed. Go on from the files as they are."
_SIZES: Final = {"S": (40, 20 * 60), "M": (150, 60 * 60), "hub": (150, 60 * 60)}
"""Tool calls and seconds after which the writer of a planned step is told to finish."""
_ENDS: Final = {
    "failed": "failed",
    "timed_out": "ran out of time",
    "stalled": "stalled",
    "over_budget": "used up its budget",
}


def assignment(job: Job, step: Step) -> prompts.Assignment:
    """Gather what a step's agents are told."""
    return prompts.Assignment(
        plan=job.plan,
        step=replace(step.plan, test="tdd" if commands.proves_by_check(job, step) else commands.test_mode(job, step)),
        profile=job.profile if job.is_planned else None,
        quote=lambda name, kind: _quote(job, name, kind),
        start=step.start,
        base_failure=job.base_failure,
        directions=step.directions.removesuffix(step.words).strip(),  # The newest stand apart in a prompt.
        # Words that outside text may have shaped would reach the lead by way of this step, unmarked.
        summaries={
            name: one.message
            for name in graph.predecessors(job, step)
            if job.is_planned and (one := job.steps.get(name)) and one.message and not (one.outside or one.plan.run)
        },
    )


def start(turn: Turn, step: Step) -> None:
    """Begin the next turn of a step whose money is set aside."""
    job = turn.job
    if step.plan.run or step.next == "fresh":
        step.start = step.commit = job.line
        step.seen = len(job.landings)
        step.test, step.red, step.report, step.is_proved, step.pair_files, step.changed = "", "", "", False, (), ()
    merges = next((at for at, one in enumerate(job.landings, 1) if one.commit == step.start), 0)
    meanwhile = sorted({path for one in job.landings[step.seen : merges] for path in job.steps[one.step].changed})
    step.seen = merges
    step.attempt = max(step.attempt, 1)
    if step.is_documents:
        documents.write(turn, step)
    elif step.plan.run:
        _run_command(turn, step)
    elif commands.is_paired(job, step) and not step.red:
        step.red_start = step.red_start or step.commit
        _run_agent(turn, step, "test", (*prompts.pair_writer(assignment(job, step), step.failure), *_words(step)))
    else:
        step.told = step.words
        _run_agent(
            turn, step, "write", _prompt(job, step, meanwhile), continues=step.task if step.next == "same" else ""
        )
    step.began = step.began or turn.now


def on_ended(turn: Turn, step: Step, pending: Pending, event: Ended | Failed) -> None:
    """Take the end of a writer's task, or of a step's command."""
    if isinstance(event, Failed) or event.outcome == "refused":
        if step.next == "same":
            escalation.lose(turn, step, "lost", event.reason, "")
        else:
            escalation.park(turn, step, Obstacle(f"It could not start: {event.reason}"))
        return
    if event.is_outage:
        _repeat_after_outage(turn, step, event)
        return
    if event.outcome in ("lost", "limited"):
        escalation.lose(turn, step, event.outcome, event.reason, pending.node)
        return
    if event.outcome == "cancelled":
        step.next = "resume" if step.next == "same" else step.next
        reason = f"{event.reason}." if event.is_ended_by_cluster else "Its task was cancelled."
        escalation.park(turn, step, Obstacle(reason))
        return
    if event.lacks == SETUP:
        environment.on_setup_failed(turn, step, event, pending.name)
        return
    told = step.told
    _keep(step, pending, event)
    if budget.has_used_share(turn.job, pending, event) and not budget.is_spent(step):
        _continue_with_new_share(turn, step, pending, told)
    elif event.outcome != "ok":
        _fail(turn, step, pending, event)
    elif step.words and pending.stage == "write":
        continue_with_words(turn, step)
    elif step.plan.run:
        turn.move(step, "checking", "inspect")
    else:
        _read_report(turn, step, pending, event)


def _repeat_after_outage(turn: Turn, step: Step, event: Ended) -> None:
    """Have a fresh conversation go on from the files of a turn that was cut short; that is no attempt."""
    graph.stop(turn, step)
    step.outside = step.outside or brief(event.outside, 200)
    step.left_out = event.left_out or step.left_out
    step.letters = 0
    has_work = event.commit not in ("", step.commit) and step.plan.owns != ()
    if has_work:
        step.commit = event.commit
        step.whole = ""
    if has_work or step.next == "same":
        step.next = "resume"
    turn.move(step, "ready")


def _continue_with_new_share(turn: Turn, step: Step, pending: Pending, told: str) -> None:
    """Give another turn to a writer that has used up its share of the job's budget; that is no attempt."""
    graph.stop(turn, step)
    step.letters = 0
    step.next = "same" if pending.stage == "write" and escalation.can_continue(step) else "resume"
    later, step.words = step.words, told if told.endswith(_GO_ON) else f"{told}\n\n{_GO_ON}".strip()
    escalation.add_words(step, later)
    turn.move(step, "ready", reason=f"it has used its share of ${pending.reserved_usd:.2f}, and gets another")


def continue_with_words(turn: Turn, step: Step) -> None:
    """Give a step's writer another turn for a person's words; that is no attempt."""
    graph.stop(turn, step)
    step.failure, step.waived, step.letters = None, [], 0
    step.next = "same" if escalation.can_continue(step) else "resume"
    turn.move(step, "ready", reason="a person has words for it")


def _prompt(job: Job, step: Step, meanwhile: list[str]) -> prompts.Prompt:
    work, failure, is_fresh = assignment(job, step), step.failure, step.next != "same"
    test = step.test if commands.is_paired(job, step) else ""
    setback = prompts.Setback(
        failure=None if failure is None or failure.kind in ("conflict", "blocked", "environment") else failure,
        stopped=failure.output if failure and failure.kind in ("blocked", "environment") else "",
        is_repaired=step.without_cache,
        conflicts=failure.paths if failure and step.next != "fresh" else (),
        findings=[prompts.finding_line(one) for one in step.findings if one.about == "code"],
        strays=commands.left_out(job, step),
        earlier=step.earlier,
        meanwhile=meanwhile,
        advice=step.words,
        has_work=step.commit != step.start,
    )
    return prompts.next_turn(work, setback, is_fresh=is_fresh, test=test)


def _words(step: Step) -> prompts.Prompt:
    return ("\n\n" + prompts.section("Directions from the job's owner", step.words).rstrip(),) if step.words else ()


def _run_agent(turn: Turn, step: Step, stage: str, prompt: prompts.Prompt, *, continues: str = "") -> None:
    job, plan = turn.job, step.plan
    amount = budget.writer_usd(job, step)
    if budget.is_spent(step) or budget.lacks_usd(job, step, amount):
        reason = "The budget was used up before the agent had finished."
        escalation.fail(turn, step, Failure("agent", reason, signature=escalation.signature(reason)))
        return
    tool_calls, polite_s = _SIZES.get(plan.size, (None, None)) if job.is_planned else (None, None)
    turn.move(step, "running", stage)
    turn.emit(
        RunAgent(
            id=turn.new_id(plan.name, stage),
            step=plan.name,
            role=models.role_of(step),
            commit=step.commit,
            prompt=prompt,
            choice=models.choice_of(job, step),
            fallback=models.fallback_of(job, step),
            unlike=step.pair_choice if stage == "write" and step.red and not continues else None,
            placement=models.placement(job, step, step.avoid),
            cwd=plan.cwd,
            continues=continues,
            read_only=plan.owns == () and job.is_planned,
            letters=(prompts.DONE,),
            budget_usd=budget.take(step, amount),
            timeout_s=plan.timeout_s,
            tool_calls=tool_calls,
            polite_s=None if plan.timeout_s else polite_s,
            is_begun=bool(step.began) or step.is_fix,
            offer=_offer(job, step) if plan.role and stage == "write" else None,
            without_cache=step.without_cache,
            setups_of=setups.usable_by(job, step),
            setup_may_fail=step.commit != step.start or job.base_lacks == SETUP,
            names_test=_needs_test(job, step, stage) and not step.test,
        )
    )


def _offer(job: Job, step: Step) -> Offer | None:
    """Make the offer to a step's role, unless a started agent has the step, or the turn needs more than a change of
    files.
    """
    if (
        (step.task and not step.by_session)
        or step.plan.owns == ()
        or step.conflicts
        or step.has_markers
        or step.is_fix
        or commands.test_mode(job, step) == "tdd"
    ):
        return None
    return Offer(
        step.plan.role,
        job.project,
        job.base,
        step.start,
        prompts.for_session(assignment(job, step), step.failure, step.words),
    )


def _run_command(turn: Turn, step: Step) -> None:
    job, plan = turn.job, step.plan
    found = dict.fromkeys(one for one in split_prompt(plan.run) if isinstance(one, Placeholder))
    turn.move(step, "running", "write")
    turn.emit(
        RunCommand(
            id=turn.new_id(plan.name, "write"),
            step=plan.name,
            commit=step.commit,
            command=commands.with_quotes(plan.run),
            placement=models.placement(job, step, step.avoid),
            cwd=plan.cwd,
            env=commands.env_of(job),
            quotes=tuple(_quote(job, one.step, one.kind) for one in found),
            timeout_s=plan.timeout_s,
            is_begun=bool(step.began),
            without_cache=step.without_cache,
            setups_of=setups.usable_by(job, step),
        )
    )


def _quote(job: Job, name: str, kind: Kind) -> Quote:
    step = job.steps.get(name)
    if step is None or step.is_replaced:
        step = next((one for one in job.steps.values() if one.plan.replaces == name and one.state == "done"), None)
    if step is None or not step.report:
        return Quote(name, "diff", old=job.base, new=job.base)
    return Quote(
        name, kind, task=step.report, old=step.start, new=step.commit, text=step.message if step.by_session else ""
    )


def _keep(step: Step, pending: Pending, event: Ended) -> None:
    """Keep what a task that really ran has left."""
    step.task = event.task or pending.task
    step.losses, step.context_pct, step.by_session = 0, event.context_pct, event.by_session
    step.outside = step.outside or brief(event.outside, 200)
    step.left_out = event.left_out or step.left_out
    step.words, step.told = step.words.removeprefix(step.told)[event.heard :].strip(), ""
    if event.commit and step.plan.owns != ():
        step.commit, step.whole = event.commit, ""
    if not step.letters or not step.report:
        step.report, step.message = step.task, (event.message or event.tail)[-MESSAGE_MAX:]


def _fail(turn: Turn, step: Step, pending: Pending, event: Ended) -> None:
    who = "command" if step.plan.run else "agent"
    reason = f"The {who} {_ENDS[event.outcome]}" + (f": {brief(event.reason, 300)}" if event.reason else ".")
    output = event.tail if step.plan.run else event.message or event.tail
    if event.outcome == "stalled" or pending.stage == "test":
        step.context_pct = 100
    if event.outcome == "over_budget" and step.plan.budget_usd is not None and not step.plan.size:
        step.spent_usd = max(step.spent_usd, step.plan.budget_usd)
    mark = event.signature if step.plan.run and event.signature else escalation.signature(reason, output)
    escalation.fail(
        turn, step, Failure("agent", reason, output[-4096:], f"the {who}", mark), is_refusal=event.is_refusal
    )


def _needs_test(job: Job, step: Step, stage: str) -> bool:
    return commands.test_mode(job, step) == "tdd" and (stage == "test" or not commands.is_paired(job, step))


def _read_report(turn: Turn, step: Step, pending: Pending, event: Ended) -> None:
    job = turn.job
    needs_test = _needs_test(job, step, pending.stage)
    report, problems = None, []
    if prompts.DONE in event.letters:
        try:
            report = parse_done_untrusted(event.letters[prompts.DONE])
        except PlanError as error:
            problems = list(error.problems)
    if report is not None and report.blocked:
        step.context_pct = 100 if pending.stage == "test" else step.context_pct
        if report.blocked == "environment":
            environment.on_reported(turn, step, report.text, pending.name)
            return
    step.without_cache = False
    if report is not None and report.blocked:
        reason = QUESTION if report.blocked == "question" else "The agent finds the step too large."
        escalation.fail(turn, step, Failure("blocked", reason, report.text[:4096], "the agent"), is_final=True)
        return
    if report is not None and needs_test:
        problems = _take_test(step, report)
    is_owed = report is None and job.is_planned and step.plan.owns != () and not step.letters
    if (problems and job.is_planned) or is_owed or (needs_test and not step.test):
        _ask_again(turn, step, pending, problems)
        return
    if report is not None and report.summary and step.plan.owns != ():
        step.message = report.summary[:MESSAGE_MAX]
    step.disputed = report.disputed[:MESSAGE_MAX] if report else ""
    if pending.stage == "test":
        step.red, step.pair_choice, step.letters, step.next = step.commit, step.choice, 0, "resume"
        graph.stop(turn, step)
        turn.move(step, "ready", reason=f"the test {step.test} is written")
    else:
        step.letters = 0
        turn.move(step, "checking", "inspect")


def _take_test(step: Step, report: DoneReport) -> list[str]:
    """Keep the test that a report names; return the objections to it."""
    if not report.test and step.test:
        return []
    if problem := commands.objection_to_test(report.test):
        return [problem]
    step.test = report.test
    return []


def _ask_again(turn: Turn, step: Step, pending: Pending, problems: list[str]) -> None:
    step.letters += 1
    if step.letters < REPORT_TURNS_MAX:
        step.next = "same"
        _run_agent(turn, step, pending.stage, prompts.report_again(prompts.DONE, problems), continues=step.task)
        return
    reason = f"The agent did not write a usable {prompts.DONE} in {REPORT_TURNS_MAX} turns."
    step.context_pct = 100 if pending.stage == "test" else step.context_pct
    escalation.fail(
        turn, step, Failure("letter", reason, "\n".join(problems)[:4096], "its check", escalation.signature(reason))
    )
