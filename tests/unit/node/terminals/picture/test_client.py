"""Pictures from a machine that is old, broken or hostile."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import repeat
from typing import Any

import pytest

from mesh.base.errors import PeerFault
from node.base.messages.screen import LINE_BYTES_MAX, SCREEN_MESSAGES, Frame, Line, Lines, ScreenState, Taken
from node.terminals.picture.view import Port
from node.terminals.screen.handlers import receive_picture

FRAME = Frame(ScreenState(80, 24, 0, 0, 0, True, False, "", "x10", False, None, False))


class Recorded:
    """A channel that delivers messages, bytes and errors."""

    def __init__(self, items: Iterable[Any]) -> None:
        self._items = iter(items)

    async def receive(self) -> bytes | None:
        item = next(self._items, None)
        if isinstance(item, Exception):
            raise item
        return item if isinstance(item, bytes | None) else SCREEN_MESSAGES.encode(item)


async def picture_of(items: Iterable[Any]) -> Any:
    return await receive_picture(Port(Recorded(items)), "mini")


async def test_another_machine_cannot_send_more_than_text_and_colours():
    later_message = bytes.fromhex("8118bd")
    assert await picture_of([Lines((Line(3, "\x1b]52;c;eA==\x07\x1b[31ma\x1b[6n"),)), later_message, FRAME]) == (
        {3: "\x1b[31ma"},
        FRAME,
    )


@pytest.mark.parametrize(
    "items",
    [[Taken()], [b"\xff"], repeat(Lines((Line(0, "x" * LINE_BYTES_MAX),)))],
    ids=["unexpected", "malformed", "endless"],
)
async def test_a_broken_picture_is_the_fault_of_its_machine(items: Iterable[Any]):
    with pytest.raises(PeerFault):
        await picture_of(items)


async def test_a_picture_beyond_the_limit_is_refused_before_its_end(monkeypatch: pytest.MonkeyPatch):
    for name in ("PICTURE_BYTES_MAX", "HISTORY_MAX", "CELLS_MAX"):
        monkeypatch.setattr(f"node.terminals.screen.handlers.{name}", 10)
    lines = Lines((Line(0, "x" * 30),))
    assert await picture_of([lines, FRAME])
    with pytest.raises(PeerFault, match="too large"):
        await picture_of([lines, lines, FRAME])
