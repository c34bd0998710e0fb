"""``session search`` beside ``grep``: ``python -m tests.bench.bench_conversations FOLDER...``.

Each folder holds transcripts of Claude Code, such as ``~/.claude/projects/NAME``. They are copied to a node's home.
"""

from __future__ import annotations

import argparse
import itertools
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import psutil

from tests.process.nodes import Node, open_network, until

QUERIES = ("the", "race condition", "zebraquux", "ОШИБКА", "丸め処理")
ROUNDS = 3


def seconds(work: Callable[[], object]) -> float:
    start = time.perf_counter()
    work()
    return time.perf_counter() - start


def compare(node: Node, process: psutil.Process, query: str) -> None:
    """Print the times of one query; grep stops at the first match of each file, also in the output of a tool."""
    grep = ["env", "LC_ALL=C.UTF-8", "grep", "-rilF", query, str(node.user / ".claude")]
    search = partial(node.ask, "session", "search", query)
    works = search, partial(subprocess.run, grep, stdout=subprocess.PIPE, check=False)
    cpu_s = sum(process.cpu_times()[:2])
    rounds = [[seconds(work) for work in works] for _ in range(ROUNDS)]
    cpu_s = (sum(process.cpu_times()[:2]) - cpu_s) / ROUNDS
    ours_s, grep_s = map(statistics.median, zip(*rounds, strict=True))
    found = search()
    print(f"{query}: {ours_s:.2f} s ({cpu_s:.2f} s of the node's CPU), grep {grep_s:.2f} s")
    print(f"  {len(found['hits'])} hits", *(one["text"] for one in found["partial"]), sep="; ")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folders", nargs="+", type=Path)
    folders = parser.parse_args().folders
    with tempfile.TemporaryDirectory() as place, open_network(Path(place)) as network:
        node = network.node("laptop")
        for number, folder in enumerate(folders):
            (copy := node.user / f".claude/projects/p{number}").mkdir(parents=True)
            for path in folder.glob("*.jsonl"):
                shutil.copy2(path, copy)
        sizes = [path.stat().st_size for path in node.user.rglob("*.jsonl")]
        print(f"{len(sizes)} transcripts, {sum(sizes) / 1e6:.0f} MB")
        node.up()
        until("they are read", lambda: not node.ask("session", "search", "x", "--since", "1s")["partial"], 600)
        assert node.process is not None
        process = psutil.Process(node.process.pid)
        before = process.memory_info().rss
        cpu_s, first_s = sum(process.cpu_times()[:2]), 0.0
        for count in itertools.count(1):
            start = time.perf_counter()
            is_whole = not node.ask("session", "search", "zebraquux")["partial"]
            first_s += time.perf_counter() - start
            if is_whole or count == 10:
                break
        print(f"first: {first_s:.2f} s ({sum(process.cpu_times()[:2]) - cpu_s:.2f} s of the node's CPU), {count} tries")
        for query in QUERIES:
            compare(node, process, query)
        print(f"the node grew by {(process.memory_info().rss - before) / 1e6:.0f} MB")


if __name__ == "__main__":
    main()
