"""Joins the items of all machines to the lists of ``fleet report --json``."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

from mesh.base.clock import rfc3339
from mesh.base.ids import short_session
from mesh.base.names import base32
from mesh.base.ports import Member
from node.base import replies
from node.base.agents.catalog import TERMINAL_AGENTS
from node.base.agents.transcript import one_line
from node.base.messages.report import SAID_BYTES_MAX, TEXT_BYTES_MAX, ReportItem

_TASK_ID = re.compile(r"[a-z2-7]{26}")


def done_and_stopped(
    items: Sequence[tuple[Member, ReportItem]], sessions: Sequence[replies.Session]
) -> dict[str, list[dict[str, Any]]]:
    """Return the lists, oldest first; a task that two machines tell of is listed once, as its requester knows it."""
    answers = {(row["node"], row["session"]): _answer(row) for row in sessions if row.get("has_question")}
    of_requesters = {item.task for _, item in items if item.task and not item.session and not item.of_worker}
    kept = sorted(
        (pair for pair in items if not (pair[1].of_worker and pair[1].task in of_requesters)),
        key=lambda pair: pair[1].at_ms,
    )
    return {
        "questions": [
            _row(machine, item) | {"answer": answers.get((base32(machine.node), item.session))}
            for machine, item in kept
            if item.asks
        ],
        "done": [_row(machine, item) for machine, item in kept if not (item.why or item.asks)],
        "stopped": [_row(machine, item) | {"why": _shown(item.why)} for machine, item in kept if item.why],
    }


def _answer(session: replies.Session) -> str | None:
    """Return the command that leads from this machine to an answer; None if it would be refused."""
    name = short_session(session["session"] or "")
    if session["status"] == "ended":
        return f"hivemesh open {name}" if session["agent"] in TERMINAL_AGENTS else None
    may_say = any(action["do"] == "say" and not action["refused"] for action in session.get("actions", ()))
    return f'hivemesh say {name} "TEXT"' if may_say and not session.get("no_hooks") else None


def _shown(text: str) -> str | None:
    return one_line(text, TEXT_BYTES_MAX) or None


def _row(machine: Member, item: ReportItem) -> dict[str, Any]:
    command, id_ = ("job accept", item.job) if item.job else ("apply", item.task)
    return {
        "task": _shown(item.task),
        "job": _shown(item.job),
        "session": _shown(item.session),
        "what": _shown(item.what) or "",
        "said": one_line(item.said, SAID_BYTES_MAX) or None,
        "node": base32(machine.node),
        "name": machine.name,
        "ran_on": _shown(item.ran_on),
        "project": _shown(item.project),
        "at": rfc3339(item.at_ms),
        "files_changed": item.files_changed,
        "cost_usd": None if item.cost_micro is None else item.cost_micro / 1_000_000,
        "apply": f"hivemesh {command} {id_[:12]}" if item.can_apply and _TASK_ID.fullmatch(id_) else None,
    }
