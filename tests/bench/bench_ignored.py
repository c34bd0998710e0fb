"""Processor time of the comparison of ignored files, beside that of the whole warm run. Needs Linux.

``python -m tests.bench.bench_ignored`` generates 3,400 files and three ignored inputs, and then adds a ``node_modules``
of 50,000 files at both ends. The whole run counts the command, both nodes and the processes that they have waited for.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from pathlib import Path

import trio

from node.base.git.command import Git
from node.tasks.requester.files.ignored_here import find_unsent, list_ignored
from node.tasks.state.differences import compare
from node.tasks.state.ignored_files import Hashes
from node.tasks.worker.workspace.ignored import read_ignored, record_ignored
from node.tasks.worker.workspace.state import WorkspaceState
from node.tasks.worker.workspace.tree import KeptTree
from tests.bench.bench_rsync import FILES, repository
from tests.process.nodes import Node, open_network, until

ROUNDS = 20
INPUTS = "for name in settings.local src/part1/api.local src/part2/api.local; do seq 1000 >$name; done"
MODULES = "for n in $(seq 1000); do mkdir -p node_modules/$n; (cd node_modules/$n; touch $(seq 50)); done"


def own_s() -> float:
    return sum(os.times()[:4])


def nodes_s(nodes: list[Node]) -> float:
    ticks = 0
    for node in nodes:
        assert node.process is not None
        fields = Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split()
        ticks += sum(map(int, fields[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def run(laptop: Node, top: Path, *argv: str) -> bytes:
    words = laptop.words("run", "mini", "--warm", "--", *argv)
    return subprocess.run(words, cwd=top, env=laptop.environ, check=True, capture_output=True).stderr


def whole_run_s(laptop: Node, mini: Node, top: Path) -> float:
    run(laptop, top, "true")
    time.sleep(1)  # The time of an earlier task counts only when its processes have been waited for.
    before_s = own_s() + nodes_s([laptop, mini])
    for number in range(ROUNDS):
        (top / "src/part0/module0.txt").write_text("changed\n" * (number + 1))
        assert run(laptop, top, "true") == b"", "a run without a difference prints nothing"
    time.sleep(1)  # The worker puts the workspace back after the run has returned.
    return (own_s() + nodes_s([laptop, mini]) - before_s) / ROUNDS


async def comparison_s(top: Path, folder: Path) -> float:
    """Do the work of both ends in this process; ``folder`` stands for that of a task."""
    git = Git(os.environ, time_limit_s=60, trusted_home=True)
    hashes: Hashes = {}
    before_s = own_s()
    for _ in range(5 * ROUNDS):
        unsent = await find_unsent(top, await list_ignored(git, git, top), hashes, ())
        await record_ignored(KeptTree(git, folder, "0" * 40), WorkspaceState("", ""), hashes, (), is_new=False)
        there = read_ignored(folder)
        assert there is not None
        assert (len(unsent), compare(unsent, there)) == (3, [])
    return (own_s() - before_s) / (5 * ROUNDS)


def main() -> None:
    with tempfile.TemporaryDirectory() as scratch, open_network(Path(scratch)) as network:
        laptop, mini = network.mesh("laptop", "mini")
        top = repository(laptop.user / "shop", FILES, 2)
        (top / ".gitignore").write_text("*.local\nnode_modules\n")
        laptop.run("task", "files", "--ignored", "no", cwd=top)
        for name, script in (("3,400 files", INPUTS), ("and node_modules", MODULES)):
            subprocess.run(["sh", "-c", script], cwd=top, check=True)
            run(laptop, top, "sh", "-c", script)
            whole_s = whole_run_s(laptop, mini, top)
            [workspace] = until("it is put back", lambda: list(mini.home.glob("repos/*/*.ws")))
            folder = Path(tempfile.mkdtemp(dir=scratch))
            (folder / "workspace").symlink_to(workspace)
            (workspace / "tree").rename(folder / "tree")
            part_s = trio.run(comparison_s, top, folder)
            (folder / "tree").rename(workspace / "tree")
            print(f"{name}: run {whole_s * 1000:.0f} ms, comparison {part_s * 1000:.1f} ms, {part_s / whole_s:.1%}")


if __name__ == "__main__":
    main()
