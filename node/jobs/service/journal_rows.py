"""The journal's rows and the notice for a change of a job. Nothing here does I/O."""

from __future__ import annotations

from collections.abc import Iterator

from node.jobs import engine
from node.jobs.state.events import Event, Order
from node.jobs.state.job import Job

_NOTICED = {"job.ready": "has finished", "job.failed": "has failed", "job.blocked": "waits for you"}


def fields_of(job: Job) -> dict[str, object]:
    """Return the fields of a row about a whole job."""
    what = job.text.partition("\n")[0]
    return {"job": job.id, "project": job.project or None, "what": what, "cost_usd": job.cost_usd}


def rows_of(before: Job | None, job: Job, event: Event | None) -> Iterator[tuple[str, dict[str, object]]]:
    """Yield the name and the fields of each row."""
    fields: dict[str, object] = {"job": job.id, "project": job.project or None}
    whole = fields_of(job)
    if before is None:
        yield "job.started", whole
    if isinstance(event, Order):
        yield "job.ordered", fields | {"order": event.verb, "step": event.step or None}
    for name, step in job.steps.items():
        old = before.steps.get(name) if before else None
        if step.state not in ("waiting", "ready") and (
            old is None or (old.state, old.attempt) != (step.state, step.attempt)
        ):
            yield (
                "job.step",
                fields
                | {
                    "step": name,
                    "state": step.state,
                    "attempt": step.attempt,
                    "task": step.task or None,
                    "reason": step.reason or None,
                },
            )
        if step.attempt > max(1, old.attempt if old else 0):
            yield "job.retried", fields | {"step": name, "attempt": step.attempt}
        for result in step.results:
            if old is None or result not in old.results:
                yield (
                    "job.checked",
                    fields | {"step": name, "kind": result.kind, "verdict": "pass" if result.passed else "fail"},
                )
    if before is None or before.state != job.state:
        yield f"job.{job.state}", whole | {"reason": job.reason or None}
    if engine.needs_person(job) and not (before and engine.needs_person(before)):
        titles = [pending.title for pending in job.pending.values() if pending.title]
        yield "job.blocked", whole | {"reason": "; ".join(titles) or job.halt or job.reason}


def notice_of(event: str, job: Job) -> str:
    """Return the sentence that tells an absent person of a row, or nothing. It may go to a webhook, so it has no text
    of the job.
    """
    return f"job {job.id[:12]} {_NOTICED[event]}: hivemesh job show {job.id[:12]}" if event in _NOTICED else ""
