"""The cost of recordings and exports: ``python -m tests.bench.bench_record [MEGABYTES]``.

A long day's transcript has about 10 MB. Prints time and size for one of ten times that on another machine, and the
memory of both nodes.
"""

from __future__ import annotations

import sys
import tempfile
import time
from importlib.util import find_spec
from pathlib import Path

import psutil

from tests.fakes.transcripts import Claude
from tests.process.nodes import open_network, until

MEGABYTES = 100
CODE = "".join(f"    total_{number} = price(item, rate={number}) + shipping(item)\n" for number in range(200))


def write_transcript(claude_dir: Path, megabytes: int) -> None:
    """Write turns with a prompt, three reads, an edit, a command and a reply."""
    made = Claude("long", at_ms=round(1000 * time.time()) - 86_400_000)
    while sum(map(len, made.lines)) < megabytes * 1_000_000:
        for _ in range(10):
            made.prompt(f"Change the rate of order {made.count}, and keep the tests green.")
            for number in range(3):
                made.result(made.call("Read", {"file_path": f"shop/part_{number}.py"}), f"# {made.count}\n{CODE}")
            made.result(
                made.call(
                    "Edit",
                    {
                        "file_path": "shop/price.py",
                        "old_string": CODE[:500],
                        "new_string": CODE[:500].replace("rate=3", f"rate={made.count}"),
                    },
                )
            )
            made.result(made.call("Bash", {"command": "pytest -q"}), f"{made.count} passed in 0.4s")
            made.reply(f"The rate of order {made.count} is changed, and all tests pass.")
    made.at_ms = round(1000 * time.time())
    made.prompt("Thanks")
    made.write(claude_dir)


def main(megabytes: int = MEGABYTES) -> None:
    """Print the figures."""
    with tempfile.TemporaryDirectory() as folder, open_network(Path(folder)) as network:
        laptop, mini = nodes = [network.node(name) for name in ("laptop", "mini")]
        write_transcript(mini.user / ".claude", megabytes)
        for node in nodes:
            node.may_fork = False
            node.up()
        network.pair(laptop, mini)
        until("the session is listed", lambda: laptop.ask("fleet", "--all"), 600)
        processes = [psutil.Process(node.process.pid) for node in nodes if node.process]
        before = [one.memory_info().rss for one in processes]
        commands = [
            "record long a.cast",
            "record long b.svg --since 1h",
            "record long a.svg",
            *["record long a.gif"] * bool(find_spec("PIL")),
            "session export long a.html",
            "skills",
        ]
        for words in commands:
            began, used_s = time.perf_counter(), processes[1].cpu_times().user
            said = laptop.run(
                *words.split(),
                cwd=Path(folder),
                timeout_s=900,
                PYTHONPATH=":".join(str(Path(one).absolute()) for one in sys.path),
            ).out
            print(
                f"{words}, {megabytes} MB: {time.perf_counter() - began:.1f} s, processor of mini "
                f"{processes[1].cpu_times().user - used_s:.1f} s; {said.strip()}",
                flush=True,
            )
        for node, one, start in zip(nodes, processes, before, strict=True):
            print(f"node of {node.name}: {start / 1e6:.0f} MB before, {one.memory_info().rss / 1e6:.0f} MB after")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
