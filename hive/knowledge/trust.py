"""Trust in other people, which gives their evidence its weight on this machine."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

QUARANTINE: Final = "quarantine"
"""Level of everybody whom the user has not named. It never ends by itself, because an admin can make up any number of
people.
"""
NONE: Final = "none"
WEIGHTS: Final = {"high": 0.5, "normal": 0.25, NONE: 0.0}
"""Levels that the user can give, with their weights."""
OWN_WEIGHT = 1.0
OVERRIDES_MAX = 3
"""Approvals against another person's caution; at this number the person is muted."""


@dataclass(frozen=True, slots=True)
class Trust:
    """This machine's trust in one other person.

    Attributes:
        level: QUARANTINE or a key of WEIGHTS. With ``none`` the person's units are not even listed.
        muted: The person's units are listed but not used, whatever the level.
        overrides: Approvals against the person's caution since the user last trusted or unmuted them.
        at_ms: Grows with each change.
    """

    level: str = QUARANTINE
    muted: bool = False
    overrides: int = 0
    at_ms: int = field(default=0, compare=False)

    @property
    def word(self) -> str:
        """The level, or ``muted``."""
        return "muted" if self.muted and self.level != NONE else self.level

    @property
    def weight(self) -> float:
        """Factor of the person's evidence in a score."""
        return 0.0 if self.muted else WEIGHTS.get(self.level, 0.0)

    def overridden(self) -> Trust:
        """Count one approval against the person's caution."""
        return Trust(self.level, self.muted or self.overrides + 1 >= OVERRIDES_MAX, self.overrides + 1)


UNNAMED: Final = Trust()
