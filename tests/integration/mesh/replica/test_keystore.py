"""The key store under another user, kills and a full disk."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.unit.mesh.replica.test_keystore import home

__all__ = ["home"]  # fixtures
ROOT = Path(__file__).parents[4]


def test_an_unreadable_key_is_named(home: Path):
    """Run as a user who may not read the file."""
    if os.geteuid() != 0:
        pytest.skip("only root can start a process as somebody else")
    code = """
import ctypes, os, sys
from pathlib import Path
from mesh.base.errors import Damaged
from mesh.replica.keystore import read_key
os.setgid(65534); os.setuid(65534)
try:
    read_key(Path(sys.argv[1]))
except Damaged as damaged:
    print(damaged.path)
"""
    key = home / "identity" / "node.key"
    done = subprocess.run(
        [sys.executable, "-c", code, str(key)], cwd=ROOT, capture_output=True, text=True, timeout=60, check=False
    )
    assert done.stdout.strip() == str(key), done.stderr


KILLED = """
import os, shutil, signal, sys
from pathlib import Path
from mesh.base.errors import MeshError
from tests.unit.mesh.replica.test_keystore import NEW, OLD, STEPS, settle, start
place, fresh = Path(sys.argv[1]), sys.argv[2] == "fresh"
step = 0
while True:
    step += 1
    home = place / str(step)
    home.mkdir()
    if not fresh:
        settle(home, OLD)
    child = os.fork()
    if child == 0:
        calls = 0
        def killing(real):
            def call(*a, **k):
                global calls
                calls += 1
                if calls == step:
                    os.kill(os.getpid(), signal.SIGKILL)
                return real(*a, **k)
            return call
        for name in STEPS:
            setattr(os, name, killing(getattr(os, name)))
        settle(home, NEW)
        os._exit(0)
    _, status = os.waitpid(child, 0)
    from mesh.replica.join_credentials import finish_move, is_fresh
    finish_move(home)
    if is_fresh(home):
        state = "fresh"
        settle(home, NEW)
    else:
        state = {OLD.genesis: "old", NEW.genesis: "new"}[start(home).genesis]
        left = sorted(p.name for p in home.iterdir())
        assert left in (["identity", "mesh.db"], ["identity", "mesh.db", "moving"]), left
    print(state, flush=True)
    if os.WIFEXITED(status):
        break
    assert os.WTERMSIG(status) == signal.SIGKILL
"""


@pytest.mark.parametrize("what", ["fresh", "old"])
def test_a_kill_at_any_step_leaves_the_old_state_or_the_new_one(tmp_path: Path, what: str):
    """A real process, really killed before each call that changes the disk, while founding and while moving."""
    done = subprocess.run(
        [sys.executable, "-c", KILLED, str(tmp_path), what],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    states = done.stdout.split()
    assert len(states) > 10
    assert states == [what] * states.count(what) + ["new"] * states.count("new"), "once decided, decided"
    assert states.count(what) > 5
    assert states.count("new") > 3
    assert signal.SIGKILL


FULL = """
import os, sys
from pathlib import Path
from mesh.base.errors import MeshError
from tests.unit.mesh.replica.test_keystore import NEW, OLD, settle, start
home = Path(sys.argv[1])
settle(home, OLD)
ballast = home / "ballast"
free = 0
while True:
    stats = os.statvfs(home)
    ballast.write_bytes(bytes(max(0, stats.f_bavail * stats.f_frsize - free)))
    try:
        settle(home, NEW)
        outcome = "moved"
    except MeshError as fault:
        outcome = type(fault).__name__
    ballast.unlink()
    genesis = start(home).genesis
    print(outcome, {OLD.genesis: "old", NEW.genesis: "new"}[genesis])
    if outcome == "moved":
        break
    free += 4096
"""


def test_a_full_disk_at_any_point_leaves_the_old_state_or_the_new_one(tmp_path: Path):
    """A real tmpfs with four kilobytes more room at each try: also where SQLite's journal fits and its file
    does not.
    """
    flags = ["-m"] if os.geteuid() == 0 else ["-rm"]
    if (
        shutil.which("unshare") is None
        or subprocess.run(["unshare", *flags, "true"], capture_output=True, check=False).returncode
    ):
        pytest.skip("mount namespaces cannot be made here")
    command = (
        f'mount -t tmpfs -o size=3m tmpfs {tmp_path} && mkdir {tmp_path}/home && exec {sys.executable} -c "$0" '
        f"{tmp_path}/home"
    )
    done = subprocess.run(
        ["unshare", *flags, "sh", "-c", command, FULL],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    *before, last = [tuple(line.split()) for line in done.stdout.splitlines()]
    assert last == ("moved", "new")
    assert len(before) > 5
    assert {state for _, state in before} == {"old"}, "nothing was said to have failed that happened"
    assert {fault for fault, _ in before} <= {"OurFault", "StorageFull"}
