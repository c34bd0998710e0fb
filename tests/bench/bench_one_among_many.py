"""One real, whole node in a mesh of 1,000 members: the processor time and memory that their presences cost it.

``python -m tests.bench.bench_one_among_many [--members N] [--profile FILE] [CHECKOUT]``. Linux only. The node is a
process on loopback, with links to eight neighbours that run in this process. One of them passes on the presences of all
other members, which have no addresses.
"""

from __future__ import annotations

import argparse
import itertools
import os
import tempfile
from collections.abc import Sequence
from contextlib import AsyncExitStack, closing
from dataclasses import replace
from pathlib import Path

import trio

from mesh.base.clock import read_clock
from mesh.base.codec import encode
from mesh.base.crypto import SigningKey
from mesh.base.names import node_id
from mesh.overlay.peer_selection import successor
from mesh.records.certificates import mesh_id
from mesh.records.kinds import PRESENCE
from mesh.records.presence import REVISION, Presence, link_mark, period_s
from mesh.records.record import make
from mesh.replica.join_credentials import JoinCredentials, decide_move
from tests.bench.bench_big_fleet import certify
from tests.bench.bench_fleet import cpu_s, pid_of, resident_mb
from tests.bench.bench_idle import wakes
from tests.process.nodes import ROOT, Network, Node
from tests.support.fakes.overlays import Machine, open_machine
from tests.support.fakes.ports import free_port

NEIGHBOURS = 8
DIALLED = 4
"""Neighbours that the node dials; the others dial it."""
STEPS = (1, 7, 49, 343)
"""A member states links to those at these distances, in both directions."""


class Crowd:
    """The members without a process, of which the first states a link to the feeding neighbour."""

    def __init__(self, goods: JoinCredentials, keys: Sequence[SigningKey], feeder: Machine, members: int) -> None:
        self._mesh, self._keys, self._feeder, self._period_s = mesh_id(goods.genesis), keys, feeder, period_s(members)
        self._ids = [node_id(key.public) for key in keys]
        publisher, linked = feeder.overlay._publisher, feeder.overlay._publisher._since_s
        publisher._since_s = lambda: {**linked(), self._ids[0]: 0.0}

    def _presence(self, number: int) -> bytes:
        ids = self._ids
        peers = [ids[(number + way * step) % len(ids)] for step in STEPS for way in (1, -1)] + [self._feeder.id] * (
            number == 0
        )
        body = Presence(
            bytes(8),
            self._period_s,
            f"far{number}",
            "hivemesh 1",
            (),
            tuple(link_mark(ids[number], peer) for peer in peers),
            0,
            2,
            REVISION,
        )
        return make(self._keys[number], self._mesh, PRESENCE, b"", read_clock().wall_ms << 16, encode(body)).wire

    async def say(self, numbers: Sequence[int]) -> None:
        await self._feeder.replica.take_untrusted([self._presence(number) for number in numbers], self._ids[0])

    async def run(self) -> None:
        """Pass on one presence at a time, each member's once a period."""
        began_s, count = trio.current_time(), len(self._ids)
        for at in itertools.count():
            await trio.sleep_until(began_s + at * self._period_s / count)
            await self.say([at % count])


async def measure(node: Node, options: argparse.Namespace) -> None:
    def count_live() -> int:
        return sum(peer["state"] == "live" for peer in node.peers())

    with trio.fail_after(300):
        while await trio.to_thread.run_sync(count_live) < options.members - 1:  # noqa: ASYNC110
            await trio.sleep(3)
    await trio.sleep(options.calm)
    pid = pid_of(node)
    before_s, began_s, woken = cpu_s(pid), trio.current_time(), wakes(pid)
    await trio.sleep(options.seconds)
    took_s = trio.current_time() - began_s
    cost = (
        f"{100 * (cpu_s(pid) - before_s) / took_s:.2f} % of a core, {(wakes(pid) - woken) / took_s:.1f} wake-ups/s, "
        f"{resident_mb(pid):.1f} MB"
    )
    print(
        f"  {options.members} members, {await trio.to_thread.run_sync(count_live)} others live: {cost}; "
        f"load {os.getloadavg()[0]:.1f}",
        flush=True,
    )
    if options.profile:
        await trio.run_process(
            [
                "py-spy",
                "record",
                "-p",
                str(pid),
                "-d",
                "20",
                "-f",
                "raw",
                "--gil",
                "--nonblocking",
                "-o",
                str(options.profile),
            ],
            capture_stdout=True,
        )


async def bench(network: Network, options: argparse.Namespace) -> None:
    goods, (own, *others) = certify(options.members, read_clock())
    after = successor(node_id(own.public), sorted(node_id(key.public) for key in others))
    others.sort(key=lambda key: node_id(key.public) != after)
    async with AsyncExitStack() as stack:
        near = []
        for number, key in enumerate(others[:NEIGHBOURS]):
            theirs = replace(goods, keys={"node": key, "owner": goods.keys["owner"]})
            near.append(
                await stack.enter_async_context(
                    open_machine(network.folder / f"near{number}", theirs, addresses=None if number < DIALLED else ())
                )
            )
            near[-1].overlay._scheduler._current = list  # type: ignore[method-assign]  # They choose no links.
        crowd = Crowd(goods, others[NEIGHBOURS:], near[0], options.members)
        await crowd.say(range(len(others) - NEIGHBOURS))
        node = network.node("m0")
        node.home.mkdir(mode=0o700)
        (node.home / "config.toml").write_text(f'name = "m0"\n{node.settings}')
        decide_move(
            node.home,
            replace(goods, addresses=tuple((one.id, one.address) for one in near[:DIALLED])),
            read_clock().wall_ms,
        )
        node.may_fork, node.environ["PYTHONPATH"] = False, str(options.checkout.resolve())
        address = f"127.0.0.1:{free_port()}"
        await trio.to_thread.run_sync(lambda: node.up(listen=address))
        for one in near[DIALLED:]:
            await one.overlay.connect([address], node_id(own.public))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(crowd.run)
            await measure(node, options)
            nursery.cancel_scope.cancel()


def main(words: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("checkout", nargs="?", type=Path, default=ROOT, help="whose code the node runs")
    parser.add_argument("--members", type=int, default=1000)
    parser.add_argument("--calm", type=float, default=15, metavar="S", help="seconds before the measurement")
    parser.add_argument("--seconds", type=float, default=40, metavar="S")
    parser.add_argument(
        "--profile", type=Path, metavar="FILE", help="afterwards, write the node's stacks there with py-spy"
    )
    options = parser.parse_args(words)
    print("one whole node among many members", flush=True)
    with tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as text, closing(Network(Path(text))) as network:
        trio.run(bench, network, options)


if __name__ == "__main__":
    main()
