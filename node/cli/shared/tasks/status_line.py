"""Status line below the output of a task, on terminals only: state, time, cost and sent bytes."""

from __future__ import annotations

import sys
from collections.abc import Mapping

from mesh.base.printable import duration
from node.cli.console import Console, age, counted, shown, size
from node.cli.text_width import width_of


def status_text(event: Mapping[str, object], name: str, install_line: str = "") -> str:
    """Return the text of the status line.

    Args:
        event: An event of the kind ``progress``; missing and invalid fields are left out.
        name: Name of the worker.
        install_line: The latest line of an install whose output is not shown.
    """
    state = str(event.get("state", ""))
    parts = [shown(name), shown(state)]
    if state == "queued" and _number(event, "sent_bytes") is not None:
        total = _number(event, "pack_bytes")
        parts = [
            shown(name),
            f"sending the tree: {size(_number(event, 'sent_bytes'))}B of {size(total)}B"
            if total
            else "packing the tree",
        ]
    if state == "accepted" and (ahead := _number(event, "ahead")):
        parts = [shown(name), f"queued behind {ahead}"]
    if state in ("queued", "offered", "accepted") and event.get("reason"):
        parts = [shown(name), f"waiting: {shown(event['reason'])}"]
    is_installing = state == "starting" and bool(install_line)
    if is_installing:
        parts = [shown(name), "installing"]
    if event.get("asks"):
        parts = [shown(name), "the agent waits for an answer"]
    seconds = _number(event, "elapsed_s")
    if seconds is not None:
        parts.append(duration(seconds))
    if is_installing:
        parts.append(shown(install_line))
    elif steps := _number(event, "steps"):
        parts.append(counted(steps, "step"))
    elif "steps" not in event and (output := _number(event, "output_bytes")):
        parts.append(f"{size(output)}B of output")
    cost = event.get("cost_usd")
    if isinstance(cost, int | float):
        parts.append(f"${cost:.2f}")
    if (unheard_s := _number(event, "unheard_s")) and unheard_s >= UNHEARD_S:
        parts.append(f"unreachable for {age(unheard_s)}; the task continues")
    return "  ".join(part for part in parts if part)


UNKNOWN_COLUMNS = 80
"""Width of the line if the terminal does not report its own."""
NO_FILES = (
    "the task runs in an empty directory, because yours is not in a git repository; to send your files, add `--with .`"
)
UNHEARD_S = 10
"""Seconds for which a worker must be unreachable before it is shown."""


def _number(event: Mapping[str, object], name: str) -> int | None:
    found = event.get(name)
    return found if isinstance(found, int) and not isinstance(found, bool) and found >= 0 else None


class LiveLine:
    """Draws the status line on stderr, and erases it before other output.

    Args:
        console: The console; without a terminal, and with ``-q`` or ``--json``, nothing is drawn.
    """

    def __init__(self, console: Console) -> None:
        self.wanted = (
            console.on_terminal and sys.stderr.isatty() and not console.quiet and console.environ.get("TERM") != "dumb"
        )
        self._console = console
        self._text = ""
        self._drawn = False
        self._at_start = True

    def show(self, text: str) -> None:
        """Draw the line again, unless the output ended in the middle of a line."""
        self._text = text
        if self.wanted and self._at_start:
            columns = self._console.columns or UNKNOWN_COLUMNS
            while text and width_of(text) >= columns:
                text = text[:-1]
            self._write(f"\r\x1b[2m{text}\x1b[0m\x1b[K")
            self._drawn = True

    def clear(self) -> None:
        """Erase the line."""
        if self._drawn:
            self._write("\r\x1b[K")
            self._drawn = False

    def forget(self) -> None:
        """Keep the line from being drawn again until it has a new text."""
        self._text = ""

    def interrupt(self) -> None:
        """Prepare for a message after Ctrl-C, which the terminal has drawn as ``^C`` behind the line or the output."""
        if self._drawn:
            self.clear()
        elif self.wanted:
            self._write("\n")
            self._at_start = True

    def wrote(self, text: str) -> None:
        """Draw the line again below text that was written since it was erased."""
        if text:
            self._at_start = text.endswith("\n")
        if self._text:
            self.show(self._text)

    def _write(self, text: str) -> None:
        try:
            sys.stderr.write(text)
            sys.stderr.flush()
        except OSError:
            self.wanted = False
