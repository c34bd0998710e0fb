"""A user's terminal windows, played by a private tmux: they run ``attach``, take keys, and show pictures and raw
output.
"""

from __future__ import annotations

import shlex
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.process.nodes import NEAR_S, Node, pause

_SETTINGS = (
    "set -g exit-empty off\nset -g status off\nset -s escape-time 0\nset -g history-limit 50000\n"
    "set -g default-shell /bin/sh\n"
)


class Windows:
    """The tmux server."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._count = 0
        (folder / "conf").write_text(_SETTINGS)

    def tmux(self, *words: str, stdin: bytes = b"") -> str:
        """Run one of its commands."""
        command = ["tmux", "-u", "-S", f"{self.folder}/tmux", "-f", f"{self.folder}/conf", *words]
        environ = {"PATH": "/usr/local/bin:/usr/bin:/bin", "LANG": "C.UTF-8"}
        return subprocess.run(
            command, input=stdin, env=environ, capture_output=True, check=True, timeout=NEAR_S
        ).stdout.decode(errors="replace")

    def open(
        self, words: list[str], environ: dict[str, str], size: tuple[int, int] = (80, 24), *, typed: bool = False
    ) -> Window:
        """Run a command in a new window; afterwards the window prints the exit code and records its further input."""
        self._count += 1
        window = Window(self, f"window{self._count}")
        variables = [f"{key}={value}" for key, value in environ.items() if key not in ("TMUX", "TERM")]
        command = shlex.join(["env", "-i", "TERM=xterm-256color", *variables, *words])
        if typed:  # With job control, as at an interactive shell.
            command = f"set -m; {command}"
        script = self.folder / f"{window.name}.sh"
        script.write_text(
            f"tmux wait-for {window.name}; echo before; {command}; echo exit=$?; exec cat >{window.input_file}"
        )
        self.tmux(
            "new-session",
            "-d",
            "-s",
            window.name,
            "-x",
            str(size[0]),
            "-y",
            str(size[1]),
            "sh",
            str(script),
            ";",
            "pipe-pane",
            "-t",
            window.target,
            f"cat >{window.output_file}",
            ";",
            "wait-for",
            "-S",
            window.name,
        )
        return window

    def attach(self, node: Node, *words: str, size: tuple[int, int] = (80, 24)) -> Window:
        """Run ``attach``, and wait for its first output."""
        window = self.open(node.words("terminal", "attach", *words), node.environ, size)
        window.until("tmux draws", lambda: b"\x1b[?1h" in window.raw())
        return window


class Window:
    """One window."""

    def __init__(self, windows: Windows, name: str) -> None:
        self.tmux, self.name, self.target = windows.tmux, name, f"={name}:"
        self.output_file, self.input_file = windows.folder / f"{name}.out", windows.folder / f"{name}.in"

    def screen(self, *options: str) -> str:
        """Read the picture."""
        return self.tmux("capture-pane", "-p", "-t", self.target, *options)

    def raw(self) -> bytes:
        """Read all bytes that the window has got."""
        return self.output_file.read_bytes() if self.output_file.exists() else b""

    def state(self, form: str) -> str:
        """Expand a format of tmux."""
        return self.tmux("display-message", "-p", "-t", self.target, form).strip()

    def pid(self) -> int:
        """Return the process of the window's command."""
        shell = self.state("#{pane_pid}")
        return int(Path(f"/proc/{shell}/task/{shell}/children").read_text())

    def until(self, what: str, true: Callable[[], Any]) -> Any:
        """Wait for a condition; a failure shows the picture."""
        begun_s = time.monotonic()
        while not (found := true()):
            assert time.monotonic() < begun_s + NEAR_S, f"not in time: {what}\n{self.screen()}"
            pause(begun_s)
        return found

    def wait(self, text: str) -> None:
        """Wait for a text in the picture."""
        self.until(f"{text!r} is shown", lambda: text in self.screen("-J"))

    def send(self, keys: bytes) -> None:
        """Type bytes once."""
        self.tmux("load-buffer", "-", ";", "paste-buffer", "-dr", "-t", self.target, stdin=keys)

    def type(self, keys: bytes, worked: Callable[[], Any] | str) -> None:
        """Type until it has worked; as a user does, again only after a notice that keys were dropped or not sent."""
        seen = len(self.raw())
        self.send(keys)

        def has_worked() -> bool:
            return bool(worked in self.screen("-J") if isinstance(worked, str) else worked())

        def look() -> bool:
            nonlocal seen
            if has_worked():
                return True
            if b"keys dropped" in (new := self.raw()[seen:]) or b"keys are not sent" in new:
                self.until(
                    "the notice has gone",
                    lambda: (
                        has_worked() or not any(text in self.screen() for text in ("keys dropped", "keys are not sent"))
                    ),
                )
                seen = len(self.raw())
                if not has_worked():
                    self.send(keys)
            return False

        self.until(f"{keys[:40]!r} has worked", look)

    def leave(self) -> None:
        """Leave ``attach`` by its key."""
        self.type(b"\x02d", "exit=0")

    def close(self) -> None:
        """Close the window."""
        self.tmux("kill-session", "-t", self.target)


@contextmanager
def open_windows() -> Iterator[Windows]:
    """Yield the server, and end it with all its windows."""
    with tempfile.TemporaryDirectory(prefix="windows-", ignore_cleanup_errors=True) as folder:
        windows = Windows(Path(folder))
        windows.tmux("start-server")
        try:
            yield windows
        finally:
            windows.tmux("kill-server")
