"""Tests of ``run -t`` between real nodes, from a real terminal."""

from __future__ import annotations

import signal
import termios
from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.cli.client import call
from tests.process.nodes import Node, open_network, until
from tests.support.fakes.agents import needs
from tests.support.fakes.windows import Window, open_window


@dataclass
class Fleet:
    laptop: Node
    mini: Node

    def run(self, script: str, cwd: Path | None = None) -> AbstractContextManager[Window]:
        return open_window(
            self.laptop.words("run", "-t", "mini", "--", "bash", "-c", script),
            self.laptop.environ,
            cwd or self.laptop.user,
        )


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_network(tmp_path_factory.mktemp("tty")) as network:
        yield Fleet(*network.mesh("laptop", "mini"))


@pytest.fixture(params=["off", pytest.param("require", marks=needs("bwrap"))])
def either(fleet: Fleet, request: pytest.FixtureRequest) -> Iterator[Fleet]:
    fleet.mini.ask("config", "set", "tasks.sandbox", request.param)
    yield fleet
    fleet.mini.ask("config", "set", "tasks.sandbox", "off")


def test_a_shell_has_job_control_size_and_its_exit_code(either: Fleet):
    with either.run("echo $TERM $(stty size </dev/tty); PS1='ready> ' exec bash --norc") as window:
        window.wait("xterm-256color 24 80")
        window.wait("ready> ")
        window.type_until(
            "\x15bash -c 'trap \"echo on$((1+2))\" CONT; echo up$((1+1)); while :; do read -t 0.1; done'\r", "up2"
        )
        window.type_until("\x1a", "Stopped")
        window.type_until("\x15fg\r", "on3")
        window.shown = b""
        window.type_until("\x03", "ready> ")
        window.resize(100, 30)
        window.type_until("\x15until [ \"$(stty size)\" != '24 80' ]; do sleep 0.05; done; stty size\r", "30 100")
        assert window.end("\x15exit 7\r") == 7
        assert termios.tcgetattr(window.device) == window.modes
        assert b"no job control" not in window.shown


def test_ctrl_c_ends_a_flood(fleet: Fleet):
    with fleet.run("exec yes") as window:
        window.wait("y\r\ny\r\n")
        assert window.end("\x03") == 128 + signal.SIGINT


def test_only_allowed_sequences_arrive_and_modes_are_reset(fleet: Fleet):
    hostile = (
        r"\e]52;c;Y2FuYXJ5\a\e]1337;File=canary\a\eP+qcanary\e\\\e_Gcanary\e\\\e[21t\e[>q\e[6n\e]0;title\a\e[?1049h\e["
        r"?1006h\e[31mred"
    )
    with fleet.run(rf"stty -echo; printf '{hostile}\e]5'; read -rd R; printf '2;c;canary\aend'; read -r") as window:
        window.wait("redend")
        assert window.end("\rleft over") == 0
        for sequence in (b"canary", b"]52", b"Y2Fu", b"[21t", b"[>q", b"[6n"):
            assert sequence not in window.shown
        before, after = window.shown.split(b"redend")
        assert all(
            sequence in before for sequence in (b"\x1b]2;mini: title\x07", b"\x1b[?1049h", b"\x1b[?1006h", b"\x1b[31m")
        )
        assert all(sequence in after for sequence in (b"\x1b[?1049l", b"\x1b[?1006l"))


def test_a_closed_window_cancels_the_command(fleet: Fleet):
    with fleet.run("echo started; sleep 600") as window:
        window.wait("started")
    until("it is cancelled", lambda: call(find_home(str(fleet.laptop.home), {}), "tasks")[0]["state"] == "cancelled")


def test_without_a_terminal_it_says_what_to_use(fleet: Fleet):
    assert "-i" in fleet.laptop.run("run", "-t", "mini", "--", "true", code=125).err


def test_keys_that_a_stopped_worker_gets_late_are_dropped_and_the_user_is_told(fleet: Fleet):
    with fleet.run('echo asking; while read -r line; do echo "got <$line>"; done') as window:
        window.type_until("\x15one\r", "got <one>")
        assert fleet.mini.process is not None
        fleet.mini.process.send_signal(signal.SIGSTOP)
        try:
            window.press("late\r")
            window.type_until("x", "no connection to mini")
        finally:
            fleet.mini.process.send_signal(signal.SIGCONT)
        window.type_until("\x15two\r", "got <two>")
        assert b"got <late" not in window.shown


def test_an_enter_typed_into_a_busy_program_answers_nothing(fleet: Fleet, tmp_path: Path):
    with fleet.run(
        f"echo busy; until [ -e {tmp_path}/go ]; do sleep 0.1; done; read -rp 'sure? ' a; echo \"got <$a>\""
    ) as window:
        window.wait("busy")
        window.type_until("y\r", "does not read its input")
        (tmp_path / "go").touch()
        window.wait("sure? ")
        window.type_until("\x15n\r", "got <")
        assert window.end() == 0
        assert b"got <n>" in window.shown


def test_the_escape_leaves_the_command_and_cancels_it(fleet: Fleet):
    with fleet.run('while read -r line; do echo "got $line"; done') as window:
        window.type_until("\x15one\r", "got one")
        assert window.end("\r~.") == 125
        assert termios.tcgetattr(window.device) == window.modes
    until("it is cancelled", lambda: fleet.laptop.ask("task", "list")[0]["state"] == "cancelled")
