"""Denies a session's writes to the paths of its exclusive claim once that has run out.

The hook decides this from a file, because a node that wakes together with its session may answer too late.
"""

from __future__ import annotations

import os
import time

from node.base.projects.work_tree import is_within
from node.base.storage.checksummed import read_object
from node.base.system.processes import start_time
from node.hooks.gate.decide import outcome, quoted

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

FILE = "exclusive.json"
_STEADY = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


def lapse_sentence(claim: str, path: str) -> str:
    """Explain why the write of a holder whose exclusive claim has run out is denied."""
    return (
        f"your exclusive claim {claim} on {quoted(path)} has run out, and another may have changed the file. "
        "Claim it again (the tool claim_paths with mode and minutes, or `hivemesh claim add PATH --mode exclusive`), "
        f"or give it up: `hivemesh claim remove {claim}`."
    )


def lapse_outcome(gate_dir: str, agent: str, session: str, writes: list[list[str]]) -> dict[str, Any] | None:
    """Return the denial for some writes, each a top, a path and a kind; None if no claim of the session over them has
    run out.
    """
    now_ms = time.clock_gettime(_STEADY) * 1000
    for row in (read_object(os.path.join(gate_dir, FILE)) or {}).get(f"{agent} {session}", ()):
        if now_ms < row["until_ms"] or start_time(row["process"][0]) != row["process"][1]:
            continue
        for top, path, kind in writes:
            if top == row["top"] and any(
                is_within(path, held) or (kind == "below" and (path == "." or is_within(held, path)))
                for held in row["paths"]
            ):
                return outcome("deny", "claim", [(row["claim"], path)], lapse_sentence(row["claim"], path))
    return None
