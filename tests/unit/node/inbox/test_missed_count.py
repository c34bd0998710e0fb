"""The item of a call that was put off because a spending limit could not be checked in time."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from node.base.agents.transcript import Kind
from node.base.messages.inbox import PASS
from node.hooks.protocol import WAS_UNCOUNTED
from node.inbox.items.upkeep import Upkeep
from tests.support.fakes.inbox_machine import Laptop


@pytest.mark.parametrize("is_uncounted", [True, False])
@pytest.mark.parametrize("then", ["nothing", "call", "interruption", "turn"])
async def test_only_such_an_item_goes_when_its_session_has_gone_on(
    laptop: Laptop, is_uncounted: bool, then: str
) -> None:
    call = replace(laptop.call, decision={WAS_UNCOUNTED: is_uncounted})
    laptop.items.add(await laptop.items.read(call, PASS, 0))
    later_ms = laptop.now_ms + 1
    seen = SimpleNamespace(
        event=Kind.INTERRUPTED if then == "interruption" else "",
        event_ms=later_ms,
        turn_ms=later_ms if then == "turn" else 1,
    )
    calls = [SimpleNamespace(succeeded=True, at_ms=1), SimpleNamespace(succeeded=then == "call", at_ms=later_ms)]
    watcher: Any = SimpleNamespace(
        listed=list, evidence=lambda *key: SimpleNamespace(seen=seen), finished_calls=lambda *key: calls
    )
    Upkeep(laptop.items, watcher, tuple, tuple, bool)._follow_sessions()
    assert (not list(laptop.items)) == (is_uncounted and then in ("call", "interruption", "turn"))
