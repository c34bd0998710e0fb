"""The pauses in force, for the list of interrupts: their mail is done as soon as the session is paused."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from node.base import replies
from node.cli.console import Console, shown

_KINDS = {"paused": "pause", "stopped": "stop"}


def pauses_in_force(console: Console, kind: str | None) -> list[Mapping[str, Any]]:
    """Find the message of each paused session; a session whose message is not on this machine is named in a note."""
    if kind not in ("interrupt", *_KINDS.values()):
        return []
    paused = [
        (row, word)
        for row in console.call(replies.FLEET)
        for word in _KINDS
        if word in (row.get("health") or ()) and kind in ("interrupt", _KINDS[word])
    ]
    sent: Any = console.call("mail.sent", {}) if paused else {}
    found = []
    for row, word in paused:
        own = (
            one
            for one in sent["messages"]
            if (one["kind"], one["result"]) == (_KINDS[word], word) and one["to"] in (row["session"], row.get("role"))
        )
        if message := next(own, None):
            found.append(message | {"reason": "in force"})
        console.note(
            shown(
                f"session {str(row['session'])[:13]} on {row['name']} is {word}; to see by whom: "
                f"hivemesh session show {str(row['session'])[:13]}"
            )
        )
    return found
