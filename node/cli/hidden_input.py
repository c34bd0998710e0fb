"""Reads secrets from a terminal without showing them, so that they reach neither its scrollback nor a recording."""

from __future__ import annotations

import sys
import termios
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def hidden_input(prompt: str) -> Iterator[None]:
    """If stdin is a terminal, show a prompt and switch the echo off during the block.

    Unlike ``getpass`` it lets the block read several lines, and discards those that are left, which the shell would
    run.
    """
    if not sys.stdin.isatty():
        yield
        return
    terminal = sys.stdin.fileno()
    before = termios.tcgetattr(terminal)
    termios.tcsetattr(terminal, termios.TCSADRAIN, [*before[:3], before[3] & ~termios.ECHO, *before[4:]])
    try:
        print(prompt, end="", file=sys.stderr, flush=True)
        yield
    finally:
        termios.tcsetattr(terminal, termios.TCSAFLUSH, before)
        print(file=sys.stderr)
