"""End of the last run of a node, read from its log, so that `status` and `doctor` can show why no node runs."""

from __future__ import annotations

import json
import os

from node.base.home.paths import read_note
from node.base.system.disk import read_end

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from node.base.home.paths import Home

END_BYTES_MAX = 64 * 1024
"""Bytes read from the end of the log; if the last run is not in them, it counts as stopped or killed."""
STACKS_FILE = "stacks.log"
"""File beside the log, to which the interpreter writes its stacks when it crashes or gets SIGUSR1."""
STARTING, STOPPED, FAILED, CRASHED, HINT = "starting, pid ", "stopped", "stopped: ", "the node failed", "to fix: "
"""Lines of the log that begin and end a run, or their first words; HINT precedes FAILED."""


class LastRun:
    """The end of a run that was not stopped.

    Attributes:
        how: ``failed`` (for a reason that the node knows), ``crashed`` or ``killed``.
        why: One line that continues "the last run".
        log: The file that tells more.
        hint: How to remove the reason, or empty.
    """

    __slots__ = ("hint", "how", "log", "why")

    def __init__(self, how: str, why: str, log: Path, hint: str = "") -> None:
        self.how, self.why, self.log, self.hint = how, why, log, hint

    def __str__(self) -> str:
        return f"the last run {self.why}. Its log is {self.log}"


def read_last_run(home: Home, *, is_running: bool = False) -> LastRun | None:
    """Return how the last run of the node ended; None if it was stopped, or if nothing is known.

    Args:
        home: The node's folders.
        is_running: A node runs now, so the run before it is meant.
    """
    lines = _lines_backwards(home.log_file)
    if is_running and not any(text.startswith(STARTING) for text, _ in lines):
        return None
    for text, error in lines:
        if text == STOPPED:
            return None
        if text.startswith(FAILED):
            before = next(lines, ("", ""))[0]
            return LastRun(
                "failed",
                f"failed: {text.removeprefix(FAILED)}",
                home.log_file,
                before.removeprefix(HINT) if before.startswith(HINT) else "",
            )
        if text == CRASHED:
            reasons = [reason for row in error.splitlines() if (reason := row.strip(" |+-"))]
            return LastRun("crashed", f"failed: {reasons[-1] if reasons else 'unknown error'}", home.log_file)
        if text.startswith(STARTING):
            return _without_last_words(home, text.removeprefix(STARTING))
    # Only a node that ends by itself empties its lock file.
    pid = "" if is_running else read_note(os.path.join(home.data_dir, "run", "lock"))
    return _without_last_words(home, pid) if pid else None


def _without_last_words(home: Home, pid: str) -> LastRun:
    """Tell a crash of the interpreter from a kill, by the stacks that a process has left."""
    path = home.log_file.with_name(STACKS_FILE)
    _, has_run, rest = read_end(path, END_BYTES_MAX).decode(errors="replace").rpartition(f"{STARTING}{pid}\n")
    stacks = rest.partition(STARTING)[0].strip() if has_run else ""
    if stacks.startswith("Fatal Python error: "):
        return LastRun("crashed", f"crashed: {stacks.splitlines()[0].removeprefix('Fatal Python error: ')}", path)
    if stacks:
        return LastRun("killed", "was ended by SIGUSR1", path)
    return LastRun("killed", "was killed, or this machine was restarted", home.log_file)


def _lines_backwards(log_file: Path) -> Iterator[tuple[str, str]]:
    for line in reversed(read_end(log_file, END_BYTES_MAX).splitlines()):
        try:
            found = json.loads(line)
            yield str(found["text"]), str(found.get("error", ""))
        except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
            continue
