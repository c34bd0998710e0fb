"""The hook's count before a call under a limit. A stored count may be behind the transcript, so it lets a new reply
pass only if the node is merely slow, and the count is fresh and far below the limit.
"""

from __future__ import annotations

import os
import time

from node.base.agents.registry import hook_of
from node.base.system.disk import read_end
from node.hooks.gate.pauses import LIMITS, in_scope, read_brakes, stored_standing, uncounted
from node.hooks.protocol import COUNT

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from typing import Any

    from node.hooks.client import NodeClient

    Json = dict[str, Any]

COUNT_S = 4.0
"""Seconds that the node has for a count; then the stored one decides, or the call asks."""
FRESH_MS = 60_000
"""Age up to which a stored count that is not near its limit stands in for a slow one."""
LOOK_S = 0.02
"""Seconds between two looks at a file that is waited for."""
WRITTEN_S = 0.5
"""Longest wait for Claude Code to write the reply that makes a call; after it, that reply counts from the next call on.
"""
TAIL_BYTES = 1 << 20
"""Bytes at the end of a transcript in which that reply is searched."""


def _size(path: str) -> int:
    try:
        return os.stat(path).st_size
    except (OSError, ValueError):
        return -1


def wait_written(report: Json, wait_s: float = WRITTEN_S) -> bytes:
    """Wait for a call to appear in Claude Code's transcript, which it writes a moment after it has started the hook.
    Returns the end of the transcript.
    """
    path, until_s = report["transcript"], time.monotonic() + wait_s
    if report["subagent"]:
        path = f"{path.removesuffix('.jsonl')}/subagents/agent-{report['subagent']}.jsonl"
    while (
        report["call_id"].encode(errors="replace") not in (tail := read_end(path, TAIL_BYTES))
        and time.monotonic() < until_s
    ):
        time.sleep(LOOK_S)
    return tail


def count_by_node(node: NodeClient, gate_dir: str, report: Json, lines: list[Json], project: str | None) -> list[Json]:
    """Return the reached limits among some lines: by a count of the node, or else by its file."""
    if hook_of(report["agent"]).writes_call_late and report["call_id"]:
        wait_written(report)
    agent, session, texts, size = (
        report["agent"],
        report["session"],
        [line["text"] for line in lines],
        _size(report["transcript"]),
    )
    question = {**report, "name": COUNT, "tool_input": {"lines": texts, "project": project, "size": size}}
    asked_s = time.monotonic()
    answer = (node.ask(question, taken_s=COUNT_S, wait_s=COUNT_S) or {}).get("tool_input") or {}
    is_slow = time.monotonic() - asked_s >= COUNT_S  # A node that is down refuses the connection at once.
    if "reached" in answer:
        reached, counted = answer["reached"], answer["lines"]
    else:
        stored = read_brakes(gate_dir, LIMITS) or {}
        last = stored.get("counted", {}).get(f"{agent} {session}", {})
        # The replies of a sub-agent are in a file of its own, so the session's transcript does not grow with them.
        # Without a transcript's size, nothing shows that the session has not gone on.
        is_unchanged = not report["subagent"] and size >= 0 and last.get("size") == size
        is_current = is_unchanged and time.time_ns() // 1_000_000 < stored["until_ms"]
        reached, counted = stored_standing(stored, agent, session, project, lines), last["lines"] if is_current else ()
        if is_slow and 0 <= time.time_ns() // 1_000_000 - stored.get("spare_ms", 0) < FRESH_MS:
            counted = [*counted, *(one["rule"] for one in in_scope(stored["spare"], agent, session, project, lines))]
    return with_uncounted(reached, texts, counted, is_slow=is_slow)


def with_uncounted(
    reached: list[Json], texts: list[str], counted: Sequence[str], *, is_slow: bool = False
) -> list[Json]:
    """Add to a session's reached limits those of its lines that were not counted."""
    missed = (text for text in texts if text not in counted)
    return [*reached, *(uncounted(text, "the session has continued", is_slow=is_slow) for text in missed)]


def revalidate(gate_dir: str) -> None:
    """Open a gate's folder, so that a cluster's NFS client drops its cached entries (nfs(5), close-to-open)."""
    try:
        os.listdir(gate_dir)
    except OSError:
        return  # Its files cannot be read either, and then no call passes.


def count_by_file(gate_dir: str, since_ms: int, lines: list[Json]) -> list[Json]:
    """Return the reached limits of a task, by the first count in its file that began after its hook did."""
    until_s = time.monotonic() + COUNT_S
    while True:
        revalidate(gate_dir)
        stored = read_brakes(gate_dir, LIMITS) or {}
        is_current, reached = stored.get("at_ms", 0) > since_ms, stored.get("reached", [])
        if time.monotonic() > until_s or (is_current and not stored["awaits_count"]):
            return [
                *reached,
                *(
                    uncounted(line["text"], "the task has continued")
                    for line in lines
                    if not is_current or line["text"] not in stored["counted"]
                ),
            ]
        time.sleep(LOOK_S)
