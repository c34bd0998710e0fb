"""Tests of the command line with real nodes on loopback."""

from __future__ import annotations

import json
import os
import signal
import socket
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from node.base.home.lock import lock_holder
from node.base.home.paths import Home, control_address, find_home
from tests.process.preloaded import Forked
from tests.support.fakes.commands import PROGRAM, PYTHONPATH, ROOT, Ran

UP = ["up", "-d", "--listen", "127.0.0.1:0", "--no-discovery"]


class Machine:
    """One home, and the commands given to it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._node: Forked | None = None
        self.home: Home = find_home(str(folder), {})
        self.environ = {
            **os.environ,
            "HOME": str(folder.parent / "user"),
            "HIVEMESH_HOME": str(folder),
            "PYTHONPATH": PYTHONPATH,
        }

    def __call__(self, *words: str, stdin: str = "", code: int | None = 0, may_fork: bool = True) -> Ran:
        """Run a command; a node that it starts in the background is a new interpreter in any case."""
        if not may_fork:
            done = subprocess.run(
                [*PROGRAM, *words], env=self.environ, input=stdin.encode(), capture_output=True, timeout=60, check=False
            )
            out, err = done.stdout, done.stderr
        else:
            done = Forked(words, self.environ, Path.cwd())
            out, err = done.communicate(stdin.encode(), timeout=60)
        ran = Ran(done.returncode, out.decode(), err.decode())
        assert code is None or ran.code == code, (words, ran)
        assert "Traceback" not in ran.err
        return ran

    def up(self, *options: str) -> None:
        """Start the node in the foreground, which is cheaper where its start is not the subject."""
        self._node = Forked(["up", *UP[2:], *options], self.environ, Path.cwd())
        assert self._node.stdout.readline()

    @property
    def pid(self) -> int | None:
        return lock_holder(self.home)

    def kill(self) -> None:
        if self.pid:
            os.kill(self.pid, signal.SIGKILL)
        if self._node is not None:
            self._node.communicate(timeout=60)


@pytest.fixture
def machine(tmp_path):
    found = Machine(tmp_path / "a")
    yield found
    found.kill()


def test_a_second_start_names_the_first_and_the_next_after_a_kill_has_the_same_key(machine):
    machine.up("--name", "mini")
    first = json.loads(machine("--json", "status").out)["node"]
    assert f"pid {machine.pid}" in machine(*UP, code=5).err
    machine.kill()
    machine.up()
    again = json.loads(machine("--json", "status").out)["node"]
    assert (again["fingerprint"], again["name"]) == (first["fingerprint"], "mini")


@pytest.mark.parametrize("name", ["x" * 140, "한" * 60], ids=["long", "hangul"])
def test_a_deep_home_works_in_all(tmp_path, name):
    machine = Machine(tmp_path / name)
    try:
        machine.up()
        assert len(os.fsencode(control_address(machine.home))) <= 100
        machine("status")
        machine("down")
    finally:
        machine.kill()


def test_a_taken_port_names_its_holder(machine):
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        ran = machine("up", "-d", "--no-discovery", "--listen", f"127.0.0.1:{port}", code=1)
    assert f"pid {os.getpid()}" in ran.err
    assert str(port) in ran.err
    assert machine.pid is None


def test_garbage_on_the_socket_leaves_the_node_up(machine):
    machine.up()
    address = control_address(machine.home)
    for data in (b"", b"\n", b"\xff" * 1000, b"{" * 400_000, b'{"v":1,"verb":"status"', os.urandom(100_000) + b"\n"):
        with socket.socket(socket.AF_UNIX) as rude:
            rude.connect(address)
            try:
                rude.sendall(data)
            except (BrokenPipeError, ConnectionResetError):
                continue
    assert stat.S_IMODE(os.stat(address).st_mode) == 0o600
    machine("status")


def test_ctrl_c_while_the_command_is_imported_is_silent(tmp_path):
    launcher, entry = (
        tmp_path / "hivemesh" / "__main__.py",
        tmp_path / "hivemesh" / "packages" / "node" / "cli" / "entry.py",
    )
    entry.parent.mkdir(parents=True)
    for folder in (entry.parent, entry.parent.parent):
        (folder / "__init__.py").touch()
    launcher.write_bytes((ROOT / "node" / "__main__.py").read_bytes())
    entry.write_text("import os, signal\nos.kill(os.getpid(), signal.SIGINT)\n")
    ran = subprocess.run(
        [sys.executable, "-E", launcher],
        capture_output=True,
        timeout=30,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
    )
    assert (ran.returncode, ran.stdout, ran.stderr) == (130, b"", b"")


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP], ids=lambda number: number.name)
def test_a_node_in_the_foreground_ends_in_order(machine, number):
    process = subprocess.Popen(
        [*PROGRAM, "up", *UP[2:]],
        env=machine.environ,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        preexec_fn=lambda: signal.signal(number, signal.SIG_DFL),  # the tests themselves may run under nohup
    )
    assert process.stdout is not None
    assert "  " in process.stdout.readline()
    machine("status")
    process.send_signal(number)
    _, err = process.communicate(timeout=20)
    assert (process.returncode, err) == (0, "")
    assert not os.path.exists(control_address(machine.home))
    assert machine.pid is None
