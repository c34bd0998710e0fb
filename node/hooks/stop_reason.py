"""The reason for which the gate ended the turn of ``claude -p``, kept until its session ends.

Without a person, Claude Code prints neither ``stopReason`` nor ``systemMessage``. It does print the standard error of a
``SessionEnd`` hook that fails, which costs no further request to the model.
"""

from __future__ import annotations

import os

from node.hooks.gate.seen_repository_rules import Entry


def _entry(gate_dir: str, session: str) -> Entry:
    return Entry(gate_dir, "sessions", f"stopped {session}")


def keep_reason(gate_dir: str, session: str, denial: str) -> None:
    """Store the reason of a denial that ends a turn, in words for a person."""
    from node.hooks.gate.pauses import END_TURN

    reason = "HiveMesh stopped this run:" + denial.partition(":")[2].removesuffix(f" {END_TURN}")
    _entry(gate_dir, session).change(lambda _: {"reason": reason})


def take_reason(gate_dir: str, session: str) -> str:
    """Return the stored reason once; empty if there is none."""
    entry = _entry(gate_dir, session)
    if reason := (entry.read() or {}).get("reason", ""):
        entry.change(lambda _: {})
    return str(reason)


def tell_silent_run(pid: int, reason: str) -> None:
    """Write a refusal to the standard error of an agent that itself prints only that a hook has blocked."""
    try:
        with open(os.open(f"/proc/{pid}/fd/2", os.O_WRONLY | os.O_APPEND | os.O_NONBLOCK | os.O_NOCTTY), "wb") as file:
            file.write(f"{reason}\n".encode(errors="replace"))
    except OSError:
        return  # It is a socket, or full; the inbox has the reason too.
