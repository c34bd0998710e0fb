"""Waits until real nodes have caught up, as ``trio.testing.wait_all_tasks_blocked`` does for tasks."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from node.base.home.paths import find_home
from node.cli.client import call
from tests.queue.time_out import TimedOut

if TYPE_CHECKING:
    from tests.process.nodes import Node


def settle(nodes: Iterable[Node], time_s: float = 60) -> None:
    """Wait until transcripts are read, no wake-up is pending, and an owner's linked nodes have the same records.

    It ends each ``throttle`` at once. It does not wait for other programs, such as an agent, a hook or a task's
    command, nor for a node's timers. Nodes that are down, have a ``prefix`` or are of a released version are left out.

    Raises:
        TimedOut: With what was still busy.
    """
    running = [node for node in nodes if node.process is not None and node.process.poll() is None and not node.prefix]
    end_s = time.monotonic() + time_s
    before = None
    while True:
        reports = _ask_all(running, time_s)
        busy = [f"{name}: {work}" for name, report in reports.items() for work in report["busy"]]
        busy += _differences(reports)
        # A record that arrived after a node had answered may have woken it. So only a second, equal round counts.
        if not busy and reports == before:
            return
        if time.monotonic() >= end_s:
            raise TimedOut(f"not settled within {time_s:.0f} s: {'; '.join(busy) or 'records keep changing'}")
        before = reports


def _ask_all(nodes: Iterable[Node], time_s: float) -> dict[str, Any]:
    reports = {}
    for node in nodes:
        reply = call(find_home(str(node.home), {}), "peers", {"at_rest": True}, timeout_s=max(time_s, 60))
        if isinstance(reply, dict):  # A node without the probe lists its peers.
            reports[node.home.name] = reply
    return reports


def _differences(reports: Mapping[str, Any]) -> list[str]:
    found = []
    for name, report in reports.items():
        for other_name, other in reports.items():
            if name < other_name and other["node"] in report["linked"]:
                kinds = [kind for kind, records in report["records"].items() if records != other["records"][kind]]
                found += [f"{name} and {other_name} differ in records of the kind {kind}" for kind in kinds]
    return found
