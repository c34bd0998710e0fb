"""Finds the transcript of a session that is to be resumed, and the folder in which it worked."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from fnmatch import fnmatchcase
from itertools import islice
from pathlib import Path

from node.base.agents.catalog import terminal_part
from node.base.messages.terminals import TerminalSpec
from node.tasks.agent.logins import login_folder, logins_of
from node.tasks.state.context import TaskContext

HEAD_BYTES = 1 << 20
"""Bytes at the start of a transcript in which its folder is looked for."""
NAMES_MAX = 100_000
"""Names in an agent's folder among which a transcript is looked for."""
_FOLDER = re.compile(rb'"cwd": ?("(?:[^"\\\n]|\\.){1,4096}")')


def find_transcript(agent: str, folder: Path, session: str) -> Path | None:
    """Return the newest transcript of a valid session id below an agent's folder, which may be that of a sandbox."""
    if not (pattern := terminal_part(agent).transcript.format(session=session)):
        return None
    found = [str(folder)]
    for part in pattern.split("/"):
        if "*" in part:
            paths = islice((path for one in found for path in _paths_in(one)), NAMES_MAX)
            found = [path for path in paths if fnmatchcase(os.path.basename(path), part)]
        else:
            found = [path for one in found if os.path.lexists(path := f"{one}/{part}")]
    with suppress(OSError):
        return max(map(Path, found), key=lambda path: path.lstat().st_mtime_ns, default=None)
    return None


def terminal_login(context: TaskContext, spec: TerminalSpec) -> str:
    """Return the login of a terminal outside a sandbox: the named one, else the one that has the session to resume."""
    if spec.login or not spec.resume or find_transcript(spec.agent, login_folder(context, spec.agent, ""), spec.resume):
        return spec.login
    logins = logins_of(context, spec.agent)
    return next((name for name, folder in logins if find_transcript(spec.agent, folder, spec.resume)), "")


def user_folder(context: TaskContext, spec: TerminalSpec) -> Path:
    """Return the folder of a terminal's agent outside a sandbox; raises Refused if its login is unknown."""
    return login_folder(context, spec.agent, terminal_login(context, spec))


def _paths_in(folder: str) -> Iterator[str]:
    """Yield the paths in a folder one by one: with links, a few names make endless paths."""
    with suppress(OSError), os.scandir(folder) as entries:
        for entry in entries:
            yield entry.path


def folder_of_transcript(path: Path) -> Path | None:
    """Return the first folder that a transcript names, if it still exists."""
    with suppress(OSError, ValueError), path.open("rb") as file:
        if (
            (found := _FOLDER.search(file.read(HEAD_BYTES)))
            and (folder := Path(json.loads(found[1]))).is_absolute()
            and folder.is_dir()
        ):
            return folder
    return None
