"""The forks of ``--remove-guards`` end, whatever the code under test does with signals."""

from __future__ import annotations

import os
import select
import signal

from tests.support.guards.forks import in_fork

LEFT_S = 20
"""Time after which a fork that nobody has ended leaves by itself."""


def test_a_fork_ends_at_its_limit():
    def hang() -> int:
        signal.alarm(0)
        select.select([], [], [], LEFT_S)
        return 0

    assert in_fork(hang, limit_s=0.01) == -signal.SIGKILL


def test_a_fork_ends_with_its_parent():
    reader, writer = os.pipe()

    def outlive() -> int:
        select.select([], [], [], LEFT_S)
        return os.write(writer, b"survived")

    def die_while_waiting() -> int:
        os.waitid = lambda *_: os.kill(os.getpid(), signal.SIGKILL)
        return in_fork(outlive)

    assert in_fork(die_while_waiting) == -signal.SIGKILL
    os.close(writer)
    with open(reader, "rb") as output:
        assert output.read() == b""
