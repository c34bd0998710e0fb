"""Folders that are costly to fill, such as an installed release. All processes of a run share them."""

from __future__ import annotations

import atexit
import fcntl
import os
import shutil
import tempfile
from collections.abc import Callable
from pathlib import Path

VARIABLE = "TESTS_SHARED_FOLDER"

# The first process of a run to import this module owns the folder, and its children inherit it.
if VARIABLE not in os.environ:
    os.environ[VARIABLE] = tempfile.mkdtemp(prefix="hivemesh-shared-")
    atexit.register(shutil.rmtree, os.environ[VARIABLE], ignore_errors=True)
SHARED = Path(os.environ[VARIABLE])


def made_once(name: str, fill: Callable[[Path], object]) -> Path:
    """Return the folder of this name, which the first caller fills while others wait. Nobody may change it later."""
    folder, done = SHARED / name, SHARED / f"{name}.done"
    with (SHARED / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not done.exists():
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            fill(folder)
            done.touch()
    return folder
