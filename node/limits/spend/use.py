"""Interface of the ledger: the use of a session, task, project, day or week over the owner's machines."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal, Protocol

import trio

from node.tasks.state.task import Key

Period = Literal["day", "week", "ever"]
"""The calendar day or the week from Monday, in this machine's time zone, or all time."""


@dataclass(frozen=True, slots=True)
class Used:
    """Use so far; the amounts are lower bounds, and never go down within a period.

    Attributes:
        micro: Millionths of a dollar: for each session the greater of the agent's own figure and tokens times price.
        tokens: Tokens of all five kinds.
        unpriced: Models without a price, whose cost is unknown.
        guessed: Millionths of a dollar that their use adds at the highest known prices; limits count it.
        shrunk: Session: its transcript has lost replies that were counted.
        missing: Session: its transcript was deleted, or has replies without any count.
        unheard: Names of own machines whose latest use is not known, because they are away or too old.
        trouble: Reason why the count may be behind, such as a full disk; else empty.
    """

    micro: int = 0
    tokens: int = 0
    unpriced: tuple[str, ...] = ()
    shrunk: bool = False
    missing: bool = False
    unheard: tuple[str, ...] = ()
    trouble: str = ""
    guessed: int = 0


class Ledger(Protocol):
    """Answers from this machine's database, without waiting for any other machine.

    Attributes:
        limits: Returns the ``limits`` of ``spend --json``; it gets the project of a calling agent, or None for a
            person.
        is_in_first_reply: Tells whether a task's transcript ends with the task's first reply.
    """

    limits: Callable[[str | None], list[dict[str, object]]]
    is_in_first_reply: Callable[[Key], bool]

    def session(self, agent: str, session: str) -> Used:
        """Return the use of a session with its sub-agents, also on machines that it has moved from."""

    def task(self, task: str) -> Used:
        """Return the use of a delegated task, by its whole id, over all attempts."""

    def period(self, period: Period, project: str | None = None) -> Used:
        """Return the use in the current period, of one project or of all."""

    def since(self, at_ms: int, project: str | None = None) -> Used:
        """Return the use since the start of the quarter of an hour in which a time lies."""

    def bounds_ms(self, period: Literal["day", "week"]) -> tuple[int, int]:
        """Return the start and end of the current period."""

    def changed(self) -> trio.Event:
        """Return an event that is set at the next change of any answer, except by the end of a period."""

    async def catch_up(self) -> None:
        """Read and count what the transcripts of this machine have now."""
