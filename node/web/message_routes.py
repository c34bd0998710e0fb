"""Routes of the message box: messages to sessions, and the files that go with them."""

from __future__ import annotations

import secrets
from dataclasses import dataclass, field

import trio

from mesh.base.errors import Refused, Unreachable, Usage
from node.base import replies
from node.base.agents.prompt_text import COMPACT
from node.base.messages.say import DIRECT_PHONE, RELAYED_PHONE
from node.sessions.say.handlers import NOT_SENT
from node.sessions.say.typed import NOT_FULL, approval_note, command_refusal, meant_command
from node.web.left_orders import MESSAGE, LeftOrders
from node.web.route import Request, Route, data_of, get, pass_on, post
from node.web.tokens import FULL, ORDINARY_ONLY, START

FILE_BYTES_MAX = 20_000_000
"""Bytes of an attached file; a larger one is refused before any of it is sent."""
UPLOADS_MAX = 4
"""Files that arrive at a time, each in memory; a further one is refused."""
SILENCE_S = 60.0
"""Time without a piece after which an incomplete file gives way to a new one."""


async def _own_session(request: Request) -> replies.Session:
    """Return the row of the request's session, which must be one of the owner's own."""
    row = (await request.call(replies.SESSION_SHOW, {"session": request.args["session"]}))["state"]
    if row is None or not row["session"] or "shared_by" in row:
        raise Usage("no session of yours with this id is listed", hint="see hivemesh fleet")
    if row["task"]:
        raise Usage("this is the agent of a task", hint=f"when it has ended, use /api/tasks/{row['task'][:12]}/say")
    return row


def _say_args(request: Request, row: replies.Session, text: str) -> dict[str, object]:
    args: dict[str, object] = {"node": row["node"], "agent": row["agent"], "session": row["session"], "text": text}
    if request.args.get("resume") and "manage" in request.rights:
        args["resume"] = True
    if request.args.get("after_turn"):
        args["after_turn"] = True
    if request.args.get("message"):
        args["message"] = request.args["message"]
    # Typed words can change the agent's settings or start a shell, so they need the right to type in a terminal.
    may_type = "terminal" in request.rights or text.strip() == COMPACT
    args["typed"] = may_type and not request.args.get("as_text")
    if START in request.rights and not may_type and not request.args.get("as_text"):
        args["phone"] = RELAYED_PHONE if ORDINARY_ONLY in request.rights else DIRECT_PHONE
        args["full_control"] = FULL in request.rights
    return args


async def _say(request: Request) -> object:
    request.operations.check("say.session", {}, request.pids)
    try:
        row = await _own_session(request)
    except Unreachable as error:
        error.reason = error.reason or NOT_SENT
        raise
    args = _say_args(request, row, request.args["text"])
    command = meant_command(request.args["text"])
    if command and not (args["typed"] or "phone" in args or request.args.get("as_text")):
        raise command_refusal(command, NOT_FULL)
    return await request.call("say.session", args)


async def _before_saying(request: Request) -> object:
    row = await _own_session(request)
    drafts = (await request.call("say.list", _say_args(request, row, "") | {"draft": True}))["messages"]
    note = None
    if drafts:
        note = drafts[0]["approval_note"]
    elif not row.get("terminal"):
        note = approval_note(row["agent"], "")
    return {"approval_note": note, "steers": any(draft.get("steers") for draft in drafts)}


async def _message(request: Request) -> object:
    found = (await request.call("say.list", request.args))["messages"]
    return {name: found[0][name] if found else None for name in ("state", "reason", "approval_note", "at")}


@dataclass(slots=True)
class _Upload:
    """A file of which some pieces have come; ``terminal`` names its terminal or session for ``put``."""

    token: str
    session: str
    terminal: str
    name: str
    size_bytes: int
    heard_s: float
    data: bytearray = field(default_factory=bytearray)


class _Uploads:
    """Collects files from pieces, since the body of a request is small, and hands each whole file to ``put``."""

    def __init__(self) -> None:
        self._open: dict[str, _Upload] = {}

    async def take_piece(self, request: Request) -> object:
        request.operations.check("terminal.put", {}, request.pids)
        args = request.args
        piece = data_of(request)
        id_ = args.get("upload") or await self._begin(request)
        upload = self._open.get(id_)
        if upload is None or (upload.token, upload.session) != (request.token.id, args["session"]):
            raise Refused("the start of this file is no longer here", reason="closed", hint="attach it again")
        if args.get("offset", 0) != len(upload.data) or len(upload.data) + len(piece) > upload.size_bytes:
            del self._open[id_]
            raise Usage("this piece does not continue the file", hint="attach it again")
        upload.data += piece
        upload.heard_s = trio.current_time()
        if len(upload.data) < upload.size_bytes:
            return {"upload": id_, "path": None}
        try:
            return {"upload": id_, "path": await _put(request, upload)}
        finally:
            self._open.pop(id_, None)

    async def _begin(self, request: Request) -> str:
        args = request.args
        if "name" not in args or args.get("bytes", -1) < 0:
            raise Usage("the first piece of a file needs its name and its bytes")
        if args["bytes"] > FILE_BYTES_MAX:
            message = f"this file is larger than {FILE_BYTES_MAX // 1_000_000} MB"
            raise Refused(message, reason="limit", hint="send it from a machine: hivemesh terminal put ID FILE")
        row = await _own_session(request)
        now_s = trio.current_time()
        self._open = {id_: upload for id_, upload in self._open.items() if now_s - upload.heard_s < SILENCE_S}
        if len(self._open) >= UPLOADS_MAX:
            raise Refused("too many files are arriving", reason="limit", hint="try it again in a minute")
        id_ = secrets.token_hex(16)
        terminal = f"{row['node']}:{row['terminal'] or row['session']}"
        self._open[id_] = _Upload(request.token.id, args["session"], terminal, args["name"], args["bytes"], now_s)
        return id_


async def _put(request: Request, upload: _Upload) -> str:
    pieces = [b"", bytes(upload.data)]
    upload.size_bytes = -1  # No further piece fits, so there is only this one copy in memory.

    async def receive() -> bytes:
        return pieces.pop()

    args = {"terminal": upload.terminal, "file_name": upload.name, "bytes": len(upload.data)}
    stored = await request.operations.run("terminal.put", args, request.pids, receive=receive)
    return str(stored["path"])


def message_routes(orders: LeftOrders) -> list[Route]:
    """Return their part of the table."""
    return [
        post(
            "/api/sessions/{session}/say",
            "say",
            orders.noting(MESSAGE, _say),
            "Send a message to a session. With `resume` and the right `manage`, also end the pause of a Stop. "
            "With `as_text`, it is never typed. With `after_turn`, it waits for the end of a running turn. "
            "With `message`, a random id of 16 small letters or digits, it is taken once, also after a restart.",
            {"text": str, "resume": bool, "as_text": bool, "after_turn": bool, "message": str},
            ("text",),
        ),
        get(
            "/api/sessions/{session}/say",
            "read",
            _before_saying,
            "The `approval_note` that a message of this token would get now, and whether it `steers` a running turn.",
        ),
        post(
            "/api/sessions/{session}/files",
            "say",
            _Uploads().take_piece,
            "Attach a file of up to 20 MB, in pieces. The first has `name` and `bytes`, and each further one `offset` "
            "and the reply's `upload`. The last reply has the `path` at which the agent can read it.",
            {"data_b64": str, "name": str, "bytes": int, "upload": str, "offset": int},
            ("data_b64",),
            is_typed=True,
            is_long=True,
        ),
        get(
            "/api/messages",
            "read",
            pass_on("say.list"),
            "The `messages` that wait for sessions, and the machines that did not answer (`unheard`). "
            "With `unread`, also those that an agent has not read yet.",
            {"node": str, "session": str, "unread": bool},
        ),
        post(
            "/api/messages/{message}/withdraw",
            "say",
            pass_on("say.drop"),
            "Withdraw a message that still waits. With `node` and an id of your own, also one that has not arrived.",
            {"node": str},
        ),
        get(
            "/api/messages/{message}",
            "read",
            _message,
            "`state`, `reason`, `approval_note` and `at` of a message to a session; null if its machine has no record.",
            {"node": str},
            ("node",),
        ),
    ]
