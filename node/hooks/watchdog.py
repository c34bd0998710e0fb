"""Watchdog that ends a hook which hangs, because an agent runs a call unchecked when its hook times out.

It is a thread, since no signal handler runs while a network file system blocks. It tells sleeping from waiting for the
processor or the disk, so that load changes no verdict.
"""

from __future__ import annotations

import _thread
import os
import time

from node.base.system.processes import LINUX, stat_fields

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

ASLEEP_S = 0.22
"""Seconds that a hook may sleep without a break on Linux, more than any of its own waits; then a tool call asks."""
STUCK_S = 5
"""Seconds that a hook may take for any reason."""
_LOOK_S = 0.02


class Watchdog:
    """Watches the main thread, and calls ``give_up`` with the cause when it exceeds a limit."""

    def __init__(self, give_up: Callable[[str], None]) -> None:
        self._give_up = give_up
        self._replying = _thread.RLock()
        self._stopped = False

    def start(self) -> None:
        """Begin to watch; without a free thread the hook goes on unwatched."""
        try:
            _thread.start_new_thread(self._watch, (_thread.get_ident(),))
        except RuntimeError:
            return

    def stop(self) -> None:
        """Stop watching; blocks if the watchdog is replying, so that there is only one reply."""
        self._replying.acquire()
        self._stopped = True

    def _watch(self, thread: int) -> None:
        started = ran_at = time.monotonic()
        used_ns = 0
        while True:
            time.sleep(_LOOK_S)
            if self._stopped:
                return
            now, before_ns = time.monotonic(), used_ns
            is_asleep = stat_fields(os.getpid())[:1] == [b"S"]
            used_ns = time.clock_gettime_ns(time.pthread_getcpuclockid(thread)) if LINUX else 0
            if not is_asleep or used_ns != before_ns:
                ran_at = time.monotonic()
            if now - ran_at > ASLEEP_S or now - started > STUCK_S:
                self.stop()
                self._give_up("the check took too long")
