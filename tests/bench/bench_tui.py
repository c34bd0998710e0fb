"""First picture and processor time of the full screen: ``python -m tests.bench.bench_tui``.

A real node with 50 sessions, whose hooks are called as an agent would call them. The screen runs on a terminal of
200x60.
"""

from __future__ import annotations

import fcntl
import os
import pty
import select
import statistics
import subprocess
import sys
import tempfile
import termios
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.bench.bench_fleet import cpu_s, pid_of
from tests.process.nodes import NEAR_S, Node, open_network, repository, until
from tests.process.prompts import Session, verb

SESSIONS, ROUNDS, SPAN_S = 50, 5, 12.0
EMPTY_APP = """
from textual.app import App
from textual.widgets import Static
class Empty(App):
    def compose(self):
        yield Static("painted")
Empty().run()
"""


@contextmanager
def painted(node: Node, words: list[str], text: bytes) -> Iterator[tuple[int, int, float]]:
    """Start a program and wait for a text; gives its terminal, its process id and the seconds that this took."""
    ours, theirs = pty.openpty()
    termios.tcsetwinsize(theirs, (60, 200))
    start_s, seen = time.monotonic(), b""
    process = subprocess.Popen(
        words,
        env=node.environ | {"TERM": "xterm-256color"},
        stdin=theirs,
        stdout=theirs,
        stderr=theirs,
        start_new_session=True,
        preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),
    )
    os.close(theirs)
    try:
        while text not in seen:
            assert select.select([ours], [], [], NEAR_S)[0], seen
            seen += os.read(ours, 65_536)
        yield ours, process.pid, time.monotonic() - start_s
    finally:
        process.kill()
        process.wait()
        os.close(ours)


def load(terminal: int, pids: list[int], sessions: list[Session], every_s: float | None) -> str:
    """Change one session after the other, or none, and measure the screen and the node meanwhile."""
    before, start_s, written, changes = [cpu_s(pid) for pid in pids], time.monotonic(), 0, 0
    hooks = []
    while (past_s := time.monotonic() - start_s) < SPAN_S:
        if every_s and past_s >= changes * every_s:
            hooks.append(
                sessions[changes % SESSIONS].hook("Stop" if changes // SESSIONS % 2 else "UserPromptSubmit", "")
            )
            changes += 1
        if select.select([terminal], [], [], 0.01)[0]:
            written += len(os.read(terminal, 65_536))
    screen, node = (100 * (cpu_s(pid) - was) / past_s for pid, was in zip(pids, before, strict=True))
    for hook in hooks:
        hook.communicate()
    return f"{screen:.1f} % of a core, {written / past_s:.0f} B/s to the terminal; the node {node:.1f} %"


def main() -> None:
    """Print the figures."""
    with tempfile.TemporaryDirectory() as folder, open_network(Path(folder)) as network:
        node = network.node("desk").up()
        node.environ.pop("PYTHONDONTWRITEBYTECODE", None)
        shop = repository(node)
        sessions = [Session(node, shop) for _ in range(SESSIONS)]
        for session in sessions:
            session.hook("Stop", "").communicate()
        until("all are listed", lambda: len(verb(node, "fleet")) == SESSIONS)
        subjects = {
            "tui": (node.words("fleet", "tui"), b"claude"),
            "empty": ([sys.executable, "-c", EMPTY_APP], b"painted"),
        }
        times: dict[str, list[tuple[float, float]]] = {name: [] for name in subjects}
        for _ in range(ROUNDS):
            for name, subject in subjects.items():
                with painted(node, *subject) as (_, pid, took_s):
                    times[name].append((took_s, cpu_s(pid)))
        (ours_s, ours_cpu_s), (empty_s, empty_cpu_s) = (
            map(statistics.median, zip(*found, strict=True)) for found in times.values()
        )
        print(
            f"first picture: {1000 * ours_s:.0f} ms, {ours_s / empty_s:.2f}x an empty app "
            f"({ours_cpu_s / empty_cpu_s:.2f}x by processor time)"
        )
        with painted(node, *subjects["tui"]) as (terminal, pid, _):
            pids = [pid, pid_of(node)]
            print(f"each session changes every 5 s: {load(terminal, pids, sessions, 5 / SESSIONS)}")
            print(f"20 changes a second: {load(terminal, pids, sessions, 0.05)}")
            print(f"nothing changes but 50 times in seconds: {load(terminal, pids, sessions, None)}")
            for _ in range(5):  # After a minute the times are shown in minutes.
                idle = load(terminal, pids, sessions, None)
            print(f"nothing changes: {idle}; load {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
