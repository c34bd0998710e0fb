"""A network namespace with only the loopback, from which an agent cannot reach its maker."""

from __future__ import annotations

import ctypes
import os
import shutil
import subprocess
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import TypeVar

import pytest

T = TypeVar("T")


@contextmanager
def open_offline() -> Iterator[str]:
    """Make the namespace; gives its name, for ``Node.namespace``."""
    if os.geteuid() != 0 or shutil.which("ip") is None:
        pytest.skip("network namespaces need root and ip")
    name = f"offline-{uuid.uuid4().hex[:8]}"
    with ExitStack() as stack:
        subprocess.run(["ip", "netns", "add", name], check=True)
        stack.callback(subprocess.run, ["ip", "netns", "delete", name], check=True)
        os.makedirs(f"/etc/netns/{name}")
        stack.callback(os.rmdir, f"/etc/netns/{name}")
        subprocess.run(["ip", "-n", name, "link", "set", "lo", "up"], check=True)
        yield name


def call_inside(namespace: str, function: Callable[[], T]) -> T:
    """Call a function in a namespace, if one is named; its sockets and processes stay there."""

    def enter_and_call() -> T:
        with open(f"/run/netns/{namespace}") as file:
            assert ctypes.CDLL(None).setns(file.fileno(), 0) == 0
        return function()

    if not namespace:
        return function()
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(enter_and_call).result()
