"""The folder with the files of ``--artifact`` in a task's directory, on the worker and on the requester."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable
from pathlib import Path

from mesh.base.disk import sync_to_disk
from node.base.system.disk import replace_file
from node.base.system.files import opened_user_folder
from node.tasks.state.missing_artifacts import Missing

ARTIFACTS = "artifacts"
NEW_ARTIFACTS = "artifacts.new"
"""Its name until it is complete."""
_MISSING = "artifacts.missing"


def record_missing(folder: Path, missing: Missing) -> None:
    """Store the matches that a task's artifacts lack. It blocks, and raises OSError."""
    if missing:
        replace_file(folder / _MISSING, json.dumps(missing).encode(), durable=True)
    else:
        (folder / _MISSING).unlink(missing_ok=True)


def read_missing(folder: Path) -> Missing:
    """Read the matches that a task's artifacts lack. It blocks, and raises OSError."""
    try:
        return dict(json.loads((folder / _MISSING).read_bytes()))
    except FileNotFoundError:
        return {}


def finish_artifacts(folder: Path, paths: Iterable[str], missing: Missing) -> None:
    """Give the folder its name once its regular files and the record of the missing ones are on the disk.

    It blocks, and raises OSError.
    """
    record_missing(folder, missing)
    for path in paths:
        with (folder / NEW_ARTIFACTS / path).open("rb") as file:
            os.fsync(file.fileno())
    (folder / NEW_ARTIFACTS).rename(folder / ARTIFACTS)
    with opened_user_folder(folder) as at:
        sync_to_disk(at)
