"""A home with a year of history beside an empty one: ``python -m tests.bench.bench_year [--keep FOLDER]``.

The history is as large as the limits let it be: 1 000 000 events of the last 89 days, and ``tasks.keep_d = 365``.
"""

from __future__ import annotations

import argparse
import statistics
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

import psutil

from mesh.base.names import NodeId, unbase32
from node.base.home.lock import lock_holder
from node.base.home.paths import find_home
from tests.process.nodes import Network, Node, until
from tests.process.prompts import Session
from tests.process.terminals import ask
from tests.support.fakes import years

EVENTS, TASKS, ENTRIES, SESSIONS = 1_000_000, 50_000, 200_000, 2_000
UP = ("up", "-d", "--listen", "127.0.0.1:0", "--no-discovery", "--api", "off", "--runs", "mine")
COMMANDS = (
    "status",
    "fleet",
    "task list",
    "task list --all",
    "self events --since 1h",
    "fleet report",
    "spend --since 365d",
    "rule stats",
    "self metrics",
)


def fill(node: Node) -> None:
    """Give a node that has run once its history, and let it read the transcripts."""
    home, now_ms = find_home(str(node.home), {}), int(time.time() * 1000)
    years.write_transcripts(node.user / ".claude", SESSIONS, now_ms)
    node.up()
    me = NodeId(unbase32(node.id))
    until(
        "the transcripts are read",
        lambda: (
            sum(row["sessions"] for row in ask(node, "spend", since_ms=0, by="node")["rows"]) >= SESSIONS
            or time.sleep(1)
        ),
        600,
    )
    node.end()
    years.write_events(home, EVENTS, now_ms, 89 * years.DAY_MS)
    years.write_tasks(home, years.ended_tasks(me, TASKS, now_ms))
    years.write_spending(home, ENTRIES, now_ms)


def took_ms(act: Callable[[], object]) -> float:
    begun_s = time.perf_counter()
    act()
    return 1000 * (time.perf_counter() - begun_s)


def compare(
    what: str, nodes: list[Node], act: Callable[[Node], object], before: Callable[[Node], object] = id, rounds: int = 3
) -> None:
    times = [[(before(node), took_ms(partial(act, node)))[1] for node in nodes] for _ in range(rounds)]
    empty, full = map(statistics.median, zip(*times, strict=True))
    print(f"  {what:<22}{empty:>8.0f}{full:>8.0f}{full - empty:>+8.0f}", flush=True)


def main(words: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument(
        "--keep", type=Path, metavar="FOLDER", help="make the homes in this new folder, and leave them there"
    )
    keep = parser.parse_args(words).keep
    with ExitStack() as stack:
        folder = keep or Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hivemesh-bench-")))
        folder.mkdir(exist_ok=not keep)
        network = stack.enter_context(closing(Network(folder)))
        nodes = empty, full = [network.node(name) for name in ("empty", "year")]
        for node in nodes:
            node.settings += "keep_d = 365\n"
            stack.callback(node.run, "down", code=None)
        empty.up().end()
        fill(full)
        sizes = ", ".join(
            f"{path.name} {path.stat().st_size >> 20} MiB"
            for path in sorted(full.home.glob("*.db"))
            if path.stat().st_size >> 20
        )
        print(f"a year: {EVENTS} events, {TASKS} tasks, {ENTRIES} entries of spending, {SESSIONS} sessions; {sizes}")
        print(f"  {'ms, whole process':<22}{'empty':>8}{'year':>8}{'more':>8}")
        compare("up -d", nodes, lambda node: node.run(*UP), lambda _: [node.run("down", code=None) for node in nodes])
        empty.run(*UP)
        for command in COMMANDS:
            compare(command, nodes, lambda node: node.run(*command.split()))
        compare("a hook", nodes, lambda node: Session(node, node.user).hook("PreToolUse", command="ls").communicate())
        worker = network.node("worker").up("--runs", "mine")

        def meet(node: Node) -> None:
            worker.ask("join", "--leave-current", node.invite()["link"])
            until("the two are linked", lambda: worker.sees(node))

        compare(
            "a task on it", nodes, lambda node: worker.run("run", node.name, "--no-tree", "--", "true"), meet, rounds=1
        )
        resident = [
            psutil.Process(lock_holder(find_home(str(node.home), {}))).memory_info().rss / 2**20 for node in nodes
        ]
        print(f"  {'resident MiB':<22}{resident[0]:>8.0f}{resident[1]:>8.0f}{resident[1] - resident[0]:>+8.0f}")


if __name__ == "__main__":
    main()
