"""Child process that screens files for :mod:`query.indexing.parser_pool`, one at a time, until its input ends."""

from __future__ import annotations

import gc
import json
import resource
import signal
import sys
from contextlib import suppress

from query.indexing.screen import screen_untrusted

MEMORY_BYTES_MAX = 2 << 30
"""Address space of the process, where the system can limit it; a file that needs more is left out."""
WAIT_FACTOR = 30
"""Elapsed time for one file, as a multiple of its processor time; it ends a parser that hangs without computing."""


def serve(cpu_s_max: float) -> None:
    """Answer each request, a JSON line with path and size followed by the blob, with one JSON line.

    The timers' signals have no handler, so the kernel ends the process also inside native code, and without its parent.
    """
    for limit, value in ((resource.RLIMIT_CORE, 0), (resource.RLIMIT_AS, MEMORY_BYTES_MAX)):
        with suppress(OSError, ValueError):
            resource.setrlimit(limit, (value, value))
    for number in (signal.SIGPROF, signal.SIGALRM):
        signal.signal(number, signal.SIG_DFL)
    gc.set_threshold(50_000)  # Syntax trees are many objects without cycles.
    _send("ready")
    while line := sys.stdin.buffer.readline():
        path, size = json.loads(line)
        blob = sys.stdin.buffer.read(size)
        _set_timers(cpu_s_max)
        try:
            found = screen_untrusted(path, blob)
        except ImportError as error:
            _send(str(error))
            return
        _set_timers(0)
        _send(
            found._asdict()
            | {
                name: [(span.kind, span.heading, span.trail, span.start, span.end, span.is_escaped) for span in spans]
                for name, spans in (("spans", found.spans), ("secret_spans", found.secret_spans))
            }
        )


def _set_timers(cpu_s: float) -> None:
    signal.setitimer(signal.ITIMER_PROF, cpu_s)
    signal.setitimer(signal.ITIMER_REAL, cpu_s * WAIT_FACTOR)


def _send(value: object) -> None:
    sys.stdout.write(json.dumps(value) + "\n")
    sys.stdout.flush()
