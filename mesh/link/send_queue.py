"""The send queues of a link's flows, and the scheduler that chooses which flow sends next.

A flow is the control stream, the gossip stream or a channel. Flows have ranks: control, gossip, channel, bulk.
A lower rank sends first, and flows of one rank take turns. While a higher-numbered rank waits, it gets one
byte in eight, so that it is never blocked. Bytes are counted, not turns, since one turn of bulk data is as
large as a hundred small messages.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field

from mesh.link.frames import FRAME_COST_BYTES, HEADER_BYTES, PAYLOAD_BYTES_MAX, Kind, data_header, end_frame

PIECE_BYTES_MIN = 1024
"""A message is not split into parts smaller than this, except for its last part."""
TURN_BYTES = 16 * 1024
"""Maximum data that one flow sends in a turn while others wait."""
LOWER_TURN_BYTES = 4 * 1024
"""Maximum data that a flow of a lower class sends in a turn while a higher class waits."""
BYTES_PER_LOWER_TURN = 7 * LOWER_TURN_BYTES

CHANNEL_RANK, BULK_RANK = 2, 3
_RANKS = 4


@dataclass(slots=True)
class Flow:
    """Sending and receiving state of one stream or channel.

    Attributes:
        rank: Its priority: 0 control, 1 gossip, 2 channel, 3 bulk.
        sent: Number of bytes of the first queued message that were sent.
        credit: Credit that the peer still grants this side for sending.
        granted: Credit that this side still grants the peer for sending.
        owed: Credit for messages that were taken out, not yet returned to the peer.
        unread: Cost of the messages that the application has not taken out yet.
        opening: On a channel opened by the peer, its purpose until the request is complete.
        closing: The reason why this side closes the channel; None while it does not.
        ended: True if the peer's CLOSE has arrived.
        growth: Credit that this side has granted beyond the window.
        taken: Cost of the messages that were taken out since ``taken_since_s``.
        kept: True if the peer's KEEP has arrived.
    """

    number: int
    rank: int
    window: int
    queue: deque[bytes] = field(default_factory=deque)
    queued_bytes: int = 0
    sent: int = 0
    credit: int = 0
    granted: int = 0
    owed: int = 0
    unread: int = 0
    ready: bool = False
    waited: bool = False
    opening: int | None = None
    parts: list[bytes] = field(default_factory=list)
    parts_bytes: int = 0
    parts_cost: int = 0
    closing: str | None = None
    close_sent: bool = False
    ended: bool = False
    growth: int = 0
    taken: int = 0
    taken_since_s: float = 0.0
    keep_sent: bool = False
    kept: bool = False

    def sendable(self) -> bool:
        """Return whether this flow can send a frame now."""
        if self.queue:
            rest = len(self.queue[0]) - self.sent
            return self.credit >= FRAME_COST_BYTES + min(rest, PIECE_BYTES_MIN)
        return self.closing is not None and not self.close_sent

    def drop_queue(self) -> None:
        """Drop the messages that were not sent."""
        self.queue.clear()
        self.queued_bytes = self.sent = 0


class SendQueue:
    """Chooses which stream or channel (flow) of a link sends next: by priority, and in turns within a priority."""

    def __init__(self) -> None:
        self._ready: list[deque[Flow]] = [deque() for _ in range(_RANKS)]
        self._debts = [0] * _RANKS

    def touch(self, flow: Flow) -> None:
        """Add a flow to the schedule if it has something it may send."""
        if not flow.ready and flow.sendable():
            flow.ready = True
            self._ready[flow.rank].append(flow)

    def waiting(self) -> bool:
        """Return whether any flow is scheduled."""
        return any(self._ready)

    def pack(self, parts: list[bytes], room_bytes: int, *, bulk: bool = True) -> tuple[Flow, int] | None:
        """Let the next flow send.

        Args:
            parts: Its frames are appended to this list.
            room_bytes: Maximum number of bytes it may use.
            bulk: True if bulk channels may send.

        Returns:
            The flow and the bytes it used; None if no flow waits, or the room is too small for a part of a message.
        """
        if room_bytes < HEADER_BYTES + PIECE_BYTES_MIN or not (turn := self._next(_RANKS if bulk else BULK_RANK)):
            return None
        rank, limit = turn
        ready = self._ready[rank]
        flow = ready[0]
        used = _pack_flow(flow, parts, min(room_bytes, limit))
        self._debts[rank] = self._debts[rank] + used if any(self._ready[rank + 1 :]) else 0
        if flow.sendable():
            ready.rotate(-1)
        else:
            ready.popleft()
            flow.ready = False
        return flow, used

    def _next(self, ranks: int) -> tuple[int, int] | None:
        """Choose the priority that sends next, and how many bytes it may send."""
        yielded = False
        for rank, ready in enumerate(self._ready[:ranks]):
            if not ready:
                continue
            lower = any(self._ready[rank + 1 : ranks])
            if lower and self._debts[rank] >= BYTES_PER_LOWER_TURN:
                self._debts[rank] -= BYTES_PER_LOWER_TURN
                yielded = True
                continue
            if yielded:
                return rank, LOWER_TURN_BYTES
            return rank, TURN_BYTES if lower or len(ready) > 1 else PAYLOAD_BYTES_MAX
        return None


def _pack_flow(flow: Flow, parts: list[bytes], limit: int) -> int:
    """Append a flow's frames up to a limit; its CLOSE follows its last message."""
    used = 0
    while flow.queue:
        head = flow.queue[0]
        rest = len(head) - flow.sent
        room = min(limit - used - HEADER_BYTES, flow.credit - FRAME_COST_BYTES)
        if room < min(rest, PIECE_BYTES_MIN):
            return used
        size = min(rest, room)
        whole = size == rest
        parts.append(data_header(flow.number, size, more=not whole))
        parts.append(head if size == len(head) else head[flow.sent : flow.sent + size])
        flow.credit -= FRAME_COST_BYTES + size
        flow.queued_bytes -= size
        flow.sent = 0 if whole else flow.sent + size
        used += HEADER_BYTES + size
        if whole:
            flow.queue.popleft()
    if flow.closing is not None and not flow.close_sent:
        frame = end_frame(Kind.CLOSE, flow.closing, flow.number)
        if used + len(frame) <= limit:
            parts.append(frame)
            used += len(frame)
            flow.close_sent = True
    return used
