"""Finds where the output of a task's automatic installs ends in its log, so that a terminal can leave it out."""

from __future__ import annotations

from node.base.messages.tasks import OFFSET_MAX, TaskSpec
from node.base.system.files import read_inner

_NUMBER_BYTES_MAX = 15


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
