"""Routes that stop and resume agents.

Whoever may deny a call may also pause, since that loses nothing. Ending a command, cancelling and resuming need the
right ``manage``; with ``choose``, a phone ends its own pauses. No route takes a reason, because its words would reach
the agent.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Literal

import trio

from mesh.base.errors import Refused, Usage
from node.base import replies
from node.limits.hold.stop import Ask, Outcome, Row, pause_session, resume_all, resume_session, stop_all, stop_task
from node.web.route import Request, Route, no_consent, pass_on, post
from node.web.tokens import CHOOSE

FINISH_S = 120.0
"""Seconds for which a stop goes on after its caller has left."""
_WHO_RESUMES = "Needs `manage`, or `choose` for a phone's own."


def _ask_for(request: Request) -> Ask:
    """Return the way to call operations, which names a phone that may end only its own pauses."""
    if "manage" in request.rights:
        return request.call

    async def ask(name: replies.Name[replies.Reply], args: Row, /) -> replies.Reply:
        if name in ("hold.on", "fleet.release") and CHOOSE in request.rights:
            args = {**args, "phone": request.token.id}
        elif name == "fleet.release":
            raise no_consent(request.token, "manage")
        return await request.call(name, args)

    return ask


async def _listed(request: Request, kind: Literal["session", "task"]) -> list[replies.Session]:
    rows = await request.call(replies.FLEET, {"own": True, "without_git": True})
    return [row for row in rows if row[kind] == request.args[kind] and row["status"] != "ended"]


async def _session(request: Request) -> replies.Session:
    rows = await _listed(request, "session")
    if not rows:
        raise Usage("no session of yours with this id runs", hint="see hivemesh fleet")
    if rows[0]["task"]:
        raise Usage("this is the agent of a task", hint=f"use /api/tasks/{rows[0]['task']}/stop")
    return rows[0]


async def _stop_session(request: Request) -> Outcome:
    row = await _session(request)
    for action in row["actions"]:
        if action["do"] == "stop" and action["refused"]:
            raise Refused(action["refused"], reason="agent")
    return _with_missing_right(request, await pause_session(_ask_for(request), row, now=_is_now(request)))


def _is_now(request: Request) -> bool:
    return bool(request.args.get("now")) and "manage" in request.rights


def _with_missing_right(request: Request, outcome: Outcome) -> Outcome:
    if request.args.get("now") and not _is_now(request) and any(stopped.running for stopped in outcome.stopped):
        outcome.warnings.append(
            "this device may only pause: it was paired without --manage, so running commands continue"
        )
    return outcome


async def _resume_session(request: Request) -> Outcome:
    return await resume_session(_ask_for(request), await _session(request))


async def _stop_task(request: Request) -> Outcome:
    rows = await _listed(request, "task")
    task = rows[0] if rows else await request.call(replies.TASK, request.args)
    if task.get("kind") == "terminal":  # Cancelling would end it, which needs the right ``terminal``.
        raise Usage("this is a terminal, not a task", hint=f"use /api/terminals/{task['task']}/kill")
    return await stop_task(request.call, task)


async def _stop_all(request: Request) -> Outcome:
    outcome = await stop_all(_ask_for(request), may_cancel="manage" in request.rights, now=_is_now(request))
    return _with_missing_right(request, outcome)


async def _resume_all(request: Request) -> Outcome:
    return await resume_all(_ask_for(request))


async def _reported(work: Callable[[Request], Awaitable[Outcome]], request: Request) -> object:
    with trio.move_on_after(FINISH_S, shield=True):
        outcome = await work(request)
        stopped = [one.json() for one in outcome.stopped]
        return {"stopped": stopped, "lines": outcome.lines(), "warnings": outcome.warnings}
    hint = "see what still runs, and repeat it"
    raise Refused(f"this was not done within {FINISH_S:.0f} s", reason="limit", hint=hint)


def stop_routes() -> list[Route]:
    """Return their part of the table."""
    table = (
        (
            "/api/sessions/{session}/stop",
            "answer",
            _stop_session,
            "Pause a session at its next tool call. With `now` and `manage`, also end its commands, tasks and prompts.",
        ),
        ("/api/sessions/{session}/resume", "answer", _resume_session, f"End the pause of a session. {_WHO_RESUMES}"),
        ("/api/tasks/{task}/stop", "manage", _stop_task, "Cancel a task of any of your machines, or pause its step."),
        (
            "/api/stop",
            "answer",
            _stop_all,
            "Hold the fleet and pause all sessions. With `manage`, also cancel the delegated agents and, with `now`, "
            "end the running commands.",
        ),
        ("/api/resume", "answer", _resume_all, f"End the holds of the fleet and of all sessions. {_WHO_RESUMES}"),
    )
    fields = {_stop_session: {"now": bool}, _stop_all: {"now": bool}}
    routes = [
        post(path, right, partial(_reported, work), summary, fields.get(work, {}))
        for path, right, work, summary in table
    ]
    summary = "List the commands that a session has left in the background. With `pid`, first end that one."
    handler = pass_on("session.background")
    return [*routes, post("/api/sessions/{session}/background", "manage", handler, summary, {"pid": int})]
