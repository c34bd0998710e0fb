"""Channels on which one machine calls an operation of another. A reply has the form of the control socket's."""

from __future__ import annotations

import logging
import math
import os
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Any

import msgspec
import trio
from msgspec import Struct

from mesh.base.codec import Malformed
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable, Usage
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel, Channels, Member
from mesh.base.printable import one_line
from node.base.messages.jobs import JOB_MESSAGES, PART_BYTES, JobCall, JobEnd, JobPart
from node.base.operations.call import error_line
from node.base.peers.asking import open_channel
from node.base.peers.on_demand import link_s
from node.base.peers.purposes import Purpose
from node.base.replies.task import Question
from node.base.supervisor import explain

DOCUMENT_BYTES_MAX = 16 << 20
"""Size of the arguments, an event or a reply; a larger one ends the channel."""
REACH_S = 10.0
"""Time in which a channel must be open, besides the time for a link."""
SENTENCE_CHARS = 2_000
"""Characters of another machine's error that are shown."""

Json = dict[str, Any]
OnEvent = Callable[[Json], Awaitable[None]]

_log = logging.getLogger(__name__)


class NoJobs(Usage):
    """The other machine has no jobs."""


class _UnreachableFromThere(Unreachable):
    """The other machine answered that it cannot reach a third."""


class Error(Struct, frozen=True):
    """The error of an operation."""

    message: str
    hint: str = ""
    exit: int = 1
    reason: str = "refused"
    question: Question | None = None


class Document(Struct, frozen=True, omit_defaults=True):
    """One document of a channel; exactly one field is set."""

    args: Json | None = None
    event: Json | None = None
    result: Json | None = None
    error: Error | None = None


def parse_document_untrusted(data: bytes) -> Document:
    """Parse a document; raises Malformed."""
    try:
        return msgspec.json.decode(data[:DOCUMENT_BYTES_MAX], type=Document)
    except (ValueError, RecursionError, msgspec.MsgspecError):
        raise Malformed("this is no document") from None


async def send_parts(channel: Channel, data: bytes) -> None:
    """Send bytes of a document or pack, without its end."""
    for start in range(0, len(data), PART_BYTES):
        await channel.send(JOB_MESSAGES.encode(JobPart(data[start : start + PART_BYTES])))


async def send_document(channel: Channel, document: Mapping[str, object]) -> None:
    """Send one document."""
    await send_parts(channel, msgspec.json.encode(document))
    await channel.send(JOB_MESSAGES.encode(JobEnd()))


async def receive_parts(channel: Channel) -> AsyncGenerator[bytes, None]:
    """Yield the parts of a document or pack.

    Raises:
        NoJobs: The channel was closed before the first.
        Malformed, Unreachable: It is incomplete.
    """
    is_first = True
    while (data := await channel.receive()) is not None:
        message, is_first = JOB_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX), False
        if isinstance(message, JobEnd):
            return
        if not isinstance(message, JobPart):
            break
        yield message.data
    raise NoJobs("that machine has no jobs") if is_first else Malformed("a document is incomplete")


async def receive_document(channel: Channel) -> Document:
    """Wait for one document."""
    data = bytearray()
    async for part in receive_parts(channel):
        data += part
        if len(data) > DOCUMENT_BYTES_MAX:
            raise Malformed("a document is too large")
    return parse_document_untrusted(bytes(data))


async def receive_reply(channel: Channel, name: str, on_event: OnEvent | None = None, *, asks: bool = False) -> Json:
    """Wait for a result and pass on the events before it; the error of the machine with this name is raised here.

    With ``asks``, the error keeps its question. Pass it only if this machine takes no answer from the same call:
    the other machine could else win a yes to one of this machine's questions with a text of its own.
    """
    while (document := await receive_document(channel)).event is not None and on_event is not None:
        await on_event(document.event)
    if document.result is not None:
        return document.result
    if (error := document.error) is None:
        raise Malformed("this is no reply")
    message, hint = f"on {name}: {one_line(error.message, SENTENCE_CHARS)}", one_line(error.hint, SENTENCE_CHARS)
    if error.exit == 5:
        refused = Refused(message, reason=one_line(error.reason, 32), hint=hint)
        if asks and (question := error.question):
            text = f"on {name}: {one_line(question['text'], SENTENCE_CHARS * 2)}"
            choices = ["yes", "no", *filter(str.isalpha, question["choices"][2:3])]
            refused.question = question | {"text": text, "choices": choices, "default": "no", "pick": None}
        raise refused
    kinds: dict[int, type[MeshError]] = {2: Usage, 4: _UnreachableFromThere}
    raise kinds.get(error.exit, PeerFault)(message, hint=hint)


@asynccontextmanager
async def open_call(
    channels: Channels, member: Member, purpose: Purpose, operation: str, args: Mapping[str, object]
) -> AsyncIterator[Channel]:
    """Begin an operation on another machine.

    Raises:
        Unreachable: It is away, or the link was lost.
    """
    try:
        with trio.move_on_after(REACH_S + link_s(member)) as scope:
            async with open_channel(channels, member.node, purpose, JOB_MESSAGES.encode(JobCall(operation))) as channel:
                scope.deadline = math.inf  # An operation takes as long as it takes.
                await send_document(channel, {"args": args})
                yield channel
                return
        raise Unreachable("it did not answer in time")
    except Unreachable as error:
        if isinstance(error, _UnreachableFromThere):
            raise
        raise Unreachable(
            f"{member.label} is unreachable: {error.message}",
            hint="try again when it is awake; see hivemesh machine list",
        ) from None


async def call_machine(
    channels: Channels,
    member: Member,
    purpose: Purpose,
    operation: str,
    args: Mapping[str, object],
    on_event: OnEvent | None = None,
    *,
    asks: bool = False,
) -> Json:
    """Run an operation on another machine, and return its result; ``asks`` is as for :func:`receive_reply`."""
    async with open_call(channels, member, purpose, operation, args) as channel:
        return await receive_reply(channel, member.name, on_event, asks=asks)


async def serve_call(channel: Channel, operation: str, run: Callable[[Json], Awaitable[Json | None]]) -> None:
    """Run an operation of another machine with its arguments, and send the document that it returns, or its error."""
    args = None
    with trio.move_on_after(REACH_S):
        args = (await receive_document(channel)).args
    try:
        if args is None:
            raise Malformed("the arguments are missing")
        args.pop("cwd", None)
        if (reply := await run(args)) is not None:
            await send_document(channel, reply)
        return
    except* Exception as group:
        error = explain(operation, group)
    # A name from git need not be UTF-8.
    error.message = os.fsencode(error.message).decode(errors="backslashreplace")
    error.hint = os.fsencode(error.hint).decode(errors="backslashreplace")
    if error.question:
        error.question["text"] = os.fsencode(error.question["text"]).decode(errors="backslashreplace")
    await send_document(channel, error_line(error))


async def cancel_at_end(channel: Channel, scope: trio.CancelScope) -> None:
    """Cancel an operation when its caller leaves."""
    try:
        await channel.receive()
    except MeshError as error:
        _log.debug("a caller has left: %s", error.message)
    scope.cancel()
