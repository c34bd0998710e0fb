"""The output of installs is held back wherever its pieces are cut, and none is lost when it matters."""

from __future__ import annotations

import sys

import pytest

from node.cli.commands.run.install_output import HELD_BYTES_MAX, InstallOutput
from node.cli.console import Console

INSTALL = b"hivemesh: npm ci\nadded 3 packages\n10%\r100%"
FAILURE = b"hivemesh: that install ended with 1\n"


@pytest.fixture
def installs(monkeypatch: pytest.MonkeyPatch) -> InstallOutput:
    monkeypatch.setattr(Console, "on_terminal", True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys.stderr, "isatty", lambda: True)
        return InstallOutput(Console("home", {}))


def shown_of(installs: InstallOutput, of_installs: bytes, of_command: bytes, piece_bytes: int) -> bytes:
    installs.extend_to(len(of_installs))
    whole = of_installs + of_command
    return b"".join(installs.take(at, whole[at : at + piece_bytes]) for at in range(0, len(whole), piece_bytes))


@pytest.mark.parametrize("piece_bytes", [1, 7, 1000])
def test_the_name_of_an_install_and_the_commands_output_pass(installs: InstallOutput, piece_bytes: int):
    assert shown_of(installs, INSTALL, b"own\nwords", piece_bytes) == b"hivemesh: npm ci\nown\nwords"
    assert installs.finish({"state": "timed_out"}) == b""


@pytest.mark.parametrize("piece_bytes", [1, 7, 1000])
def test_a_failed_install_is_shown_although_the_task_goes_on(installs: InstallOutput, piece_bytes: int):
    assert shown_of(installs, INSTALL + FAILURE, b"own", piece_bytes) == INSTALL + FAILURE + b"own"


def test_an_install_that_runs_out_of_time_is_shown_at_the_end(installs: InstallOutput):
    shown = shown_of(installs, INSTALL, b"", 1000)
    assert installs.last_line == "100%"
    assert shown + installs.finish({"state": "timed_out"}) == INSTALL + b"\n"


def test_too_much_output_is_shown_whole(installs: InstallOutput):
    flood = INSTALL + b"x" * 2 * HELD_BYTES_MAX
    assert shown_of(installs, flood, b"own", 1 << 16) == flood + b"own"


def test_an_install_stays_hidden_if_a_signal_ends_a_silent_command(installs: InstallOutput):
    shown_of(installs, INSTALL, b"", 1000)
    assert installs.finish({"state": "failed", "reason": "signal"}) == b""
