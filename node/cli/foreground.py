"""Runs a program that takes over the terminal, such as an editor or a pager."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Mapping, Sequence


def run_in_foreground(words: Sequence[str], environ: Mapping[str, str]) -> int:
    """Wait for a program, also after Ctrl-C, which it may handle itself; returns its exit code.

    Raises:
        KeyboardInterrupt: It failed after a Ctrl-C.
        OSError: It cannot be started.
    """
    interrupts: list[int] = []
    # The program would inherit SIG_IGN, but does not inherit a handler.
    before = signal.signal(signal.SIGINT, lambda number, _: interrupts.append(number))
    try:
        code = subprocess.run(words, env=environ, check=False).returncode
    finally:
        signal.signal(signal.SIGINT, before)
    if code and interrupts:
        raise KeyboardInterrupt
    return code
