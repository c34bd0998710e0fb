"""Finds the test command that last passed in a clone, which a first job proposes as its check."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterable
from pathlib import Path

from node.base.messages.tasks import KIND_RUN, KIND_TTY
from node.jobs.profile.detect.ci import commands_of, in_folder
from node.jobs.profile.detect.ci_script import Shell
from node.jobs.profile.detect.instructions import is_example
from node.tasks.state.task import REQUESTED, Task


def last_passed(newest_first: Iterable[Task], top: Path) -> str | None:
    """Return the last command that a person ran with this work tree, that runs all its tests, and that passed."""
    for task in newest_first:
        is_from_here = task.key.side == REQUESTED and task.origin == os.fsencode(top)
        is_persons = task.spec.kind in (KIND_RUN, KIND_TTY) and task.spec.step is None and not task.agent_depth
        if is_from_here and is_persons and task.exit_code == 0 and (command := check_of(task.spec.argv)):
            return in_folder(os.fsdecode(task.spec.folder), command)
    return None


def check_of(argv: Iterable[bytes]) -> str | None:
    """Return a task's command as a line of shell if it is a known way to run tests, and does not select some."""
    words = [word.decode(errors="replace") for word in argv]
    is_script = len(words) == 3 and words[0] in ("sh", "bash") and words[1] == "-c"
    line = words[2] if is_script else shlex.join(words)
    # A line that the reader changes does more than test, or can pass although a test fails.
    is_test = any(rank < 2 and command == line for rank, command in commands_of(line, Shell(), ""))
    return line if is_test and not is_example(line) else None
