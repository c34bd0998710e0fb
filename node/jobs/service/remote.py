"""The channel on which one machine calls an operation of another's jobs. A reply has the form of the
control socket's.
"""

from __future__ import annotations

import math
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager

import msgspec
import trio
from msgspec import Struct

from mesh.base.codec import Malformed
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable, Usage
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel, Channels, Member
from mesh.base.printable import one_line
from node.base.messages.jobs import JOB_MESSAGES, PART_BYTES, JobCall, JobEnd, JobPart
from node.base.peers.asking import open_channel
from node.base.peers.on_demand import link_s
from node.base.peers.purposes import PURPOSE_JOBS
from node.jobs.service.store import Json

DOCUMENT_BYTES_MAX = 16 << 20
"""Size of the arguments, an event or a reply; a larger one ends the channel."""
REACH_S = 10.0
"""Time in which a channel must be open, besides the time for a link."""
SENTENCE_CHARS = 2_000
"""Characters of another machine's error that are shown."""

OnEvent = Callable[[Json], Awaitable[None]]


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
        raise Malformed("this is no document about a job") from None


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
    raise NoJobs("that machine has no jobs") if is_first else Malformed("a document about a job is incomplete")


async def receive_document(channel: Channel) -> Document:
    """Wait for one document."""
    data = bytearray()
    async for part in receive_parts(channel):
        data += part
        if len(data) > DOCUMENT_BYTES_MAX:
            raise Malformed("a document about a job is too large")
    return parse_document_untrusted(bytes(data))


async def receive_reply(channel: Channel, name: str, on_event: OnEvent | None = None) -> Json:
    """Wait for a result and pass on the events before it; the error of the machine with this name is raised here."""
    while (document := await receive_document(channel)).event is not None and on_event is not None:
        await on_event(document.event)
    if document.result is not None:
        return document.result
    if (error := document.error) is None:
        raise Malformed("this is no reply about a job")
    message, hint = f"on {name}: {one_line(error.message, SENTENCE_CHARS)}", one_line(error.hint, SENTENCE_CHARS)
    if error.exit == 5:
        raise Refused(message, reason=one_line(error.reason, 32), hint=hint)
    kinds: dict[int, type[MeshError]] = {2: Usage, 4: _UnreachableFromThere}
    raise kinds.get(error.exit, PeerFault)(message, hint=hint)


@asynccontextmanager
async def open_call(
    channels: Channels, member: Member, operation: str, args: Mapping[str, object]
) -> AsyncIterator[Channel]:
    """Begin an operation on another machine.

    Raises:
        Unreachable: It is away, or the link was lost.
    """
    try:
        with trio.move_on_after(REACH_S + link_s(member)) as scope:
            async with open_channel(
                channels, member.node, PURPOSE_JOBS, JOB_MESSAGES.encode(JobCall(operation))
            ) as channel:
                scope.deadline = math.inf  # An operation takes as long as it takes.
                await send_document(channel, {"args": args})
                yield channel
                return
        raise Unreachable("it did not answer in time")
    except Unreachable as error:
        if isinstance(error, _UnreachableFromThere):
            raise
        raise Unreachable(
            f"{member.label}, the machine of this job, is unreachable: {error.message}",
            hint="try again when it is awake; see hivemesh machine list",
        ) from None


async def call_machine(
    channels: Channels, member: Member, operation: str, args: Mapping[str, object], on_event: OnEvent | None = None
) -> Json:
    """Run an operation on another machine, and return its result."""
    async with open_call(channels, member, operation, args) as channel:
        return await receive_reply(channel, member.name, on_event)
