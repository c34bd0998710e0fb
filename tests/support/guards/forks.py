"""Runs tests in a fork of pytest, where code can change without a change to any file."""

from __future__ import annotations

import os
import subprocess
import threading
from collections.abc import Callable, Sequence
from types import CodeType, FunctionType

import pytest
from _pytest.runner import runtestprotocol

HUNG_S = 30
PASSED, FAILED = 0, 1
_WATCHDOG = 'read _; kill -s KILL "$0"; kill -s KILL -- "-$0"'
"""Script that kills a process and its group at the end of its input."""


def in_fork(work: Callable[[], int], limit_s: float = threading.TIMEOUT_MAX) -> int:
    """Return the exit code of some work, and end the processes that it leaves.

    A watchdog kills the fork at the limit, or when this process dies. The fork's own alarm would not do, since the code
    under test may cancel it.
    """
    child = os.fork()
    if child == 0:
        outcome = FAILED + 1
        try:
            os.setsid()
            outcome = work()
        finally:
            os._exit(outcome)
    words = ["/bin/sh", "-c", _WATCHDOG, str(child)]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, start_new_session=True) as watchdog:
        assert watchdog.stdin is not None
        timer = threading.Timer(limit_s, watchdog.stdin.close)
        timer.start()
        try:
            os.waitid(os.P_PID, child, os.WEXITED | os.WNOWAIT)
        finally:
            timer.cancel()
            timer.join()
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def run_in_fork(items: Sequence[pytest.Item], change: tuple[FunctionType, CodeType] | None = None) -> int:
    """Run tests up to the first that fails. The result is ``PASSED``, ``FAILED``, or another number if they hang."""

    def run() -> int:
        if change:
            function, code = change
            function.__code__ = code
        for item, following in zip(items, [*items[1:], None], strict=True):
            if any(report.failed for report in runtestprotocol(item, log=False, nextitem=following)):
                return FAILED
        return PASSED

    return in_fork(run, HUNG_S)
