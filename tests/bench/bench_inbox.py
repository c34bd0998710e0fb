"""Time from the start of a prompt's hook until ``inbox --watch`` has the item, and from an answer until the hook has
ended.

``python -m tests.bench.bench_inbox``. Three real nodes on loopback: the session's own, a linked one, and one behind a
relay.
"""

from __future__ import annotations

import os
import statistics
import tempfile
import time
from pathlib import Path

from node.base.home.paths import find_home
from node.cli.client import stream
from tests.process.nodes import Node, open_network, repository
from tests.process.prompts import Session, answer, name_answerers, relayed, reply

ROUNDS = 40


def measure(session: Session, at: Node, padding: int) -> tuple[list[float], list[float]]:
    """Ask and answer ROUNDS times; gives both times of each round in ms."""
    shown, answered = [], []
    with stream(find_home(str(at.home), {}), "inbox", {"watch": True, "whole_bytes": 1 << 20}) as conversation:
        items = (item for event, _ in conversation.events() for item in event["inbox"])
        for number in range(ROUNDS):
            time.sleep(0.2)
            command, start_s = f"make {at.name} {number}" + " all" * padding, time.monotonic()
            hook = session.prompt(command=command)
            item = next(item for item in items if item["command"] == command)
            shown_s = time.monotonic()
            answer(at, item, "allow")
            assert reply(hook) == {"behavior": "allow"}
            shown.append(1000 * (shown_s - start_s))
            answered.append(1000 * (time.monotonic() - shown_s))
    return shown, answered


def main() -> None:
    """Print the times."""
    with tempfile.TemporaryDirectory() as folder, open_network(Path(folder)) as network:
        laptop, between, tower = relayed(network)
        name_answerers(laptop, between, tower)
        session = Session(laptop, repository(laptop))
        print(f"inbox: {ROUNDS} prompts each, median and slowest; load {os.getloadavg()[0]:.1f}")
        for where, at, padding in (
            ("same machine", laptop, 0),
            ("linked", between, 0),
            ("relayed", tower, 0),
            ("relayed, 4 KB", tower, 1_000),
        ):
            shown, answered = (
                f"{statistics.median(times):4.0f} {max(times):4.0f} ms" for times in measure(session, at, padding)
            )
            print(f"  {where:14} shown {shown}   answered {answered}", flush=True)


if __name__ == "__main__":
    main()
