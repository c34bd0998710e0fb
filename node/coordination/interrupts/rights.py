"""The table of who may interrupt a session."""

from __future__ import annotations

from collections.abc import Collection
from typing import Literal

from node.coordination.roles.proven_caller import Party
from node.limits.pauses import BY_MAIL

Sender = Literal["person", "itself", "starter", "other"]
"""Relation of a sender to the session: a person, the session itself, the agent that started it, or any other agent or
node.
"""
Ruling = Literal["obey", "tell", "ask", "refuse"]
"""``tell`` delivers only the text, and ``ask`` leaves the act to a person."""

BY_PERSON = f"{BY_MAIL}person"


def source_of(sender: Party) -> str:
    """Return the source under which a sender's pause is stored."""
    return BY_PERSON if sender.kind == "person" else f"{BY_MAIL}{sender.node}:{sender.session or sender.task}"


def lifted(sender: Sender, source: str, pauses: Collection[str]) -> list[str]:
    """List the pauses that a ``resume`` ends. That of a rule ends only in the inbox, where its line is shown."""
    return [one for one in pauses if one.startswith(BY_MAIL) and (sender == "person" or one == source)]


def ruling(kind: str, sender: Sender, source: str, pauses: Collection[str]) -> Ruling:
    """Decide about an interrupt.

    Args:
        kind: Its kind.
        sender: The relation of its sender to the session.
        source: The result of :func:`source_of`.
        pauses: The sources of the session's pauses.
    """
    if kind in ("pause", "stop"):
        return "ask" if sender == "other" else "obey"
    if kind == "compact":
        return "tell" if sender == "other" else "obey"
    if kind == "release":
        return "obey" if sender in ("person", "itself") else "ask"
    if kind in ("resume", "unblocked"):
        return "obey" if lifted(sender, source, pauses) else "refuse" if pauses else "tell"
    return "obey" if kind == "input" else "tell"
