"""Pairs two new nodes on this machine by mDNS, as their users would: ``python -m tests.pair_two_nodes``.

Unlike the tests, the nodes listen on all interfaces and announce themselves on the real network. The workflow runs this
on its Macs.
"""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from tests.support.fakes.commands import PROGRAM
from tests.support.fakes.screens import Screen, choose, digits_of

NAMES = ("laptop", "mini")
LINK_S = 60


def words(home: Path, *rest: str) -> list[str]:
    return [*PROGRAM, "--home", str(home), "--json", *rest]


def is_linked(home: Path) -> bool:
    listed = subprocess.run(words(home, "machine", "list"), capture_output=True, check=False)
    return listed.returncode == 0 and any(peer["link"] == "direct" for peer in json.loads(listed.stdout))


def main() -> None:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp")))
        homes = [folder / name for name in NAMES]
        for port, home in enumerate(homes, start=19847):
            stack.callback(subprocess.run, words(home, "down"), check=False)
            subprocess.run(
                words(home, "up", "-d", "--name", home.name, "--listen", f":{port}", "--api", "off"), check=True
            )
        here, there = (stack.enter_context(Screen(words(home, "machine", "pair"), dict(os.environ))) for home in homes)
        choose(here, NAMES[1])
        choose(there, NAMES[0])
        shown = digits_of(here, there)
        here.say(shown[1])
        there.say(shown[0])
        assert [screen.end()[0] for screen in (here, there)] == [0, 0], (here.seen, there.seen)
        end_s = time.monotonic() + LINK_S
        while not all(map(is_linked, homes)):
            assert time.monotonic() < end_s, "paired, but not linked"
            time.sleep(0.5)
        print("paired and linked")


if __name__ == "__main__":
    main()
