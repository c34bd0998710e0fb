"""The lock of a home between real processes."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

from node.base.home.lock import lock_holder, lock_home, make_home
from node.base.home.paths import find_home

HOLD = """
import sys
from node.base.home.paths import find_home
from node.base.home.lock import lock_home, make_home
home = find_home(sys.argv[1], {})
make_home(home)
with lock_home(home):
    print("held", flush=True)
    sys.stdin.read()
"""


def hold(path: Path) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [sys.executable, "-c", HOLD, str(path)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def end(process: subprocess.Popen[str]) -> None:
    process.communicate(timeout=60)


def test_one_of_ten_starts_at_once_gets_the_home(tmp_path):
    """Ten starts at once, one lives; SIGKILL it, and the next start works."""
    crowd = [hold(tmp_path / "h") for _ in range(10)]
    outputs = []
    for process in crowd:
        line = process.stdout.readline()  # empty once it has ended
        outputs.append(line)
    winners = [process for process, line in zip(crowd, outputs, strict=True) if line == "held\n"]
    assert len(winners) == 1
    for process in crowd:
        if process is not winners[0]:
            _, err = process.communicate(timeout=60)
            assert process.returncode != 0
            assert f"pid {winners[0].pid}" in err
    winners[0].send_signal(signal.SIGKILL)
    end(winners[0])
    with lock_home(find_home(str(tmp_path / "h"), {})):
        assert lock_holder(find_home(str(tmp_path / "h"), {})) == os.getpid()


def test_a_process_started_below_the_node_does_not_keep_the_lock(tmp_path):
    home = find_home(str(tmp_path), {})
    make_home(home)
    with lock_home(home):
        child = subprocess.Popen(
            [sys.executable, "-c", "import sys; sys.stdin.read()"], stdin=subprocess.PIPE, close_fds=False
        )
    try:
        # The kernel wakes the parent a moment before it closes the child's files; a start waits that long as well.
        with lock_home(home):
            assert child.poll() is None
    finally:
        child.communicate(timeout=60)
