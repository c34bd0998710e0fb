"""The failures that a slow machine can cause. In a test of a promise, no other failure is run again."""

from __future__ import annotations

import subprocess

import trio


class TimedOut(AssertionError):
    """A test has waited in vain. Add a screen to it with ``add_note``, which keeps its type."""


def is_time_out(error: BaseException) -> bool:
    if isinstance(error, BaseExceptionGroup):
        return all(map(is_time_out, error.exceptions))
    return isinstance(error, TimedOut | TimeoutError | subprocess.TimeoutExpired | trio.TooSlowError)
