"""Table of the routes that need a token. Each passes its request on to an operation of the control socket."""

from __future__ import annotations

import base64
import codecs
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import Refused, Usage
from node.base import replies
from node.base.agents.catalog import keeps_budget
from node.base.agents.registry import all_agents
from node.base.messages.inbox import EITHER, PASS
from node.inbox.items.offers import read_picks
from node.tasks.state.task import FINAL
from node.web.actions import answer_kind, answer_refusal, with_item_actions, with_lesson_actions, with_task_actions
from node.web.agent_output import agent_conversation
from node.web.feed import TOPICS, WHOLE_BYTES, Feed
from node.web.job_routes import job_routes
from node.web.left_orders import TASK, YES
from node.web.mail_routes import mail_routes
from node.web.message_routes import message_routes
from node.web.phone_routes import phone_routes
from node.web.ports import WebParts
from node.web.route import Raw, Request, Route, Stream, get, pass_on, post
from node.web.start_routes import START_FIELDS, callers_limit, sandboxed_answer, start_arguments, start_routes
from node.web.stop_routes import stop_routes
from node.web.terminal_routes import terminal_routes
from node.web.tokens import ORDINARY_ONLY

OUTPUT_BYTES_MAX = 256 << 10
"""Bytes of output in one reply; the client asks again from ``next``."""
PIECES_MAX = 2_000
"""Pieces of output in one reply; the client asks again from ``next``."""
WAIT_S_MAX = 25
"""Longest wait for a task's output; a longer one is shortened."""
DAYS_MAX = 3_660
EARLIER_PARTS_MAX = 1_000
"""Parts of a conversation in one reply; the client asks again with an earlier ``until_ms``."""


async def _say_to_task(request: Request) -> object:
    # A person is shown why their present files cannot be sent; a script's agent goes on without them.
    args = {**request.args, "detach": True, "asks": "answer" in request.rights} | callers_limit(request)
    return with_task_actions(await request.call(replies.SAY, args))


async def _inbox(request: Request) -> object:
    return [
        with_item_actions(row, request.rights)
        for row in await request.call(replies.INBOX, {"whole_bytes": WHOLE_BYTES, "unseen": True})
    ]


async def _answer(request: Request) -> object:
    args = request.args
    request.operations.check("inbox.answer", args, request.pids)
    do = answer_kind(args)
    rows = await request.call(replies.INBOX, {"id": args["id"], "whole_bytes": 0})
    if any(row.get("mode") == "screen" and not row["complete"] for row in rows):  # Its choices decide the right.
        rows = await request.call(replies.INBOX, {"id": args["id"], "whole_bytes": WHOLE_BYTES, "unseen": True})
    # An item that is not listed needs every right; the operation then says what became of it.
    row = rows[0] if len(rows) == 1 else {"id": args["id"], "kind": ""}
    words = args["answer"] if do in ("answer", "pick") else args.get("reason") or ""
    if row.get("mode") in ("decision", "screen") and (args.get("choices") or args.get("words")):
        words = read_picks(row, args.get("choices", ()), args.get("words", ()))[1]
    if refusal := answer_refusal(request.rights, row, do, words):
        raise (
            Refused(refusal, reason="rights")
            if rows
            else Usage("there is no such open request", hint="it may have been answered or have expired")
        )
    if ORDINARY_ONLY in request.rights and row.get("starts") == EITHER and do != "deny":
        args = sandboxed_answer(row, args["digest"], words)
    if ORDINARY_ONLY in request.rights and row.get("raises_limit") and do != "deny":
        args = {**args, "once_a_day": True}
    if row["kind"] == "proposal" and do == "deny" and "always" not in request.rights:
        args = {**args, "limited": True}
    reply = await request.call("inbox.answer", {**args, "id": row["id"], "no_wake": "say" not in request.rights})
    return {**reply, "passes_once": row.get("mode") == PASS and do != "deny"}


async def _start_task(request: Request) -> object:
    args = await start_arguments(request)
    if ("prompt" in args) == ("argv" in args):
        raise Usage("a task needs either prompt, for an agent, or argv, for a command")
    if "argv" in args and (extra := sorted(args.keys() & {"agent", "model", "effort", "budget_usd"})):
        raise Usage(f"{extra[0]} applies only to a task with a prompt")
    if "budget_usd" in args:
        args["budget_usd"] = str(args["budget_usd"])
    if "cwd" in args:
        args["tree"] = True
    notes: list[str] = []

    def note(event: Mapping[str, Any]) -> None:
        if event["kind"] in ("note", "untracked"):
            notes.append(event.get("text") or f"untracked files that were sent along: {event['count']}")

    return with_task_actions(
        await request.call(replies.RUN if "argv" in args else replies.DELEGATE, {**args, "detach": True}, note)
    ) | {"notes": notes}


async def _conversation(request: Request) -> object:
    parts: deque[object] = deque(maxlen=EARLIER_PARTS_MAX + 1)
    found = await request.call(
        "session.conversation", request.args, lambda event: parts.extend(filter(None, [event.get("part")]))
    )
    return {"parts": list(parts)[-EARLIER_PARTS_MAX:], "more": len(parts) > EARLIER_PARTS_MAX, "cut": found["cut"]}


@dataclass(slots=True)
class Output:
    """Collects the events of ``logs`` into one reply, and cancels ``scope`` when that is full."""

    next: int
    scope: trio.CancelScope
    pieces: list[tuple[str, int, bytearray]] = field(default_factory=list)
    gaps: list[dict[str, int]] = field(default_factory=list)
    left_bytes: int = OUTPUT_BYTES_MAX

    def take(self, event: Mapping[str, Any]) -> None:
        """Add an event."""
        if self.scope.cancel_called or event["kind"] not in ("output", "gap"):
            return
        if event["kind"] == "gap":
            self.gaps.append({"from": event["from"], "to": event["to"]})
            self.next = event["to"]
            return
        data = event["data"][: self.left_bytes]
        if not (
            self.pieces
            and self.pieces[-1][0] == event["stream"]
            and self.pieces[-1][1] + len(self.pieces[-1][2]) == event["offset"]
        ):
            self.pieces.append((event["stream"], event["offset"], bytearray()))
        self.pieces[-1][2].extend(data)
        self.next, self.left_bytes = event["offset"] + len(data), self.left_bytes - len(data)
        if not self.left_bytes or len(self.pieces) >= PIECES_MAX:
            self.scope.cancel()

    def json(self, task: replies.Task) -> dict[str, object]:
        """Return the reply. A character that the limit has cut is left to the next one."""
        if not self.left_bytes:
            with suppress(UnicodeDecodeError):
                data = self.pieces[-1][2]
                whole = codecs.utf_8_decode(data, "strict", False)[1]
                self.next -= len(data) - whole
                del data[whole:]
        pieces = [{"stream": stream, "offset": offset, **_data(data)} for stream, offset, data in self.pieces if data]
        return {
            "pieces": pieces,
            "gaps": self.gaps,
            "next": self.next,
            "done": task["state"] in FINAL and self.next >= task["output_bytes"],
        }


def _data(data: bytearray) -> dict[str, str]:
    try:
        return {"data": data.decode()}
    except UnicodeDecodeError:
        return {"data_b64": base64.b64encode(data).decode()}


async def _output(request: Request) -> object:
    named, offset = {"task": request.args["task"]}, request.args.get("offset", 0)
    task = await request.call(
        "output.wait", {**named, "since": offset, "wait_s": min(request.args.get("wait", 0), WAIT_S_MAX)}
    )
    with trio.CancelScope() as scope:
        output = Output(offset, scope)
        await request.call(replies.LOGS, {**named, "since": offset}, output.take)
    return output.json(task)


async def _spend(request: Request) -> object:
    since_ms = read_clock().wall_ms - min(request.args.get("days", 7), DAYS_MAX) * 86_400_000
    return await request.call("spend", {"by": request.args.get("by"), "since_ms": since_ms})


async def _lessons(request: Request) -> object:
    return [
        with_lesson_actions(row)
        for row in (await request.call("hive.lessons", request.args))[: request.args.get("limit")]
    ]


async def _lesson(operation: str, request: Request) -> object:
    args = {"lessons": [request.args["lesson"]], "contents": [request.args.get("content", "")]}
    return with_lesson_actions((await request.call(operation, args))[0])


async def _events(feed: Feed, request: Request) -> object:
    topics = list(dict.fromkeys(request.args["topics"].split(","))) if "topics" in request.args else list(TOPICS)
    if not set(topics) <= set(TOPICS):
        raise Usage(f"the topics are {', '.join(TOPICS)}")
    request.operations.refuse_agents("the stream of all events", request.pids)
    return Stream(partial(feed.listen, topics, rights=request.rights))


def me(request: Request) -> dict[str, object]:
    """Describe a request's token, with the rights that are in effect."""
    agents = [
        {
            "name": one.name,
            "title": one.title,
            "task": one.has("task"),
            "terminal": one.has("terminal"),
            "budget": keeps_budget(one.name),
        }
        for one in all_agents()
    ]
    return request.token.json() | {"rights": sorted(request.rights), "agents": agents}


def make_routes(parts: WebParts, feed: Feed) -> list[Route]:
    """Return the table."""

    async def metrics(request: Request) -> object:
        return Raw(await parts.metrics(), "text/plain; version=0.0.4; charset=utf-8")

    async def who(request: Request) -> object:
        return me(request)

    async def logout(request: Request) -> object:
        if request.token.kind not in ("page", "device"):
            raise Usage("only a page or a device logs out", hint="to end another token: hivemesh dashboard revoke ID")
        await parts.tokens.revoke(request.token.id)
        return {}

    task = {
        "node": str,
        "prompt": str,
        "argv": list,
        "agent": str,
        "model": str,
        "effort": str,
        "budget_usd": float,
        "timeout": str,
    }
    task |= {**START_FIELDS, "install": str, "yes": bool}
    answer = {"answer": str, "digest": str, "reason": str, "always": bool, "mode": str, "secret": bool}
    answer |= {"choices": list, "words": list, "also": str}
    sessions = {"all": bool, "project": str, "node": str, "status": str}
    return [
        get("/api/me", "", who, "The token of this request.", reply="Token"),
        post("/api/logout", "", logout, "Revoke the token of this page or device."),
        get("/api/status", "read", pass_on("status"), "This node, as `status` shows it."),
        get("/api/peers", "read", pass_on("peers"), "The other machines.", reply="Peer[]"),
        get(
            "/api/workers",
            "read",
            pass_on("workers"),
            "All machines, this one first, with their sessions and tasks counted.",
            reply="Worker[]",
        ),
        get("/api/topology", "read", pass_on("topology"), "Machines and the links between them.", reply="Topology"),
        get("/api/hold", "read", pass_on("fleet.holds"), "The holds in force."),
        get("/api/quota", "read", pass_on("quota"), "The 5-hour and weekly quota of each login, with its reset."),
        get(
            "/api/spend",
            "read",
            _spend,
            "Cost, tokens and sessions by project, node, model or day.",
            {"by": str, "days": int},
        ),
        get(
            "/api/projects",
            "read",
            pass_on("projects"),
            "The repositories that can be sent with a task.",
            reply="Project[]",
        ),
        get("/api/sessions", "read", pass_on("fleet"), "The sessions of all machines.", sessions, reply="Session[]"),
        get(
            "/api/search",
            "read",
            pass_on("session.search"),
            "The sessions in which some words were said.",
            {"text": str, "limit": int, "project": str, "machine": str},
            ("text",),
        ),
        get("/api/sessions/{session}", "read", pass_on("session.show"), "One session."),
        get(
            "/api/sessions/{session}/turns",
            "read",
            pass_on("session.turns"),
            "The last turns of a session; with `output`, one call with its whole result.",
            {"count": int, "output": str},
            reply="Object[]",
        ),
        get(
            "/api/sessions/{session}/conversation",
            "read",
            _conversation,
            "The last parts of a conversation up to a time.",
            {"until_ms": int},
        ),
        get(
            "/api/sessions/{session}/diff",
            "read",
            pass_on("session.diff"),
            "A session's commits and uncommitted changes.",
            reply="Diff",
        ),
        *message_routes(parts.orders),
        get(
            "/api/tasks",
            "read",
            pass_on("tasks", with_task_actions),
            "The tasks, newest first.",
            {"all": bool},
            reply="Task[]",
        ),
        post(
            "/api/tasks",
            "work",
            parts.orders.noting(TASK, _start_task),
            "Start a command or an agent on another machine.",
            task,
            ("node",),
            "Task",
            201,
        ),
        get(
            "/api/tasks/{task}",
            "read",
            pass_on("task", with_task_actions),
            "One task; with `outcome`, also what applying its conversation would write.",
            {"outcome": bool},
            reply="Task",
        ),
        get(
            "/api/tasks/{task}/output",
            "read",
            _output,
            "A task's output from an offset on.",
            {"offset": int, "wait": int},
            reply="Output",
        ),
        get("/api/tasks/{task}/conversation", "read", agent_conversation, "What a task's agent said and did last."),
        get("/api/tasks/{task}/diff", "read", pass_on("diff.text"), "The changes that a task made.", reply="Diff"),
        post(
            "/api/tasks/{task}/cancel",
            "work",
            pass_on("cancel", with_task_actions),
            "Cancel a task.",
            reply="Task|KilledTerminal",
        ),
        post(
            "/api/tasks/{task}/say",
            "work",
            parts.orders.noting(TASK, _say_to_task),
            "Continue an agent's task as a new one.",
            {"text": str, "answers": dict},
            ("text",),
            "Task",
            201,
        ),
        post(
            "/api/tasks/{task}/apply",
            "always",
            pass_on(replies.APPLY, limited=True),
            "Apply a task's changes to the work tree that was sent, undo them, or put them on a branch.",
            {"undo": bool, "branch": str, "seen": str, "yes_executes": bool, "markers": bool, "answers": dict},
        ),
        post(
            "/api/tasks/{task}/dismiss", "always", pass_on("inbox.dismiss"), "Hide a task's result from `/api/ready`."
        ),
        get("/api/ready", "read", pass_on("ready"), "Jobs to accept and results to apply.", reply="Object[]"),
        *terminal_routes(),
        *start_routes(),
        *stop_routes(),
        *job_routes(),
        *mail_routes(),
        *phone_routes(),
        get("/api/inbox", "read", _inbox, "The requests that wait for a person.", reply="InboxItem[]"),
        post(
            "/api/inbox/{id}",
            "answer",
            parts.orders.noting(YES, _answer),
            "Answer an inbox item; `digest` is the hash of the text that you read.",
            answer,
            ("answer", "digest"),
        ),
        get(
            "/api/hive/lessons",
            "read",
            _lessons,
            "The lessons, strongest first.",
            {"category": str, "project": str, "limit": int},
            reply="Lesson[]",
        ),
        get(
            "/api/hive/lessons/{lesson}",
            "read",
            partial(_lesson, "lesson.contents"),
            "One lesson, with the hash of its content.",
            reply="Lesson",
        ),
        post(
            "/api/hive/lessons/{lesson}/accept",
            "teach",
            partial(_lesson, "lesson.accept"),
            "Accept a lesson; `content` is the hash of the version that you read.",
            {"content": str},
            ("content",),
            "Lesson",
        ),
        post(
            "/api/hive/lessons/{lesson}/forget",
            "teach",
            partial(_lesson, "lesson.remove"),
            "Remove a lesson from all your machines.",
            reply="Lesson",
        ),
        get(
            "/api/events",
            "read",
            partial(_events, feed),
            "Changes, as server-sent events.",
            {"topics": str},
            reply="Events",
        ),
        get("/metrics", "metrics", metrics, "Metrics in the text format of Prometheus.", reply="Text"),
        *parts.routes,
    ]
