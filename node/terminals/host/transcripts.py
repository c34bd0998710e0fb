"""Finds the transcript of a session that is to be resumed, and the folder in which it worked."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from pathlib import Path

from node.agents.catalog import CLAUDE

HEAD_BYTES = 1 << 20
"""Bytes at the start of a transcript in which its folder is looked for."""
_FOLDER = re.compile(rb'"cwd": ?("(?:[^"\\\n]|\\.){1,4096}")')


def find_transcript(agent: str, folder: Path, session: str) -> Path | None:
    """Return the newest transcript of a valid session id below an agent's folder."""
    pattern = f"projects/*/{session}.jsonl" if agent == CLAUDE else f"sessions/*/*/*/rollout-*-{session}.jsonl*"
    with suppress(OSError):
        return max(folder.glob(pattern), key=lambda path: path.lstat().st_mtime_ns, default=None)
    return None


def folder_of_transcript(path: Path) -> Path | None:
    """Return the first folder that a transcript names, if it still exists."""
    with suppress(OSError, ValueError), path.open("rb") as file:
        if (found := _FOLDER.search(file.read(HEAD_BYTES))) and (folder := Path(json.loads(found[1]))).is_absolute() and folder.is_dir():
            return folder
    return None
