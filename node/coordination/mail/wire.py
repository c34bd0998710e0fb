"""Conversion between messages and their form on a channel."""

from __future__ import annotations

import re
from typing import TypeVar

import msgspec

from mesh.base.codec import Malformed
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX
from node.base.messages import mail as wire
from node.coordination.mail.check_draft import ID_PATTERN
from node.coordination.mail.message import Message
from node.coordination.mail.state import Report
from node.coordination.roles.proven_caller import Party

T = TypeVar("T")
_KIND = re.compile(r"[a-z][a-z.]*")


def _converted(value: object, shape: type[T]) -> T:
    try:
        return msgspec.convert(value, shape, from_attributes=True)
    except msgspec.ValidationError:
        raise Malformed("a message has a word that this version does not know") from None


def encode_message(message: Message, whole: bytes = b"") -> list[bytes]:
    """Encode a message, after the pieces of its whole text; raises Malformed for a field that is too long."""
    pieces = [wire.Piece(whole[at : at + wire.PIECE_BYTES]) for at in range(0, len(whole), wire.PIECE_BYTES)]
    return [*map(wire.MAIL_MESSAGES.encode, pieces), wire.MAIL_MESSAGES.encode(_converted(message, wire.Letter))]


def encode_report(copy: Message) -> bytes:
    """Encode the state of a copy."""
    return wire.MAIL_MESSAGES.encode(_converted(copy, wire.Report))


def order_of(verb: str, ids: list[str], party: Party, result: str = "") -> wire.Order:
    """Make a request to another machine."""
    return wire.Order(verb, tuple(ids), _converted(party, wire.Party), result)


def party_of(order: wire.Order) -> Party:
    """Return the party of a request; raises Malformed."""
    return _converted(order.party, Party)


def decode_untrusted(data: bytes) -> object:
    """Decode anything that comes on a channel for mail; originals become messages, and reports those of
    :mod:`node.coordination.mail.state`.

    Returns:
        None for something that only a later version knows.

    Raises:
        Malformed: It is invalid.
    """
    found = wire.MAIL_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
    if isinstance(found, wire.Letter):
        ids = (found.id, found.home, found.thread or found.id, found.reply_to or found.id, *found.places)
        if (
            not all(map(ID_PATTERN.fullmatch, ids))
            or not _KIND.fullmatch(found.kind)
            or bool(found.to.role) == bool(found.to.session)
        ):
            raise Malformed("a letter has an invalid id, kind or address")
        return _converted(found, Message)
    return _converted(found, Report) if isinstance(found, wire.Report) else found
