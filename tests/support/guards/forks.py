"""Runs tests in a fork of pytest, where code can change without a change to any file."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Sequence
from contextlib import suppress
from types import CodeType, FunctionType

import pytest
from _pytest.runner import runtestprotocol

HUNG_S = 30
PASSED, FAILED = 0, 1


def in_fork(work: Callable[[], int]) -> int:
    """Return the exit code of some work, and end the processes that it leaves."""
    child = os.fork()
    if child == 0:
        outcome = FAILED + 1
        try:
            os.setsid()
            outcome = work()
        finally:
            os._exit(outcome)
    os.waitid(os.P_PID, child, os.WEXITED | os.WNOWAIT)
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(child, signal.SIGKILL)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def run_in_fork(items: Sequence[pytest.Item], change: tuple[FunctionType, CodeType] | None = None) -> int:
    """Run tests up to the first that fails. The result is ``PASSED``, ``FAILED``, or another number if they hang."""

    def run() -> int:
        signal.alarm(HUNG_S)
        if change:
            function, code = change
            function.__code__ = code
        for item, following in zip(items, [*items[1:], None], strict=True):
            if any(report.failed for report in runtestprotocol(item, log=False, nextitem=following)):
                return FAILED
        return PASSED

    return in_fork(run)
