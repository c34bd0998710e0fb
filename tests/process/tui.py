"""The real ``hivemesh fleet tui`` in a tmux server of its own, as a person sees it."""

from __future__ import annotations

import shlex
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.process.nodes import Node, until


class Window:
    """One program in a window of a private tmux server."""

    def __init__(self, socket: Path, environ: dict[str, str]) -> None:
        self._socket, self._environ = socket, environ

    def tmux(self, *words: str, check: bool = True) -> str:
        words = ("tmux", "-u", "-f", "/dev/null", "-S", str(self._socket), *words)
        return subprocess.run(words, env=self._environ, capture_output=True, text=True, timeout=60, check=check).stdout

    def keys(self, *keys: str) -> None:
        """Press keys, by their names in tmux."""
        self.tmux("send-keys", *keys)

    def mouse(self, *reports: tuple[int, int, int, str]) -> None:
        """Send what a terminal reports of the mouse: button code, column and row from 0, and ``M`` for down or ``m``
        for up.
        """
        self.tmux("send-keys", "-l", "".join(f"\x1b[<{code};{x + 1};{y + 1}{end}" for code, x, y, end in reports))

    def click(self, text: str, button: int = 0) -> None:
        """Click on the first place of a text."""
        self.shows(text)
        x, y = next((line.index(text), y) for y, line in enumerate(self.text().splitlines()) if text in line)
        self.mouse((button, x, y, "M"), (button, x, y, "m"))

    def hides(self, text: str) -> None:
        """Wait until a text has left the screen; a failure shows it."""
        try:
            until(f"{text!r} has left the screen", lambda: text not in self.text())
        except AssertionError as there:
            there.add_note(self.text())
            raise

    def fact(self, name: str) -> str:
        """Read a format variable of tmux."""
        return self.tmux("display-message", "-p", f"#{{{name}}}").strip()

    def text(self) -> str:
        return self.tmux("capture-pane", "-p")

    def ends(self, code: int) -> None:
        """Wait for an exit code. The shell prints it, because tmux 3.3 sometimes misses the end of a pane's process."""
        self.shows(f"exit={code}=")

    def shows(self, *texts: str) -> None:
        """Wait until all texts are on the screen; a failure shows it."""
        try:
            until(f"{texts} are on the screen", lambda: all(map(self.text().__contains__, texts)))
        except AssertionError as missing:
            missing.add_note(self.text())
            raise


@contextmanager
def open_window(
    node: Node, words: Sequence[str], size: tuple[int, int] = (80, 24), cwd: Path | None = None, *, typed: bool = False
) -> Iterator[Window]:
    """Run a command line as a machine's user; the program does not know that it is in a tmux."""
    with tempfile.TemporaryDirectory(prefix="tui-") as folder:
        window = Window(Path(folder, "socket"), node.environ | {"LANG": "C.UTF-8", "SHELL": "/bin/sh"})
        options = ("set", "-g", "status", "off", ";")
        # Like an interactive shell, this one outlives a Ctrl-C.
        command = f"trap : INT; env -u TMUX {shlex.join(words)}; echo exit=$?=; exec cat"
        if typed:  # With job control, as at an interactive shell.
            command = f"set -m; {command}"
        window.tmux(
            *options, "new-session", "-d", "-x", str(size[0]), "-y", str(size[1]), "-c", str(cwd or node.user), command
        )
        try:
            yield window
        finally:
            window.tmux("kill-server", check=False)
