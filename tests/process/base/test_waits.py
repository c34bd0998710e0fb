"""What a test's wait reads from a node's socket is what the command would have printed."""

from __future__ import annotations

import time
from pathlib import Path

from node.sessions.sample import write_sample
from tests.process.nodes import LISTS, open_network, until


def shape(value: object) -> object:
    """Replace numbers and texts, some of which change with time, by their types."""
    if isinstance(value, dict):
        return {name: shape(field) for name, field in value.items()}
    if isinstance(value, list):
        return [shape(row) for row in value]
    return type(value).__name__


def test_a_wait_starts_no_command_for_a_list_and_gets_the_same_json(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        write_sample(laptop.user / ".claude", laptop.user / ".codex", int(time.time() * 1000))
        network.pair(laptop.up(), mini.up("--runs", "ask"))
        laptop.ask("lesson", "add")
        task = laptop.ask("run", "mini", "--no-tree", "--detach", "--", "true")["task"]
        until("the task waits for approval", lambda: laptop.ask("inbox") and laptop.ask("fleet"))
        for words in (*LISTS, ("task", "show", task)):

            def is_the_same() -> bool:
                commands = len(network.begun)
                from_socket = laptop.ask(*words)
                assert len(network.begun) == commands
                (printed,) = laptop.lines(*words)
                return bool(printed) and shape(from_socket) == shape(printed)

            until(f"{words} is the same", is_the_same)
