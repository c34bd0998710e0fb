"""A link: the encrypted connection to one member, with a multiplexer, one writing task and one reading task.

The reader never waits for the link's users: a user that is slow gives no credit back, and the peer then stops sending.
The writer packs all waiting messages into one payload, so that small messages are sent together. However the connection
fails, the result is one event, ``closed``, with the first reason.

The peer's identity comes only from the handshake, never from an address.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

import trio

from mesh.base.clock import Now, read_clock
from mesh.base.crypto import BadSeal, StreamOpener, StreamSealer
from mesh.base.errors import PeerFault, Refused, Unreachable
from mesh.base.ports import Channel, Incoming
from mesh.link.channel import LinkChannel, ReceiveQueue, RecordStream
from mesh.link.delivery_meter import DeliveryMeter
from mesh.link.frames import (
    CONTROL_STREAM,
    GOSSIP_STREAM,
    PING_BYTES,
    ChannelEnded,
    ChannelMessage,
    ChannelOpened,
    Event,
    Kind,
    MessageArrived,
    PeerLeft,
    Pong,
    small_frame,
)
from mesh.link.handshake import Session
from mesh.link.keepalive import BUDGET_BYTES_MIN, SILENT_S, TICK_S, Liveness, LivenessAction, PayloadBudget
from mesh.link.mux import Mux
from mesh.link.send_window import ROOM_BYTES_MIN, SendWindow, SocketState
from mesh.link.ticks import next_tick
from mesh.link.transport import CLOSE_S, Pipe

INCOMING_MAX = 64
"""Maximum number of channels opened by the peer that may wait to be taken; the next one is refused."""


PROBE_S = 1.5
"""Time, besides its round trip, in which something must arrive on a link that is probably dead."""
PROBE_STEP_S = 0.05
RTT_KEPT_S = 60.0
"""Age at which the round trip is measured again: a busy link, and the side that accepted, need no ping otherwise."""
ROOM_S = 0.002
"""Interval for checking whether waiting bulk data may be sent."""


class MessagePipe(Protocol):
    """The connection under a link: a websocket (:class:`mesh.link.transport.Pipe`), or a circuit through other
    machines.
    """

    @property
    def remote(self) -> str:
        """The peer's address, or the route to it, as text."""
        ...

    @property
    def is_client(self) -> bool:
        """True if this side opened the connection."""
        ...

    @property
    def received_bytes(self) -> int:
        """Number of bytes that have arrived so far, those of incomplete messages included."""
        ...

    def socket_state(self) -> SocketState | None:
        """Return the state of the socket's send queue; None if the system does not report it."""
        ...

    async def send(self, message: bytes) -> None:
        """Send one message; raises Unreachable."""
        ...

    async def receive(self) -> bytes:
        """Wait for the next message; raises Unreachable, PeerFault."""
        ...

    async def aclose(self) -> None:
        """Close the connection without an error, within CLOSE_S."""
        ...

    def abort(self) -> None:
        """Reset the connection at once."""
        ...


class Link:
    """An open connection to one member, made by the listener and the dialer.

    Attributes:
        peer: The machine at the other end, authenticated by its key.
        session: The result of the handshake.
        initiator: True if this side opened the connection.
        remote: The peer's address and port, as text; proves nothing.
        local_host: This machine's IP address on the connection; empty if it has none, as in a circuit.
        is_punched: True if ``remote`` was reached by hole punching, so that dialling it would fail.
        opened_at: When the peer's first payload was decrypted.
        rtt_ms: The last measured round trip in milliseconds, or None.
        messages: The peer's record messages; at most one flow-control window of each stream waits.
        incoming: Channels the peer opened; at most INCOMING_MAX wait.
        closed: Set once the connection has ended and is cleaned up.
        close_reason: The reason, as shown to the user; empty while the link is open.
    """

    def __init__(self, pipe: MessagePipe, session: Session, clock: Callable[[], Now], *, relayed: bool = False) -> None:
        self.peer = session.peer
        self.session = session
        self.initiator = pipe.is_client
        self.remote = pipe.remote
        self.local_host = pipe.local_host if isinstance(pipe, Pipe) else ""
        self.is_punched = False
        self.opened_at = clock()
        self.rtt_ms: float | None = None
        self.closed = trio.Event()
        self.close_reason = ""
        self._pipe = pipe
        self._clock = clock
        self._mux = Mux(initiator=pipe.is_client)
        self._sealer = StreamSealer(session.send_key)
        self._opener = StreamOpener(session.receive_key)
        self._send_window = SendWindow()
        self._meter = DeliveryMeter() if relayed else None
        self._budget = PayloadBudget()
        self._records = ReceiveQueue(self)
        self.messages = RecordStream(self._records)
        self._to_incoming, self.incoming = trio.open_memory_channel[Incoming](INCOMING_MAX)
        self._channels: dict[int, LinkChannel] = {}
        self._stream_room = trio.Event()
        self._something_to_send = trio.Event()
        self._ending = trio.Event()
        self._written = trio.Event()
        self._notify_peer = False
        self._received_s: float | None = None
        self._sent_s = self.opened_at.steady_s
        self._writing_since: float | None = None
        self._pinged: tuple[bytes, float] = (b"", 0.0)
        self._pings = 0
        self._ponged = trio.Event()

    def __repr__(self) -> str:
        return f"<Link to {self.peer.hex()[:8]} at {self.remote}>"

    @property
    def busy(self) -> bool:
        """True if channels are open on this link."""
        return bool(self._channels)

    def send_message_nowait(self, data: bytes, *, control: bool = False, piggyback: bool = False) -> bool:
        """Queue a record message.

        Args:
            data: At most CHANNEL_MESSAGE_BYTES_MAX bytes.
            control: Send it on the control stream, before everything else.
            piggyback: Send it with the next payload, which follows within seconds since an idle link sends pings.
                This saves a packet, its acknowledgement, and waking both machines.

        Returns:
            False, with nothing queued, where the queue is full (the peer is too slow) or the link has ended.
        """
        if self._ending.is_set() or not self._mux.send_message(data, control=control):
            return False
        if not piggyback:
            self._wake()
        return True

    async def send_message(self, data: bytes, *, control: bool = False) -> None:
        """Queue a record message; waits while the queue is full.

        Args:
            data: At most CHANNEL_MESSAGE_BYTES_MAX bytes.
            control: Send it on the control stream, before everything else.

        Raises:
            Unreachable: The link ended.

        If cancelled: the message was not queued.
        """
        await trio.lowlevel.checkpoint_if_cancelled()
        while not self.send_message_nowait(data, control=control):
            if self._ending.is_set():
                raise Unreachable(f"the link ended: {self.close_reason}")
            if self._stream_room.is_set():
                self._stream_room = trio.Event()
            await self._stream_room.wait()

    async def open_channel(self, purpose: int, request: bytes, *, bulk: bool = False) -> Channel:
        """Open a channel; see :meth:`mesh.base.ports.Channels.open_channel`.

        Args:
            purpose: Number of the request type, 0 to PURPOSE_MAX.
            request: The first message, at most CHANNEL_MESSAGE_BYTES_MAX bytes.
            bulk: True if the channel carries much data; everything else is then sent first.

        Raises:
            Unreachable: The link ended, or too many channels are open on it.
        """
        await trio.lowlevel.checkpoint()
        if self._ending.is_set():
            raise Unreachable(f"the link ended: {self.close_reason}")
        try:
            number = self._mux.open_channel(purpose, request, bulk=bulk)
        except Refused as refused:
            raise Unreachable(refused.message, hint=refused.hint) from None
        channel = self._channels[number] = LinkChannel(self, number)
        self._wake()
        return channel

    async def answers(self, within_s: float) -> bool:
        """Ping the peer; returns whether it answers in time.

        Args:
            within_s: Time limit in seconds.
        """
        self._ponged = trio.Event()
        self._ping()
        with trio.move_on_after(within_s):
            await self._ponged.wait()
        return self._ponged.is_set() and not self.closed.is_set()

    async def probe(self, reason: str) -> bool:
        """Ping the peer, and abort the link with this reason if no byte arrives soon; returns whether it lives."""
        before = self._pipe.received_bytes
        self._ping()
        # Steps are counted, so that a delay of this process does not count against the peer.
        for _ in range(int((PROBE_S + (self.rtt_ms or 0) / 1000) / PROBE_STEP_S)):
            await trio.sleep(PROBE_STEP_S)
            if self._ending.is_set():
                break
            if self._pipe.received_bytes > before:
                return True
        self.abort(reason)
        await self.closed.wait()
        return False

    def abort(self, reason: str) -> None:
        """End a dead link without waiting for its peer."""
        self._fail(reason)
        self._pipe.abort()

    async def wait_drained(self) -> None:
        """Wait until all channels have ended on both sides, or the link has."""
        while not self._ending.is_set():
            await trio.sleep_until(next_tick(TICK_S))
            # A channel that the peer has just opened arrives no later than the answer.
            if not self._mux.has_channels() and await self.answers(SILENT_S) and not self._mux.has_channels():
                return

    def close_nowait(self, reason: str) -> None:
        """Close the link and send the reason to the peer. Queued messages are dropped; only the first reason is kept.

        Args:
            reason: One line for the user; at most 200 bytes are sent.
        """
        self._fail(reason, notify_peer=True)

    # Called by the channels.

    def _wake(self) -> None:
        self._something_to_send.set()

    def consume(self, flow: int, cost: int) -> None:
        """Return credit to the peer for a message that was taken out; called by the channels and streams of
        this link.
        """
        self._mux.consume(flow, cost)
        if self._mux.has_output():
            self._wake()

    def send_on(self, number: int, message: bytes) -> bool:
        """Queue a message on a channel; called by the channels of this link."""
        queued = self._mux.send_on(number, message)
        if queued:
            self._wake()
        return queued

    def close_channel(self, number: int, reason: str) -> None:
        """Close this side of a channel; called by the channels of this link."""
        self._channels.pop(number, None)
        self._mux.close_channel(number, reason)
        self._wake()

    # The three tasks of a running link.

    def _fail(self, reason: str, *, notify_peer: bool = False) -> None:
        """Start closing the link. ``notify_peer`` if the peer is still there and should get the reason."""
        if not self._ending.is_set():
            self.close_reason = reason
            self._notify_peer = notify_peer
            self._ending.set()
            self._wake()
            self._stream_room.set()

    def _ping(self) -> None:
        self._pings += 1
        self._pinged = (self._pings.to_bytes(PING_BYTES, "big"), trio.current_time())
        self._mux.ping(self._pinged[0])
        self._wake()

    async def _write(self) -> None:
        """Send queued messages until the link ends; then send the reason, if the peer should get it."""
        try:
            while not self._ending.is_set():
                room_bytes = self._room_bytes()
                bytes_max = min(self._budget.bytes_max, max(room_bytes, BUDGET_BYTES_MIN))
                payload = self._mux.next_payload(bytes_max, bulk=room_bytes >= ROOM_BYTES_MIN)
                if payload is None:
                    self._something_to_send = trio.Event()
                    bulk_waits = room_bytes < ROOM_BYTES_MIN and self._mux.has_output()
                    with trio.move_on_after(ROOM_S if bulk_waits else float("inf")):
                        await self._something_to_send.wait()
                else:
                    await self._send_payload(payload)
            if self._notify_peer:
                await self._pipe.send(self._sealer.push(self._mux.farewell(self.close_reason), final=True))
        except Unreachable as lost:
            self._fail(lost.message)
        finally:
            self._written.set()

    def _room_bytes(self) -> int:
        now_s = trio.current_time()
        if self._send_window.is_due(now_s):
            self._send_window.learn(self._meter.state() if self._meter else self._pipe.socket_state(), now_s)
        return self._send_window.room_bytes

    async def _send_payload(self, payload: bytes) -> None:
        for number in self._mux.take_writable():
            self._give_room(number)
        self._sent_s = self._clock().steady_s
        started = self._writing_since = trio.current_time()
        if self._meter and self._meter.sent(len(payload)):
            self._pings += 1
            self._meter.pinged(self._pings, started, held_back=not self._mux.has_output())
            payload += small_frame(Kind.PING, self._pings.to_bytes(PING_BYTES, "big"))
        await self._pipe.send(self._sealer.push(payload))
        self._writing_since = None
        self._send_window.sent(len(payload))
        self._budget.sent(len(payload), trio.current_time() - started)

    def _give_room(self, number: int) -> None:
        if number in (CONTROL_STREAM, GOSSIP_STREAM):
            self._stream_room.set()
        elif number in self._channels:
            self._channels[number].has_room()

    async def _confirm(self) -> None:
        """Send the first payload and receive the peer's, which proves that both sides have the keys."""
        self._ping()
        first = self._mux.next_payload(self._budget.bytes_max)
        assert first is not None, "the ping"
        await self._pipe.send(self._sealer.push(first))
        data = await self._pipe.receive()
        try:
            payload = self._opener.pull(data)
        except BadSeal:
            raise self.session.refused_untrusted(data) from None
        self._take_untrusted(payload)
        self.opened_at = self._clock()

    async def _read(self) -> None:
        """Read and dispatch payloads until the link ends; never waits for the link's users."""
        try:
            while not self._ending.is_set():
                self._take_untrusted(self._opener.pull(await self._pipe.receive()))
        except PeerFault as fault:
            self._fail(f"the peer broke the protocol: {fault.message}", notify_peer=True)
        except Unreachable as lost:
            self._fail(lost.message)

    def _take_untrusted(self, payload: bytes) -> None:
        """Process one authenticated payload. The peer is a member, but the content is still untrusted."""
        self._received_s = self._clock().steady_s
        for event in self._mux.receive_untrusted(payload):
            self._dispatch(event)
        if self._mux.has_output():
            self._wake()

    def _dispatch(self, event: Event) -> None:
        match event:
            case MessageArrived(stream, message, cost):
                self._records.put(stream, message, cost)
            case ChannelMessage(number, message, cost):
                if number in self._channels:
                    self._channels[number].put(message, cost)
            case ChannelOpened():
                self._offer(event)
            case ChannelEnded(number, reason):
                if number in self._channels:
                    self._channels.pop(number).end(reason)
            case Pong(token):
                self._take_pong(token)
            case PeerLeft(reason):
                self._fail(f"the other side ended the link: {reason}")

    def _take_pong(self, token: bytes) -> None:
        self._ponged.set()
        if self._meter:
            self._meter.ponged(int.from_bytes(token, "big"), trio.current_time())
        if token == self._pinged[0]:
            self.rtt_ms = (trio.current_time() - self._pinged[1]) * 1000

    def _offer(self, opened: ChannelOpened) -> None:
        channel = LinkChannel(self, opened.channel)
        self.consume(opened.channel, opened.cost)
        try:
            self._to_incoming.send_nowait(Incoming(channel, opened.purpose, opened.request))
        except trio.WouldBlock:
            self._mux.close_channel(opened.channel, "too many channels are waiting on the other machine")
        else:
            self._channels[opened.channel] = channel

    async def _watch_peer(self) -> None:
        """Check every second whether the peer is still there, and whether this machine slept."""
        liveness = Liveness(self._clock(), initiator=self.initiator)
        received_bytes = 0
        while True:
            await trio.sleep_until(min(next_tick(TICK_S), trio.current_time() + max(liveness.left_s, TICK_S / 20)))
            now = self._clock()
            before, received_bytes = received_bytes, self._pipe.received_bytes
            verdict = liveness.tick(
                now,
                received_ago_s=None if self._received_s is None else now.steady_s - self._received_s,
                sent_ago_s=now.steady_s - self._sent_s,
                arriving=received_bytes > before,
                writing_s=0.0 if self._writing_since is None else trio.current_time() - self._writing_since,
            )
            self._received_s = None
            if verdict not in (LivenessAction.PING, LivenessAction.REST):
                self._fail(f"the other side is {verdict.value}")
            elif verdict is LivenessAction.PING or trio.current_time() - self._pinged[1] >= RTT_KEPT_S:
                self._ping()

    def _end(self) -> None:
        self._fail("this machine stopped the link")
        self._records.end(self.close_reason)
        self._to_incoming.close()
        for channel in self._channels.values():
            channel.end(f"the link ended: {self.close_reason}")
        self._channels.clear()
        self.closed.set()
        self._ponged.set()


async def confirm_link(
    pipe: MessagePipe, session: Session, *, clock: Callable[[], Now] = read_clock, relayed: bool = False
) -> Link:
    """Exchange the first payloads with the peer and return the link; :func:`run_link` must follow.

    Args:
        pipe: The connection used for the handshake; nothing was sent or received since.
        session: The result of the handshake.
        clock: Reads both clocks.
        relayed: True inside a circuit, where the link itself measures its data in flight.

    Raises:
        PeerFault: The peer does not hold the session's keys.
        Unreachable: The connection ended. There is no time limit: the caller sets one.
    """
    link = Link(pipe, session, clock, relayed=relayed)
    await link._confirm()
    return link


async def run_link(link: Link) -> None:
    """Run a link until it ends, for whatever reason. It then returns with ``link.closed`` set.

    Closing takes at most twice CLOSE_S, whatever the peer does.

    If cancelled: the connection is reset at once, and ``closed`` is set.
    """
    try:
        async with trio.open_nursery() as nursery:
            for task in (link._write, link._read, link._watch_peer):
                nursery.start_soon(task)
            await link._ending.wait()
            with trio.move_on_after(CLOSE_S):
                await link._written.wait()
            nursery.cancel_scope.cancel()
        if link._notify_peer:
            await link._pipe.aclose()
    finally:
        link._pipe.abort()
        link._end()
