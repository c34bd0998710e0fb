"""Channels and the stream of record messages, as the users of a link send and receive them, with flow control.

A peer may send only as much as it has credit for. It gets credit back when a message is taken out here.

Source: docs/internals/protocol.md, sections 4 and 5; :class:`mesh.base.ports.Channel` defines how a channel behaves.
"""

from __future__ import annotations

from collections import deque
from typing import Protocol

import trio

from mesh.base.errors import Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX


class Carrier(Protocol):
    """The methods of a link that its channels call."""

    @property
    def peer(self) -> NodeId:
        """The machine at the other end."""
        ...

    def consume(self, flow: int, cost: int) -> None:
        """Return credit to the peer for a message that was taken out."""
        ...

    def send_on(self, number: int, message: bytes) -> bool:
        """Queue a message for sending; False if the queue is full."""
        ...

    def close_channel(self, number: int, reason: str) -> None:
        """Close this side of a channel."""
        ...

    def keep_channel(self, number: int) -> None:
        """Let a channel outlast gaps."""
        ...

    def is_kept(self, number: int) -> bool:
        """Return whether a channel outlasts gaps."""
        ...

    def note_typing(self) -> None:
        """Hold bulk data back for a while."""
        ...


class ReceiveQueue:
    """Queue of received messages that nobody has taken yet; wakes the task that waits for one."""

    def __init__(self, carrier: Carrier) -> None:
        self._carrier = carrier
        self._waiting: deque[tuple[int, bytes, int]] = deque()
        self._news = trio.Event()
        self.over: str | None = None

    def put(self, flow: int, message: bytes, cost: int) -> None:
        """Append a message that arrived on a channel or stream."""
        self._waiting.append((flow, message, cost))
        self._news.set()

    def end(self, reason: str) -> None:
        """Mark the end: no more messages arrive. Only the first reason is kept."""
        if self.over is None:
            self.over = reason
        self._news.set()

    def clear(self) -> None:
        """Drop the waiting messages. Closing the channel returns their credit."""
        self._waiting.clear()

    def take_nowait(self) -> bytes | None:
        """Take the next message and return its credit to the peer; None if the queue is empty."""
        if not self._waiting:
            return None
        flow, message, cost = self._waiting.popleft()
        self._carrier.consume(flow, cost)
        return message

    async def take(self) -> bytes | None:
        """Wait for the next message; None at the end."""
        await trio.lowlevel.checkpoint_if_cancelled()
        while True:
            if self._waiting or self.over is not None:
                return self.take_nowait()
            if self._news.is_set():
                self._news = trio.Event()
            await self._news.wait()


class RecordStream(trio.abc.ReceiveChannel[bytes]):
    """The record messages of a link, from its control and gossip streams, in the order of arrival.

    Args:
        arrivals: The queue that the link fills.
    """

    def __init__(self, arrivals: ReceiveQueue) -> None:
        self._arrivals = arrivals

    def receive_nowait(self) -> bytes:
        """Take the next message.

        Raises:
            trio.WouldBlock: No message has arrived.
            trio.EndOfChannel: The link is closed and everything was taken.
        """
        message = self._arrivals.take_nowait()
        if message is None:
            raise trio.EndOfChannel if self._arrivals.over is not None else trio.WouldBlock
        return message

    async def receive(self) -> bytes:
        """Wait for the next message.

        Raises:
            trio.EndOfChannel: The link is closed and everything was taken.

        If cancelled: nothing is lost.
        """
        message = await self._arrivals.take()
        if message is None:
            raise trio.EndOfChannel
        return message

    async def aclose(self) -> None:
        """Do nothing: the stream of record messages ends with its link."""
        await trio.lowlevel.checkpoint()


class LinkChannel:
    """One channel of a link; behaves as :class:`mesh.base.ports.Channel` defines."""

    def __init__(self, carrier: Carrier, number: int) -> None:
        self._carrier = carrier
        self._number = number
        self._arrivals = ReceiveQueue(carrier)
        self._room = trio.Event()
        self._closed_here = False

    @property
    def peer(self) -> NodeId:
        """The machine at the other end."""
        return self._carrier.peer

    async def send(self, data: bytes) -> None:
        """Send one message; waits while the send queue is full.

        Args:
            data: At most CHANNEL_MESSAGE_BYTES_MAX bytes.

        Raises:
            Unreachable: The channel or its link ended.

        If cancelled: the message was not queued.
        """
        assert len(data) <= CHANNEL_MESSAGE_BYTES_MAX, "a channel message is at most 60 KiB"
        await trio.lowlevel.checkpoint_if_cancelled()
        while True:
            self._check_open()
            if self._carrier.send_on(self._number, data):
                return
            if self._room.is_set():
                self._room = trio.Event()
            await self._room.wait()

    async def receive(self) -> bytes | None:
        """Wait for the next message.

        Returns:
            The message, or None once the peer has closed without an error and everything was taken.

        Raises:
            Unreachable: The link ended, the peer closed the channel with an error, or the channel was closed here.

        If cancelled: nothing is lost.
        """
        if self._closed_here:
            raise Unreachable("this channel was closed here")
        message = await self._arrivals.take()
        if message is None and self._arrivals.over:
            raise Unreachable(f"the channel ended: {self._arrivals.over}")
        return message

    async def aclose(self, reason: str = "") -> None:
        """Close the channel in both directions; a second call does nothing.

        Args:
            reason: If empty, queued messages are still sent; else they are dropped.
        """
        self.close_nowait(reason)
        await trio.lowlevel.checkpoint()

    def close_nowait(self, reason: str) -> None:
        """Close the channel as :meth:`aclose` does, for callers that cannot wait."""
        if not self._closed_here:
            self._closed_here = True
            self._arrivals.clear()
            self.end("this channel was closed here")
            self._carrier.close_channel(self._number, reason)

    def keep(self) -> None:
        """Let the channel outlast gaps."""
        self._carrier.keep_channel(self._number)

    @property
    def is_kept(self) -> bool:
        """True if both ends have agreed that the channel outlasts gaps."""
        return self._carrier.is_kept(self._number)

    def note_typing(self) -> None:
        """Report a person's key on this channel."""
        self._carrier.note_typing()

    def put(self, message: bytes, cost: int) -> None:
        """Store a message that the link received for this channel."""
        self._arrivals.put(self._number, message, cost)

    def end(self, reason: str) -> None:
        """Called by the link when the channel or the link has ended; an empty reason means without an error."""
        self._arrivals.end(reason)
        self._room.set()

    def has_room(self) -> None:
        """Called by the link when the send queue has room again."""
        self._room.set()

    def _check_open(self) -> None:
        if self._arrivals.over is not None:
            raise Unreachable(f"the channel ended: {self._arrivals.over or 'the other side closed it'}")
