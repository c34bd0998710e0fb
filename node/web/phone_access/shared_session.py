"""The stream behind a link to one session. Its token names the session; nothing in the request does."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

import trio

from hive.redaction.redact import redact_fields
from mesh.base.clock import rfc3339
from mesh.base.errors import MeshError
from mesh.base.throttle import throttle
from node.base import replies
from node.sessions.show.tool_output import without_tool_output, without_written_text
from node.web.ports import Changes
from node.web.route import Request, Send, Stream, sse
from node.web.tokens import Token

LINKS_MAX = 16
"""Links to sessions; a further one is refused."""
LINK_LIFE_S_MAX = 7 * 86_400
"""Longest life of a link; a longer one is a usage error."""
PARTS = 100
"""Last texts and tool calls of the session that a viewer sees."""
PAUSE_S = 0.5
"""Shortest time between two readings of the session for one viewer."""
LOOK_S = 10.0
"""Longest time between two readings."""

Row = Mapping[str, Any]
_STATE: Final = ("agent", "project", "title", "branch", "model", "status", "since", "waiting_for", "doing")
_PART = ("kind", "at", "text", "tool", "input", "diff", "ok", "rewound")
_AWAY = "The session cannot be read at the moment; its machine may be away."


class Watched(NamedTuple):
    """The session of a link, and whether the person has asked to show the output of tools."""

    agent: str
    session: str
    project: str | None
    tool_output: bool = False

    def subject(self) -> str:
        """Encode it for a token."""
        return json.dumps(self)

    @classmethod
    def of(cls, token: Token) -> Watched:
        """Return the session of a link's token."""
        return cls(*json.loads(token.subject))


def view_of(row: replies.Session | None, turns: Sequence[Row], tool_output: bool = False) -> dict[str, object]:
    """Build a viewer's copy of a session from a list of fields: no machine, folder, cost, sub-agent or
    other session.
    """
    state: dict[str, Any] = {name: row[name] for name in _STATE} if row else {"status": "ended"}
    fields = (*_PART, "result") if tool_output else _PART
    if not tool_output:
        state |= {name: without_written_text(state[name]) for name in ("waiting_for", "doing") if state.get(name)}
        turns = [{**turn, "parts": list(map(without_tool_output, turn["parts"]))} for turn in turns]
    shown = [
        {
            "role": turn["role"],
            "at": turn["at"],
            "parts": [{name: part[name] for name in fields if name in part} for part in turn["parts"]],
        }
        for turn in turns
    ]
    return {"state": redact_fields(state), "turns": redact_fields(shown)}


class WatchRoute:
    """Handler of ``GET /api/watch``.

    Args:
        rows: Lists the sessions of the owner's machines.
        changes: Reports that they may have changed.
    """

    def __init__(self, rows: Callable[[], Sequence[replies.Session]], changes: Changes) -> None:
        self._rows, self._changes = rows, changes
        self._viewers: Counter[str] = Counter()

    def viewers(self, token: Token) -> int:
        """Count the open views of a link."""
        return self._viewers[token.id]

    async def watch(self, request: Request) -> object:
        """Send the session now, and after each change."""
        request.operations.refuse_agents("a link to a session", request.pids)
        return Stream(partial(self._run, request))

    async def _run(self, request: Request, send: Send) -> None:
        self._viewers[request.token.id] += 1
        try:
            await self._follow(request, send)
        finally:
            self._viewers -= Counter([request.token.id])

    async def _follow(self, request: Request, send: Send) -> None:
        watched, terms = Watched.of(request.token), {"expires_at": rfc3339(request.token.expires_ms)}
        turns: list[Row] = []
        seen: Row | None = None
        sent: tuple[object, ...] = ()
        due_s = 0.0
        with self._changes() as changes:
            while True:
                row = self._row(watched)
                if row != seen or trio.current_time() >= due_s:
                    seen, due_s, note = row, trio.current_time() + LOOK_S, _AWAY if row and row["stale"] else None
                    try:
                        turns = await request.call(
                            "session.turns", {"session": watched.session, "exact": True, "count": PARTS}
                        )
                    except MeshError:  # Its message may name other sessions and machines.
                        note = _AWAY
                    now = row and [row[name] for name in _STATE], turns, note
                    if now != sent:
                        view = await trio.to_thread.run_sync(view_of, row, turns, watched.tool_output)
                        await send(sse("session", view | terms | {"note": note}))
                    sent = now
                await throttle(PAUSE_S)
                with trio.move_on_at(due_s):
                    await changes.receive()

    def _row(self, watched: Watched) -> replies.Session | None:
        same = (row for row in self._rows() if (row["agent"], row["session"]) == (watched.agent, watched.session))
        row = min(same, key=lambda row: (row["stale"], row["status"] == "ended"), default=None)
        return row and {**row, "age_s": None}
