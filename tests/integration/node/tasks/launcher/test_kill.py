"""Killing the remaining processes of a task, with or without its executor: found by mark, descent, pid and
start time.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from node.base.system.processes import stat_fields
from node.tasks.launcher.kill import continue_stopped, kill_processes
from tests.process.nodes import until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")


def test_a_reused_pid_is_left_alone(tmp_path: Path):
    """The recorded pid belongs to another process with a different start time."""
    with subprocess.Popen(["sleep", "60"]) as other:
        (tmp_path / "birth").write_text(f"1 1 {other.pid} 12345\n")
        assert kill_processes(tmp_path, "no-such-task") == 0
        for text in ("", "x", "1 2 3", "1 2 x y"):
            (tmp_path / "birth").write_text(text)
            assert kill_processes(tmp_path, "no-such-task") == 0
        assert other.poll() is None
        other.kill()


def test_a_stopped_parent_and_its_unmarked_children_are_killed(tmp_path: Path):
    """`kill -STOP $PPID`, then a child without the mark in a session of its own."""
    script = "setsid env -i sleep 300 & sleep 300 & echo $!; kill -STOP $$; wait"
    env = {"PATH": os.environ["PATH"], "HIVEMESH_TASK": "stopped-task"}
    with (
        subprocess.Popen(["sh", "-c", script], env=env, stdout=subprocess.PIPE) as parent,
        subprocess.Popen(["sleep", "60"]) as bystander,
    ):
        assert parent.stdout is not None
        parent.stdout.readline()
        os.waitid(os.P_PID, parent.pid, os.WSTOPPED | os.WNOWAIT)
        until("the bystander sleeps", lambda: stat_fields(bystander.pid)[:1] == [b"S"])
        assert kill_processes(tmp_path, "stopped-task", executor=parent.pid) == 2
        assert parent.wait(timeout=10) == -9
        assert kill_processes(tmp_path, "stopped-task") == 0
        assert stat_fields(bystander.pid)[:1] == [b"S"]
        bystander.kill()


def test_stopped_processes_are_continued():
    env = {"PATH": os.environ["PATH"], "HIVEMESH_TASK": "woken-task"}
    with subprocess.Popen(["sh", "-c", "kill -STOP $$; exit 7"], env=env) as stopped:
        os.waitid(os.P_PID, stopped.pid, os.WSTOPPED | os.WNOWAIT)
        continue_stopped("another-task")
        assert stat_fields(stopped.pid)[:1] == [b"T"]
        continue_stopped("woken-task")
        assert stopped.wait(timeout=10) == 7
