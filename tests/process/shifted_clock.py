"""Runs ``hivemesh`` with a wrong wall clock: ``shifted_clock.py FILE PROGRAM WORD...``.

FILE holds the error in seconds, and is read at every look at the clock. PROGRAM is a module or the path of a script.
A FILE named ``slept`` moves the clock since the boot too, as a sleep of the machine does.
"""

from __future__ import annotations

import os
import runpy
import sys

SHIFT = """\
import pathlib, time
time.time_ns = lambda real=time.time_ns, file=pathlib.Path({file!r}): real() + int(file.read_text()) * 10**9
time.time = lambda time=time: time.time_ns() / 1e9
if {file!r}.endswith("/slept"):
    time.clock_gettime = lambda clock, real=time.clock_gettime, file=pathlib.Path({file!r}): (
        real(clock) + int(file.read_text())
    )
"""

if __name__ == "__main__":
    _shift, _execv = SHIFT.format(file=sys.argv[1]), os.execv
    exec(_shift, {})

    def _execv_shifted(path: str, argv: list[str]) -> None:
        """Shift the daemon too, which is a new interpreter."""
        _execv(
            path, [_shift + word if before == "-c" else word for before, word in zip(["", *argv], argv, strict=False)]
        )

    os.execv = _execv_shifted
    del sys.argv[:2], sys.path[0]
    (runpy.run_path if "/" in sys.argv[0] else runpy.run_module)(sys.argv[0], run_name="__main__")
