"""The folder with the files of ``--artifact`` in a task's directory, on the worker and on the requester."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from mesh.base.disk import sync_to_disk
from node.base.system.files import opened_user_folder

ARTIFACTS = "artifacts"
NEW_ARTIFACTS = "artifacts.new"
"""Its name until it is complete."""


def finish_artifacts(folder: Path, paths: Iterable[str]) -> None:
    """Give the folder its name once its files are on the disk. It blocks, and raises OSError."""
    for path in paths:
        with (folder / NEW_ARTIFACTS / path).open("rb") as file:
            os.fsync(file.fileno())
    (folder / NEW_ARTIFACTS).rename(folder / ARTIFACTS)
    with opened_user_folder(folder) as at:
        sync_to_disk(at)
