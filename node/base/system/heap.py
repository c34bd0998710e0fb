"""Gives the free pages of the C heap back to the system.

By itself glibc returns only the end of its heap, so a process keeps the size of its busiest moment.
"""

from __future__ import annotations

import ctypes
import time

import trio

PERIOD_S = 15.0
BUSY_S = 0.1
"""Processor time since the last release from which another is worth its cost."""


def release_free_pages() -> None:
    """Release the pages; with another C library, nothing happens."""
    if trim := getattr(ctypes.CDLL(None), "malloc_trim", None):
        trim(ctypes.c_size_t(0))


async def run_releases() -> None:
    """Release the pages after each period with work, until cancelled."""
    released_s = 0.0
    while True:
        await trio.sleep(PERIOD_S)
        if time.process_time() >= released_s + BUSY_S:
            release_free_pages()
            released_s = time.process_time()
