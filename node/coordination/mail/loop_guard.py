"""Counts of hops and of exchanges, by which the node stops agents that pass mail on, or answer each other, for ever.

They are kept in memory. Each message carries both counts, so after a restart the next one that a session sees brings
them back.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from mesh.base.recent import put_newest
from node.coordination.mail.message import ANSWER, Address, Message
from node.coordination.roles.proven_caller import Party

HOPS_MAX = 8
"""Sessions through which mail is passed on without a person's word; the next message is refused."""
STREAK_MAX = 20
"""Messages between two sessions without a changed file or a person's word; the next ones wait for a person."""
SESSIONS_MAX = 1_024
"""Sessions with counts; the one that saw mail longest ago is forgotten."""
PEERS_MAX = 64
"""Exchanges that are counted for one session; the oldest is forgotten."""


@dataclass(slots=True)
class _Exchange:
    peer: Party
    last: tuple[int, int]
    hops: int
    streak: int


@dataclass(slots=True)
class _Counts:
    hops: int = 0
    exchanges: dict[str, _Exchange] = field(default_factory=dict)


class LoopGuard:
    """The counts of this machine's sessions."""

    def __init__(self) -> None:
        self._counts: dict[str, _Counts] = {}

    def saw(self, session: str, message: Message) -> None:
        """Note that a session got a message; the answer of a person starts the counts again."""
        if message.kind == ANSWER and message.sender.kind == "person":
            self.person_spoke(session)
            return
        counts = self._counts.get(session, _Counts())
        put_newest(self._counts, session, counts, SESSIONS_MAX)
        counts.hops = max(counts.hops, message.hops)
        peer, last = message.sender.session, (message.created_ms, message.streak)
        if peer and (peer not in counts.exchanges or counts.exchanges[peer].last < last):
            put_newest(counts.exchanges, peer, _Exchange(message.sender, last, message.hops, message.streak), PEERS_MAX)

    def person_spoke(self, session: str) -> None:
        """Start both counts again."""
        self._counts.pop(session, None)

    def file_changed(self, session: str) -> None:
        """Start the counts of a session's exchanges again."""
        for exchange in self._counts.get(session, _Counts()).exchanges.values():
            exchange.streak = 0

    def _exchange(self, session: str, to: Address) -> _Exchange | None:
        for one in reversed(self._counts.get(session, _Counts()).exchanges.values()):
            if to.session == one.peer.session or (
                to.role and to.role == one.peer.role and to.project in ("", one.peer.project)
            ):
                return one
        return None

    def next_counts(self, session: str, to: Address) -> tuple[int, int]:
        """Return the hops and the streak of a session's next message. An answer adds no hop, because the streak bounds
        answers.
        """
        if exchange := self._exchange(session, to):
            return exchange.hops, exchange.streak + 1
        return self._counts.get(session, _Counts()).hops + 1, 1

    def sent(self, session: str, to: Address, streak: int) -> None:
        """Note the streak of a message that was sent."""
        if exchange := self._exchange(session, to):
            exchange.streak = streak
