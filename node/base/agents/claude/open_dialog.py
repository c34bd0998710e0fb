"""Reads from Claude Code's status files whether a dialog is open, because its hook runs on after a Yes there."""

from __future__ import annotations

import os

from node.base.system.disk import read_start
from node.base.system.fast_json import loads

_BYTES_MAX = 64 << 10


def open_dialog(transcript: str, session: str) -> str | None:
    """Return the time at which a session began to wait; empty if it does not wait, None if it has no status file."""
    folder = f"{transcript.rpartition('/projects/')[0]}/sessions"
    try:
        names = [name for name in os.listdir(folder) if name.endswith(".json")]
    except (OSError, ValueError):
        return None
    states = []
    for name in names:
        try:
            # A file is empty while it is rewritten.
            status = loads(read_start(f"{folder}/{name}", _BYTES_MAX) or b"null")
            if status is None:
                states.append((0, False))
            elif status["sessionId"] == session:
                states.append((int(status["statusUpdatedAt"]), status["status"] == "waiting"))
        except (ValueError, KeyError, TypeError):
            continue
    if not states:
        return None
    since_ms, is_waiting = max(states)  # A killed process of the same session leaves its file behind.
    return str(since_ms) if is_waiting else ""
