"""The status of a failed request, as Claude Code states it in its transcript and its headless output."""

from __future__ import annotations


def http_status(status: object, kind: object) -> int | None:
    """Return the status; 0 if no reply came, and None if it is not stated."""
    if type(status) is int and 400 <= status < 600:
        return status
    return 0 if kind == "connection_failed" else None
