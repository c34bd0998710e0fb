"""Finds the lines that have left a pane's screen since a viewer last got some.

tmux does not number its lines and drops the oldest, so the place is found by a checksum of the last lines before it.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Sequence
from typing import NamedTuple

from node.base.messages.attach import SCROLLBACK_BYTES_MAX
from node.terminals.tmux import Pane, TmuxFailed

NEAR_ROWS = 200
"""Rows that are read at each look. More are read only at the first, and when a flood has stopped."""
ROWS_MAX = 10_000
"""Rows that a viewer gets at one time; older ones are left out."""
MARK_ROWS = 16
_STYLE = re.compile(rb"\x1b\[[0-9;:]*m")
_ESCAPE = re.compile(rb"\x1b\[[0-9;:]*m|\x1b\][^\x1b]*\x1b\\|[\x0e\x0f]")
_FORMAT = "#{history_size} #{pane_width} #{pane_height} #{alternate_on}"


class Capture(NamedTuple):
    """The newest rows of a pane's history, each with its line end unless it continues in the next; ``total`` counts
    all.
    """

    total: int
    size: tuple[int, int]
    alternate: bool
    rows: list[bytes]


def parse_capture_untrusted(output: bytes, count: int) -> Capture:
    """Parse the answer to :func:`capture`: a line of numbers, the rows, and the same rows with wrapped ones joined.

    Raises:
        TmuxFailed: It is no such answer.
    """
    head, _, rest = output.partition(b"\n")
    if not re.fullmatch(rb"\d{1,9} \d{1,9} \d{1,9} [01]", head):
        raise TmuxFailed("tmux did not describe the pane")
    total, cols, height, alternate = map(int, head.split())
    *plain, joined = rest.split(b"\n", min(count, total))
    rows, at = [], 0
    for row in plain:
        wraps = joined.startswith(row, at) and joined[at + len(row) : at + len(row) + 1] not in (b"\n", b"")
        at = at + len(row) if wraps else joined.find(b"\n", at) + 1
        rows.append(row if wraps else row.rstrip(b" ") + b"\n")
    return Capture(total, (cols, height), bool(alternate), rows)


async def capture(pane: Pane, count: int) -> Capture:
    """Read the last rows of a pane's history; raises TmuxFailed."""
    rows = ("-p", "-e", "-t", pane.id, "-S", f"-{count}", "-E", "-1")
    output = await pane.tmux.run(
        "display-message",
        "-p",
        "-t",
        pane.id,
        _FORMAT,
        ";",
        "capture-pane",
        "-N",
        *rows,
        ";",
        "capture-pane",
        "-J",
        *rows,
    )
    return parse_capture_untrusted(output, count)


def _bare(rows: Sequence[bytes]) -> list[bytes]:
    return [_ESCAPE.sub(b"", row).rstrip() + b"\n" for row in rows]


def _mark(bare: Sequence[bytes], end: int) -> int:
    return zlib.crc32(b"".join(bare[max(0, end - MARK_ROWS) : end]))


class Scrollback:
    """One viewer's place in a pane's history.

    Attributes:
        mark: Checksum of the rows before the place; 0 at the start.
    """

    def __init__(self, mark: int) -> None:
        self.mark = mark
        self._last: Capture | None = None

    def advance(self, found: Capture, *, whole: bool) -> bytes | None:
        """Move to the end of a capture, and return the text that was passed.

        Args:
            found: The capture.
            whole: No longer capture follows; without this the result is None if the place is before the capture.
        """
        last, rows, bare = self._last, found.rows, _bare(found.rows)
        if last is not None and last.size != found.size:
            start: int | None = len(rows)  # tmux has moved and rewrapped rows, and so has the viewer's terminal.
        else:
            expected = len(rows) - (found.total - (last.total if last else 0))
            places = () if expected < 0 and not whole else (expected, *range(len(rows), -1, -1))
            first = 0 if len(rows) == found.total else MARK_ROWS
            start = next((at for at in places if first <= at <= len(rows) and _mark(bare, at) == self.mark), None)
        if start is None and not whole and len(rows) < found.total:
            return None
        self._last, self.mark = found._replace(rows=[]), _mark(bare, len(rows))
        text = b"".join(rows[start:])
        if len(text) > SCROLLBACK_BYTES_MAX - 1024:
            return text[-SCROLLBACK_BYTES_MAX:].partition(b"\n")[2]
        # A row names only what differs from the one before.
        styles = b"".join(_STYLE.findall(b"".join(rows[: start or 0]))[-16:])
        return text and styles[-1024:] + text
