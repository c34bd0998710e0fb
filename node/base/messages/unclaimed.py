"""Messages about the work on a machine whose requester is gone."""

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Id16, Range, Registry, Size

LISTED_MAX = 200


@dataclass(frozen=True, slots=True)
class WantUnclaimed:
    """Asks for that work. The machines in ``going`` count as gone, although the news may not have arrived."""

    going: Annotated[tuple[Id16, ...], Count(1024)]


@dataclass(frozen=True, slots=True)
class UnclaimedList:
    """The newest of ``total`` tasks and terminals: their ids, and for each a line that describes it."""

    tasks: Annotated[tuple[Id16, ...], Count(LISTED_MAX)]
    lines: Annotated[tuple[Annotated[str, Size(0, 160)], ...], Count(LISTED_MAX)]
    total: Annotated[int, Range(0, 1 << 31)]


UNCLAIMED_MESSAGES = Registry({680: WantUnclaimed, 681: UnclaimedList})
