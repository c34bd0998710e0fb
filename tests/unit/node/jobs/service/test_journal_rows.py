"""The rows and notices of a job's changes, and what the history is asked about it."""

from __future__ import annotations

import msgspec

from node.jobs import engine
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.service.journal_rows import notice_of, rows_of
from node.jobs.service.run_action import remaining
from node.jobs.service.start import within_agent_limits
from node.jobs.service.store import decode_job
from node.jobs.state.actions import RunAgent
from node.jobs.state.events import Conditions, Ended, Event, Order, Tick
from node.jobs.state.job import Job


def new_job() -> Job:
    plan = Plan((StepPlan("one", run="false", max_retries=0), StepPlan("two", run="true", after=("one",))))
    return engine.new_job("j" * 26, project="shop", text="a private goal", base="0" * 40, now=1, plan=plan, parallel=3)


def rows(job: Job, event: Event) -> dict[str, dict[str, object]]:
    before = decode_job(msgspec.json.encode(job))
    engine.handle(job, event, 2)
    return dict(rows_of(before, job, event))


def test_a_question_that_blocks_is_told_once_and_a_notice_has_no_text_of_the_job() -> None:
    job = new_job()
    assert [name for name, _ in rows_of(None, job, None)] == ["job.started", "job.running"]
    rows(job, Conditions())
    found = rows(job, Ended(id=next(iter(job.pending)), outcome="failed", reason="exit code 1"))
    assert (found["job.step"]["state"], str(found["job.blocked"]["reason"]).startswith("one"), rows(job, Tick())) == (
        "needs_human",
        True,
        {},
    )
    assert [notice_of(name, job) for name in ("job.blocked", "job.step")] == [
        f"job {'j' * 12} waits for you: hivemesh job show {'j' * 12}",
        "",
    ]
    assert {"job.ordered", "job.retried", "job.running"} <= rows(job, Order(verb="retry")).keys()


def test_an_estimate_is_about_the_unfinished_steps() -> None:
    job = new_job()
    rows(job, Conditions())
    steps, parallel = remaining(job, 12)
    assert ([(step.name, step.elapsed_s) for step in steps], parallel) == ([("one", 10), ("two", 0)], 3)


def test_the_task_of_an_agents_job_has_an_agents_limits() -> None:
    found = within_agent_limits(
        RunAgent(id="a", step="one", role="writer.small", commit="", prompt=(), budget_usd=7, timeout_s=86_400)
    )
    assert isinstance(found, RunAgent)
    assert (found.budget_usd, found.timeout_s) == (2, 3600)
