"""A link: the encrypted connection to one member, with a multiplexer, one writing task and one reading task.

The reader never waits for the link's users: a user that is slow gives no credit back, and the peer then stops sending.
The writer packs all waiting messages into one payload, so that small messages are sent together. However the connection
fails, the result is one event, ``closed``, with the first reason.

If the peer stops answering while channels are kept, the link is *suspended*: it counts as closed, but those channels
stay on its connection until they end, or the peer has been silent for GAP_S.

The peer's identity comes only from the handshake, never from an address.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Protocol

import trio

from mesh.base.clock import Now, read_clock
from mesh.base.crypto import BadSeal, StreamOpener, StreamSealer
from mesh.base.errors import PeerFault, Refused, Unreachable
from mesh.base.ports import GAP_S, KEPT_S_MAX, Channel, Incoming
from mesh.link.channel import LinkChannel, ReceiveQueue, RecordStream
from mesh.link.delivery_meter import DeliveryMeter
from mesh.link.frames import (
    CONTROL_STREAM,
    GOSSIP_STREAM,
    PING_BYTES,
    ChannelEnded,
    ChannelEvent,
    ChannelMessage,
    ChannelOpened,
    Event,
    Kind,
    MessageArrived,
    PeerLeft,
    PeerSuspended,
    PeerSwitches,
    Pong,
    end_frame,
    small_frame,
)
from mesh.link.handshake import Session
from mesh.link.keepalive import BUDGET_BYTES_MIN, SILENT_S, TICK_S, Liveness, LivenessAction, PayloadBudget
from mesh.link.lease import Lease
from mesh.link.mux import BUSY, WINDOW_BYTES, Mux
from mesh.link.send_window import SendWindow
from mesh.link.ticks import next_tick
from mesh.link.transport import CLOSE_S, Pipe

INCOMING_MAX = 64
"""Maximum number of channels opened by the peer that may wait to be taken; the next one is refused."""


PROBE_S = 1.5
"""Time, besides its round trip, in which something must arrive on a link that is probably dead."""
PROBE_STEP_S = 0.05
RTT_KEPT_S = 60.0
"""Age at which the round trip is measured again: a busy link, and the side that accepted, need no ping otherwise."""
SWITCH_S = 15.0
"""Time after a SWITCH in which a new link does not mean that this one is dead."""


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

    def limit_unsent(self, bytes_max: int) -> None:
        """Bound the data that waits unsent below the link."""
        ...

    def keep(self) -> None:
        """Let the connection outlast gaps from now on."""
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
        closed: Set once the link has ended or is suspended.
        ended: Set once the connection has ended and is cleaned up.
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
        self.ended = trio.Event()
        self.close_reason = ""
        self._pipe = pipe
        self._clock = clock
        self._mux = Mux(initiator=pipe.is_client)
        self._sealer = StreamSealer(session.send_key)
        self._opener = StreamOpener(session.receive_key)
        self._meter = DeliveryMeter()
        self._send_window = SendWindow(self._meter, is_relayed=relayed)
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
        self._next_ping = 0
        self._timed_ping: int | None = None
        self._pinged_s = 0.0
        self._ponged = trio.Event()
        self._heard_s = self.opened_at.steady_s
        self._gap_s = GAP_S
        self._end_reason = ""
        self._lease: Lease | None = None
        self._unproved: list[ChannelEvent] = []
        """Events that wait for the lease; flow control bounds them."""
        self._failing: list[LinkChannel] = []
        """Channels that a suspension has closed. Their users learn of it when the peer's lease is over."""
        self._failing_at_s = math.inf
        self._switch_until_s = -math.inf

    def __repr__(self) -> str:
        return f"<Link to {self.peer.hex()[:8]} at {self.remote}>"

    @property
    def busy(self) -> bool:
        """True if channels are open on this link."""
        return bool(self._channels)

    @property
    def round_trip_s(self) -> float:
        """The usual round trip, without this link's own queue; 0 until it is measured."""
        return self._meter.round_trip_s

    @property
    def is_switching(self) -> bool:
        """True if either side has just announced that it tries a faster path."""
        return trio.current_time() < self._switch_until_s

    @property
    def is_ending(self) -> bool:
        """True once the connection is being closed, with its kept channels."""
        return self._ending.is_set()

    @property
    def _is_closing(self) -> bool:
        return self._ending.is_set() or self.closed.is_set()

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
        if self._is_closing or not self._mux.send_message(data, control=control):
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
            if self._is_closing:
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
        if self._is_closing:
            raise Unreachable(f"the link ended: {self.close_reason}")
        try:
            number = self._mux.open_channel(purpose, request, bulk=bulk)
        except Refused as refused:
            raise Unreachable(refused.message, hint=refused.hint, reason=refused.reason) from None
        channel = self._channels[number] = LinkChannel(self, number)
        self._wake()
        return channel

    async def answers(self, within_s: float) -> bool:
        """Ping the peer; returns whether it answers in time.

        Args:
            within_s: Time limit in seconds.
        """
        if self._ponged.is_set():
            self._ponged = trio.Event()
        ponged = self._ponged
        self._ping()
        with trio.move_on_after(within_s):
            await ponged.wait()
        return ponged.is_set() and not self.closed.is_set()

    async def announce_switch(self) -> bool:
        """Tell the peer that a link over a faster path may follow; returns whether it will let this one drain."""
        if not self._mux.is_extended or self._is_closing:
            return False
        self._switch_until_s = trio.current_time() + SWITCH_S
        self._mux.announce_switch()
        return await self.answers(SILENT_S)

    async def probe(self, reason: str) -> bool:
        """Ping the peer, and give the link up with this reason if no byte arrives soon; returns whether it lives."""
        before = self._pipe.received_bytes
        self._ping()
        # Steps are counted, so that a delay of this process does not count against the peer.
        for _ in range(int((PROBE_S + (self.rtt_ms or 0) / 1000) / PROBE_STEP_S)):
            await trio.sleep(PROBE_STEP_S)
            if self._is_closing:
                break
            if self._pipe.received_bytes > before:
                return True
        self.give_up(reason)
        await self.closed.wait()
        return False

    def give_up(self, reason: str) -> None:
        """Suspend a link whose peer does not answer, or abort it if no channel is kept."""
        if not self.suspend(reason):
            self.abort(reason)

    def suspend(self, reason: str) -> bool:
        """Close everything but the kept channels; returns False, and does nothing, if there are none."""
        if self._ending.is_set() or not self._mux.has_kept_channels():
            return False
        if not self.closed.is_set():
            self.close_reason = reason
            self._mux.suspend("the link was suspended")
            self._failing = [self._channels.pop(number) for number in list(self._channels) if not self.is_kept(number)]
            self._failing_at_s = self._heard_s + SILENT_S
            self._close_streams()
            self._check_suspended()
            self._wake()
        return True

    def expect_peer(self) -> None:
        """Wait longer for the old connection, because the peer has been reached over a new one."""
        self._gap_s = KEPT_S_MAX

    def abort(self, reason: str) -> None:
        """End a dead link without waiting for its peer."""
        self._fail(reason)
        self._pipe.abort()

    async def wait_drained(self) -> None:
        """Wait until all channels have ended on both sides, or the link has."""
        while not self._is_closing:
            await trio.sleep_until(next_tick(TICK_S))
            # A channel that the peer has just opened arrives no later than the answer.
            if not self._mux.has_channels() and await self.answers(SILENT_S) and not self._mux.has_channels():
                return

    def close_nowait(self, reason: str) -> None:
        """Close the link and send the reason to the peer. Queued messages are dropped; only the first reason is kept.

        Args:
            reason: One line for the user; at most 200 bytes are sent.
        """
        if self.closed.is_set():
            self.abort(reason)  # What the kernel still holds from a gap must not arrive.
        else:
            self._fail(reason, notify_peer=True)

    # Called by the channels.

    def _wake(self) -> None:
        self._something_to_send.set()

    def consume(self, flow: int, cost: int) -> None:
        """Return credit to the peer for a message that was taken out; called by the channels and streams of
        this link.
        """
        self._mux.consume(flow, cost)
        self._mux.tune_window(flow, trio.current_time(), (self.rtt_ms or 0) / 1000)
        if self._mux.has_output():
            self._wake()

    def send_on(self, number: int, message: bytes) -> bool:
        """Queue a message on a channel; called by the channels of this link."""
        queued = number in self._channels and self._mux.send_on(number, message)
        if queued:
            self._wake()
        return queued

    def close_channel(self, number: int, reason: str) -> None:
        """Close this side of a channel; called by the channels of this link."""
        self._channels.pop(number, None)
        self._mux.close_channel(number, reason)
        self._wake()
        self._check_suspended()

    def keep_channel(self, number: int) -> None:
        """Let a channel outlast gaps; called by the channels of this link."""
        self._mux.keep(number)
        self._begin_lease()
        self._wake()

    def is_kept(self, number: int) -> bool:
        """Return whether a channel outlasts gaps; called by the channels of this link."""
        return self._mux.is_kept(number)

    def note_typing(self) -> None:
        """Hold bulk data back for a while; called by the channels of this link."""
        self._send_window.note_typing(trio.current_time())

    # Gaps.

    def _begin_lease(self) -> None:
        if self._lease is None and self._mux.keep_sent:
            self._lease = Lease(self._clock().steady_s)
            self._pipe.keep()

    def _check_suspended(self) -> None:
        """End the channels of a suspended link, and the link itself, when their time has come."""
        if not self.closed.is_set():
            return
        now_s = self._clock().steady_s
        if now_s >= self._failing_at_s:
            while self._failing:
                self._failing.pop().end(f"the link ended: {self.close_reason}")
        if now_s - self._heard_s >= self._gap_s:
            self.abort("the other side has been silent for five minutes")
        elif not self._channels and not self._mux.has_kept_channels():
            self.abort(self.close_reason)

    # The three tasks of a running link.

    def _fail(self, reason: str, *, notify_peer: bool = False) -> None:
        """Start closing the link. ``notify_peer`` if the peer is still there and should get the reason."""
        if not self._ending.is_set():
            self._end_reason = reason
            self.close_reason = self.close_reason or reason
            self._notify_peer = notify_peer
            self._ending.set()
            self._wake()
            self._stream_room.set()

    def _ping(self) -> None:
        self._timed_ping = self._next_ping
        self._pinged_s = trio.current_time()
        self._mux.ping(self._count_ping(is_busy=False))
        self._wake()

    def _count_ping(self, *, is_busy: bool) -> bytes:
        """Return the body of the next PING."""
        number = self._next_ping
        self._next_ping += 1
        self._meter.pinged(number, trio.current_time(), is_busy=is_busy)
        if self._lease is not None:
            self._lease.pinged(number, self._clock().steady_s)
        return number.to_bytes(PING_BYTES, "big")

    async def _write(self) -> None:
        """Send queued messages until the link ends; then send the reason, if the peer should get it."""
        try:
            while not self._ending.is_set():
                if payload := self._next_payload():
                    await self._send_payload(payload)
                else:
                    self._something_to_send = trio.Event()
                    await self._something_to_send.wait()
            if self._notify_peer:
                await self._pipe.send(self._sealer.push(end_frame(Kind.BYE, self.close_reason), final=True))
        except Unreachable as lost:
            self._fail(lost.message)
        finally:
            self._written.set()

    def _next_payload(self) -> bytes:
        """Pack what may be sent now. If bulk data has to wait, the PONG that makes room wakes the writer."""
        now_s = trio.current_time()
        room_bytes = self._send_window.room_bytes(now_s)
        bytes_max = min(self._budget.bytes_max, max(room_bytes, BUDGET_BYTES_MIN))
        payload = self._mux.next_payload(bytes_max, bulk=room_bytes > 0) or b""
        self._meter.sent(len(payload))
        if self._send_window.needs_probe(now_s):
            payload += small_frame(Kind.PING, self._count_ping(is_busy=self._mux.has_output()))
            self._pipe.limit_unsent(self._send_window.unsent_bytes_max())
        return payload

    async def _send_payload(self, payload: bytes) -> None:
        for number in self._mux.take_writable():
            self._give_room(number)
        self._sent_s = self._clock().steady_s
        started = self._writing_since = trio.current_time()
        await self._pipe.send(self._sealer.push(payload))
        self._writing_since = None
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
        now_s = self._received_s = self._heard_s = self._clock().steady_s
        self._meter.received(len(payload))
        for event in self._mux.receive_untrusted(payload):
            self._dispatch(event)
        self._begin_lease()
        if self._lease is None or (self._lease.holds(now_s) and not self._ending.is_set()):
            for event in self._unproved:
                self._deliver(event)
            self._unproved.clear()
        elif self._lease.needs_ping(now_s):
            self._ping()
        if self._mux.has_output():
            self._wake()

    def _dispatch(self, event: Event) -> None:
        match event:
            case MessageArrived(stream, message, cost):
                if not self.closed.is_set():
                    self._records.put(stream, message, cost)
            case Pong(token):
                self._take_pong(int.from_bytes(token, "big"))
            case PeerLeft(reason):
                self._fail(f"the other side ended the link: {reason}")
            case PeerSuspended():
                self.give_up("the other side has lost this link for a while")
                self._failing_at_s = -math.inf
                self._check_suspended()
            case PeerSwitches():
                self._switch_until_s = trio.current_time() + SWITCH_S
            case _:
                self._unproved.append(event)

    def _deliver(self, event: ChannelEvent) -> None:
        match event:
            case ChannelMessage(number, message, cost):
                if number in self._channels:
                    self._channels[number].put(message, cost)
            case ChannelOpened():
                self._offer(event)
            case ChannelEnded(number, reason):
                if number in self._channels:
                    self._channels.pop(number).end(reason)

    def _take_pong(self, number: int) -> None:
        now_s = trio.current_time()
        self._meter.ponged(number, now_s)
        if self._lease is not None:
            self._lease.ponged(number)
        if self._timed_ping is not None and number >= self._timed_ping:
            self._ponged.set()
            self._timed_ping = None
            self.rtt_ms = (now_s - self._pinged_s) * 1000

    def _offer(self, opened: ChannelOpened) -> None:
        if self.closed.is_set():
            self._mux.close_channel(opened.channel, "the link was suspended")
            return
        channel = LinkChannel(self, opened.channel)
        self.consume(opened.channel, opened.cost)
        try:
            self._to_incoming.send_nowait(Incoming(channel, opened.purpose, opened.request))
        except trio.WouldBlock:
            self._mux.close_channel(opened.channel, BUSY)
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
            if self._lease is not None and self._lease.needs_ping(now.steady_s):
                self._ping()
            if self.closed.is_set():
                liveness = Liveness(now)  # Its verdicts no longer count, and an overdue one would hurry the ticks.
                self._check_suspended()
            elif verdict not in (LivenessAction.PING, LivenessAction.REST):
                self.give_up(f"the other side is {verdict.value}")
            elif verdict is LivenessAction.PING or trio.current_time() - self._pinged_s >= RTT_KEPT_S:
                self._ping()
            elif received_bytes - before > WINDOW_BYTES and self._timed_ping is None:
                self._ping()  # Windows grow by the present round trip.

    def _close_streams(self) -> None:
        self._records.end(self.close_reason)
        self._to_incoming.close()
        self.closed.set()
        self._ponged.set()
        self._stream_room.set()

    def _end(self) -> None:
        self._fail("this machine stopped the link")
        self._close_streams()
        for channel in (*self._channels.values(), *self._failing):
            channel.end(f"the link ended: {self._end_reason}")
        self._channels.clear()
        self.ended.set()


async def confirm_link(
    pipe: MessagePipe, session: Session, *, clock: Callable[[], Now] = read_clock, relayed: bool = False
) -> Link:
    """Exchange the first payloads with the peer and return the link; :func:`run_link` must follow.

    Args:
        pipe: The connection used for the handshake; nothing was sent or received since.
        session: The result of the handshake.
        clock: Reads both clocks.
        relayed: True inside a circuit, where the link itself bounds the data that waits at relays.

    Raises:
        PeerFault: The peer does not hold the session's keys.
        Unreachable: The connection ended. There is no time limit: the caller sets one.
    """
    link = Link(pipe, session, clock, relayed=relayed)
    await link._confirm()
    return link


async def run_link(link: Link) -> None:
    """Run a link until it ends, for whatever reason. It then returns with ``link.ended`` set.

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
