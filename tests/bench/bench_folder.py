"""Typed runs after Enter at each question, beside those of another version, and beside ``rsync -a`` and ssh.

``python -m tests.bench.bench_folder CHECKOUT`` edits one file a round. The subjects take turns in one interactive
shell. Processor time counts all processes of both ends. Needs Linux, sshd, rsync, make and a C compiler.
"""

from __future__ import annotations

import os
import pty
import re
import shlex
import statistics
import subprocess
import sys
import time
from pathlib import Path

from tests.bench.bench_commands import open_machines
from tests.bench.bench_loop import generate
from tests.bench.bench_rsync import FILES, LARGE_FILE_BYTES, LARGE_FILES, PAUSE_S, by_hand, repository
from tests.bench.bench_usual import tree_s
from tests.fakes.trees import write

ROUNDS = 8
IGNORED_FILES = 5_000


def typed(terminal: int, tree: Path, command: list[str]) -> tuple[float, float]:
    """Type a command, and return its wall time and the processor time until all is at rest."""
    before_s, began_s, screen = tree_s(os.getpid()), time.perf_counter(), b""
    os.write(terminal, f"cd {shlex.quote(str(tree))}; {shlex.join(command)}; echo exit=$?.\n".encode())
    while not (ended := re.search(rb"exit=(\d+)\.", screen)):
        screen += os.read(terminal, 1 << 16)
        if re.search(rb"\[(Y/n|y/N)[^]]*\] $", screen):
            os.write(terminal, b"\n")
    wall_s = time.perf_counter() - began_s
    assert ended[1] == b"0", screen
    time.sleep(PAUSE_S)
    return wall_s, tree_s(os.getpid()) - before_s


def compare(terminal: int, what: str, edited: Path, tree: Path, commands: list[list[str]]) -> None:
    rounds = []
    for number in range(2 + ROUNDS):  # The first rounds send everything.
        with edited.open("a") as file:
            file.write(f"int edit_{number}_{time.time_ns()};\n")
        spent = {at: typed(terminal, tree, commands[at]) for at in ((1, 0) if number % 2 else (0, 1))}
        rounds.append((spent[0], spent[1]))
    for kind, name in enumerate(("wall", "processor")):
        pairs = [(ours[kind], theirs[kind]) for ours, theirs in rounds[2:]]
        ours_ms, theirs_ms = (1000 * statistics.median(side) for side in zip(*pairs, strict=True))
        ratio = statistics.median(ours / theirs for ours, theirs in pairs)
        print(f"{what}, {name}: {ours_ms:.0f} ms beside {theirs_ms:.0f} ms, ratio {ratio:.2f}", flush=True)


def program(checkout: Path) -> list[str]:
    return ["env", f"PYTHONPATH={checkout.resolve()}", sys.executable, "-P", "-m", "node.cli.entry"]


def main(checkout: Path) -> None:
    shell, terminal = pty.fork()
    if not shell:
        os.execvp("bash", ["bash", "--norc", "-i"])
    with open_machines(program(Path(__file__).parents[2])) as ours, open_machines(program(checkout)) as theirs:
        builds, trues = ([[*side.run, "--", *argv] for side in (ours, theirs)] for argv in (["make"], ["true"]))
        generate(tree := ours.folder / "loop")
        compare(terminal, "edit loop", tree / "module0.c", tree, builds)
        subprocess.run(["make", "-s"], cwd=tree, check=True)
        compare(terminal, "edit loop, built here too", tree / "module0.c", tree, builds)

        tree = repository(ours.folder / "ignored", FILES, 2)
        write(tree, {f"data/{n // 50}/{n}.csv": f"{n},1\n" * 200 for n in range(IGNORED_FILES)})
        write(tree, {".git/info/exclude": "data\n"})
        rsync = by_hand(ours.shared_ssh, ours.folder / "there", None)
        compare(terminal, "5,000 ignored files, beside rsync", tree / "src/part0/module0.txt", tree, [trues[0], rsync])

        tree = repository(ours.folder / "large", LARGE_FILES, 2, LARGE_FILE_BYTES)
        compare(terminal, "50,000 files", tree / "src/part0/module0.txt", tree, trues)
        write(tree, {".git/info/exclude": "made.h\n", "made.h": ""})
        compare(terminal, "50,000 files and an ignored one", tree / "src/part0/module0.txt", tree, trues)
    os.close(terminal)
    os.waitpid(shell, 0)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
