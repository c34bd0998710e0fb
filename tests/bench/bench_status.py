"""Time from the start of a hook until another machine lists the new status, and from a call without its hook until the
mark.

``python -m tests.bench.bench_status``. Two real nodes on loopback; the second figure needs the real Claude Code.
"""

from __future__ import annotations

import os
import statistics
import tempfile
import time
from pathlib import Path

from tests.process.nodes import NEAR_S, Node, open_network, repository, until
from tests.process.prompts import Session, verb
from tests.support.fakes.agents import Agents, open_agents

ROUNDS = 30


def status_ms(session: Session, at: Node, event: str, status: str) -> float:
    """Run one hook and wait for its status."""
    time.sleep(0.2)
    start_s = time.monotonic()
    hook = session.hook(event, "")
    while [row["status"] for row in verb(at, "fleet")] != [status]:
        assert time.monotonic() < start_s + NEAR_S
        time.sleep(0.005)
    shown_s = time.monotonic()
    hook.communicate()
    return 1000 * (shown_s - start_s)


def unguarded_s(agents: Agents, folder: Path, at: Node) -> float:
    """Start a long command with the hooks switched off and wait for the mark."""
    terminal = agents.terminal("claude", folder, "--settings", '{"disableAllHooks": true}', "--allowedTools", "Bash")
    terminal.prompt("DO touch begun; sleep 100")
    until("the session is marked", lambda: any("unguarded" in row["health"] for row in verb(at, "fleet")))
    return time.time() - (folder / "begun").stat().st_mtime


def main() -> None:
    """Print the times."""
    with tempfile.TemporaryDirectory() as folder, open_network(Path(folder)) as network:
        here, there = network.node("desk"), network.node("laptop")
        with open_agents(here) as agents:
            network.pair(here.up(), there.up())
            session = Session(here, repository(here))
            times = [
                status_ms(session, there, *step)
                for step in [("UserPromptSubmit", "working"), ("Stop", "your_turn")] * ROUNDS
            ]
            print(
                f"status: median {statistics.median(times):.0f} ms, slowest {max(times):.0f} ms; "
                f"load {os.getloadavg()[0]:.1f}"
            )
            here.run("init", "--yes")
            print(f"unguarded: {unguarded_s(agents, session.cwd, there):.1f} s")


if __name__ == "__main__":
    main()
