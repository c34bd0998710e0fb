"""The delivery modes: the moments at which a message may reach its session."""

from __future__ import annotations

from typing import Literal

from node.coordination.mail.message import Message

Moment = Literal["call", "turn", "idle"]
"""Around a tool call, at the end of a turn, or while the session is idle."""


def is_due(message: Message, moment: Moment, *, announced: bool) -> bool:
    """Tell whether a message is due; one that the fixed sentence has announced starts no further turn, and goes with
    any call.
    """
    if moment == "call":
        return announced or message.when in ("now", "person")
    if announced or message.priority == "low" or message.kind in ("pause", "stop"):
        return False
    return moment == "idle" or message.when != "idle"
