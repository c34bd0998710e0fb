"""Detects whether this machine runs on battery power, on Linux and macOS; elsewhere the answer is always no."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Callable
from itertools import islice
from pathlib import Path

from node.base.system.processes import DARWIN

SUPPLIES = Path("/sys/class/power_supply")
SUPPLIES_MAX = 64
"""Power supplies that are read; further ones are ignored."""
LOOK_S = 30.0
"""Time for which a result is reused."""
PMSET = "/usr/bin/pmset"
PMSET_S = 1.0
"""Longest wait for ``pmset``, which is short because the node waits with it; then the Mac counts as plugged in."""
_WORD_BYTES = 32


def on_battery(supplies: Path = SUPPLIES) -> bool:
    """Return whether the machine's own battery is discharging; batteries of mice and keyboards do not count.

    Args:
        supplies: Has a directory per power supply, with files of one word (Linux,
            Documentation/ABI/testing/sysfs-class-power).

    Returns:
        False also if there is no battery, or its state is unknown.
    """
    if DARWIN:
        return _mac_on_battery()
    draining = False
    try:
        with os.scandir(supplies) as found:
            names = [entry.name for entry in islice(found, SUPPLIES_MAX)]
    except OSError:
        return False
    for name in names:
        kind = _word(supplies / name / "type")
        if kind == "Battery" and _word(supplies / name / "scope") != "Device":
            draining = draining or _word(supplies / name / "status") == "Discharging"
        elif kind in ("Mains", "USB") and _word(supplies / name / "online") == "1":
            return False
    return draining


def _mac_on_battery() -> bool:
    try:
        done = subprocess.run(
            [PMSET, "-g", "batt"], stdin=subprocess.DEVNULL, capture_output=True, timeout=PMSET_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired):
        return False
    return b"drawing from 'Battery Power'" in done.stdout


def _word(path: Path) -> str:
    """Read a file of one word; empty if it cannot be read."""
    try:
        with path.open("rb") as file:
            return file.read(_WORD_BYTES).decode("ascii", "replace").strip()
    except OSError:
        return ""


class PowerState:
    """Caches for LOOK_S whether the machine runs on battery power.

    Args:
        look: Detects it.
        steady_s: Reads a monotonic clock, in seconds.
    """

    def __init__(self, look: Callable[[], bool] = on_battery, steady_s: Callable[[], float] = time.monotonic) -> None:
        self._look = look
        self._steady_s = steady_s
        self._until_s = float("-inf")
        self._found = False

    def on_battery(self) -> bool:
        """Return whether the machine runs on battery power; the result is at most LOOK_S old."""
        now_s = self._steady_s()
        if now_s >= self._until_s:
            self._found, self._until_s = self._look(), now_s + LOOK_S
        return self._found
