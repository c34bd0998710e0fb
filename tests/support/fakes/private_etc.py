"""A mount namespace in which a test can put files below ``/etc``, which the machine never sees."""

from __future__ import annotations

import ctypes
import os
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

_CLONE_NEWNS = 0x20000


@contextmanager
def open_private_etc(folder: Path) -> Iterator[Callable[[Callable[[], Any]], Any]]:
    """Make the namespace; gives a function that calls another one in it. The processes that this starts stay there."""
    if os.geteuid() != 0 or not os.path.exists("/proc/self/ns/mnt"):
        pytest.skip("mount namespaces need root and Linux")

    def enter() -> None:
        assert ctypes.CDLL(None).unshare(_CLONE_NEWNS) == 0
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", folder], check=True)
        for name in ("upper", "work"):
            (folder / name).mkdir()
        options = f"lowerdir=/etc,upperdir={folder}/upper,workdir={folder}/work"
        subprocess.run(["mount", "-t", "overlay", "-o", options, "overlay", "/etc"], check=True)

    folder.mkdir()
    with ThreadPoolExecutor(1) as thread:
        thread.submit(enter).result()
        yield lambda function: thread.submit(function).result()
