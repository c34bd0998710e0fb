"""Staleness of an index, for processes that may not read its repository.

The sandbox of the outsiders' server allows ``stat``. So a process that may run git stores a stamp beside the index: the
commit of HEAD, and the state of the files in which git keeps it. While those are unchanged, so is HEAD.
For an index that follows a branch, that branch takes the place of HEAD.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterable
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from query.search.index import IndexMeta

STAMP_BYTES_MAX = 64 << 10
"""Bytes read of a stamp; a longer one counts as missing."""
CONFIRMED_S_MAX = 300
"""Seconds for which a host calls an index current after its source has said so, which that does once a minute."""


class Stamp(NamedTuple):
    """Record of a repository's HEAD.

    Attributes:
        repository: Folder of the repository.
        commit: Hex id of HEAD's commit; empty on a branch without commits.
        files: The result of :func:`file_states` for the files that hold HEAD, from before the commit was read.
    """

    repository: str
    commit: str
    files: dict[str, str]


@lru_cache(64)
def stamp_path(index_dir: Path, project: str) -> Path:
    """Return the path of a project's stamp."""
    return index_dir / f"{project}.head"


def checked_path(index_dir: Path, project: str) -> Path:
    """Return the path of the record that :func:`is_checked` reads."""
    return index_dir / f"{project}.checked"


def read_checked(index_dir: Path, project: str) -> dict[str, str]:
    """Return the states of an index, its copy for outsiders and its branch's files, as of their last comparison."""
    try:
        return dict(json.loads(checked_path(index_dir, project).read_bytes()))
    except (OSError, ValueError, TypeError):
        return {}


def is_checked(index_dir: Path, project: str) -> bool:
    """Return whether what outsiders read of an index was compared with its branch as that is now."""
    states = read_checked(index_dir, project)
    return bool(states) and file_states(states) == states


def file_state(path: str | Path) -> str:
    """Return a text that changes when a file is written or replaced; empty for a missing one."""
    try:
        found = os.stat(path)
    except (OSError, ValueError):
        return ""
    return f"{found.st_ino}:{found.st_mtime_ns}:{found.st_size}"


def file_states(paths: Iterable[str | Path]) -> dict[str, str]:
    """Return the state of each file."""
    return {str(path): file_state(path) for path in paths}


def read_stamp(index_dir: Path, project: str) -> Stamp | None:
    """Read a project's stamp; None if it is missing or damaged."""
    try:
        with stamp_path(index_dir, project).open("rb", buffering=0) as file:
            stamp = Stamp(*json.loads(file.read(STAMP_BYTES_MAX)))
    except (OSError, ValueError, TypeError, RecursionError):
        return None
    return stamp if isinstance(stamp.files, dict) else None


def is_stale(index_dir: Path, meta: IndexMeta) -> bool | None:
    """Return whether HEAD has left the commit of an index, without opening a file of the repository.

    Returns:
        False only if HEAD is that commit. True also if the repository is gone, and from the moment at which git
        rewrites HEAD's files until the node or a command renews the stamp. None without a stamp, and on a host that
        has not heard of the source lately.
    """
    stamp = read_stamp(index_dir, meta.project)
    if stamp is None or stamp.repository != meta.repository:
        return None if os.path.isdir(meta.repository) else True
    if stamp.commit != meta.commit or file_states(stamp.files) != stamp.files:
        return True
    return None if is_unconfirmed(index_dir, meta) else False


def is_unconfirmed(index_dir: Path, meta: IndexMeta) -> bool:
    """Return whether an index is a host's copy whose source may have a newer one by now."""
    if meta.repository != os.devnull:
        return False
    try:
        return abs(time.time() - stamp_path(index_dir, meta.project).stat().st_mtime) > CONFIRMED_S_MAX
    except OSError:
        return True
