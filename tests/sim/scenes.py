"""Scripted worlds with the product's own time limits, for tests that assert how long something takes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import nullcontext

import trio

from mesh.base.ports import Channel
from tests.sim import world
from tests.sim.clockwork import replaced
from tests.sim.machine import Machine
from tests.sim.plan import Plan

PURPOSES = range(900, 901)


async def until(condition: Callable[[], object], within_s: float = 120) -> None:
    with trio.fail_after(within_s):
        while not condition():  # noqa: ASYNC110 - the state is all there is to watch
            await trio.sleep(0.1)


async def connect(opener: Machine, other: Machine, *, kept: bool = False) -> tuple[Channel, Channel]:
    """Open a bulk channel, and return both ends."""
    waiting = other.overlay.incoming(PURPOSES)
    with opener.acting():
        near = await opener.overlay.open_channel(other.id, PURPOSES[0], b"", bulk=True)
    if kept:
        near.keep()
    far = (await waiting.receive()).channel
    await far.send(b"accepted")
    assert await near.receive() == b"accepted"
    return near, far


def way(one: Machine, other: Machine) -> tuple[str, ...] | None:
    """Name the relays between two machines; None without a link."""
    held = one.overlay.links.get(other.id)
    return held and tuple(one.world.by_id(node).name for node in held.via)


def play_scene(
    script: Callable[..., Awaitable[None]],
    nodes: int,
    *,
    apart: Callable[[int, int], bool] = lambda *_: False,
    owners: Callable[[int], str] = lambda _: "ana",
    seed: int = 1,
) -> None:
    """Run a script with the machines of a world, in which a round trip takes about 20 ms.

    Args:
        apart: Tells by their numbers whether two machines cannot reach each other. All must reach the first.
    """

    class Scene(world.World):
        async def run(self) -> None:
            self.network.latency_s = lambda *_: 0.010
            for number, machine in enumerate(self.machines):
                machine.owner = owners(number)
                self.network.cuts |= {(machine.name, f"m{other}") for other in range(nodes) if apart(number, other)}
            async with trio.open_nursery() as self._nursery:
                self._nursery.start_soon(self.network.run)
                await self._settle()
                await trio.sleep(20)
                with trio.fail_after(7200):
                    await script(*self.machines)
                self.ending = True
                self._nursery.cancel_scope.cancel()

    with replaced((world, "_slowed", lambda _: nullcontext())):
        assert not world.play(Plan(seed, nodes, False, False, 0, 1, ()), kind=Scene).wrong
