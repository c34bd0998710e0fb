"""Records the files that ``apply --artifact`` has brought from a task, each with its state after the write."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from node.base.system.disk import replace_file
from node.tasks.apply.work_tree import FileStamp

APPLIED_FILES = "artifacts.applied"
_SEARCHED_MAX = 50
"""The newest records in which a file is looked for; one that an earlier task wrote counts as a person's."""


def read_applied(folder: Path) -> dict[str, list[int] | None]:
    """Read the record in a task's folder, by path; None stands for a file that the work tree had already."""
    with suppress(OSError, ValueError, TypeError):
        return dict(json.loads((folder / APPLIED_FILES).read_bytes()))
    return {}


def record_applied(folder: Path, present: Iterable[bytes], written: Mapping[bytes, FileStamp | None]) -> None:
    """Add to the record. Without it, the files only count as never applied."""
    stamps = {os.fsdecode(path): stamp for path, stamp in written.items()}
    record = dict.fromkeys(map(os.fsdecode, present)) | read_applied(folder) | stamps
    with suppress(OSError):
        replace_file(folder / APPLIED_FILES, json.dumps(record).encode(), durable=False)


def find_unchanged(tasks_dir: Path, stamps: Mapping[bytes, FileStamp | None]) -> set[str]:
    """Return those of some files that are still as a task's record has them."""
    present = {os.fsdecode(path): list(stamp) for path, stamp in stamps.items() if stamp}
    unchanged: set[str] = set()
    with suppress(FileNotFoundError):  # A task was deleted meanwhile.
        for file in sorted(tasks_dir.glob(f"*/{APPLIED_FILES}"), key=os.path.getmtime)[-_SEARCHED_MAX:]:
            record = read_applied(file.parent)
            unchanged.update(path for path, stamp in present.items() if record.get(path) == stamp)
    return unchanged
