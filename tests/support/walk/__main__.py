"""Takes one walk, and prints its steps and violations: ``python -m tests.support.walk --seed 7``. It needs root."""

from __future__ import annotations

import argparse
import json
import os
import random
import signal
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

from tests.support.walk import NAMESPACES
from tests.support.walk.clock import Clock
from tests.support.walk.machines import preload
from tests.support.walk.steps import DECK
from tests.support.walk.world import World


def _parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.support.walk", description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--steps", type=int, default=len(DECK), help="default: enough for every kind of step")
    parser.add_argument("--wheel", type=Path, help="walk over this release instead of the checkout")
    parser.add_argument("--folder", type=Path, help="gets transcript.txt, with every command and its output")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def _walk(arguments: argparse.Namespace) -> int:
    folder = (arguments.folder or Path(tempfile.mkdtemp(prefix="walk-"))).resolve() / "w"
    folder.mkdir(parents=True)
    print(f"every command is in {folder.parent}/transcript.txt")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "none", folder], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    if arguments.wheel:
        with zipfile.ZipFile(arguments.wheel) as wheel:
            wheel.extractall(folder)
        sys.path.insert(0, f"{folder}/hivemesh/packages")
    clock = Clock(folder)
    preload()
    world = World(folder, clock)
    order = random.Random(arguments.seed)
    coming = []
    while world.number < arguments.steps:
        coming = coming or order.sample(DECK, len(DECK))
        step = coming.pop(0)
        world.number += 1
        world.chance.seed(order.random())  # What one step meets does not change the choices of the next.
        step(world)
        world.check()
    for machine in world.machines:
        machine.stop(signal.SIGTERM)
    for log in folder.glob("*/disk/home/log/*"):
        for line in log.read_text().splitlines():
            assert "Traceback" not in line, line
    print(json.dumps({"counts": world.counts, "violations": world.violations}))
    return 1 if world.violations else 0


if __name__ == "__main__":
    _arguments = _parse()
    if _arguments.inside:
        sys.exit(_walk(_arguments))
    # The shell is the namespace's first process: it reaps orphans, and its end kills all that the walk has started.
    _line = [sys.executable, "-m", "tests.support.walk", "--inside", *sys.argv[1:]]
    os.execvp(NAMESPACES[0], [*NAMESPACES, "sh", "-c", '"$@"; exit $?', "sh", *_line])
