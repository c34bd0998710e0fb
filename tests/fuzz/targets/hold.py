"""The targets of holds: their records and messages; and that of the clock of another machine."""

from __future__ import annotations

from mesh.base.codec import encode
from node.base.messages import clock
from node.base.messages.hold import (
    FLEET,
    HOLD_MESSAGES,
    MESSAGE_BYTES_MAX,
    AskWaiting,
    Hold,
    HoldBody,
    HoldEnd,
    Waiting,
)
from node.limits.hold.merge import Published, bodies, news
from node.limits.hold.records import read_body_untrusted
from node.tasks.state.holds import StoredHolds
from tests.fuzz.target import Target

_END = HoldEnd(bytes(8), 1)


def _record(data: bytes) -> None:
    body = read_body_untrusted(data)
    holds, _ = news(StoredHolds(), [Published(body.holds, body.ends, may_end=True)])
    assert all("\x1b" not in one.reason + one.by + one.target for one in holds)
    for page in bodies(StoredHolds(tuple(holds)), [], 0).values():
        read_body_untrusted(encode(page))


HOLD: dict[str, Target] = {
    "node.limits.hold.records.read_body_untrusted": Target(
        _record, (encode(HoldBody((Hold(bytes(8), 2, FLEET, "", "night", "laptop", 1),), (_END,))),)
    ),
    "mesh.base.codec.Registry.decode_untrusted clock": Target(
        lambda data: clock.CLOCK_MESSAGES.decode_untrusted(data, bytes_max=clock.MESSAGE_BYTES_MAX),
        (clock.CLOCK_MESSAGES.encode(clock.ClockReading(1 << 40)),),
    ),
    "mesh.base.codec.Registry.decode_untrusted holds": Target(
        lambda data: HOLD_MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX),
        (HOLD_MESSAGES.encode(AskWaiting((_END,), "claude:0a1b")), HOLD_MESSAGES.encode(Waiting(2, 1))),
    ),
}
