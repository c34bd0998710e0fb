"""Which processes are killed for a task whose executor is gone."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from node.tasks.executor.main import MARK
from node.tasks.launcher.kill import kill_processes


def test_only_the_task_s_own_processes_are_killed(tmp_path: Path):
    task = os.urandom(16).hex()
    own, other = (
        subprocess.Popen(["/bin/cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env={MARK: mark}, bufsize=0)
        for mark in (task, f"{task}2")
    )
    with own, other:
        for process in (own, other):  # Its variables are only certain once it runs.
            process.stdin.write(b"x")
            process.stdout.read(1)
        kill_processes(tmp_path, task)
    assert (own.returncode, other.returncode) == (-9, 0)
