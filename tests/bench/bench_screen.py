"""The live picture of a terminal, beside tmux alone: ``python -m tests.bench.bench_screen``.

Measures the time from a key to the frame that shows it, here and over a loopback link, and what a viewer costs the node
and a program that floods its terminal.
"""

from __future__ import annotations

import asyncio
import statistics
import tempfile
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, nullcontext
from pathlib import Path

import psutil

from node.base.home.paths import find_home
from node.cli.tui.client import NodeClient
from node.cli.tui.panes.terminal_stream import TerminalStream
from tests.process.nodes import Node, until
from tests.process.terminals import ask, enter, open_terminal_network, row_of, tmux

KEYS = 40
FLOOD_BYTES = 30_000_000
IDLE_S = 10


@asynccontextmanager
async def watching(node: Node, terminal: str) -> AsyncIterator[tuple[TerminalStream, asyncio.Event]]:
    """Follow a terminal as the widget does; the event is set by each frame."""
    stream, changed = TerminalStream(NodeClient(find_home(str(node.home), {})), terminal), asyncio.Event()

    def on_change(drawn: Callable[[], None]) -> None:
        drawn()
        changed.set()

    stream.on_change = on_change
    task = asyncio.create_task(stream.run())
    await changed.wait()
    try:
        yield stream, changed
    finally:
        task.cancel()


async def key_ms(node: Node, terminal: str) -> float:
    """Return the median time from a key to the frame with the moved cursor."""
    times = []
    async with watching(node, terminal) as (stream, changed):
        for _ in range(KEYS):
            await asyncio.sleep(0.12)
            before, start_s = stream.state, time.perf_counter()
            stream.type(b"x")
            while stream.state == before and time.perf_counter() - start_s < 3:
                changed.clear()
                await changed.wait()
            times.append(1000 * (time.perf_counter() - start_s))
        stream.type(b"\x15")
        await asyncio.sleep(0.2)
    return statistics.median(times)


async def cost(host: Node, viewer: Node | None, terminal: str, command: str) -> tuple[float, float]:
    """Run a command in a terminal; returns its seconds, and the percent of a core that the terminal's node and its tmux
    clients used.
    """
    assert host.process is not None
    node, mark = psutil.Process(host.process.pid), host.user / "done"
    async with watching(viewer, terminal) if viewer else nullcontext():
        cpu_s, start_s = sum(node.cpu_times()[:4]), time.perf_counter()
        enter(host, terminal, f"{command}; touch {mark}")
        while not mark.exists():  # noqa: ASYNC110 - another process
            await asyncio.sleep(0.02)
        took_s = time.perf_counter() - start_s
        mark.unlink()
        return took_s, 100 * (sum(node.cpu_times()[:4]) - cpu_s) / took_s


async def measure(laptop: Node, mini: Node, terminal: str) -> None:
    """Print all figures."""
    start_s = time.perf_counter()
    for _ in range(KEYS):
        tmux(mini, "capture-pane", "-p", "-e", "-t", f"={terminal}:")
    capture_ms = 1000 * (time.perf_counter() - start_s) / KEYS
    for where, node in (("here", mini), ("over the link", laptop)):
        took_ms = await key_ms(node, terminal)
        print(
            f"key to frame, {where}: p50 {took_ms:.1f} ms, {took_ms / capture_ms:.2f}x one `tmux capture-pane` "
            f"({capture_ms:.1f} ms)"
        )
    flood = f"seq 1000000000 | head -c {FLOOD_BYTES}"
    for what, command in (("flood", flood), ("idle", f"sleep {IDLE_S}")):
        (alone_s, alone), (watched_s, watched) = (
            await cost(mini, None, terminal, command),
            await cost(mini, laptop, terminal, command),
        )
        print(
            f"{what}: watched runs at {alone_s / watched_s:.2f}x the speed; "
            f"the node with its clients uses {watched:.1f} % of a core, unwatched {alone:.1f} %"
        )


def main() -> None:
    """Start two machines with one terminal."""
    with (
        tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as folder,
        open_terminal_network(Path(folder)) as network,
    ):
        laptop, mini = network.mesh("laptop", "mini")
        ask(mini, "config.set", key="terminals.allow", value="mine")
        terminal = ask(mini, "terminal.new", cwd=str(mini.user), agent="shell", cols=80, rows=24)["terminal"]
        until("laptop knows it", lambda: row_of(laptop, terminal))
        asyncio.run(measure(laptop, mini, terminal))


if __name__ == "__main__":
    main()
