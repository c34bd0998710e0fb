"""Ctrl-C while a pager or an editor has the terminal."""

import os
import signal

import pytest

from node.cli.foreground import run_in_foreground


def test_ctrl_c_takes_effect_only_after_the_program_and_only_if_that_fails(tmp_path):
    before, done = signal.getsignal(signal.SIGINT), tmp_path / "done"
    assert run_in_foreground(["sh", "-c", "kill -INT $PPID"], os.environ) == 0
    assert run_in_foreground(["sh", "-c", "exit 3"], os.environ) == 3
    with pytest.raises(KeyboardInterrupt):
        # subprocess.run would kill it after 0.25 s.
        run_in_foreground(["sh", "-c", f"kill -INT $PPID; sleep 0.5; touch {done}; exit 1"], os.environ)
    assert done.exists()
    assert signal.getsignal(signal.SIGINT) is before
