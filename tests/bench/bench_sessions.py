"""The cost of live sessions in which nothing changes: ``python -m tests.bench.bench_sessions [COUNT ...]``.

Each count gets a node, and all are measured at the same time. A session is a sleeping process in a terminal, with the
status file and the transcript of Claude Code; ten share a folder. No hooks run. Linux only.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import tempfile
import time
import uuid
from contextlib import ExitStack, closing
from pathlib import Path

from tests.bench.bench_fleet import CALM_S, asked, cpu_s, pid_of
from tests.process.nodes import Network, Node, until
from tests.support.fakes.transcripts import Claude, process_note, start_of


def start_session(stack: ExitStack, node: Node, folder: Path) -> subprocess.Popen[bytes]:
    """Start a session that has ended its first turn."""
    master, terminal = os.openpty()
    stack.callback(os.close, master)
    process = stack.enter_context(subprocess.Popen(["setsid", "--ctty", "sleep", "1d"], stdin=terminal))
    stack.callback(process.kill)
    os.close(terminal)
    claude, now_ms = node.user / ".claude", int(time.time() * 1000)
    for needed in (folder, claude / "sessions"):
        needed.mkdir(parents=True, exist_ok=True)
    made = Claude(str(uuid.uuid4()), str(folder), at_ms=now_ms - 9_000)
    made.prompt("run the tests")
    made.reply()
    made.ended()
    made.write(claude)
    note = process_note(process.pid, made.session, start_of(process.pid), cwd=made.cwd, startedAt=now_ms, status="idle")
    (claude / "sessions" / f"{process.pid}.json").write_text(json.dumps(note))
    return process


def wait_idle(node: Node, count: int) -> None:
    """Wait until a node lists so many sessions that wait for a prompt."""
    until(
        f"{count} sessions are idle",
        lambda: sum(row["status"] == "your_turn" for row in asked(node, "fleet", {"all": True})) == count,
        300,
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("counts", nargs="*", type=int, default=[50, 500])
    parser.add_argument("--seconds", type=float, default=300)
    options = parser.parse_args()
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hivemesh-bench-")))
        network = stack.enter_context(closing(Network(folder)))
        sessions = {}
        for count in options.counts:
            node = network.node(f"with{count}")
            sessions[node] = [start_session(stack, node, node.user / f"p{number // 10}") for number in range(count)]
            wait_idle(node.up(), count)
        time.sleep(CALM_S)
        before_s = {node: cpu_s(pid_of(node)) for node in sessions}
        time.sleep(options.seconds)
        shares = {node: (cpu_s(pid_of(node)) - before_s[node]) / options.seconds for node in sessions}
        for node, processes in sessions.items():
            begun_s = time.monotonic()
            processes[0].kill()
            wait_idle(node, len(processes) - 1)
            print(
                f"{len(processes)} idle sessions: {100 * shares[node]:.2f} % of a core; "
                f"a killed one shows after {time.monotonic() - begun_s:.1f} s"
            )
    print(f"load {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")


if __name__ == "__main__":
    main()
