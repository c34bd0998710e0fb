"""The actions of the pure cores, and the context in which they handle one event."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal

from mesh.base.names import NodeId
from node.base.messages.keeper import Answer, Note, Register
from node.coordination.claims.exclusive.view import ExclusiveClaim

EARLY_MS = 30_000
"""A holder stops believing its claim this long before the end."""
LATE_MS = 30_000
"""The keeper frees a claim this long after the end."""
RETRY_MS = 2_000
"""Pause before a message without an answer is sent again."""

Table = Literal["standing", "vote", "office", "grant", "own", "tenure"]


@dataclass(frozen=True, slots=True)
class Save:
    """Store a row, or delete it if the value is None. All of one event are committed together, before its other
    actions.
    """

    table: Table
    key: str
    value: object


@dataclass(frozen=True, slots=True)
class Send:
    """Send a message, perhaps to this machine itself."""

    node: NodeId
    message: Note


@dataclass(frozen=True, slots=True)
class Settle:
    """End the wait for a claim: it is held, the keeper's ``answer`` refuses it, or with neither there was no answer."""

    id: str
    claim: ExclusiveClaim | None = None
    answer: Answer | None = None


@dataclass(frozen=True, slots=True)
class Report:
    """Record a change of one of this machine's claims."""

    event: Literal["taken", "freed", "broken"]
    claim: ExclusiveClaim
    cause: str = ""


Action = Save | Send | Settle | Report


@dataclass(slots=True)
class Turn:
    """The handling of one event.

    Attributes:
        voters: The owner's machines that take part, this one included.
        now_ms: The steady clock, which runs on during sleep.
    """

    repository: bytes
    me: NodeId
    voters: frozenset[NodeId]
    register: Register | None
    now_ms: int
    wall_ms: int
    actions: list[Action] = field(default_factory=list)

    def send(self, node: NodeId, message: Note) -> None:
        """Add a :class:`Send`."""
        self.actions.append(Send(node, message))

    def save(self, table: Table, key: str, value: object) -> None:
        """Add a :class:`Save`."""
        self.actions.append(Save(table, key, value))

    def until(self, steady_ms: int) -> int:
        """Return the time until a moment, within the bounds of a message."""
        return min(max(0, steady_ms - self.now_ms), 9 * 3_600_000)
