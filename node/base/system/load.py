"""Idle processors and available memory of this machine."""

from __future__ import annotations

import os

from node.base.system.files import read_plain


def processors() -> int:
    """Return the number of processors that this process may use."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


def idle_processors() -> float:
    """Return the processors that the load of the last minute leaves idle; 0 if it cannot be read."""
    try:
        return processors() * max(0.0, 1 - os.getloadavg()[0] / (os.cpu_count() or 1))
    except OSError:
        return 0.0


def available_bytes() -> int | None:
    """Return the memory that new programs can use without swapping; None where the system does not tell, as macOS."""
    words = (read_plain("/proc/meminfo", 4096) or b"").partition(b"MemAvailable:")[2].split()
    return int(words[0]) * 1024 if words and words[0].isdigit() else None
