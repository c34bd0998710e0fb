"""A task with a tree beside rsync and ssh: send 3,400 files of which one changed, run a command, and get its new file
back.

``python -m tests.bench.bench_rsync``. The subjects take turns, with a pause in between, as a person makes one. Needs
sshd and rsync.
"""

from __future__ import annotations

import shlex
import shutil
import statistics
import tempfile
import time
from pathlib import Path

from tests.bench.bench_commands import ask, binary, node, ssh, timed
from tests.bench.bench_trees import COMMITS, FILES, repository

ROUNDS = 9
FIRST_ROUNDS = 3
PAUSE_S = 2.0
COMMAND = "date +%N >made.txt"


def by_hand(ssh_true: list[str], there: Path, back: Path) -> list[str]:
    """The three commands that do the job without HiveMesh; the repository goes along, as it does with a task."""
    *client, host, _ = ssh_true
    rsync = ["rsync", "-a", "-e", shlex.join(client)]
    steps = (
        [*rsync, "--delete", "./", f"{host}:{there}/"],
        [*client, host, f"cd {there} && {COMMAND}"],
        [*rsync, f"{host}:{there}/made.txt", str(back)],
    )
    return ["sh", "-c", " && ".join(map(shlex.join, steps))]


def in_turn(commands: list[list[str]], tree: Path) -> list[float]:
    spent = []
    for command in commands:
        time.sleep(PAUSE_S)
        spent.append(timed(command, cwd=tree))
    return spent


def show(what: str, rounds: list[list[float]], peer: int, goal: float) -> None:
    ours, theirs = (statistics.median(spent[at] for spent in rounds) * 1000 for at in (0, peer))
    ratio = statistics.median(spent[0] / spent[peer] for spent in rounds)
    print(f"  {what}: run {ours:.0f} ms, rsync and ssh {theirs:.0f} ms, ratio {ratio:.2f} (goal <= {goal})")


def main() -> None:
    print(f"\n{FILES} files there, a command, and its file back; medians, and the median of the ratios round by round")
    with tempfile.TemporaryDirectory(prefix="hivemesh-bench-") as text:
        folder = Path(text)
        one, other = folder / "one", folder / "other"
        with node(one), node(other, "--runs", "mine"), ssh(folder) as clients:
            if clients is None or shutil.which("rsync") is None:
                print("  not measured: sshd or rsync is missing")
                return
            ask(other, "join", str(ask(one, "invite")["link"]))  # type: ignore[index]
            while not (peers := ask(one, "peers")) or not peers[0]["link"]:  # type: ignore[index]
                time.sleep(0.05)
            run = [*binary(), "--home", str(one), "run", str(peers[0]["node"]), "--", "sh", "-c", COMMAND]  # type: ignore[index]
            first, later = [], []
            for number in range(FIRST_ROUNDS):
                # One more file makes it another repository, of which the worker has nothing.
                tree = repository(folder / f"tree{number}", FILES + number, COMMITS)
                commands = [
                    run,
                    *(
                        by_hand(client, folder / f"there{number}-{at}", folder / "back")
                        for at, client in enumerate(clients)
                    ),
                ]
                first.append(in_turn(commands, tree))
            changed = next(tree.rglob("module0.txt"))
            for number in range(ROUNDS):
                changed.write_text(f"round {number}\n" + changed.read_text())
                later.append(in_turn(commands, tree))
            show("the first time, new connections", first, 1, 1)
            show("one file changed, new connections", later, 1, 0.4)
            show("one file changed, a shared connection", later, 2, 1)


if __name__ == "__main__":
    main()
