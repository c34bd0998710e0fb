"""The answer to a proposal of several things: numbers tick them, and ``NUMBER: TEXT`` rewords and ticks one."""

from __future__ import annotations

import re
from collections.abc import Sequence

from mesh.base.errors import Refused
from node.base import replies
from node.base.messages.inbox import DECISION, PROPOSAL, Pick

ALL = "all"
"""First option of such a proposal. Released pages hide a choice beside an option that they take for a plain yes."""
_NUMBERS = re.compile(r"[0-9]{1,3}(?:[ ,]+[0-9]{1,3})*")
_REWORDED = re.compile(r"((?:[0-9]{1,3}[ ,]+)*)([0-9]{1,3}): *(\S.*)")
"""Further numbers may precede it, as in ``1, 3: NEW TEXT``."""


def takes_ticks(row: replies.InboxItem) -> bool:
    """Tell whether an item is such a proposal."""
    return (row["kind"], row.get("mode")) == (PROPOSAL, DECISION) and ALL in (row.get("options") or ())


def ticks_text(picks: Sequence[Pick]) -> str:
    """Write what a person chose on a screen as they would have typed it."""
    return "\n".join(f"{','.join(map(str, pick.choices))}\n{pick.words}" for pick in picks)


def read_ticks(answer: str, count: int) -> dict[int, str]:
    """Return the ticked numbers, from 1, each with its new text or else an empty one.

    Raises:
        Refused: The answer has another form, or a number that the item lacks.
    """
    ticks: dict[int, str] = {}
    for line in filter(None, map(str.strip, answer.splitlines())):
        reworded = _REWORDED.fullmatch(line)
        if line.lower() in (ALL, "accept"):
            ticks = dict.fromkeys(range(1, count + 1), "") | ticks
        elif _NUMBERS.fullmatch(line):
            ticks = dict.fromkeys(map(int, re.findall("[0-9]+", line)), "") | ticks
        elif reworded:
            ticks = dict.fromkeys(map(int, re.findall("[0-9]+", reworded[1])), "") | ticks
            ticks[int(reworded[2])] = reworded[3]
        else:
            raise Refused(f'answer with {ALL}, numbers such as 1,3, or "2: NEW TEXT"', reason="answers")
    if not ticks or not ticks.keys() <= set(range(1, count + 1)):
        raise Refused(f"tick numbers from 1 to {count}", reason="answers")
    return ticks
