"""Mail into the real agents on another machine: ``python -m tests.bench.bench_delivery [WAITING [ROUNDS]]``.

The waiting messages are unread mail of busy light sessions on the same machine, 500 each.
"""

from __future__ import annotations

import json
import shutil
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from node.coordination.mail.transaction import UNREAD_MAX
from node.hooks.protocol import MAIL_SENTENCE
from tests.process.coordination import Fleet, open_fleet, operate
from tests.process.coordination.test_mail_delivery_agents import Scene
from tests.process.nodes import repository, until
from tests.support.fakes.agents import PLACES


def _fill(fleet: Fleet, scene: Scene, count: int) -> None:
    folder = repository(scene.mini, f"backlog{count}")
    sessions = [fleet.session(scene.mini, folder) for _ in range(0, count, UNREAD_MAX)]

    def send(number: int) -> Any:
        return operate(scene.laptop, "mail.send", to=sessions[number // UNREAD_MAX].id, text=f"number {number}")

    with ThreadPoolExecutor(8) as pool:
        last = list(pool.map(send, range(count)))[-8:]
    for message in last:
        until(
            "it has arrived",
            lambda message=message: (
                operate(scene.laptop, "mail.show", message=message["message"])["state"] == "arrived"
            ),
            600,
        )


def _measure(scene: Scene, agent: str, rounds: int) -> str:
    terminal, role, folder = scene.start(agent, *(("--allowedTools", "Bash") if agent == "claude" else ()))
    turns_s, shown_s = [], []
    for number in range(rounds):
        scene.models.seen.clear()
        began_s = time.monotonic()
        message = operate(scene.laptop, "mail.send", to=role, text=f"round {number}")["message"]
        while (
            not any(MAIL_SENTENCE in json.dumps(body) for _, _, body in list(scene.models.seen))
            and time.monotonic() < began_s + 60
        ):
            time.sleep(0.01)
        turns_s.append(time.monotonic() - began_s)
        scene.wait_state(message, "shown")
        shown_s.append(time.monotonic() - began_s)
        scene.row(role, "your_turn")
        time.sleep(1)  # The figure is for a session that has been idle for a moment.
    scene.models.seen.clear()
    scene.begin_call(terminal, folder)
    scene.send(role, "for the busy session")
    (folder / "go").touch()
    terminal.wait_said("both ran")
    is_next = "for the busy session" in json.dumps(scene.requests("first-42")[0])
    terminal.close()
    idle = (
        f"first request after {statistics.median(turns_s):.2f} s (longest {max(turns_s):.2f} s), "
        f"shown after {statistics.median(shown_s):.2f} s"
    )
    return f"idle: {idle}; busy: {'in' if is_next else 'NOT in'} the next request"


def main(words: list[str]) -> None:
    """Print the figures without and with waiting mail."""
    if not all(shutil.which(name, path=PLACES) for name in ("claude", "codex", "tmux")):
        print("delivery of mail: the agents or tmux are not installed")
        return
    waiting, rounds = (*map(int, words), *(10_000, 5)[len(words) :])
    with tempfile.TemporaryDirectory() as folder, open_fleet(Path(folder), "laptop", "mini", real=True) as fleet:
        scene = Scene(fleet)
        for count in (0, waiting):
            _fill(fleet, scene, count)
            for agent in ("claude", "codex"):
                print(f"mail to {agent}, {count} waiting: {_measure(scene, agent, rounds)}", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
