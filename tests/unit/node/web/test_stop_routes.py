"""A stop that has begun is carried out."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
import trio

from node.limits.hold.stop import Outcome
from node.web import stop_routes


async def test_a_stop_goes_on_after_its_caller_has_left(monkeypatch: pytest.MonkeyPatch):
    steps = []

    async def stop_all(*_: object, **__: object) -> Outcome:
        caller.cancel()
        await trio.lowlevel.checkpoint()
        steps.append("paused")
        return Outcome([])

    monkeypatch.setattr(stop_routes, "stop_all", stop_all)
    [handler] = [route.handler for route in stop_routes.stop_routes() if route.path == "/api/stop"]
    assert handler is not None
    with trio.CancelScope() as caller:
        await handler(Mock(rights={"manage"}, args={}))
    assert steps == ["paused"]
