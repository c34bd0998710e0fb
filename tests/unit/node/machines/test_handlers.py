"""The list of nodes on the local network, and the warnings about the clock."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import trio

from mesh.discovery.announcements import Sighting
from node.base.operations.call import Call
from node.machines.handlers import MachineHandlers
from tests.support.fakes.desk import refused


async def test_a_node_that_crashed_several_times_is_listed_once():
    """It could not withdraw its announcements; the newest one for its addresses counts."""
    here, there = ((("10.77.0.1", 9847),), (("10.77.0.2", 9847),))
    newest_first = [
        Sighting("new", here, None, 9.0),
        Sighting("other", there, None, 8.0),
        Sighting("old", here, None, 7.0),
        Sighting("oldest", here, None, 6.0),
    ]

    async def browse(timeout_s: float) -> list[Sighting]:
        await trio.lowlevel.checkpoint()
        return newest_first

    handlers: Any = SimpleNamespace(discovery=SimpleNamespace(browse=browse), _known=lambda addresses, tag: None)
    call: Any = SimpleNamespace(optional_text=lambda name, bytes_max: None)
    rows: Any = await MachineHandlers.discover(handlers, call)
    assert [row["instance"] for row in rows] == ["new", "other"]


def test_a_clock_that_is_right_again_need_not_be_set():
    def found(ahead_ms: int, difference_ms: int, links: int) -> str:
        replica = SimpleNamespace(clock_ahead_ms=ahead_ms, clock_difference_ms=difference_ms)
        handlers: Any = SimpleNamespace(replica=replica, overlay=SimpleNamespace(links=[None] * links))
        return "".join(MachineHandlers._clock_warnings(handlers))

    day_ms = 86_400_000
    assert found(0, 0, 3) == ""
    right = found(day_ms, 0, 3)
    assert ("right again" in right, "24.0 h" in right, "machine key rotate" in right, "set it" in right) == (
        True,
        True,
        True,
        False,
    )
    for unsure in (found(day_ms, -day_ms, 3), found(day_ms, 0, 0)):
        assert "If the clock is wrong, set it" in unsure


async def test_no_nodes_are_listed_while_discovery_is_off():
    handlers: Any = SimpleNamespace(discovery=None)
    with refused("off"):
        await MachineHandlers.discover(handlers, Call("machine.discover", {}))
