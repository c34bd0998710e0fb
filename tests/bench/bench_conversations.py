"""``session search`` beside ripgrep: ``python -m tests.bench.bench_conversations [--copies N] FOLDER...``.

Each folder holds transcripts of Claude Code, such as ``~/.claude/projects/NAME``. They are copied to a node's home.
All times are processor time, of the node and the command together.
"""

from __future__ import annotations

import argparse
import json
import os
import resource
import shutil
import statistics
import subprocess
import tempfile
from pathlib import Path

import psutil

from tests.process.nodes import Node, open_network, until

QUERIES = (
    "zebraquux",
    "ОШИБКА",
    "the",
    "Why did the upload test fail after we changed the token refresh?",
    "Where did we decide to keep the old database schema?",
    "What made the pull request check hang on Windows?",
)
ROUNDS = 3


def children_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def compare(node: Node, process: psutil.Process, query: str, rounds: int) -> None:
    """Print the times of one query; ripgrep always looks for the rare word, so that it reads everything."""
    ours, theirs = [], []
    for _ in range(rounds):
        start_s = children_s()
        subprocess.run(["rg", "-ilF", QUERIES[0], node.user / ".claude"], stdout=subprocess.PIPE, check=False)
        theirs.append(children_s() - start_s)
        start_s = children_s() + sum(process.cpu_times()[:2])
        command = node.begin("session", "search", "--json", query)
        found = json.loads(command.communicate(timeout=120)[0])
        ours.append(children_s() + sum(process.cpu_times()[:2]) - start_s)
    ours_s, theirs_s = statistics.median(ours), statistics.median(theirs)
    print(f"{query}: {ours_s:.2f} s, ripgrep {theirs_s:.2f} s ({ours_s / theirs_s:.1f} times)")
    print(f"  {len(found['hits'])} hits, {len(found['ranked'])} ranked", *found["partial"], sep="; ", flush=True)


def fill(projects: Path, folders: list[Path], copies: int) -> None:
    for number, folder in enumerate(folders):
        (project := projects / f"p{number}").mkdir(parents=True)
        for path in folder.glob("*.jsonl"):
            first = shutil.copy2(path, project)
            for copy in range(1, copies):
                os.link(first, project / f"{copy}-{path.name}")
    sizes = [path.stat().st_size for path in projects.rglob("*.jsonl")]
    print(f"{len(sizes)} transcripts, {sum(sizes) / 1e6:.0f} MB")


def start(node: Node) -> psutil.Process:
    node.up()
    until("they are read", lambda: not node.ask("session", "search", "x", "--since", "1s")["partial"], 600)
    assert node.process is not None
    return psutil.Process(node.process.pid)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folders", nargs="+", type=Path)
    parser.add_argument("--copies", type=int, default=1, help="use each transcript so often, by hard links")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as place, open_network(Path(place)) as network:
        node = network.node("laptop")
        fill(node.user / ".claude/projects", arguments.folders, arguments.copies)
        start(node)
        node.end()
        process = start(node)
        before = process.memory_info().rss
        print("The first after a start:")
        compare(node, process, QUERIES[0], 1)
        for query in QUERIES:
            compare(node, process, query, arguments.rounds)
        print(f"the node's memory: {before >> 20} MiB before, {process.memory_info().rss >> 20} MiB after")


if __name__ == "__main__":
    main()
