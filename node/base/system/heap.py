"""Gives unused memory back to the system.

By itself glibc returns only the end of its heap, so a process keeps the size of its busiest moment.
"""

from __future__ import annotations

import ctypes
import gc
import time
from collections.abc import Sequence

import trio

from mesh.base.db import Database
from mesh.link.ticks import next_tick

PERIOD_S = 15.0
BUSY_S = 0.1
"""Processor time since the last release from which another is worth its cost."""
COLLECT_REST = 50
"""Processor time between two full garbage collections, as a multiple of the time that the first took."""
_M_ARENA_MAX = -8


def use_one_heap() -> None:
    """Have all threads share one heap, since glibc does not release the free end of any other on request."""
    if set_option := getattr(ctypes.CDLL(None), "mallopt", None):
        set_option(_M_ARENA_MAX, 1)


def release_free_pages() -> None:
    """Release the pages; with another C library, nothing happens."""
    if trim := getattr(ctypes.CDLL(None), "malloc_trim", None):
        trim(ctypes.c_size_t(0))


async def run_releases(databases: Sequence[Database]) -> None:
    """Release garbage, cached pages of databases and free pages after each period with work, until cancelled."""
    released_s = collect_s = 0.0
    while True:
        await trio.sleep_until(next_tick(PERIOD_S))
        if (begun_s := time.process_time()) >= collect_s:
            gc.collect()  # Python counts objects, not bytes, and closed links leave few but large ones.
            collect_s = begun_s + COLLECT_REST * (time.process_time() - begun_s)
        if time.process_time() >= released_s + BUSY_S:
            for database in databases:
                database.release_cache()
            release_free_pages()
            released_s = time.process_time()
