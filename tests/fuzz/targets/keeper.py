"""The targets of exclusive claims: the keeper's records, and its messages, which go on into the cores."""

from __future__ import annotations

from mesh.base.codec import encode
from mesh.base.names import NodeId
from node.base.messages.keeper import (
    HELD,
    KEEPER_MESSAGES,
    TAKEN,
    Answer,
    Appoint,
    Ask,
    Ballot,
    Canvass,
    Changes,
    Entry,
    Free,
    Note,
    Progress,
    Register,
    Vote,
    Wish,
)
from node.coordination.claims.exclusive.core import Received
from node.coordination.claims.exclusive.records import KeeperBody, read_body_untrusted
from node.coordination.claims.exclusive.turn import Send
from node.coordination.claims.exclusive.wire import read_message_untrusted
from tests.fuzz.target import Target
from tests.sim.claims import REPOSITORY, World

_OTHER = NodeId(bytes([1]) * 16)
_HEAD = REPOSITORY, Register(1_800_000_000, NodeId(bytes(16)), World(hosts=2).hosts[0].store, 1, 60)
_WISH = Wish(
    "c1", ("db", "a/b.py"), False, 60, "shop", "main", "why", "claude 1 1", "session", "claude", "0a1b", "", "impl"
)
_ENTRY, _BALLOT = Entry(_OTHER, _WISH, 7, HELD, 5, 90_000), Ballot(1, _OTHER)
_SOUND = (
    Note(*_HEAD),
    Ask(*_HEAD, _WISH, 0, 1, 9, 0),
    Answer(*_HEAD, "c1", TAKEN, 0, 1, 60, _ENTRY, 0),
    Free(*_HEAD, "c1"),
    Appoint(*_HEAD),
    Changes(*_HEAD, bytes(8), 0, 1, 1, (_ENTRY,), 0, ()),
    Progress(*_HEAD, bytes(8), 0, 1, 0, 0, False, 0),
    Canvass(REPOSITORY, None, _BALLOT, _HEAD[1]),
    Vote(REPOSITORY, None, _BALLOT, _BALLOT, _HEAD[1]),
)


def _message(data: bytes) -> None:
    """Whatever a core sends in reply must be a sound message again."""
    if (message := read_message_untrusted(data)) is not None:
        world = World(hosts=2)
        for host, sender in zip(world.hosts, reversed(world.hosts), strict=True):
            for action in host.core.handle(Received(sender.node, message), world.now(host)):
                if isinstance(action, Send):
                    assert read_message_untrusted(KEEPER_MESSAGES.encode(action.message)) == action.message


KEEPER: dict[str, Target] = {
    "node.coordination.claims.exclusive.records.read_body_untrusted": Target(
        read_body_untrusted, (encode(KeeperBody((Note(*_HEAD),))),)
    ),
    "node.coordination.claims.exclusive.wire.read_message_untrusted": Target(
        _message, tuple(map(KEEPER_MESSAGES.encode, _SOUND))
    ),
}
