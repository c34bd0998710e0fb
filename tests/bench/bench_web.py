"""The HTTP interface: cost of the first connection, time until a change of status reaches an open page, and 50 open
pages.

``python -m tests.bench.bench_web``. Two real nodes on loopback with 20 sessions; Linux only.
"""

from __future__ import annotations

import os
import statistics
import tempfile
import threading
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from tests.browser.fleet import Agent, start_machines
from tests.process.nodes import open_network, until
from tests.process.prompts import verb
from tests.support.fakes.http_client import Client, Events

ROUNDS, PAGES, WATCH_S = 8, 50, 10


def used(pid: int) -> tuple[float, float]:
    """Return a process's processor time in seconds, and its memory in MB."""
    columns = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(columns[11]) + int(columns[12])) / os.sysconf("SC_CLK_TCK"), int(columns[21]) * os.sysconf(
        "SC_PAGESIZE"
    ) / 1e6


def change_ms(events: Events, agent: Agent) -> list[float]:
    """Measure from the start of a hook's process until the page has the new status."""
    found = []
    for event, status in [("UserPromptSubmit", "working"), ("Stop", "your_turn")] * (ROUNDS // 2):
        time.sleep(0.3)
        start_s = time.monotonic()
        agent.event(event, prompt="go on")
        events.until(
            "sessions",
            lambda data, status=status: any(
                (row["session"], row["status"]) == (agent.id, status) for row in data["put"]
            ),
        )
        found.append(1000 * (time.monotonic() - start_s))
    return found


def share(pid: int, busy: Agent | None) -> float:
    """Return the percent of a core that a node takes, while a session changes its status every second."""
    before_s, start_s = used(pid)[0], time.monotonic()
    for second in range(WATCH_S):
        if busy:
            busy.event(("UserPromptSubmit", "Stop")[second % 2], prompt="go on")
        time.sleep(1)
    return 100 * (used(pid)[0] - before_s) / (time.monotonic() - start_s)


def drain(events: Events) -> None:
    with suppress(Exception):
        for _ in events:
            pass


def main() -> None:
    """Print the figures."""
    with tempfile.TemporaryDirectory() as folder, ExitStack() as pages, open_network(Path(folder)) as network:
        laptop, _ = nodes = start_machines(network, ("laptop", "mini"))
        agents = [
            Agent(nodes[number % 2], "/home/ana/src/shop", f"Work {number}").reply("Done.").write("idle")
            for number in range(20)
        ]
        until("the sessions are listed", lambda: len(verb(laptop, "fleet")) == len(agents))
        assert laptop.process is not None
        pid, client = laptop.process.pid, Client(laptop.facts["api"], (laptop.home / "run/api.token").read_text())
        print(f"web: {len(agents)} sessions on 2 nodes; load {os.getloadavg()[0]:.1f}")
        alone, before_mb = share(pid, agents[0]), used(pid)[1]
        for name, path in (("first connection", "/healthz"), ("a later one", "/api/sessions")):
            start_s = time.monotonic()
            client.get(path)
            print(
                f"  {name:28} {1000 * (time.monotonic() - start_s):5.0f} ms   node {before_mb:.0f} -> "
                f"{used(pid)[1]:.0f} MB"
            )
        with client.events() as events:
            events.until("ready")
            for name, agent in (("status, same machine", agents[0]), ("status, other machine", agents[1])):
                times = change_ms(events, agent)
                print(f"  {name:28} {statistics.median(times):5.0f} ms   slowest {max(times):.0f} ms", flush=True)
        for _ in range(PAGES):
            threading.Thread(target=drain, args=[pages.enter_context(client.events())], daemon=True).start()
        time.sleep(1)
        print(f"  {f'{PAGES} pages, at rest':28} {share(pid, None):5.1f} %    of a core")
        print(
            f"  {f'{PAGES} pages, a change a second':28} {share(pid, agents[0]):5.1f} %    without pages {alone:.1f} "
            f"%; node {used(pid)[1]:.0f} MB"
        )


if __name__ == "__main__":
    main()
