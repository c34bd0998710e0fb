"""Waits until real nodes have caught up, as ``trio.testing.wait_all_tasks_blocked`` does for tasks."""

from __future__ import annotations

import signal
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from mesh.base.errors import MeshError
from node.base.home.paths import find_home
from node.base.system.processes import state_and_start
from node.cli.client import call
from tests.support.queue.time_out import TimedOut

if TYPE_CHECKING:
    from tests.process.nodes import Node

POLL_INTERVAL_S = 0.02


def settle(nodes: Iterable[Node], time_s: float = 60) -> None:
    """Wait until transcripts are read, no wake-up is pending, and an owner's linked nodes have the same records.

    It ends each ``throttle`` at once. It does not wait for other programs, such as an agent, a hook or a task's
    command, nor for a node's timers. Nodes that are down, have a ``prefix`` or are of a released version are left out.

    Raises:
        TimedOut: With what was still busy.
    """
    running = list(filter(_is_running, nodes))
    end_s = time.monotonic() + time_s
    before = None
    while True:
        reports = _ask_all(running, max(time_s, 60))
        busy = [f"{name}: {work}" for name, report in reports.items() for work in report["busy"]]
        busy += _differences(reports)
        # A record that arrived after a node had answered may have woken it. So only a second, equal round counts.
        if not busy and reports == before:
            return
        if time.monotonic() >= end_s:
            raise TimedOut(f"not settled within {time_s:.0f} s: {'; '.join(busy) or 'records keep changing'}")
        before = reports


def try_to_settle(nodes: Iterable[Node], time_s: float) -> bool:
    """Settle what commands have caused; returns False if the nodes do not come to rest in time, or one fails to answer.

    Unlike :func:`settle`, it causes no pass over transcripts and processes, does not wait for git, and leaves out nodes
    that are stopped by a signal.
    """
    running = [node for node in nodes if _is_running(node) and not _is_stopped(node)]
    end_s = time.monotonic() + time_s
    while (left_s := end_s - time.monotonic()) > 0:
        try:
            reports = _ask_all(running, left_s, brief=True)
        except MeshError:
            return False
        # Each node was at rest with the records that it lists. If these are equal, none of them is on its way.
        if not any(report["busy"] for report in reports.values()) and not _differences(reports):
            return True
        time.sleep(POLL_INTERVAL_S)
    return False


def _is_running(node: Node) -> bool:
    return node.process is not None and node.process.poll() is None and not node.prefix


def _is_stopped(node: Node) -> bool:
    pid = getattr(node.process, "pid", None)  # A thread has none.
    if pid is None:
        return False
    # On a busy machine, the process may not have taken the signal yet.
    with suppress(OSError, IndexError):
        pending = Path(f"/proc/{pid}/status").read_text().partition("ShdPnd:")[2].split()[0]
        if int(pending, 16) & (1 << (signal.SIGSTOP - 1)):
            return True
    return state_and_start(pid)[0] == b"T"


def _ask_all(nodes: Iterable[Node], time_s: float, *, brief: bool = False) -> dict[str, Any]:
    reports = {}
    for node in nodes:
        reply = call(find_home(str(node.home), {}), "peers", {"at_rest": True, "brief": brief}, timeout_s=time_s)
        if isinstance(reply, dict):  # A node without the probe lists its peers.
            reports[node.home.name] = reply
    return reports


def _differences(reports: Mapping[str, Any]) -> list[str]:
    found = []
    for name, report in reports.items():
        for other_name, other in reports.items():
            if name < other_name and other["node"] in report["linked"]:
                kinds = [kind for kind, records in report["records"].items() if records != other["records"].get(kind)]
                found += [f"{name} and {other_name} differ in records of the kind {kind}" for kind in kinds]
    return found
