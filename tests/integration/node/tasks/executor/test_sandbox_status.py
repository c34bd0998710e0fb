"""Tests of the exit status of a command that is not a child of this process."""

from __future__ import annotations

import os
import subprocess
import time

from node.tasks.executor.sandbox_status import open_command, read_status


def test_the_status_of_a_grandchild_is_its_own():
    command = "read line; kill -9 $$"
    with subprocess.Popen(
        ["sh", "-c", '(sh -c "$1"; exit 3); exit 4', "sh", command], stdin=subprocess.PIPE, stderr=subprocess.DEVNULL
    ) as holder:
        while (pidfd := open_command(holder.pid)) < 0:
            time.sleep(0.01)
        holder.communicate(b"\n")
        assert holder.returncode == 4
    release = tuple(int(part) for part in os.uname().release.split("-")[0].split(".")[:2])
    assert read_status(pidfd) == (9 if release >= (6, 15) else None)
    assert open_command(holder.pid) == -1
