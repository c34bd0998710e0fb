"""Stand-ins for the windows of a user: a program on a pseudo-terminal whose bytes a test reads, and a tmux of the
user's own.
"""

from __future__ import annotations

import os
import select
import subprocess
import tempfile
import termios
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

WAIT_S = 60.0
PLAIN = {"PATH": "/usr/bin:/bin", "TERM": "xterm-256color", "LANG": "C.UTF-8", "SHELL": "/bin/sh"}


class Window:
    """A program that leads a session on a terminal; ``shown`` has all that it wrote, as far as it was read."""

    def __init__(self, words: Sequence[str], environ: Mapping[str, str], cwd: Path | None) -> None:
        self.master, self.device = os.openpty()
        self.tty = os.ttyname(self.device)
        self.resize(80, 24)
        self.modes = termios.tcgetattr(self.device)
        self.shown = b""
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), self.device)
        self.process = subprocess.Popen(
            ["setsid", "-c", *words], env={**environ, "TERM": PLAIN["TERM"]}, cwd=cwd, **streams
        )

    def resize(self, cols: int, rows: int) -> None:
        termios.tcsetwinsize(self.master, (rows, cols))

    def read(self, time_s: float = 0.05) -> bool:
        if ready := bool(select.select([self.master], [], [], time_s)[0]):
            self.shown += os.read(self.master, 1 << 16)
        return ready

    def shows(self, text: str, time_s: float = WAIT_S) -> bool:
        end_s = time.monotonic() + time_s
        while text.encode() not in self.shown and time.monotonic() < end_s:
            self.read()
        return text.encode() in self.shown

    def wait(self, text: str) -> None:
        assert self.shows(text), f"no {text!r} in {self.shown[-2000:]!r}"

    def press(self, keys: str) -> None:
        os.write(self.master, keys.encode())

    def type_until(self, keys: str, text: str) -> None:
        """Type until a text shows; a busy machine may drop keys as late, and then a user pauses and types again."""
        for _ in range(12):
            self.press(keys)
            if self.shows(text, 5):
                return
        self.wait(text)

    def end(self, keys: str = "") -> int:
        """Read until the program has ended, pressing keys as :meth:`type_until` does, and return its exit code."""
        for _ in range(12):
            self.press(keys)
            end_s = time.monotonic() + 5
            while time.monotonic() < end_s:
                if (code := self.process.poll()) is not None:
                    while self.read(0):
                        pass
                    return code
                self.read()
        raise AssertionError(f"it has not ended: {self.shown[-2000:]!r}")


@contextmanager
def open_window(words: Sequence[str], environ: Mapping[str, str] = PLAIN, cwd: Path | None = None) -> Iterator[Window]:
    window = Window(words, environ, cwd)
    try:
        yield window
    finally:
        os.close(window.master)
        os.close(window.device)
        with suppress(subprocess.TimeoutExpired):
            window.process.wait(20)
        window.process.kill()
        window.process.wait()


class UserTmux:
    """A tmux server with a socket of any name."""

    def __init__(self, socket: str, environ: Mapping[str, str]) -> None:
        self.socket = socket
        self.environ = dict(environ)
        self.words = ["tmux", "-u", "-S", socket, "-f", os.devnull]

    def run(self, *words: str) -> str:
        return subprocess.run(
            [*self.words, *words], env=self.environ, capture_output=True, text=True, timeout=WAIT_S, check=True
        ).stdout.strip()

    def start(self, how: str, *words: str) -> tuple[int, str]:
        """Start a program with ``new-session``, ``new-window`` or ``split-window``; returns its process and
        its pane.
        """
        pid, pane = self.run(how, "-d", "-P", "-F", "#{pane_pid} #{pane_id}", *words).split()
        return int(pid), pane


@contextmanager
def open_user_tmux(environ: Mapping[str, str] = PLAIN) -> Iterator[UserTmux]:
    with tempfile.TemporaryDirectory(prefix="tmux") as folder:
        tmux = UserTmux(f"{folder}/my own; socket", environ)
        try:
            yield tmux
        finally:
            with suppress(subprocess.CalledProcessError):
                tmux.run("kill-server")
