"""Prevents this machine from going to sleep while a task runs.

A helper program (``systemd-inhibit`` or ``caffeinate``) prevents sleep as long as it runs. It reads from a pipe of this
process, so it ends with it. Without such a program the machine may go to sleep.
"""

from __future__ import annotations

import logging
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

import trio

from mesh.base.printable import one_line
from node.base.wakeup import Wakeup

REFUSED_S = 1.0
"""If the helper program ends within this time, the system has refused the request."""
LINGER_S = 2.0
"""Time for which sleep is still prevented after the last task, so that short tasks do not restart the helper program.
"""
REASON_CHARS_MAX = 120
"""Characters of the reason that `status` shows if sleep cannot be prevented; the rest is cut off."""

_log = logging.getLogger(__name__)


def holder_of(environ: Mapping[str, str], platform: str) -> list[str]:
    """Return the command that prevents sleep until its standard input ends; empty if the system has none.

    Args:
        environ: Its PATH is searched.
        platform: As ``sys.platform``.
    """
    name, *words = {
        "linux": [
            "systemd-inhibit",
            "--what=sleep:idle",
            "--mode=block",
            "--who=HiveMesh",
            "--why=a task runs here",
            "cat",
        ],
        "darwin": ["caffeinate", "-i", "cat"],
    }.get(platform, [""])
    program = shutil.which(name, path=environ.get("PATH") or "/usr/bin:/bin") if name else None
    return [program, *words] if program else []


class SleepInhibitor:
    """Prevents sleep as long as at least one ``with`` block of :meth:`held` is active.

    Args:
        command: From :func:`holder_of`.
        environ: Environment of the command.
    """

    def __init__(self, command: list[str], environ: Mapping[str, str]) -> None:
        self._command = command
        self._environ = dict(environ)
        self._wanted = 0
        self._changed = Wakeup()
        self.reason = ""

    @contextmanager
    def held(self) -> Iterator[None]:
        """Prevent sleep for a ``with`` block."""
        self._wanted += 1
        self._changed.set()
        try:
            yield
        finally:
            self._wanted -= 1
            self._changed.set()

    async def run(self) -> None:
        """Run the helper program whenever sleep must be prevented.

        If cancelled, the program ends and the machine may go to sleep.
        """
        while self._command:
            while not self._wanted:
                await self._changed.wait()
            if not await self._hold():
                return

    async def _hold(self) -> bool:
        """Prevent sleep until it is no longer needed; returns False if the system refuses, and then it is not tried
        again.
        """
        try:
            process = await trio.lowlevel.open_process(
                self._command,
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.PIPE,
                env=self._environ,
                cwd="/",
            )
        except OSError as error:
            self.reason = f"{self._command[0]} does not run: {error.strerror}"
            return False
        assert process.stdin is not None
        assert process.stderr is not None
        try:
            with trio.move_on_after(REFUSED_S):
                await process.wait()
                output = await process.stderr.receive_some(1_000)
                self.reason = _line(output) or f"{self._command[0]} ended with {process.returncode}"
                _log.info("sleep cannot be prevented while tasks run: %s", self.reason)
                return False
            await self._until_unwanted()
            return True
        finally:
            with trio.CancelScope(shield=True):
                await process.stdin.aclose()
                with trio.move_on_after(REFUSED_S):
                    await process.wait()
                if process.returncode is None:
                    process.kill()
                    await process.wait()
                await process.stderr.aclose()

    async def _until_unwanted(self) -> None:
        while self._wanted:
            await self._changed.wait()
            if not self._wanted:
                with trio.move_on_after(LINGER_S):
                    while not self._wanted:
                        await self._changed.wait()


def _line(output: bytes | bytearray) -> str:
    return one_line(output.decode("utf-8", "replace").strip().partition("\n")[0], REASON_CHARS_MAX)
