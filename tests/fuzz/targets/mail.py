"""The targets of mail: what another machine sends on its channel."""

from __future__ import annotations

import json
from dataclasses import replace

from node.base.messages.mail import MAIL_MESSAGES, Post, Search, is_post_untrusted
from node.coordination.mail import state, wire
from node.coordination.mail.handlers import as_json
from node.coordination.mail.message import Address, Message
from node.coordination.roles.proven_caller import Party
from tests.fuzz.target import Target

_SENDER = Party("session", "abc", "mini", "claude", "3f1c", role="planner", project="shop")
_MESSAGE = Message(
    "abcd2345", "mail", _SENDER, Address("impl", "shop"), "hello", 5, 600_000, "abcd2345", places=("def",), home="abc"
)
_TAKEN = state.take(replace(_MESSAGE, any=True), _SENDER, 6)


def _item(data: bytes) -> None:
    found = wire.decode_untrusted(data)
    if isinstance(found, state.Report):
        found = state.merge_report(_TAKEN, found, "def")
    if isinstance(found, Message):
        assert found.id.isalnum()
        json.dumps(as_json(state.tick(state.merge_original(_MESSAGE, state.by_own_clock(found, 7)), 8)))


_SOUND = (
    *wire.encode_message(_MESSAGE),
    *wire.encode_message(_TAKEN),
    wire.encode_report(_TAKEN),
    MAIL_MESSAGES.encode(Search("impl", "", ("pause",), True, 5)),
)
MAIL_TARGETS: dict[str, Target] = {
    "node.coordination.mail.wire.decode_untrusted": Target(_item, _SOUND),
    "node.base.messages.mail.is_post_untrusted": Target(is_post_untrusted, (MAIL_MESSAGES.encode(Post(5)),)),
}
