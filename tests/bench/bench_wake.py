"""Time from waking on another network until ``run`` has its answer, through a public member. Needs root.

``python -m tests.bench.bench_wake [ROUNDS]``. After the short sleep the other machines still hold their old links.
"""

from __future__ import annotations

import signal
import sys
import tempfile
import time
from pathlib import Path

from tests.lan.internet import open_internet
from tests.process.nodes import until

SLEEPS_S = (1, 20)
REST_S = 15
"""Keeps the rounds below the limit on connections a minute."""


def main(rounds: int = 3) -> None:
    with tempfile.TemporaryDirectory() as folder, open_internet(Path(folder)) as net:
        home, cafe = net.site("home"), net.site("cafe", "10.5.0")
        vps, laptop = net.host("vps").up(), net.host("laptop", home).up()
        mini = net.host("mini", home).up("--runs", "mine")
        for host in (mini, laptop):
            net.pair(vps, host)
        for sleep_s in SLEEPS_S * rounds:
            until("all are linked", lambda: laptop.sees(mini, vps))
            time.sleep(REST_S)
            laptop.process.send_signal(signal.SIGSTOP)
            laptop.move(cafe)
            time.sleep(sleep_s)
            begun_s = time.monotonic()
            laptop.process.send_signal(signal.SIGCONT)
            ran = laptop.run("run", "mini", "--no-tree", "--", "echo", "hi", code=None)
            outcome = "answered" if ran.out == "hi\n" else "FAILED"
            print(f"slept {sleep_s:2} s: {outcome} after {time.monotonic() - begun_s:.1f} s", flush=True)
            laptop.move(home)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
