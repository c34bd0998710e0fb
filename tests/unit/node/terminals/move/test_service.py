"""Serving the requests of other machines."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import AsyncMock, MagicMock

from node.base.messages.move import MOVE_MESSAGES, Failed, Locate
from node.terminals.move.service import Moves, movable_folders
from tests.support.fakes.desk import refused


async def test_an_error_of_the_disk_fails_the_request_and_not_the_node() -> None:
    context = MagicMock(**{"name.return_value": "mini", "terminals.check_machine.side_effect": OSError("no disk")})
    one = MagicMock(
        request=MOVE_MESSAGES.encode(Locate("3f2a")), channel=MagicMock(send=AsyncMock(), aclose=AsyncMock())
    )
    await Moves(context).serve(one)
    one.channel.send.assert_awaited_once_with(
        MOVE_MESSAGES.encode(Failed("failed", "", "on mini: the node failed", "see its log"))
    )


def test_only_the_sessions_of_some_agents_can_move(tmp_path: Path) -> None:
    assert movable_folders("claude", [tmp_path])
    with refused("agent"):
        movable_folders("shell", [tmp_path])
