"""Typing is recognised on a real pseudo-terminal."""

import os
import subprocess

import pytest

from node.base.system import terminal_input
from node.base.system.terminal_input import is_typing


def test_input_counts_as_typing_and_output_does_not(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(terminal_input, "TYPING_S", 600)
    keyboard, terminal = os.openpty()
    script = 'exec <"$0"; echo ready; exec cat'
    with subprocess.Popen(
        ["sh", "-c", script, os.ttyname(terminal)], stdout=subprocess.PIPE, start_new_session=True
    ) as program:
        try:
            assert program.stdout.readline() == b"ready\n"
            os.utime(os.ttyname(terminal), (1000, 1000))
            os.write(terminal, b"output\n")
            assert not is_typing(program.pid)
            os.write(keyboard, b"key\n")
            assert program.stdout.readline() == b"key\n"
            assert is_typing(program.pid)
        finally:
            program.kill()
            os.close(keyboard)
            os.close(terminal)
    assert not is_typing(program.pid)


def test_a_pipe_is_no_terminal():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as program:
        assert not is_typing(program.pid)
