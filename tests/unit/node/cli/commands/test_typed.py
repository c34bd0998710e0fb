"""Only a command that a person has typed counts as theirs; tests/integration tries this with real shells."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator

import pytest

from node.cli.commands.say.typed import is_typed


@pytest.fixture
def terminal() -> Iterator[int]:
    """Make a terminal the standard input of this process, which it does not control."""
    (ours, theirs), before = os.openpty(), os.dup(0)
    os.dup2(theirs, 0)
    yield theirs
    os.dup2(before, 0)
    for fd in (ours, theirs, before):
        os.close(fd)


def is_typed_below(monkeypatch: pytest.MonkeyPatch, *, stdout: int = subprocess.DEVNULL, **options: int) -> bool:
    """Judge this process as if another one had started it."""
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=stdout, stderr=stdout, **options) as starter:
        monkeypatch.setattr("node.base.system.process_terminal.ancestors", lambda _: [starter.pid])
        return is_typed()


def test_nothing_is_typed_without_a_terminal(monkeypatch):
    monkeypatch.setattr(os, "isatty", lambda _: False)
    assert not is_typed()


def test_only_a_command_with_the_terminal_and_a_group_of_its_own_is_typed(terminal, monkeypatch):
    monkeypatch.setattr(os, "tcgetpgrp", lambda _: os.getpgrp())
    assert is_typed_below(monkeypatch, process_group=0)
    assert not is_typed_below(monkeypatch), "a script shares its group"
    monkeypatch.setattr(os, "tcgetpgrp", lambda _: os.getpgrp() + 1)
    assert not is_typed_below(monkeypatch, process_group=0), "it runs in the background"


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows the streams of another process")
def test_without_job_control_a_script_on_the_same_terminal_types_nothing(terminal, monkeypatch):
    assert is_typed_below(monkeypatch)
    assert not is_typed_below(monkeypatch, stdout=terminal)
