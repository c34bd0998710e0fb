"""Typed runs after Enter at each question, beside those of version 0.9.0, and beside ``rsync -a`` and ssh.

``python -m tests.bench.bench_folder [PART ...]`` takes about ten minutes on idle cores. The subjects take turns in
one interactive shell. Processor time counts all processes of both ends. Needs Linux, sshd and rsync, and root for the
part ``line``.
"""

from __future__ import annotations

import argparse
import os
import pty
import random
import re
import shlex
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import zipfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tests.bench.bench_commands import Machines, open_machines
from tests.bench.bench_line import MINI, Line, open_ends
from tests.bench.bench_rsync import by_hand, repository
from tests.bench.bench_usual import tree_s
from tests.lan.lab import missing
from tests.process.nodes import ROOT
from tests.released.installation import V0_9_0
from tests.released.wheels import built
from tests.support.fakes.trees import write

SOURCES = 200
EDITED = "src/part0/module0.txt"
FIRST_ROUNDS, ROUNDS = 2, 5
"""The first rounds send everything, and are not counted."""
GIT = ["git", "-c", "user.name=t", "-c", "user.email=t@example.invalid"]
PAUSE_S, LARGE_PAUSE_S = 0.3, 1.5
"""Time in which the worker puts its workspace back."""
QUICK_RUNS, LARGE_BYTES, NEW_BYTES = 20, 50_000_000, 24_000_000
LARGE_RUNS = 10
ARTIFACT_BYTES = 200_000_000
SMALL_ROUNDS = 3


class Spent(NamedTuple):
    wall_s: float
    processor_s: float


@contextmanager
def open_shell(environ: Mapping[str, str]) -> Iterator[int]:
    """Start an interactive shell, and yield its terminal."""
    shell, terminal = pty.fork()
    if not shell:
        os.execvpe("bash", ["bash", "--norc", "-i"], environ)
    try:
        yield terminal
    finally:
        os.close(terminal)
        os.waitpid(shell, 0)


def processor_s() -> float:
    while True:
        with suppress(FileNotFoundError, ProcessLookupError):  # A process has just ended.
            return tree_s(os.getpid())


def typed(terminal: int, tree: Path, command: list[str], pause_s: float = PAUSE_S) -> Spent:
    """Type a command, and return its wall time and the processor time until all is at rest."""
    before_s, began_s, screen = processor_s() - time.process_time(), time.perf_counter(), b""
    os.write(terminal, f"cd {shlex.quote(str(tree))}; {shlex.join(command)}; echo exit=$?.\n".encode())
    while not (ended := re.search(rb"exit=(\d+)\.", screen)):
        screen += os.read(terminal, 1 << 16)
        if re.search(rb"\[(Y/n|y/N)[^]]*\] $", screen):
            os.write(terminal, b"\n")
    wall_s = time.perf_counter() - began_s
    assert ended[1] == b"0", screen
    time.sleep(pause_s)
    return Spent(wall_s, processor_s() - time.process_time() - before_s)


def in_turn(terminal: int, tree: Path, commands: list[list[str]], rounds: int = ROUNDS) -> list[Spent]:
    """Edit one file a round, and return each command's medians."""
    spent: list[list[Spent]] = [[] for _ in commands]
    for number in range(FIRST_ROUNDS + rounds):
        with (tree / EDITED).open("a") as file:
            file.write(f"edit {number}\n")
        for turn in range(len(commands)):
            at = (number + turn) % len(commands)
            spent[at].append(typed(terminal, tree, commands[at]))
    return [Spent(*map(statistics.median, zip(*runs[FIRST_ROUNDS:], strict=True))) for runs in spent]


def project(folder: Path, ignored_files: int) -> Path:
    tree = repository(folder, SOURCES, 2)
    write(tree, {".gitignore": "data\n"})
    subprocess.run([*GIT, "add", ".gitignore"], cwd=tree, check=True)
    subprocess.run([*GIT, "commit", "-qm", "ignore"], cwd=tree, check=True)
    write(tree, {f"data/{n // 50}/{n}.csv": f"{n},1\n" * 200 for n in range(ignored_files)})
    return tree


def measure_files(terminal: int, ours: Machines, released: Machines) -> None:
    print("`true` after one edit; seconds of this version, 0.9.0, and rsync with ssh")
    spent = {}
    for count in (0, 1, 5_000, 19_000):
        tree = project(ours.folder / f"ignored-{count}", count)
        test = ["test", "-e", "data/0/0.csv"] if count else ["true"]
        rsync = by_hand(ours.shared_ssh, ours.folder / f"there-{count}", None)
        spent[count] = in_turn(terminal, tree, [[*ours.run, "--", *test], [*released.run, "--", *test], rsync])
        for kind, name in enumerate(("wall", "processor")):
            now_s, then_s, rsync_s = (one[kind] for one in spent[count])
            line = f"  {count:,} ignored files, {name}: {now_s:.3f}, {then_s:.3f}, {rsync_s:.3f}; "
            if count:
                now_s, then_s = now_s - spent[0][0][kind], then_s - spent[0][1][kind]
                line += "they add"
            else:
                now_s, then_s = now_s - rsync_s, then_s - rsync_s
                line += "more than rsync with ssh"
            print(f"{line} {now_s:.3f} and {then_s:.3f}, ratio {now_s / (then_s or 1e-9):.2f}", flush=True)


def table(seed: int) -> bytes:
    """Return 50 MB of rows that shrink to about half."""
    return random.Random(seed).randbytes(LARGE_BYTES * 20 // 41).hex("\n", 20).encode() + b"\n"


def measure_large(terminal: int, machines: Machines) -> None:
    print(
        f"{LARGE_RUNS} runs, each after one more line in 50 MB of text; processor seconds, and those of rsync with ssh"
    )
    homes, trees = [machines.folder / "one", machines.folder / "other"], {}
    for kind, path in (("ignored", "data/rows.csv"), ("tracked", "rows.csv")):
        tree = project(machines.folder / f"large-{kind}", 1)
        (tree / path).write_bytes(table(1))
        if kind == "tracked":
            subprocess.run(["git", "add", path], cwd=tree, check=True)
            subprocess.run([*GIT, "commit", "-qm", "rows"], cwd=tree, check=True)
        rsync = by_hand(machines.shared_ssh, machines.folder / f"there-{kind}", None)
        trees[kind] = tree, path, rsync
        typed(terminal, tree, [*machines.run, "--", "test", "-e", path], LARGE_PAUSE_S)
        typed(terminal, tree, rsync)
    spent: dict[str, list[tuple[float, float]]] = {kind: [] for kind in trees}
    stored = {kind: [0, 0] for kind in trees}
    for number in range(LARGE_RUNS):
        for kind, (tree, path, rsync) in trees.items():
            with (tree / path).open("a") as file:
                file.write(f"line {number}\n")
            before = list(map(size_bytes, homes))
            run = [*machines.run, "--", "sh", "-c", f"tail -n 1 {path} | grep -qx 'line {number}'"]
            run_s = typed(terminal, tree, run, LARGE_PAUSE_S).processor_s
            spent[kind].append((run_s, typed(terminal, tree, rsync).processor_s))
            for end, home in enumerate(homes):
                stored[kind][end] += size_bytes(home) - before[end]
    for kind, runs in spent.items():
        run_s, rsync_s = map(statistics.median, zip(*runs, strict=True))
        here_mb, there_mb = (size / 1e6 for size in stored[kind])
        print(f"  {kind}: {run_s:.2f}, rsync {rsync_s:.2f}; stored in all {here_mb:.1f} MB here, {there_mb:.1f} there")
        print("    each:", *(f"{one:.2f}" for one, _ in runs), flush=True)


def measure_artifact(terminal: int, machines: Machines) -> None:
    print("200 MB that the command writes come back; processor seconds of `run --artifact --apply`, and of rsync")
    tree, there = project(machines.folder / "artifact", 1), machines.folder / "there-artifact"
    make = f"mkdir -p data && head -c {ARTIFACT_BYTES} /dev/urandom >data/out"
    *client, host, _ = machines.shared_ssh
    steps = [
        by_hand(machines.shared_ssh, there, None),
        [*client, host, f"cd {there} && {make}"],
        ["rsync", "-a", "-e", shlex.join(client), f"{host}:{there}/data/out", "data/out"],
    ]
    commands = [
        [*machines.run, "--artifact", "data/out", "--apply", "--", "sh", "-c", make],
        ["sh", "-c", " && ".join(map(shlex.join, steps))],
    ]
    # The time for making the bytes counts for neither.
    making_s = typed(terminal, tree, ["sh", "-c", make]).processor_s
    for _ in range(2):
        spent = []
        for command in commands:
            (tree / "data/out").unlink()
            spent.append(typed(terminal, tree, command, LARGE_PAUSE_S).processor_s - making_s)
        print(f"  {spent[0]:.2f}, {spent[1]:.2f}; ratio {spent[0] / spent[1]:.2f}", flush=True)


def measure_small_artifacts(terminal: int, machines: Machines, counts: tuple[int, ...] = (1, 2_000, 20_000)) -> None:
    print("files of 1 kB that the command writes come back; processor seconds of `run --artifact --apply`, and rsync")
    *client, host, _ = machines.shared_ssh
    for count in counts:
        tree, there = project(machines.folder / f"small-{count}", 0), machines.folder / f"there-small-{count}"
        make = f"mkdir -p data && head -c {count * 1000} /dev/urandom | split -a 4 -b 1000 - data/"
        steps = [
            by_hand(machines.shared_ssh, there, None),
            [*client, host, f"cd {there} && {make}"],
            ["rsync", "-a", "-e", shlex.join(client), f"{host}:{there}/data", "."],
        ]
        commands = [
            [*machines.run, "--artifact", "data", "--apply", "--", "sh", "-c", make],
            ["sh", "-c", " && ".join(map(shlex.join, steps))],
            ["sh", "-c", make],
        ]
        rounds = []
        for _ in range(FIRST_ROUNDS + SMALL_ROUNDS):
            spent = []
            for command in commands:
                spent.append(typed(terminal, tree, command, LARGE_PAUSE_S).processor_s)
                assert len(os.listdir(tree / "data")) == count
                shutil.rmtree(tree / "data")
            rounds.append(spent)
        run_s, rsync_s, making_s = map(statistics.median, zip(*rounds[FIRST_ROUNDS:], strict=True))
        print(f"  {count:,}: {run_s:.2f}, {rsync_s:.2f}; ratio {run_s / rsync_s:.2f}; of each, making {making_s:.2f}")


def size_bytes(folder: Path) -> int:
    # A file that vanishes meanwhile makes du fail, but not its sum.
    return 1024 * int(subprocess.run(["du", "-sk", folder], capture_output=True, check=False).stdout.split()[0])


def measure_disk(terminal: int, machines: Machines) -> None:
    tree = project(machines.folder / "disk", 1)
    (tree / "data/large.bin").write_bytes(b"\0" + random.Random(1).randbytes(LARGE_BYTES))
    homes = [machines.folder / "one", machines.folder / "other"]
    before = list(map(size_bytes, homes))
    kept, walls_s = [], []
    for number in range(QUICK_RUNS):
        with (tree / "data/large.bin").open("ab") as file:
            file.write(b"edit %d\n" % number)
        check = f"tail -n 1 data/large.bin | grep -aq 'edit {number}$'"
        walls_s.append(typed(terminal, tree, [*machines.run, "--", "sh", "-c", check], pause_s=0).wall_s)
        kept.append([(size_bytes(home) - start) / LARGE_BYTES for home, start in zip(homes, before, strict=True)])
    time.sleep(4)
    print(
        f"{QUICK_RUNS} quick runs, each after an edit in 50 MB that do not shrink: {statistics.median(walls_s):.2f} s"
    )
    for end, name in enumerate(("requester", "worker")):
        most = max(sizes[end] for sizes in kept)
        at_rest = (size_bytes(homes[end]) - before[end]) / LARGE_BYTES
        print(f"  the {name} keeps {at_rest:.1f} times the file, and at most {most:.1f} at a run's end", flush=True)


def measure_line(kinds: tuple[str, ...] = ("ignored", "tracked")) -> None:
    if reason := missing():
        print(f"line: not measured, {reason}")
        return
    options = argparse.Namespace(tcp="cubic", checkout=ROOT)
    with open_ends(Line(delay_s=0.050), options) as ends, open_shell(ends.laptop.environ) as terminal:
        tree = project(ends.laptop.user / "project", 5_000)
        ours = ends.laptop.words("run", "mini", "--", "sh", "-c", "test -e data/0/0.csv && sleep 1")
        copy = ends.lab.command(
            "laptop", "rsync", "-a", "--delete", "--exclude=.git", "./", f"{MINI}:{ends.mini.user}/copy"
        )
        theirs = ["sh", "-c", f"{shlex.join(copy)} && {shlex.join(ends.ssh)} sleep 1"]

        def show(what: str, run: Spent, rsync: Spent) -> None:
            ratio = run.wall_s / rsync.wall_s
            print(f"  {what}: {run.wall_s:.2f} s, rsync with ssh {rsync.wall_s:.2f} s, ratio {ratio:.2f}", flush=True)

        def track() -> None:
            """Let git know the new files, or Enter would leave the large ones out."""
            subprocess.run(["git", "add", "--intent-to-add", "."], cwd=tree, check=True)

        print("20 Mb/s and 100 ms, with 5,000 ignored files and a test of one second; wall time")
        show("an edit", *in_turn(terminal, tree, [ours, theirs], 3))
        (tree / "new").write_bytes(os.urandom(NEW_BYTES))
        track()
        show("a new file of 24 MB", typed(terminal, tree, ours), typed(terminal, tree, theirs))
        for kind in kinds:
            folder, seeds = (tree / "data", (1, 2)) if kind == "ignored" else (tree, (3, 4))
            large = folder / "rows.csv"
            # Both get each version once without a limit, since only what follows is measured.
            ends.lab.change_line(bits_per_s=1e9, delay_s=0.0005)
            for seed in seeds:
                large.write_bytes(table(seed))
                track()
                typed(terminal, tree, ours)
            typed(terminal, tree, theirs)
            ends.lab.change_line(bits_per_s=20e6, delay_s=0.050)
            for what, change in (
                ("a switch back to another 50 MB", partial(large.write_bytes, table(seeds[0]))),
                ("a copy of them", partial(shutil.copy, large, folder / "copy.csv")),
                ("a new name for them", partial(large.rename, folder / "renamed.csv")),
            ):
                change()
                track()
                show(f"{kind}, {what}", typed(terminal, tree, ours), typed(terminal, tree, theirs))


def program(checkout: Path) -> list[str]:
    return ["env", f"PYTHONPATH={checkout}", sys.executable, "-P", "-m", "node.cli.entry"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("parts", nargs="*", metavar="PART", help="files, large, artifact, small, disk, line")
    parts = parser.parse_args().parts or ["files", "large", "artifact", "small", "disk", "line"]
    with open_shell(os.environ) as terminal, open_machines(program(ROOT)) as ours:
        if "files" in parts:
            with tempfile.TemporaryDirectory() as unpacked, zipfile.ZipFile(built(V0_9_0)) as wheel:
                wheel.extractall(unpacked)
                with open_machines(program(Path(unpacked, "hivemesh/packages")), "invite") as released:
                    measure_files(terminal, ours, released)
        if "large" in parts:
            measure_large(terminal, ours)
        if "artifact" in parts:
            measure_artifact(terminal, ours)
        if "small" in parts:
            measure_small_artifacts(terminal, ours)
        if "disk" in parts:
            measure_disk(terminal, ours)
    if "line" in parts:
        measure_line()


if __name__ == "__main__":
    main()
