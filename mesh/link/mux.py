"""The multiplexer of a link: many streams of messages over one connection, with priorities and flow control.

Flow control uses credit: a peer may send only as much as the receiver has promised memory for, and gets credit back as
the application takes messages out. A DATA frame costs its body and FRAME_COST_BYTES, so that even empty messages are
limited. Other frames cost nothing: there is at most one per flow, or only the newest is kept.

A CLOSE ends both directions of a channel. Its number is released once each side has sent one. The side
that receives the first CLOSE answers after its application has taken out all messages that had arrived;
what it still had to send is dropped.

Frames are sent in this order: those without credit, the control stream, the gossip stream, channels, bulk channels.
While a lower class waits, it gets one byte in eight, so that none is blocked for ever. Everything received is checked;
any violation raises PeerFault and ends the link.

Each side may at first send 256 KiB on a stream, 1 MiB on a bulk channel. A DATA frame costs its body and 64 bytes;
CREDIT returns what the receiving application has consumed. Each side may have 128 channels open, and the windows of all
channels of a link may total 32 MiB. The last 8 MiB are reserved: they go only to the first two channels of each
purpose, and to no bulk channel. So tasks and terminals leave room for a cancel or an answer. On a long line, the
receiver grows the windows of bulk channels by further credit, up to 16 MiB a link.

Source: docs/internals/protocol.md, section 4.
"""

from __future__ import annotations

from collections import deque
from operator import countOf

from mesh.base.errors import PeerFault, Refused
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX
from mesh.link.frames import (
    CONTROL_STREAM,
    EXTENDED,
    FLOW_MAX,
    FRAME_COST_BYTES,
    GOSSIP_STREAM,
    HEADER_BYTES,
    PAYLOAD_BYTES_MAX,
    PAYLOAD_BYTES_MIN,
    PING_BYTES,
    PURPOSE_MAX,
    ChannelEnded,
    ChannelMessage,
    ChannelOpened,
    Event,
    Kind,
    MessageArrived,
    PeerLeft,
    PeerSuspended,
    PeerSwitches,
    Pong,
    credit_frame,
    empty_frame,
    open_frame,
    reason_untrusted,
    small_frame,
    split_untrusted,
)
from mesh.link.send_queue import BULK_RANK, CHANNEL_RANK, Flow, SendQueue

WINDOW_BYTES = 256 * 1024
BULK_WINDOW_BYTES = 1024 * 1024
WINDOWS_BYTES_MAX = 32 * 1024 * 1024
"""Limit for the flow-control windows of all open channels of a link together; a channel beyond it is refused."""
RESERVED_BYTES = 8 * 1024 * 1024
"""The last part of that limit. It is for purposes with few channels, so that work leaves room to cancel or answer."""
RESERVED_EACH = 2
"""A channel gets reserved room only if it is no bulk channel, and its purpose has fewer channels than this."""
GROWTH_BYTES_MAX = 16 * 1024 * 1024
"""By how much the windows of a link's bulk channels may grow on a long line, all together."""
CHANNELS_EACH_MAX = 128
"""Maximum number of channels each side may have open at a time: 256 per link."""
BUSY = "busy"
"""Reason with which a channel is closed for lack of room, before any handler has seen its request."""
STREAM_QUEUE_BYTES_MAX = 2 * 1024 * 1024
"""Maximum size of the record messages that wait for one link. Beyond it the sender waits for room, or leaves the
records to the next comparison of both stores."""


class Mux:
    """Turns messages into frames and back. Pure: the link reads and writes the bytes.

    Args:
        initiator: True if this side opened the connection.

    Attributes:
        is_extended: True if the peer knows the extensions.
        keep_sent: True once the peer may count on any channel being kept.
    """

    def __init__(self, *, initiator: bool) -> None:
        self.is_extended = False
        self.keep_sent = False
        self._growth_bytes = 0
        self._notices = b""
        self._next_own = 3 if initiator else 2
        self._last_peer = 0 if initiator else 1
        self._peer_parity = 0 if initiator else 1
        self._flows = {
            stream: self._new_flow(stream, stream, WINDOW_BYTES) for stream in (CONTROL_STREAM, GOSSIP_STREAM)
        }
        self._own_open = self._peer_open = self._windows_bytes = 0
        self._purposes: dict[int, int] = {}
        self._urgent: deque[bytes] = deque()
        self._grants: dict[int, int] = {}
        self._ping = self._pong = b""
        self._turns = SendQueue()
        self._writable: list[int] = []

    @staticmethod
    def _new_flow(number: int, rank: int, window: int) -> Flow:
        return Flow(number, rank, window, credit=window, granted=window)

    # Called by the application.

    def send_message(self, message: bytes, *, control: bool = False) -> bool:
        """Queue a message on the control or gossip stream.

        Args:
            message: At most CHANNEL_MESSAGE_BYTES_MAX bytes.
            control: Use the control stream, which is sent before everything else.

        Returns:
            False, and nothing is queued, if STREAM_QUEUE_BYTES_MAX are waiting already; :meth:`take_writable`
            reports when there is room again.
        """
        flow = self._flows[CONTROL_STREAM if control else GOSSIP_STREAM]
        return self._queue(flow, message, STREAM_QUEUE_BYTES_MAX)

    def open_channel(self, purpose: int, request: bytes, *, bulk: bool = False) -> int:
        """Open a channel.

        Args:
            purpose: Number of the request type, 0 to PURPOSE_MAX.
            request: The first message, at most CHANNEL_MESSAGE_BYTES_MAX bytes.
            bulk: Use a larger window, and send everything else first.

        Returns:
            The channel's number.

        Raises:
            Refused: Too many channels are open, or the link's numbers are used up.
        """
        assert 0 <= purpose <= PURPOSE_MAX
        window = BULK_WINDOW_BYTES if bulk else WINDOW_BYTES
        if self._own_open >= CHANNELS_EACH_MAX or not self._has_room(purpose, window):
            raise Refused("too many channels are open to that machine", reason="limit", hint="try again later")
        if self._next_own > FLOW_MAX:
            raise Refused(
                "this link has used all its channel numbers", reason="limit", hint="close it and open a new one"
            )
        number, self._next_own = self._next_own, self._next_own + 2
        flow = self._new_flow(number, BULK_RANK if bulk else CHANNEL_RANK, window)
        self._flows[number] = flow
        self._purposes[number] = purpose
        self._own_open += 1
        self._windows_bytes += window
        self._urgent.append(open_frame(number, purpose, bulk=bulk))
        self._queue(flow, request, window)
        return number

    def send_on(self, channel: int, message: bytes) -> bool:
        """Queue a message on a channel.

        Args:
            channel: Number of an open channel; on a closed one the message is dropped.
            message: At most CHANNEL_MESSAGE_BYTES_MAX bytes.

        Returns:
            False, and nothing is queued, if a whole window is waiting already; :meth:`take_writable`
            reports when there is room again.
        """
        flow = self._flows.get(channel)
        if flow is None or flow.closing is not None or flow.ended:
            return True
        return self._queue(flow, message, flow.window)

    def consume(self, flow_number: int, cost: int) -> None:
        """Record that the application took a message out, so that the peer may send more.

        Args:
            flow_number: The stream or channel it arrived on; a channel that is gone is ignored.
            cost: The cost given in the message's event.
        """
        flow = self._flows.get(flow_number)
        if flow is None or flow.closing is not None:
            return
        flow.unread -= cost
        flow.taken += cost
        assert flow.unread >= 0, "more was consumed than arrived"
        self._owe(flow, cost)
        if flow.ended and flow.unread == 0:
            self._close(flow, "")

    def tune_window(self, flow_number: int, now_s: float, round_trip_s: float) -> None:
        """Double a bulk channel's window if half of it was taken out within a round trip or two.

        A slow reader thus gets no more memory. Source: the receive window auto-tuning of Chromium's QUIC.
        """
        flow = self._flows.get(flow_number)
        if flow is None or flow.rank != BULK_RANK or not self.is_extended:
            return
        window = flow.window + flow.growth
        if flow.taken < window // 2:
            return
        if now_s - flow.taken_since_s < 2 * round_trip_s:
            growth = min(window, GROWTH_BYTES_MAX - self._growth_bytes)
            flow.growth += growth
            self._growth_bytes += growth
            self._owe(flow, growth)
        flow.taken = 0
        flow.taken_since_s = now_s

    def keep(self, channel: int) -> None:
        """Ask the peer to let a channel outlast gaps, unless it is too old for that."""
        flow = self._flows.get(channel)
        if flow is not None and self.is_extended and not flow.keep_sent:
            flow.keep_sent = self.keep_sent = True
            self._urgent.append(empty_frame(Kind.KEEP, channel))

    def is_kept(self, channel: int) -> bool:
        """Return whether both sides keep a channel. One that was closed in order may still have data on its way."""
        flow = self._flows.get(channel)
        return flow is not None and flow.kept and not flow.closing

    def has_kept_channels(self) -> bool:
        """Return whether any channel is kept."""
        return any(map(self.is_kept, self._flows))

    def suspend(self, reason: str) -> None:
        """Close all channels that are not kept, drop their unsent messages, and tell the peer."""
        self._notices += empty_frame(Kind.SUSPEND)
        for flow in self._flows.values():
            if flow.number > GOSSIP_STREAM and not flow.kept and not flow.close_sent:
                self._close(flow, reason)

    def announce_switch(self) -> None:
        """Queue a SWITCH, for a peer that knows the extensions."""
        self._notices += empty_frame(Kind.SWITCH)

    def close_channel(self, channel: int, reason: str = "") -> None:
        """Close a channel; does nothing if it is already closed.

        Args:
            channel: The channel's number.
            reason: If empty, queued messages are still sent; else they are dropped.
        """
        flow = self._flows.get(channel)
        if flow is not None and flow.closing is None:
            self._close(flow, reason)

    def has_channels(self) -> bool:
        """Return whether there is a channel that not both sides have closed; its data may still be on the way."""
        return bool(self._own_open or self._peer_open)

    def ping(self, token: bytes) -> None:
        """Queue a PING; it replaces one that was not sent yet.

        Args:
            token: 8 bytes.
        """
        assert len(token) == PING_BYTES
        self._ping = small_frame(Kind.PING, token)

    # Sending.

    def has_output(self) -> bool:
        """Return whether frames may be waiting to be sent."""
        return bool(self._notices or self._urgent or self._grants or self._ping or self._pong or self._turns.waiting())

    def next_payload(self, bytes_max: int, *, bulk: bool = True) -> bytes | None:
        """Pack as many queued frames as fit into one payload.

        Args:
            bytes_max: PAYLOAD_BYTES_MIN to PAYLOAD_BYTES_MAX.
            bulk: True to include bulk channels; else they wait for a later payload.

        Returns:
            The payload, or None if nothing can be sent.
        """
        assert PAYLOAD_BYTES_MIN <= bytes_max <= PAYLOAD_BYTES_MAX
        parts: list[bytes] = []
        room = bytes_max - self._pack_urgent(parts, bytes_max)
        while turn := self._turns.pack(parts, room, bulk=bulk):
            flow, used = turn
            room -= used
            self._after_turn(flow)
        return b"".join(parts) or None

    def take_writable(self) -> list[int]:
        """Return the channels and streams that refused a message because their queue was full, and that have room
        again.
        """
        if not self._writable:
            return []
        taken, self._writable = self._writable, []
        return taken

    def _pack_urgent(self, parts: list[bytes], room: int) -> int:
        used = 0
        # A SUSPEND goes before any later PONG, which renews the peer's lease.
        for small in (self._notices, self._pong, self._ping):
            if small:
                parts.append(small)
                used += len(small)
        self._notices = self._ping = self._pong = b""
        while self._grants and used + HEADER_BYTES + 4 <= room:
            number, amount = self._grants.popitem()
            parts.append(credit_frame(number, amount))
            used += HEADER_BYTES + 4
        while self._urgent and used + len(self._urgent[0]) <= room:
            used += len(self._urgent[0])
            parts.append(self._urgent.popleft())
        return used

    def _after_turn(self, flow: Flow) -> None:
        if flow.waited and flow.queued_bytes <= flow.window // 2:
            flow.waited = False
            self._writable.append(flow.number)
        self._release(flow)

    # Receiving.

    def receive_untrusted(self, payload: bytes) -> list[Event]:
        """Process one payload from the peer.

        Args:
            payload: Untrusted bytes.

        Returns:
            The events it contained, in order.

        Raises:
            PeerFault: The peer broke the protocol; the link must end.
        """
        events: list[Event] = []
        for kind, flag, number, body in split_untrusted(payload):
            if kind is Kind.DATA:
                self._on_data(number, flag, body, events)
            elif kind is Kind.CREDIT:
                self._on_credit(number, int.from_bytes(body))
            elif kind is Kind.OPEN:
                self._on_open(number, int.from_bytes(body), bulk=flag)
            elif kind is Kind.CLOSE:
                self._on_close(number, reason_untrusted(body), events)
            elif kind is Kind.PING:
                self._pong = small_frame(Kind.PONG, body)
                self.is_extended |= body == EXTENDED
            elif kind is Kind.KEEP:
                self._on_keep(number)
            elif kind is Kind.SUSPEND:
                events.append(PeerSuspended())
            elif kind is Kind.SWITCH:
                events.append(PeerSwitches())
            elif kind is Kind.PONG:
                events.append(Pong(body))
            else:
                events.append(PeerLeft(reason_untrusted(body)))
        return events

    def _on_data(self, number: int, more: bool, body: bytes, events: list[Event]) -> None:
        flow = self._flows.get(number)
        if flow is None or flow.ended:
            raise PeerFault("the peer sent on a channel that is not open")
        cost = FRAME_COST_BYTES + len(body)
        if cost > flow.granted:
            raise PeerFault("the peer sent more than it had credit for")
        if more and not body:
            raise PeerFault("the peer sent an empty piece of a message")
        flow.granted -= cost
        if flow.closing is not None:
            self._owe(flow, cost)
            return
        flow.parts_bytes += len(body)
        flow.parts_cost += cost
        if flow.parts_bytes > CHANNEL_MESSAGE_BYTES_MAX:
            raise PeerFault("the peer sent an overlong message")
        flow.parts.append(body)
        if more:
            return
        message = b"".join(flow.parts) if len(flow.parts) > 1 else body
        cost, flow.parts, flow.parts_bytes, flow.parts_cost = flow.parts_cost, [], 0, 0
        flow.unread += cost
        if flow.rank <= GOSSIP_STREAM:
            events.append(MessageArrived(number, message, cost))
        elif flow.opening is not None:
            events.append(ChannelOpened(number, flow.opening, message, flow.rank == BULK_RANK, cost))
            flow.opening = None
        else:
            events.append(ChannelMessage(number, message, cost))

    def _on_open(self, number: int, purpose: int, *, bulk: bool) -> None:
        if number <= self._last_peer or number % 2 != self._peer_parity:
            raise PeerFault("the peer opened a channel with a wrong number")
        if self._peer_open >= CHANNELS_EACH_MAX:
            raise PeerFault("the peer opened too many channels")
        self._last_peer = number
        self._peer_open += 1
        flow = self._new_flow(number, BULK_RANK if bulk else CHANNEL_RANK, BULK_WINDOW_BYTES if bulk else WINDOW_BYTES)
        flow.opening = purpose
        self._flows[number] = flow
        refused = not self._has_room(purpose, flow.window)
        self._purposes[number] = purpose
        self._windows_bytes += flow.window
        if refused:
            self._close(flow, BUSY)

    def _on_credit(self, number: int, amount_bytes: int) -> None:
        flow = self._flows.get(number)
        if flow is None:
            if not self._was_used(number):
                raise PeerFault("the peer gave credit for a channel that never existed")
            return
        flow.credit += amount_bytes
        may_grow = self.is_extended and flow.rank == BULK_RANK
        if flow.credit > flow.window + (GROWTH_BYTES_MAX if may_grow else 0):
            raise PeerFault("the peer gave more credit than the window allows")
        self._turns.touch(flow)

    def _on_keep(self, number: int) -> None:
        if number <= GOSSIP_STREAM or not self._was_used(number) or not self.is_extended:
            raise PeerFault("the peer asked to keep a channel that cannot be kept")
        if number in self._flows:
            self._flows[number].kept = True
            self.keep(number)

    def _on_close(self, number: int, reason: str, events: list[Event]) -> None:
        flow = self._flows.get(number)
        if flow is None or flow.ended or number <= GOSSIP_STREAM:
            raise PeerFault("the peer closed a channel that is not open")
        flow.ended = True
        flow.drop_queue()
        self._writable.append(number)
        told = flow.closing is None and flow.opening is None
        if flow.closing is None and flow.unread == 0:
            self._close(flow, "")
        self._turns.touch(flow)
        self._release(flow)
        if told:
            events.append(ChannelEnded(number, reason))

    # Both directions.

    def _has_room(self, purpose: int, window: int) -> bool:
        free_bytes = WINDOWS_BYTES_MAX - self._windows_bytes
        if window == BULK_WINDOW_BYTES or countOf(self._purposes.values(), purpose) >= RESERVED_EACH:
            free_bytes -= RESERVED_BYTES
        return window <= free_bytes

    def _was_used(self, number: int) -> bool:
        if number % 2 == self._peer_parity:
            return number <= self._last_peer
        return 1 < number < self._next_own

    def _queue(self, flow: Flow, message: bytes, queued_bytes_max: int) -> bool:
        assert len(message) <= CHANNEL_MESSAGE_BYTES_MAX
        if flow.queued_bytes + len(message) + FRAME_COST_BYTES * (len(flow.queue) + 1) > queued_bytes_max:
            flow.waited = True
            return False
        flow.queue.append(message)
        flow.queued_bytes += len(message)
        self._turns.touch(flow)
        return True

    def _owe(self, flow: Flow, cost: int) -> None:
        """Return flow-control credit to the peer in steps of a fifth of the window: few frames, but early enough for it
        to keep sending.
        """
        flow.owed += cost
        if flow.owed >= flow.window // 5 and not flow.ended:
            flow.granted += flow.owed
            self._grants[flow.number] = self._grants.get(flow.number, 0) + flow.owed
            flow.owed = 0

    def _close(self, flow: Flow, reason: str) -> None:
        """Close this side: later messages are dropped, and their credit is returned at once."""
        flow.closing = reason
        flow.opening = None
        if reason or flow.ended:
            flow.drop_queue()
        taken, flow.unread, flow.parts = flow.unread + flow.parts_cost, 0, []
        flow.parts_bytes = flow.parts_cost = 0
        self._owe(flow, taken)
        self._turns.touch(flow)

    def _release(self, flow: Flow) -> None:
        """Remove a channel that both sides have closed."""
        if not (flow.close_sent and flow.ended):
            return
        del self._flows[flow.number]
        del self._purposes[flow.number]
        self._grants.pop(flow.number, None)
        self._windows_bytes -= flow.window
        self._growth_bytes -= flow.growth
        if flow.number % 2 == self._peer_parity:
            self._peer_open -= 1
        else:
            self._own_open -= 1
