"""Routes of terminals, for the page only. They carry the pictures and keys of ``terminal.view``, so the terminal's
machine checks rights and late keys as it does for the full screen.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any, NamedTuple

import trio

from mesh.base.errors import MeshError, Refused, Usage
from node.base.messages.screen import (
    PASTE_PIECE_BYTES_MAX,
    SCREEN_MESSAGES,
    VIEWER_CELLS_MAX,
    Taken,
    ViewerMessage,
    ViewKeys,
    ViewPaste,
    ViewSize,
)
from node.base.system.late_keys import KEYS_BYTES_MAX, Stamp
from node.web.route import Request, Route, Send, Stream, data_of, get, pass_on, post, sse
from node.web.start_routes import START_FIELDS, start_arguments

WAITING_MAX = 64
"""Messages of one page that wait for its terminal; then the page has to wait."""
STAMP_MAX = 1 << 52
SCROLLBACK_LINES = 2_000
"""Lines above its screen that the page shows of a terminal."""


class _View(NamedTuple):
    token: str
    to_terminal: trio.MemorySendChannel[bytes]


class _Views:
    """The open pictures, each under a random id that only its stream learns."""

    def __init__(self) -> None:
        self._open: dict[str, _View] = {}

    async def open(self, request: Request) -> object:
        request.operations.check("terminal.view", {}, request.pids)
        _size(request.args)
        return Stream(partial(self._run, request))

    async def _run(self, request: Request, send: Send) -> None:
        to_terminal, messages = trio.open_memory_channel[bytes](WAITING_MAX)
        id_ = secrets.token_hex(16)

        async def pass_on(frame: Mapping[str, Any]) -> None:
            await send(sse("frame", {**frame, "view": id_}))
            await to_terminal.send(SCREEN_MESSAGES.encode(Taken()))

        self._open[id_] = _View(request.token.id, to_terminal)
        try:
            await request.operations.run("terminal.view", request.args, request.pids, pass_on, messages.receive)
        except MeshError as error:
            await send(sse("error", {"message": error.message, "hint": error.hint}))
        finally:
            del self._open[id_]
            messages.close()

    async def type(self, request: Request) -> object:
        args = request.args
        stamp = Stamp(args["typed_ms"], args["seen_ms"], args["drops"])
        data = data_of(request)
        if not all(0 <= number <= STAMP_MAX for number in stamp):
            raise Usage("typed_ms, seen_ms and drops are from the frames")
        return await self._post(request, list(_messages(stamp, data, is_paste=args.get("paste", False))))

    async def resize(self, request: Request) -> object:
        return await self._post(request, [_size(request.args)])

    async def _post(self, request: Request, messages: list[ViewerMessage]) -> object:
        request.operations.check("terminal.view", {}, request.pids)
        view = self._open.get(request.args["view"])
        try:
            if view is None or view.token != request.token.id:
                raise trio.BrokenResourceError
            for message in messages:
                await view.to_terminal.send(SCREEN_MESSAGES.encode(message))
        except trio.BrokenResourceError:
            raise Refused("there is no connection to the terminal", reason="closed") from None
        return {}


def _size(args: Mapping[str, Any]) -> ViewSize:
    if not all(1 <= args[name] <= VIEWER_CELLS_MAX for name in ("cols", "rows")):
        raise Usage(f"cols and rows must be from 1 to {VIEWER_CELLS_MAX}")
    return ViewSize(args["cols"], args["rows"])


def _messages(stamp: Stamp, data: bytes, *, is_paste: bool) -> Iterator[ViewerMessage]:
    size = PASTE_PIECE_BYTES_MAX if is_paste else KEYS_BYTES_MAX
    for at in range(0, len(data), size):
        piece = data[at : at + size]
        yield ViewPaste(*stamp, piece, last=at + size >= len(data)) if is_paste else ViewKeys(*stamp, piece, typed=True)


async def _new(request: Request) -> object:
    args = await start_arguments(request) | {"for_screen": True}
    notes: list[str] = []
    found = await request.call("terminal.new", args, lambda event: notes.extend(filter(None, [event.get("text")])))
    return found | {"notes": notes}


async def _scrollback(request: Request) -> object:
    request.operations.check("terminal.view", {}, request.pids)
    return await request.call("terminal.screen", {**request.args, "history": SCROLLBACK_LINES, "ansi": True})


def terminal_routes() -> list[Route]:
    """Return their part of the table."""
    views, size = _Views(), {"cols": int, "rows": int}
    new = {"node": str, "agent": str, "prompt": str, "name": str, **START_FIELDS, "install": str}
    new |= {"model": str, "worktree": str}
    keys = {"data_b64": str, "typed_ms": int, "seen_ms": int, "drops": int}
    return [
        post("/api/terminals", "terminal", _new, "Open a terminal with an agent or a shell.", new, status=201),
        post(
            "/api/terminals/{terminal}/kill",
            "terminal",
            pass_on("terminal.kill"),
            "End a terminal with all its processes.",
        ),
        get(
            "/api/terminals/{terminal}/view",
            "terminal",
            views.open,
            "A terminal's screen, as server-sent events.",
            size,
            tuple(size),
            "Events",
        ),
        get("/api/terminals/{terminal}/scrollback", "terminal", _scrollback, "A terminal's last lines."),
        post(
            "/api/views/{view}/keys",
            "terminal",
            views.type,
            "Type or paste into a terminal.",
            keys | {"paste": bool},
            tuple(keys),
            is_typed=True,
        ),
        post("/api/views/{view}/size", "terminal", views.resize, "Resize the view of a terminal.", size, tuple(size)),
    ]
