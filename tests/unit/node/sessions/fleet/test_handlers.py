"""Tests of `fleet`: a caller that disconnects leaves no subscription behind."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from mesh.base.clock import read_clock
from mesh.base.errors import Unreachable
from mesh.replica.kind_watchers import KindWatchers
from node.machines.membership.key_rotation import KeyRotationHandlers
from node.sessions.fleet.handlers import FleetHandlers
from node.sessions.share.client import ShareClient


async def gone(kind: object) -> None:
    """A caller that goes away at the first event."""
    raise Unreachable("the caller went away")


CALL: Any = SimpleNamespace(flag=lambda name: True, optional_text=lambda *a, **k: None, event=gone, agent=None)


def watching_fleet(replica: Any) -> Awaitable[object]:
    shared = ShareClient(replica, Any, set)  # type: ignore[arg-type]
    return FleetHandlers(
        replica, SimpleNamespace(listed=list), Any, read_clock, SimpleNamespace(at_ms=int), shared
    ).fleet(CALL)  # type: ignore[arg-type]


def waiting_for_a_key(replica: Any) -> Awaitable[object]:
    verb: Any = SimpleNamespace(replica=replica, rotating=SimpleNamespace(certificate_of=lambda new: None))
    return KeyRotationHandlers._wait_let_in(verb, Any, 0, "admin")


@pytest.mark.parametrize("watch", [watching_fleet, waiting_for_a_key])
async def test_a_caller_that_goes_away_leaves_no_watcher_behind(watch: Callable[[Any], Awaitable[object]]):
    wakes = KindWatchers()
    replica: Any = SimpleNamespace(
        changes=wakes.watch,
        entries=lambda kind: [],
        me=SimpleNamespace(name="mini", node=bytes(16)),
        members=list,
        member=None,
    )
    with pytest.RaisesGroup(Unreachable, allow_unwrapped=True):
        await watch(replica)
    assert len(wakes) == 1
    for _ in range(2):
        wakes.wake(range(64))
    await trio.lowlevel.checkpoint()
    assert len(wakes) == 0
