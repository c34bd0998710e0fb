"""The use of a session, task, project, day or week over the owner's machines."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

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
