"""Finds where the output of a task's automatic installs ends in its log, so that a terminal can leave it out.

The same for HiveMesh's own lines at the start of the log, which ``--json`` leaves out.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from node.base.messages.tasks import OFFSET_MAX, TaskSpec
from node.base.system.disk import replace_file
from node.base.system.files import read_inner, read_plain

_NUMBER_BYTES_MAX = 15
_NOTICE = "birth.notice"


def record_notice_end(folder: Path, offset: int) -> None:
    """Record where HiveMesh's own lines end, if there are any. On a full disk they count as the command's."""
    if offset:
        with suppress(OSError):
            replace_file(folder / _NOTICE, b"%d" % offset, durable=False)


def find_notice_end(folder: Path) -> int:
    """Return that offset, on either machine."""
    recorded = read_plain(folder / _NOTICE, _NUMBER_BYTES_MAX) or b""
    return int(recorded) if recorded.isdigit() else 0


def find_install_end(at: int, spec: TaskSpec) -> int:
    """Return the offset at which the command's output begins: 0 without installs, OFFSET_MAX while they run.

    Call it after reading from the log, and the answer holds for all that was read.

    Args:
        at: The task's open folder, or -1.
        spec: The task's specification.
    """
    # The files of a cluster's task can become visible later than its output.
    if spec.auto_setup is None or spec.setup or spec.cluster or at < 0:
        return 0
    # The executor writes ``prepared`` before ``birth``, so they are read in the other order.
    has_started = read_inner(at, b"birth", 1) is not None
    recorded = read_inner(at, b"prepared", _NUMBER_BYTES_MAX) or b""
    if recorded.isdigit():
        return int(recorded)
    return 0 if has_started else OFFSET_MAX
