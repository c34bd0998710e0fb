"""Keeps the output of automatic installs out of a run's own unless they fail; ``logs`` has all of it."""

from __future__ import annotations

from node.base import replies
from node.base.operations.protocol import INSTALL_FAILED
from node.cli.console import Console

HELD_BYTES_MAX = 4 << 20
"""Output of installs that is held back; with more, all of it is shown."""
_OWN_LINE = b"hivemesh: "
_LAST_LINE_BYTES = 200
_OF_COMMAND = ("exit", "signal", "cpu", "file_size", "not_found", "not_executable")
"""Reasons for a task's end that show that its installs were over."""


class InstallOutput:
    """Filters the start of one task's stderr, up to the offset that the node names in events of the kind ``install``.

    HiveMesh's own lines pass, such as the one that names each install.
    """

    def __init__(self, console: Console) -> None:
        self._is_hiding = not console.verbose
        self._end = 0
        self._held = bytearray()
        self._unfinished = bytearray()

    @property
    def last_line(self) -> str:
        """The latest line that was held back, to show progress."""
        tail = self._held[-_LAST_LINE_BYTES:] + self._unfinished[-_LAST_LINE_BYTES:]
        lines = tail.decode("utf-8", "replace").strip().splitlines()
        return lines[-1].strip() if lines else ""

    def extend_to(self, end: int) -> None:
        """Note that the output before an offset is that of installs."""
        self._end = end

    def take(self, offset: int, data: bytes) -> bytes:
        """Return the part of a piece of output that is shown."""
        if not (self._is_hiding and self._end):
            return data
        count = max(0, self._end - offset)
        passed = self._take_lines(data[:count])
        if len(self._held) + len(self._unfinished) > HELD_BYTES_MAX:
            passed += self._release()
            self._is_hiding = False
        if len(data) > count:  # The command runs, so the installs have succeeded.
            self._release()
        return passed + data[count:]

    def finish(self, task: replies.Task) -> bytes:
        """Return what is still held back, if the task may have ended during an install."""
        held = self._release()
        if task.get("state") in ("done", "cancelled") or task.get("reason") in _OF_COMMAND:
            return b""
        return held + b"\n" if held and not held.endswith(b"\n") else held

    def _take_lines(self, data: bytes) -> bytes:
        passed = b""
        *ends, rest = data.split(b"\n")
        for end in ends:
            line = bytes(self._unfinished) + end + b"\n"
            self._unfinished.clear()
            if INSTALL_FAILED.encode() in line:
                passed += self._release() + line
            elif line.startswith(_OWN_LINE):
                passed += line
            else:
                self._held += line
        self._unfinished += rest
        return passed

    def _release(self) -> bytes:
        held = bytes(self._held + self._unfinished)
        self._held.clear()
        self._unfinished.clear()
        return held
