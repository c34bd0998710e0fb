"""A relay under load from sixteen real links."""

from __future__ import annotations

from contextlib import AsyncExitStack, suppress
from pathlib import Path

import trio

from mesh.base.errors import Unreachable
from mesh.link.link import Link
from mesh.overlay import relay_routes as circuits
from tests.fakes.overlays import RELAY_BYTES_S, Machine, founder, open_machine, until
from tests.unit.mesh.overlay.test_relay import NOWHERE, PURPOSES, _all, soon

__all__ = ["soon"]  # fixtures


async def _answer_s(link: Link) -> float:
    """How long a sign of life takes there and back, in seconds."""
    started_s = trio.current_time()
    assert await link.answers(20)
    return trio.current_time() - started_s


async def test_greedy_neighbours_get_their_share_and_the_relay_keeps_answering(tmp_path: Path):
    """Sixteen real links (a machine holds no more), eight circuits that send all they can, and signs of
    life beside them.
    """
    time_s = 10.0
    async with AsyncExitStack() as stack:
        between = await stack.enter_async_context(open_machine(tmp_path / "between", founder("between")))
        ends = []
        for number in range(16):
            goods = await between.invited(f"m{number}", for_person=f"p{number}")
            ends.append(
                await stack.enter_async_context(open_machine(tmp_path / f"m{number}", goods, addresses=NOWHERE))
            )
        await until(lambda: between.linked(*ends) and all(end.replica.member(ends[-1].id) for end in ends), 60)
        channels, took = [], []
        came_bytes = [0]
        async with trio.open_nursery() as nursery:

            async def take(end: Machine) -> None:
                async for incoming in end.overlay.incoming(PURPOSES):
                    async for message in _all(incoming.channel):
                        came_bytes[0] += len(message)

            async def flood(channel) -> None:
                with suppress(Unreachable):
                    while True:
                        await channel.send(bytes(50_000))

            for left, right in zip(ends[:8], ends[8:], strict=True):
                nursery.start_soon(take, right)
                await until(lambda left=left, right=right: left.linked(right) or left.overlay.look_for(right.id), 60)
                channels.append(await left.overlay.open_channel(right.id, PURPOSES[0], b"hello"))
            started_s, before = trio.current_time(), came_bytes[0]
            for channel in channels:
                nursery.start_soon(flood, channel)
            # A busy machine needs longer for the same flood.
            flood_bytes = 0.3 * circuits.TOTAL_RATES * RELAY_BYTES_S * time_s
            while trio.current_time() < started_s + time_s or came_bytes[0] - before < flood_bytes:
                assert trio.current_time() < started_s + 6 * time_s, "the flood was one"
                took.append(await _answer_s(between.overlay.links[ends[0].id].link))
                await trio.sleep(0.05)
            passed, over_s = came_bytes[0] - before, trio.current_time() - started_s
            nursery.cancel_scope.cancel()
    assert len(channels) == 8
    assert passed <= circuits.TOTAL_RATES * RELAY_BYTES_S * (over_s + circuits.SHARE_BURST_S) + 64 * 60_000
    assert sorted(took)[int(0.99 * len(took))] < 1.0
