"""Restart of a session, as the rules see it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field


async def _not_started(agent: str, session: str) -> str:
    return "not restarted: the node is still starting"


@dataclass(slots=True)
class SessionLife:
    """Connects ``then=restart`` to the restarts.

    Attributes:
        restart: Orders the restart of a session, by agent and id; returns a sentence for its user, and raises nothing.
        vetoes: Each returns the reason why a session must not be restarted now, or an empty text.
    """

    restart: Callable[[str, str], Awaitable[str]] = _not_started
    vetoes: list[Callable[[str, str], str]] = field(default_factory=list)
