"""A command that asks, as a test sees it: the objects it prints, one a line, and the lines a person answers with."""

from __future__ import annotations

import json
import os
import pty
import select
import subprocess
import termios
import time
from typing import Any


class Screen:
    """One run of a command with ``--json`` that goes on and takes answers on stdin.

    Args:
        words: The whole command line.
        environ: Its environment.
    """

    def __init__(self, words: list[str], environ: dict[str, str]) -> None:
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(words, env=environ, stdin=pipe, stdout=pipe, stderr=pipe)
        self.seen: list[dict[str, Any]] = []
        self._held = b""

    def until(self, kind: str, deadline_s: float = 60.0, **fields: object) -> dict[str, Any]:
        """Read on until an object of this kind, with these fields; what stood before is in ``seen``."""
        end_s = time.monotonic() + deadline_s
        while True:
            found = self._next(end_s)
            assert found is not None, f"no {kind!r} came; before it: {self.seen[-5:]}"
            self.seen.append(found)
            if found.get("kind") == kind and all(found.get(name) == value for name, value in fields.items()):
                return found

    def say(self, line: str) -> None:
        """Type a line."""
        assert self.process.stdin is not None
        self.process.stdin.write(line.encode() + b"\n")
        self.process.stdin.flush()

    def end(self, deadline_s: float = 60.0) -> tuple[int, dict[str, Any]]:
        """Wait for the end; gives the exit code and the last object."""
        end_s = time.monotonic() + deadline_s
        while (found := self._next(end_s)) is not None:
            self.seen.append(found)
        return self.process.wait(10), self.seen[-1]

    def __enter__(self) -> Screen:
        return self

    def __exit__(self, *_: object) -> None:
        """End it, and give everything back."""
        if self.process.poll() is None:
            self.process.kill()
        self.process.communicate()

    def _next(self, end_s: float) -> dict[str, Any] | None:
        assert self.process.stdout is not None
        while b"\n" not in self._held:
            left_s = end_s - time.monotonic()
            assert left_s > 0, f"nothing more came in time; before: {self.seen[-5:]}"
            if select.select([self.process.stdout], [], [], min(left_s, 1.0))[0]:
                piece = os.read(self.process.stdout.fileno(), 65_536)
                if not piece:
                    return None
                self._held += piece
        line, _, self._held = self._held.partition(b"\n")
        found: dict[str, Any] = json.loads(line)
        return found


class Terminal:
    """One run of a command on a terminal of its own, as a person sees it; ``with`` it, or wait for its end.

    Args:
        words: The whole command line.
        environ: Its environment.
        columns: Width of the terminal; 0 is unknown.

    Attributes:
        text: What stood on the screen so far.
    """

    def __init__(self, words: list[str], environ: dict[str, str], *, columns: int = 0) -> None:
        self._ours, theirs = pty.openpty()
        termios.tcsetwinsize(theirs, (24, columns))
        self.process = subprocess.Popen(words, env=environ, stdin=theirs, stdout=theirs, stderr=theirs)
        os.close(theirs)
        self.text = ""

    def until(self, wanted: str, deadline_s: float = 30.0) -> None:
        """Read on until this stands there."""
        end_s = time.monotonic() + deadline_s
        while wanted not in self.text:
            assert time.monotonic() < end_s, self.text
            assert self._read() or self.process.poll() is None, f"it ended: {self.text}"

    def say(self, typed: str) -> None:
        """Type this."""
        os.write(self._ours, typed.encode())

    def end(self, deadline_s: float = 30.0) -> int:
        """Wait for the end; gives the exit code."""
        end_s = time.monotonic() + deadline_s
        while self._read() or self.process.poll() is None:
            assert time.monotonic() < end_s, self.text
        return self.process.wait()

    def __enter__(self) -> Terminal:
        return self

    def __exit__(self, *_: object) -> None:
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()
        os.close(self._ours)

    def _read(self) -> bool:
        """Read what there is, waiting a little; False where nothing came."""
        if not select.select([self._ours], [], [], 0.2)[0]:
            return False
        try:
            piece = os.read(self._ours, 65_536)
        except OSError:  # Nobody holds the other side any more.
            return False
        self.text += piece.decode(errors="replace")
        return bool(piece)


def choose(here: Screen, name: str) -> None:
    """Choose a machine on one screen, once it is shown there."""
    here.say(str(here.until("found", name=name)["number"]))


def digits_of(*screens: Screen) -> list[str]:
    """Wait for the digits of all these screens."""
    return [str(screen.until("digits")["digits"]) for screen in screens]


def wrong_digits(*shown: str) -> str:
    """Six digits that no screen shows."""
    return next(digits for digits in ("000000", "000001", "000002") if digits not in shown)
