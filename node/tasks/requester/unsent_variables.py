"""Finds the variables that a caller has set for a project's command, and that its task lacks. No value is read."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import MeshError
from node.tasks.requester.told_notes import Told
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

VARIABLES_MAX = 1_000
SEARCH_S_MAX = 3.0
"""Longest search of a project's files for the names of variables; after it, none is named."""
SEARCH_AGAIN_MS = 600_000
"""Time after which the files are searched for the same names again."""
_OF_SESSION = re.compile(
    r"(_|LC|XDG|SSH|TERM|TMUX|HIVEMESH|CONDA|VIRTUAL_ENV|DBUS|VSCODE|ITERM|KITTY|WEZTERM|GNOME|KDE|GTK|QT|WSL|XPC|DIRENV)"
    r"(_\w*)?|__\w*|PATH|HOME|USER|USERNAME|LOGNAME|SHELL|SHLVL|(OLD)?PWD|TMPDIR|TZ|LANG(UAGE)?|COLORTERM|COLUMNS|LINES|"
    r"(WAYLAND_)?DISPLAY|XAUTHORITY|WINDOWID|MAIL|PS1|STY|HOSTNAME|DESKTOP_SESSION|PYTHONUNBUFFERED|(?i:\w+_proxy)|."
)
"""Variables that a terminal, a desktop or an activated environment sets, and those that every task has."""


async def find_unsent_variables(context: TaskContext, task: Task, names: Sequence[str], told: Told) -> list[str]:
    """Choose those of some names that a fresh login shell lacks, and that the files of a task's tree mention."""
    given = {*task.spec.env, *re.findall(r"\b(\w+)=", os.fsdecode(b" ".join(task.spec.argv)))}
    wanted = [name for name in names if name.isidentifier() and name not in given and not _OF_SESSION.fullmatch(name)]
    period = context.now_ms() // SEARCH_AGAIN_MS
    wanted = [name for name in wanted if told.is_new(("searched", name, period))]
    with trio.move_on_after(SEARCH_S_MAX), suppress(MeshError):  # Git fails if it finds none.
        fresh = await trio.to_thread.run_sync(context.shell.fresh_names, abandon_on_cancel=True) if wanted else set()
        if own := set(wanted) - fresh:
            args = ["grep", "-IohwE", "--no-color", "--no-line-number", "--no-column", "--untracked", "|".join(own)]
            found = await context.own_git_of(task).run(args, cwd=Path(os.fsdecode(task.origin)))
            return sorted(own.intersection(os.fsdecode(found).split()))
    return []
