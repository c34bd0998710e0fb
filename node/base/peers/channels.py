"""Tools for both ends of an open channel: its messages, and its closing."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Protocol, TypeVar

import trio

from mesh.base.codec import Malformed, Registry, Struct
from mesh.base.errors import Damaged, OurFault, PeerFault, Unreachable, mesh_error_in
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel
from node.base.messages.tasks import TASK_MESSAGES
from node.base.supervisor import REPLACED
from node.base.system.build import is_replaced

T = TypeVar("T")


class _HasData(Protocol):
    @property
    def data(self) -> bytes: ...


Chunk = TypeVar("Chunk", bound=_HasData)


CLOSE_S = 2.0
"""Time a channel has to close in order before it is dropped."""


@asynccontextmanager
async def closing(channel: Channel, words: str = "") -> AsyncIterator[None]:
    """Close a channel at the end of a block with some words; without any, a fault in the block is the reason."""
    reason = ""
    try:
        yield
    except (PeerFault, OurFault) as fault:
        reason = fault.message
        raise
    except BaseException as error:
        if isinstance(error, Damaged) or (isinstance(error, Exception) and mesh_error_in(error) is None):
            reason = REPLACED if is_replaced() else "an error in its node"
        raise
    finally:
        with trio.move_on_after(CLOSE_S, shield=True):
            await channel.aclose(words or reason)


@dataclass(slots=True)
class Conversation:
    """A channel with the messages of its purpose; its methods raise ``Unreachable`` and ``Malformed``.

    Attributes:
        bytes_max: Size of a message that is received; a larger one is malformed.
        received_bytes: Size of all that were received.
    """

    channel: Channel
    messages: Registry
    bytes_max: int = CHANNEL_MESSAGE_BYTES_MAX
    received_bytes: int = 0

    async def send(self, *messages: Struct) -> None:
        """Send messages in order."""
        for message in messages:
            await self.channel.send(self.messages.encode(message))

    def __aiter__(self) -> Conversation:
        return self

    async def __anext__(self) -> object:
        """Wait for the next message, until the peer closes the channel; one of a newer version is None."""
        if (data := await self.channel.receive()) is None:
            raise StopAsyncIteration
        self.received_bytes += len(data)
        return self.messages.decode_untrusted(data, bytes_max=self.bytes_max)

    async def receive(self, at_end: str = "it closed the channel") -> object:
        """Wait for a message that must come; ``at_end`` is the error's sentence if the channel ends instead."""
        async for message in self:
            return message
        raise Unreachable(at_end)

    async def expect(self, kind: type[T]) -> T:
        """Wait for a message of one kind."""
        return expected(kind, await self.receive())

    async def send_bytes(self, chunk: Callable[[bytes], Struct], data: bytes, chunk_bytes: int) -> None:
        """Send bytes in chunks."""
        for start in range(0, len(data), chunk_bytes):
            await self.send(chunk(data[start : start + chunk_bytes]))

    async def receive_bytes(self, chunk: type[Chunk], size_bytes: int, chunk_bytes: int) -> bytes:
        """Receive as many chunks as an announced size takes; the caller checks what they hold."""
        return b"".join([(await self.expect(chunk)).data for _ in range(0, size_bytes, chunk_bytes)])


def expected(kind: type[T], message: object) -> T:
    """Return a message; raises ``Malformed`` if it is of another kind."""
    if not isinstance(message, kind):
        raise Malformed("the message is out of order")
    return message


async def receive_message(channel: Channel) -> object:
    """Wait for the next task message.

    Returns:
        The message, or None once the peer has closed the channel.

    Raises:
        Malformed: The peer sent something else.
        Unreachable: The link was lost.
    """
    while True:
        data = await channel.receive()
        if data is None:
            return None
        message: object = TASK_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        if message is not None:
            return message
