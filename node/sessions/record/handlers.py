"""Handler of the operation behind ``session record`` and ``session export``: a whole conversation without secrets,
as a stream.
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, cast

import trio

from mesh.base.codec import Malformed, Struct, encode
from mesh.base.errors import Refused
from mesh.base.names import base32
from mesh.base.ports import Channels, Incoming
from mesh.replica.replica import Replica
from node.base import replies
from node.base.features import Node
from node.base.messages.record import (
    CONVERSATION_BYTES_MAX,
    CONVERSATION_PARTS_MAX,
    HIGHLIGHTS_MAX,
    AskConversation,
    LeftOut,
    StillReading,
)
from node.base.messages.sessions import TIME_MS_MAX, TurnPart
from node.base.operations.call import Call
from node.base.peers.rights import RightSettings, is_trusted, must_ask_text
from node.base.supervisor import Supervisor, contained
from node.sessions.conversations import Conversations
from node.sessions.feature import SESSION_DETAILS
from node.sessions.handlers import no_session
from node.sessions.record.remote import Send, ask, serve_request
from node.sessions.show.turns import all_parts, last_highlights, turns_json

READERS_MAX = 2
"""Transcripts that are read at the same moment; further ones take turns with them."""
BATCH_PARTS = 100
BATCH_S = 0.25
"""Parts and seconds after which a reader hands over what it has."""


class _Full(Exception):
    """The conversation has reached one of its bounds."""


@dataclass(frozen=True, slots=True)
class ConversationHandlers:
    """Reads a conversation here, or from the machine that has it.

    Attributes:
        show: Handler of ``session show``, which finds a session and refuses an agent those of other projects.
        answers: Handlers of the other requests on the same channel, by their type.
    """

    show: Callable[[Call], Awaitable[replies.SessionDetails]]
    conversations: Conversations
    replica: Replica
    channels: Channels
    rights: Callable[[], RightSettings]
    _readers: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(READERS_MAX))
    answers: dict[type, Callable[[Any, Send], Awaitable[None]]] = field(default_factory=dict)

    async def serve(self, incoming: Incoming) -> None:
        """Answer a request of another machine."""

        async def answer(request: object, send: Send) -> None:
            handler = self.answer if isinstance(request, AskConversation) else self.answers.get(type(request))
            if handler is None:
                raise Malformed("the message is no request")
            asker = self.replica.member(incoming.channel.peer)
            if asker and isinstance(request, AskConversation) and not is_trusted(asker.node, self.rights()):
                raise Refused(must_ask_text(asker))
            await handler(cast("Any", request), send)

        await serve_request(incoming, answer)

    async def read(self, call: Call) -> object:
        """Send each part as an event, and return the facts of the session."""
        since_ms, until_ms = (call.optional_integer(name, low=0, high=TIME_MS_MAX) for name in ("since_ms", "until_ms"))
        found = await self.show(call)
        row = found["state"] or cast("replies.Session", found)
        _check_readable(found["session"], row)
        request = AskConversation(
            found["agent"],
            str(found["session"]),
            since_ms or 0,
            TIME_MS_MAX if until_ms is None else until_ms,
            call.flag("highlights"),
        )
        member = next((one for one in self.replica.members() if base32(one.node) == row.get("node")), self.replica.me)
        left_bytes, left_parts, left_out, is_cut = (
            CONVERSATION_BYTES_MAX,
            HIGHLIGHTS_MAX if request.highlights else CONVERSATION_PARTS_MAX,
            0,
            True,
        )
        hooks_only = False

        async def take(message: Struct) -> None:
            nonlocal left_bytes, left_parts, left_out, hooks_only
            if isinstance(message, LeftOut):
                left_out, hooks_only = message.count, hooks_only or message.hooks_only
            if isinstance(message, (StillReading, LeftOut)):
                return await call.event({"kind": "reading"})
            if not isinstance(message, TurnPart):
                raise Malformed(f"{member.label} sent an invalid answer about the session")
            left_bytes, left_parts = left_bytes - len(encode(message)), left_parts - 1
            if min(left_bytes, left_parts) < 0:
                raise _Full
            return await call.event(
                {"kind": "part", "part": {"role": message.role, **turns_json([message])[0]["parts"][0]}}
            )

        with suppress(_Full):
            await (
                self.answer(request, take)
                if member.node == self.replica.me.node
                else ask(self.channels, member, request, take)
            )
            is_cut = False
        project = row.get("project") or self.conversations.stored_project(request.agent, request.session)
        texts = {"title": row.get("title"), "project": project, "model": row.get("model")}
        facts = {name: text and self.conversations.redact(text) for name, text in texts.items()}
        return {
            "session": request.session,
            "agent": request.agent,
            "name": member.name,
            **facts,
            "left_out": left_out,
            "cut": is_cut,
            "hooks_only": hooks_only,
        }

    async def answer(self, request: AskConversation, send: Send) -> None:
        """Send the parts of a conversation of this machine.

        Raises:
            Refused: Its transcript cannot be read to the end.
        """
        source = await self.conversations.source(request.agent, request.session)
        if source.instead and not source.paths:
            await send(LeftOut(0, hooks_only=True))
        source = await self.conversations.with_lineage(source)
        rows = source.rows()
        redact, period_ms = self.conversations.redact, range(request.since_ms, request.until_ms + 1)
        parts = (
            last_highlights(rows, redact, period_ms, HIGHLIGHTS_MAX)
            if request.highlights
            else all_parts(rows, redact, period_ms)
        )
        while batch := await trio.to_thread.run_sync(_next_batch, parts, limiter=self._readers):
            for message in batch:
                await send(source.marked(message) if isinstance(message, TurnPart) else message)


def _check_readable(session: str | None, row: replies.Session) -> None:
    if session is None:
        raise no_session(row)
    if "shared_by" in row:
        raise Refused(f"this session is {row['shared_by']}'s, and a share includes no conversations", reason="shared")


def _next_batch(parts: Iterator[TurnPart | int | None]) -> list[Struct]:
    """Read on for a moment; the list is empty only at the end."""
    batch: list[Struct] = []
    end_s = time.monotonic() + BATCH_S
    with contained("reading a transcript") as failure:
        for part in parts:
            batch += [] if part is None else [LeftOut(part) if isinstance(part, int) else part]
            if len(batch) >= BATCH_PARTS or time.monotonic() >= end_s:
                return batch or [StillReading()]
    if failure.error is not None:
        raise Refused(f"the transcript cannot be read to its end: {failure.error.message}", reason="unreadable")
    return batch


def open_record(node: Node, nursery: Supervisor) -> ConversationHandlers:
    """Create the handlers."""
    return ConversationHandlers(
        node.handler(replies.SESSION_SHOW),
        node.get(SESSION_DETAILS).conversations,
        node.replica,
        node.channels,
        node.live.rights,
    )
