"""Tests of finding a process in a real tmux of the user's."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import trio

from node.base.system.process_terminal import ancestors, tty_of
from node.base.system.processes import descendants
from node.terminals.user_tmux import find_user_pane, pane_with_untrusted
from tests.process.nodes import until
from tests.support.fakes.agents import needs
from tests.support.fakes.windows import PLAIN, open_user_tmux, open_window

pytestmark = needs("tmux")


def started(pid: int) -> int:
    until("it has its terminal", lambda: tty_of(pid))
    return pid


def test_a_pane_is_found_by_its_tty_whatever_the_environment_says(tmp_path: Path):
    (tmp_path / "tmux").write_text(f"#!/bin/sh\n: >{tmp_path}/ran\n")
    (tmp_path / "tmux").chmod(0o755)
    with open_user_tmux() as tmux, open_user_tmux() as other:
        other.start("new-session", "cat")
        first, _ = tmux.start("new-session", "cat")
        shell, id_ = tmux.start(
            "split-window",
            "env",
            "-i",
            f"PATH={tmp_path}",
            f"TMUX={other.socket},1,0",
            "TMUX_PANE=%0",
            "/bin/sh",
            "-c",
            "/bin/cat; :",
        )
        (pid,) = until("the child runs", lambda: descendants(started(shell)))
        pane = trio.run(find_user_pane, pid, PLAIN)
        assert pane is not None
        assert (pane.tmux.socket, pane.session, pane.id, pane.tty, pane.own) == (
            tmux.socket,
            "$0",
            id_,
            tty_of(pid),
            False,
        )
        assert ancestors(pid)[:2] == [shell, ancestors(first)[0]]
    assert not (tmp_path / "ran").exists()


def test_a_process_outside_tmux_or_on_a_terminal_of_its_own_has_no_pane():
    with open_user_tmux() as tmux, open_window(["cat"], PLAIN | {"TMUX": f"{tmux.socket},1,0"}) as window:
        shell, _ = tmux.start("new-session", "sh", "-c", "setsid -w sleep 60; :")
        inner = until(
            "it has left the terminal", lambda: [pid for pid in descendants(started(shell)) if not tty_of(pid)]
        )[0]
        try:
            for pid in (started(window.process.pid), inner, 1 << 30):
                assert trio.run(find_user_pane, pid, PLAIN) is None
        finally:
            os.kill(inner, 9)


def test_a_socket_that_another_server_has_taken_over_is_not_used():
    with open_user_tmux() as tmux, open_user_tmux() as other:
        pid, _ = tmux.start("new-session", "cat")
        other.start("new-session", "cat")
        os.rename(tmux.socket, f"{tmux.socket}~")
        os.symlink(other.socket, tmux.socket)
        found = trio.run(find_user_pane, started(pid), PLAIN)
        os.rename(f"{tmux.socket}~", tmux.socket)
        assert found is None


@needs("setpriv")
def test_a_server_inside_an_agents_sandbox_is_left_alone():
    with open_user_tmux() as tmux:
        done = subprocess.run(
            ["setpriv", "--no-new-privs", *tmux.words, "new-session", "-dPF#{pane_pid}", "cat"],
            env=PLAIN,
            capture_output=True,
            check=True,
        )
        confined_too = "NoNewPrivs:\t1" in Path("/proc/self/status").read_text()
        assert (trio.run(find_user_pane, started(int(done.stdout)), PLAIN) is not None) == confined_too


def test_of_sessions_that_share_a_window_one_with_clients_is_taken():
    assert pane_with_untrusted(b"$0 %1 /dev/pts/3 0\n$2 %1 /dev/pts/3 1\n$3 %2 /dev/pts/4 1\n", "/dev/pts/3") == (
        "$2",
        "%1",
    )
