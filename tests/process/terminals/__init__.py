"""Terminals for tests: networks whose tmux servers end with them, and commands without a process of their own."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from node.base.home.paths import find_home, read_note
from node.base.system.processes import descendants, send_signal
from node.cli.client import call
from node.tasks.launcher.executor_handle import has_executor, read_executor_process
from node.terminals.host.server import socket_note
from tests.process.nodes import Network, Node, open_network, until
from tests.support.fakes.agents import needs

needs_tmux = needs("tmux")


@contextmanager
def open_terminal_network(folder: Path, kind: type[Network] = Network) -> Iterator[Network]:
    """Make a network; at its end no terminal and no tmux server of its machines is left."""
    with open_network(folder, kind) as network:
        try:
            yield network
        finally:
            network.close()
            for node in network.nodes:
                power_off(node)


def power_off(node: Node) -> None:
    """Kill all terminals of a machine with their executors and its tmux server, as a power cut does."""
    for folder in node.home.glob("tasks/*"):
        if has_executor(folder) and (pid := read_executor_process(folder)[0]):
            for one in (pid, *descendants(pid)):
                send_signal(one, signal.SIGKILL)
            until("the executor is gone", lambda folder=folder: not has_executor(folder))
    tmux(node, "kill-server", check=False)


def tmux(node: Node, *words: str, check: bool = True) -> str:
    """Run a command of a machine's own tmux server."""
    address = read_note(socket_note(find_home(str(node.home), {})))
    if not address and not check:
        return ""
    assert address, "this machine never had a terminal"
    return subprocess.run(
        ["tmux", "-u", "-N", "-S", address, *words], capture_output=True, text=True, timeout=60, check=check
    ).stdout


def ask(node: Node, verb: str, /, **args: object) -> Any:
    """Call an operation of a node directly."""
    return call(find_home(str(node.home), {}), verb, args, timeout_s=120)


def new(node: Node, *options: str, cwd: Path | None = None) -> str:
    """Open a terminal by the command, and return its id."""
    return str(node.ask("terminal", "new", *options, cwd=cwd)["terminal"])


def picture(host: Node, terminal: str) -> str:
    """Read a terminal's screen and scrollback from tmux itself."""
    return tmux(host, "capture-pane", "-p", "-J", "-S", "-", "-t", f"={terminal}:")


def wait_for(host: Node, terminal: str, text: str) -> None:
    """Wait for a text in a terminal; a failure shows its screen."""
    try:
        until(f"{text!r} is in the terminal", lambda: text in picture(host, terminal))
    except AssertionError as missing:
        missing.add_note(picture(host, terminal).rstrip())
        raise


def enter(host: Node, terminal: str, line: str) -> None:
    """Type a line through tmux itself."""
    tmux(host, "send-keys", "-t", f"={terminal}:", "-l", line + "\r")


def row_of(node: Node, terminal: str, *, without_git: bool = False) -> dict[str, Any]:
    """Return a terminal's row of ``fleet --all``; empty while there is none.

    Without ``without_git``, each look of a wait runs git in every checkout of every machine.
    """
    rows = ask(node, "fleet", all=True, without_git=without_git)
    return next((row for row in rows if row["terminal"] == terminal), {})
