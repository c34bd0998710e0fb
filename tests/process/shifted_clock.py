"""Runs ``hivemesh`` with a wrong wall clock: ``shifted_clock.py FILE PROGRAM WORD...``.

FILE holds the error in seconds, and is read at every look at the clock. PROGRAM is a module or the path of a script.
"""

from __future__ import annotations

import runpy
import sys
import time
from pathlib import Path

if __name__ == "__main__":
    _file, _real_ns = Path(sys.argv[1]), time.time_ns
    time.time_ns = lambda: _real_ns() + int(_file.read_text()) * 10**9
    time.time = lambda: time.time_ns() / 1e9
    del sys.argv[:2], sys.path[0]
    (runpy.run_path if "/" in sys.argv[0] else runpy.run_module)(sys.argv[0], run_name="__main__")
