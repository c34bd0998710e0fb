"""Tests of the inbox's handlers."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
import trio

from mesh.base.errors import Unreachable
from node.inbox.handlers import InboxHandlers


async def test_a_caller_that_goes_away_leaves_no_watcher_behind() -> None:
    async def gone(event: object) -> None:
        raise Unreachable("gone")

    send, changes = trio.open_memory_channel[None](1)
    part: Any = SimpleNamespace(
        changes=lambda kinds: changes, entries=lambda kind: [], me=SimpleNamespace(node=bytes(16)), items=list
    )
    call: Any = SimpleNamespace(
        flag=bool, optional_text=lambda *a, **k: None, optional_integer=lambda *a, **k: None, event=gone, agent=None
    )
    with pytest.raises(Unreachable):
        await InboxHandlers(part, part, part, part, bool, part).inbox(call)
    assert not send.statistics().open_receive_channels
