"""Turns a machine's journal rows into the items of a report."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from mesh.base.names import NodeId
from node.base.agents.last_words import end_of
from node.base.agents.prompt_text import as_written
from node.base.agents.transcript import one_line
from node.base.journal.store import Entry
from node.base.messages.report import NUMBER_MAX, TEXT_BYTES_MAX, ReportItem
from node.sessions.status.summary import NO_PROJECT, SessionBody
from node.tasks.state.task import FINAL, WORKED, Task

_BRAKES = {
    "session.paused": ("paused", "session.resumed"),
    "session.stopped": ("stopped", "session.resumed"),
    "session.restarted": ("restarted from its checkpoint", ""),
    "session.not_restarted": ("", ""),
    "limit.reached": ("", ""),
    "quota.braked": ("the quota is nearly used up", "quota.freed"),
    "hold.on": ("on hold", "hold.off"),
}
"""Words for the events that stop work, and the event that ends each."""
_OF_SESSIONS = ("session.status", "session.ended")
_JOB_ENDS = {
    "job.ready": "",
    "job.accepted": "",
    "job.failed": "it failed",
    "job.cancelled": "it was cancelled",
    "job.blocked": "it waited for you",
    "job.stopped": "it stopped",
}
"""Events after which a job rests, each with its words if it is not done."""
_OF_JOBS = (*_JOB_ENDS, "job.planning", "job.waiting", "job.running", "job.held", "job.discarded")
EVENTS = (
    *_OF_JOBS,
    "job.stuck",
    *(f"task.{state}" for state in sorted(FINAL)),
    *_OF_SESSIONS,
    *_BRAKES,
    "session.resumed",
    "quota.freed",
    "hold.off",
    "inbox.expired",
)
"""Events from which the items are made."""
_TROUBLES = {
    "limited": "its quota is used up",
    "limit": "a limit cut its turn short",
    "lost": "its terminal was lost during a turn",
    "refusal": "the model's service refused the content",
    "died": "its process died",
    "api_error": "the model's API failed",
    "stuck": "it seems stuck",
}
_ENDS = {
    "timed_out": "it reached its time limit",
    "cancelled": "it was cancelled",
    "lost": "it was lost",
    "refused": "it was refused",
}


@dataclass(frozen=True, slots=True)
class ItemSources:
    """The facts that the journal's rows only point to.

    Attributes:
        sessions: The listed sessions, by id.
        task: Returns the last attempt of a task of the owner, by its id; None for another person's, or a deleted one.
        redact: Removes secrets and personal data from a text.
        machine_name: Returns the name of a machine.
        applied_in: Returns the work tree in which a task's changes are applied, or None.
        planning: The sessions whose last turn has only proposed a plan.
        holds: Tells whether a limit line still holds any work back.
        in_turn: The sessions whose transcripts end in an unfinished turn.
        said: The end of each session's last message.
    """

    sessions: Mapping[str, SessionBody]
    task: Callable[[str], Task | None]
    redact: Callable[[str], str]
    machine_name: Callable[[NodeId], str]
    applied_in: Callable[[Task], str | None]
    planning: Collection[str] = ()
    holds: Callable[[str], bool] = lambda line: True
    in_turn: Collection[str] = ()
    said: Mapping[str, str] = field(default_factory=dict)


def items_of(rows: Sequence[Entry], sources: ItemSources) -> list[ReportItem]:
    """Return the items, oldest first, of rows that are in the journal's order."""

    def clean(text: str) -> str:
        return one_line(sources.redact(text[: 8 * TEXT_BYTES_MAX]), TEXT_BYTES_MAX)

    items = sorted(
        (*_of_jobs(rows), *_of_tasks(rows, sources), *_of_sessions(rows, sources), *_of_brakes(rows, sources)),
        key=lambda item: item.at_ms,
    )
    return [
        replace(
            one,
            what=clean(one.what),
            why=clean(one.why),
            project=clean(one.project),
            session=one_line(one.session, 64),
            task=one_line(one.task, 64),
        )
        for one in items
    ]


def _text(fields: Mapping[str, Any], *names: str) -> str:
    return next((value for name in names if isinstance(value := fields.get(name), str) and value), "")


def _bounded(number: int | None) -> int | None:
    return None if number is None else min(number, NUMBER_MAX)


def _of_jobs(rows: Sequence[Entry]) -> Iterator[ReportItem]:
    """Tell the last state of each job, and the question at which one waits."""
    last = {_text(row.fields, "job"): row for row in rows if row.event in _OF_JOBS}
    # A job's pull requests can wait for a person in any of its states; a row without a reason ends that.
    for job, row in {_text(row.fields, "job"): row for row in rows if row.event == "job.stuck"}.items():
        is_closed = job in last and last[job].event in ("job.accepted", "job.cancelled", "job.discarded")
        if _text(row.fields, "reason") and not is_closed:
            last[job] = row
    for job, row in last.items():
        if row.event in _JOB_ENDS or row.event == "job.stuck":
            why, cost_usd = _JOB_ENDS.get(row.event, "it waits for you"), row.fields.get("cost_usd")
            yield ReportItem(
                row.at_ms,
                _text(row.fields, "what") or "a job",
                why and ": ".join(filter(None, (why, _text(row.fields, "reason")))),
                _text(row.fields, "project"),
                cost_micro=_bounded(max(0, round(cost_usd * 1e6))) if isinstance(cost_usd, int | float) else None,
                can_apply=row.event == "job.ready",
                job=job[:26],
            )


def _of_tasks(rows: Sequence[Entry], sources: ItemSources) -> Iterator[ReportItem]:
    for id_, row in {_text(row.fields, "task"): row for row in rows if row.event.startswith("task.")}.items():
        task = sources.task(id_)
        if (
            task is None
            or not task.final
            or task.spec.step is not None
            or (task.spec.terminal and task.state in ("done", "cancelled"))
        ):
            continue
        spec, result = task.spec, task.result
        what = (
            as_written(spec.agent.prompt)
            if spec.agent
            else shlex.join(word.decode(errors="replace") for word in spec.argv)
        )
        why = (
            ""
            if task.state == "done"
            else task.detail or _ENDS.get(task.state, f"it failed with exit code {task.exit_code}")
        )
        yield ReportItem(
            row.at_ms,
            f"terminal {task.terminal.name}" if task.terminal else what,
            why,
            spec.project,
            task=id_,
            files_changed=_bounded(result.files_changed) if result else None,
            cost_micro=_bounded(task.agent.cost_micro) if task.agent else None,
            of_worker=task.key.side == WORKED,
            can_apply=bool(result and result.tip) and sources.applied_in(task) is None,
            ran_on=sources.machine_name(task.worker),
            said=end_of(task.agent.message) if task.agent else "",
        )


def _session_item(row: Entry, sources: ItemSources, why: str, otherwise: str) -> ReportItem:
    session = _text(row.fields, "session")
    body = sources.sessions.get(session)
    what = (body and body.title) or (f"{_text(row.fields, 'agent')} session".strip() if session else otherwise)
    project = _text(row.fields, "project") or (body.project if body and body.project != NO_PROJECT else "")
    return ReportItem(
        row.at_ms,
        what,
        why,
        project,
        session,
        _text(row.fields, "task"),
        cost_micro=_bounded(body.cost_micro) if body else None,
        said=sources.said.get(session, ""),
        asks=bool(body and body.asks and not why),
    )


def _of_sessions(rows: Sequence[Entry], sources: ItemSources) -> Iterator[ReportItem]:
    """Tell the last state of each session; one that was only closed has done nothing new."""
    # The question of an open session waits, even if it is older than the rows.
    own = [
        Entry(body.since_ms or 0, "session.status", {"session": session, "agent": body.agent, "status": "your_turn"})
        for session, body in sources.sessions.items()
        if body.asks and body.status != "ended"
    ]
    own += [row for row in rows if row.event in _OF_SESSIONS]
    worked = {row.fields.get("session") for row in own if row.fields.get("status") in ("working", "your_turn")}
    braked = {
        row.fields.get("session"): row.event
        for row in rows
        if row.event in ("session.paused", "session.stopped", "session.resumed")
    }
    restarted = {row.fields.get("session") for row in rows if row.event == "session.restarted"}
    last_alive = {row.fields.get("session"): row.fields.get("status") for row in own if row.event == "session.status"}
    for session, row in {
        _text(row.fields, "session"): row for row in own if row.fields.get("session") not in restarted
    }.items():
        body, status = sources.sessions.get(session), row.fields.get("status")
        if body and body.background and status == "working":
            status = body.turn_status
        was_used = session in worked and (body is None or body.last_words or body.output)
        cut_short = body.cut_short if body else row.fields.get("cut_short")
        if why := next(
            (_TROUBLES[word] for word in (status, cut_short, *(row.fields.get("health") or ())) if word in _TROUBLES),
            "",
        ):
            yield _session_item(row, sources, why, "")
        elif session in sources.planning:
            yield _session_item(row, sources, "its plan is not carried out yet", "")
        elif (
            status in ("your_turn", "ended")
            and was_used
            and braked.get(session, "session.resumed") == "session.resumed"
        ):
            is_cut = status == "ended" and session in sources.in_turn and last_alive.get(session) != "your_turn"
            yield _session_item(row, sources, "it was ended during a turn" if is_cut else "", "")


def _of_brakes(rows: Sequence[Entry], sources: ItemSources) -> Iterator[ReportItem]:
    def subject(row: Entry) -> tuple[str, ...]:
        return (_text(row.fields, "session") or _text(row.fields, "project", "agent"),)

    last_at = {(row.event, *subject(row)): at for at, row in enumerate(rows)}
    own = {*sources.sessions, *(row.fields.get("session") for row in rows if row.event in _OF_SESSIONS)}
    for at, row in enumerate(rows):
        session = row.fields.get("session")
        # Every machine records a session's hold and the pause that follows; the pause on its own machine is enough.
        if session and (row.event == "hold.on" or (row.fields.get("source") == "hold" and session not in own)):
            continue
        if row.event in _BRAKES:
            words, end = _BRAKES[row.event]
            why = ": ".join(filter(None, (words, _text(row.fields, "reason", "rule", "why"))))
            is_lifted = row.event == "limit.reached" and not sources.holds(_text(row.fields, "rule"))
            if not is_lifted and last_at.get((end, *subject(row)), -1) < at:
                yield _session_item(row, sources, why, f"new work of {_text(row.fields, 'agent') or 'all agents'}")
        elif row.event == "inbox.expired" and row.fields.get("reason") == "timed_out":
            yield _session_item(
                row, sources, f"nobody answered in time: {_text(row.fields, 'command', 'what')}", "a request"
            )
