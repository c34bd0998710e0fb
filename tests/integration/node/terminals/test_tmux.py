"""The writes that a real tmux server leaves out."""

from __future__ import annotations

import shutil
from collections.abc import Iterator

import pytest
import trio

from node.terminals import tmux
from node.terminals.tmux import Pane, Tmux
from tests.process.nodes import until
from tests.support.fakes.agents import needs
from tests.support.fakes.windows import UserTmux, open_user_tmux

pytestmark = needs("tmux")


@pytest.fixture
def server() -> Iterator[UserTmux]:
    with open_user_tmux() as found:
        yield found


def start_pane(server: UserTmux, program: str) -> Pane:
    server.run("start-server", ";", "set", "-g", "remain-on-exit", "on", ";", "new-session", "-d", program)
    return Pane(Tmux(shutil.which("tmux") or "", server.socket), "$0", "%0", "", own=False)


def test_commands_that_tmux_gets_to_too_late_are_left_out(server: UserTmux, monkeypatch: pytest.MonkeyPatch):
    pane = start_pane(server, "cat")
    monkeypatch.setattr(tmux, "LATE_MS", -2_000)
    assert trio.run(pane.write, "set-buffer late") == "late"
    monkeypatch.setattr(tmux, "LATE_MS", 60_000)
    assert trio.run(pane.write, "set-buffer timely") == ""
    assert server.run("list-buffers", "-F", "#{buffer_sample}") == "timely"


def test_commands_for_a_program_that_has_ended_are_left_out(server: UserTmux):
    pane = start_pane(server, "true")
    until("it has ended", lambda: server.run("display-message", "-p", "-t", pane.id, "#{pane_dead}") == "1")
    assert trio.run(pane.write, "set-buffer written") == "ended"
    assert server.run("list-buffers") == ""
