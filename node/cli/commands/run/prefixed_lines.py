"""Puts a machine's name before each line of its output, so that the lines of several machines can alternate."""

from __future__ import annotations

LINE_BYTES_MAX = 1 << 20
"""Bytes of an unfinished line that are held back; a longer one is continued on a line of its own."""


class PrefixedLines:
    """One stream of one machine."""

    def __init__(self, prefix: bytes) -> None:
        self._prefix = prefix
        self._held = bytearray()

    def take(self, data: bytes) -> bytes:
        """Return the lines that a piece of output completes."""
        end = data.rfind(b"\n") + 1
        lines = b""
        if end:
            lines = self._prefixed(bytes(self._held) + data[: end - 1])
            self._held.clear()
        self._held += data[end:]
        if len(self._held) > LINE_BYTES_MAX:
            lines += self.finish()
        return lines

    def finish(self) -> bytes:
        """Return the unfinished line, if there is one."""
        held, self._held = bytes(self._held), bytearray()
        return self._prefixed(held) if held else b""

    def _prefixed(self, text: bytes) -> bytes:
        # A carriage return counts too, or a progress bar would overwrite the name.
        return b"".join(self._prefix + line for line in (text + b"\n").splitlines(keepends=True))
