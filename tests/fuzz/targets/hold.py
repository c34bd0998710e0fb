"""The targets of holds: their records and messages; and that of the clock of another machine."""

from __future__ import annotations

from mesh.base.codec import encode
from mesh.base.names import NodeId
from node.base.config.shared_rules import SharedRules
from node.base.messages import clock
from node.base.messages.everywhere import Allowance, RulesBody, SharedLine
from node.base.messages.hold import (
    FLEET,
    HOLD_MESSAGES,
    MESSAGE_BYTES_MAX,
    AskWaiting,
    CommandsEnded,
    EndCommands,
    Hold,
    HoldBody,
    HoldEnd,
    LeftProcess,
    Waiting,
)
from node.limits.everywhere import merge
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


def _rules(data: bytes) -> None:
    theirs = merge.told([merge.read_rules_untrusted(data)], may_brake=True, may_speak=True)
    state = merge.merged(SharedRules(), {NodeId(b"other"): theirs}, NodeId(b"me"), 1)
    assert all(text.isprintable() and text.split()[0] in ("deny", "ask", "limit", "when") for text in state.texts)
    for page in merge.bodies(state, {}, 1).values():
        assert merge.read_rules_untrusted(encode(page)) == page


_LINES = (SharedLine(bytes(4), "limit usd=5 per=day then=pause"), SharedLine(bytes(4), 'deny command="npm publish"'))

HOLD: dict[str, Target] = {
    "node.limits.everywhere.merge.read_rules_untrusted": Target(
        _rules, (encode(RulesBody(_LINES, (bytes(8),), (bytes(8),), (Allowance(bytes(8), 5),))),)
    ),
    "node.limits.hold.records.read_body_untrusted": Target(
        _record, (encode(HoldBody((Hold(bytes(8), 2, FLEET, "", "night", "laptop", 1),), (_END,))),)
    ),
    "mesh.base.codec.Registry.decode_untrusted clock": Target(
        lambda data: clock.CLOCK_MESSAGES.decode_untrusted(data, bytes_max=clock.MESSAGE_BYTES_MAX),
        (clock.CLOCK_MESSAGES.encode(clock.ClockReading(1 << 40)),),
    ),
    "mesh.base.codec.Registry.decode_untrusted holds": Target(
        lambda data: HOLD_MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX),
        (
            HOLD_MESSAGES.encode(AskWaiting((_END,), "claude:0a1b")),
            HOLD_MESSAGES.encode(Waiting(2, 1)),
            HOLD_MESSAGES.encode(EndCommands("claude:0a1b")),
            HOLD_MESSAGES.encode(CommandsEnded(("make",), (), ("npm run dev",), "", (LeftProcess(4242, True),))),
        ),
    ),
}
