"""The checks of a result by a model, by a verifying agent and by a reviewer. Anything but a clear pass fails."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from mesh.base.printable import truncate
from node.jobs.plan.agent_reports import Verdict, parse_pass_untrusted, parse_verdict_untrusted
from node.jobs.plan.errors import PlanError
from node.jobs.plan.patterns import matches_any
from node.jobs.plan.profile import Choice
from node.jobs.state.actions import AskModel, Quote, RunAgent
from node.jobs.state.events import Ended, Failed, Judged
from node.jobs.state.job import Check, Failure, Obstacle, Pending, Result, Step
from node.jobs.state.lead import Finding
from node.jobs.steps import budget, checks, commands, escalation, models, prompts, setups, write
from node.jobs.steps.turn import Turn, brief

FINDINGS_MAX: Final = 12
"""Findings that a step keeps; the lightest are dropped."""
_POLITE_S: Final = 20 * 60
_TOOL_CALLS: Final = 100


def ask_model(turn: Turn, step: Step) -> None:
    """Start a step's next check, which is a question to the model."""
    name, check = step.plan.name, step.todo[0]
    turn.emit(
        AskModel(id=turn.new_id(name, "model"), step=name, question=check.text, old=step.start, new=step.commit),
        check=check,
    )


def ask_agent(turn: Turn, step: Step, amount: float | None, *, again: tuple[str, list[str]] | None = None) -> None:
    """Start a step's next check, which is an agent's; ``again`` has the task and the objections to its report."""
    job, name, check = turn.job, step.plan.name, step.todo[0]
    work, row = write.assignment(job, step), models.row_of(job, "reviewer")
    is_report = step.plan.owns == ()
    result = Quote(name, "message" if is_report else "diff", task=step.report, old=step.start, new=step.commit)
    results = [checks.describe(one) for one in step.results if one.attempt == step.attempt and one.kind != "review"]
    if again is not None:
        prompt = prompts.report_again(prompts.VERDICT, again[1])
    elif check.kind == "review":
        before = [prompts.finding_line(one) for one in step.findings if one.about == "code"]
        is_trusted = job.is_planned and not step.is_fix and job.lead.outside is None
        prompt = prompts.reviewer(
            work,
            result,
            summary=step.message,
            results=results,
            weakened=step.weakened,
            before=before,
            disputed=step.disputed,
            strays=commands.left_out(job, step),
            is_trusted=is_trusted,
        )
    else:
        prompt = prompts.verifier(work, check.text, result, results=results)
    turn.emit(
        RunAgent(
            id=turn.new_id(name, check.kind),
            step=name,
            role="reviewer",
            commit=step.commit,
            prompt=prompt,
            choice=Choice(model=check.model) if check.model else row.choice,
            fallback=None if check.model else row.fallback,
            unlike=step.choice if check.kind == "review" and not step.plan.run else None,
            placement=replace(
                models.placement(job, None, check.avoid),
                platforms=(),
                prefer="" if check.avoid else setups.machine_with(job, step),
            ),
            cwd=step.plan.cwd,
            continues=again[0] if again else "",
            read_only=True,
            may_run_code=True,
            setups_of=setups.usable_by(job, step),
            letters=(prompts.VERDICT,),
            budget_usd=budget.take(step, amount),
            timeout_s=check.timeout_s,
            tool_calls=_TOOL_CALLS,
            polite_s=None if check.timeout_s else _POLITE_S,
            is_begun=True,
        ),
        check=check,
    )


def on_result(turn: Turn, step: Step, pending: Pending, event: Ended | Judged | Failed) -> None:
    """Take the answer of a model or an agent to a step's next check."""
    if isinstance(event, Ended) and event.is_outage:
        return  # The check stays the next one.
    check = step.todo[0]
    if isinstance(event, Judged) and not event.is_answered:
        _without_verdict(turn, step, pending, " ".join(event.reasons))
    elif isinstance(event, Judged):
        _conclude(
            turn,
            step,
            Result("model", "", event.passed, reasons=event.reasons, took_ms=event.took_ms, cost_usd=event.cost_usd),
        )
    elif isinstance(event, Failed):
        _without_verdict(turn, step, pending, event.reason, may_repeat=check.tries > 0 and check.kind == "review")
    elif event.is_refusal:
        _without_verdict(turn, step, pending, event.reason)
    elif check.budget_usd is None and budget.has_used_share(turn.job, pending, event):
        step.reserved_usd += max(0.0, budget.free_usd(turn.job) or 0) / 2  # The check stays the next one.
    elif event.outcome in checks.NO_VERDICT:
        _without_verdict(
            turn,
            step,
            pending,
            event.reason or f"its task was {event.outcome}",
            may_repeat=event.outcome not in checks.HOPELESS,
        )
    elif check.kind == "agent":
        passed, reasons = _verifier_verdict(event)
        _conclude(turn, step, _result(check, pending, event, passed, reasons))
    elif event.outcome != "ok":
        _without_verdict(
            turn,
            step,
            pending,
            event.reason or f"the reviewer's task ended as {event.outcome}",
            may_repeat=not check.tries,
        )
    else:
        _on_review(turn, step, pending, event)


def _verifier_verdict(event: Ended) -> tuple[bool, list[str]]:
    if event.outcome != "ok":
        return False, [f"The verifier gave no verdict: {event.reason or event.outcome}", event.message]
    if prompts.VERDICT not in event.letters:
        passed, reasons = parse_pass_untrusted(event.message)
        return passed, [reasons]
    try:
        verdict = parse_verdict_untrusted(event.letters[prompts.VERDICT])
    except PlanError as error:
        return False, [event.message, f"Its verdict could not be read: {error.problems[0]}"]
    findings = findings_of(verdict)
    passed = verdict.verdict == "approve" and all(one.weight == "minor" for one in findings)
    return passed, [prompts.finding_line(one) for one in findings] or [event.message] * (not passed)


def _on_review(turn: Turn, step: Step, pending: Pending, event: Ended) -> None:
    job, check = turn.job, step.todo[0]
    verdict, problems = None, []
    if prompts.VERDICT in event.letters:
        try:
            verdict = parse_verdict_untrusted(event.letters[prompts.VERDICT])
        except PlanError as error:
            problems = list(error.problems)
    findings = findings_of(verdict) if verdict else []
    serious = [one for one in findings if one.weight != "minor"]
    counted = [one for one in serious if one.about == "code" and _is_own(step, one.file)]
    if verdict is not None and not counted:
        problems = [f"No finding answers this; add one with its file: {one}" for one in _unanswered(step, findings)]
        problems += ['"changes" needs a finding that says what to change.'] * (
            verdict.verdict == "changes" and not findings
        )
    if verdict is None or problems:
        amount = budget.checker_usd(job, step)
        if check.tries + 1 >= write.REPORT_TURNS_MAX or budget.lacks_usd(job, step, amount):
            _without_verdict(
                turn, step, pending, problems[0] if problems else f"the reviewer wrote no {prompts.VERDICT}"
            )
        else:
            step.todo[0] = replace(check, tries=check.tries + 1)
            ask_agent(turn, step, amount, again=(event.task or pending.task, problems))
        return
    # A serious fault in a file that the step does not own is the brief's. The lead reads these, also of the first
    # round.
    findings = [replace(one, about="brief") if one in serious and one not in counted else one for one in findings]
    step.findings = tuple(dict.fromkeys((*findings, *(one for one in step.findings if one.about == "brief"))))[
        :FINDINGS_MAX
    ]
    step.objections += bool(counted)
    _conclude(turn, step, _result(check, pending, event, not counted, [prompts.finding_line(one) for one in counted]))


def _unanswered(step: Step, findings: list[Finding]) -> list[str]:
    """List the weakened tests about whose file a review says nothing."""
    return [text for text in step.weakened if not any(one.file and one.file in text for one in findings)]


def _is_own(step: Step, path: str) -> bool:
    """Tell whether the author can act on a finding; a path that is not clearly another's counts as its own."""
    owns = step.plan.owns
    if owns is None or not path or matches_any(owns, path):
        return True
    return any(one.endswith(f"/{path}") or path.endswith(f"/{one}") for one in step.changed)


def findings_of(verdict: Verdict) -> list[Finding]:
    """List the findings of a verdict within bounds, the gravest first."""
    found = [Finding(one.weight, one.about, brief(one.file, 200), one.line, one.text[:600]) for one in verdict.findings]
    return sorted(found, key=lambda one: ("critical", "important", "minor").index(one.weight))


def _result(check: Check, pending: Pending, event: Ended, passed: bool, reasons: list[str]) -> Result:
    task = event.task or pending.task
    return Result(
        check.kind,
        "",
        passed,
        reasons=tuple(filter(None, reasons)),
        took_ms=event.took_ms,
        cost_usd=event.cost_usd,
        task=task,
    )


def _conclude(turn: Turn, step: Step, result: Result) -> None:
    check = step.todo.pop(0)
    reasons = tuple(brief(one, 300) for one in result.reasons[:3])
    checks.keep(turn, step, replace(result, text=brief(check.text, 200), reasons=reasons))
    if result.passed:
        return
    output = truncate("\n".join(result.reasons), 4000)
    is_review = check.kind == "review"
    reason = "The review asks for changes." if is_review else f"{checks.label(check)} did not pass."
    failure = Failure(
        check.kind,
        reason,
        output,
        "the reviewer" if is_review else "the verifier",
        escalation.signature(reason, output),
        check=check.key,
    )
    escalation.fail(turn, step, failure, is_final=is_review and step.objections >= escalation.REVIEWS_MAX)


def _without_verdict(turn: Turn, step: Step, pending: Pending, why: str, *, may_repeat: bool = False) -> None:
    """Repeat a check that gave no verdict, or ask a person: sending the writer back would not help."""
    check = step.todo[0]
    if may_repeat and check.tries + 1 < checks.TRIES_MAX:
        step.todo[0] = replace(
            check, tries=check.tries + 1, avoid=(*check.avoid, pending.node) if pending.node else check.avoid
        )
        return
    checks.keep(
        turn, step, Result(check.kind, brief(check.text, 200), False, reasons=(brief(why, 300),), task=pending.task)
    )
    reason = f"{checks.label(check)} gave no verdict: {brief(why, 300)}"
    escalation.park(turn, step, Obstacle(reason, is_written=True, check=check.key))
