"""What earlier runs of the queue saw. It is only a cache: without it, the queue is in a less useful order."""

from __future__ import annotations

import json
import os
from dataclasses import asdict, dataclass, field
from pathlib import Path


@dataclass
class FileRecord:
    """The last results of a test file.

    Attributes:
        passed_at: Start of the last run in which all its tests passed, in seconds since 1970; 0 if there was none.
        time_s: How long its tests took then.
        has_failed: A test has failed since, even if a rerun excused it, or was cut off.
    """

    passed_at: float = 0
    time_s: float = 0
    has_failed: bool = False


@dataclass
class Memory:
    """The records by file, and the commit of the last green run."""

    commit: str = ""
    files: dict[str, FileRecord] = field(default_factory=dict)

    def of(self, file: str) -> FileRecord:
        return self.files.get(file, FileRecord())


def default_path() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "hivemesh-test-queue.json")


def load(path: Path) -> Memory:
    """Read the memory; a missing or damaged one is empty."""
    try:
        stored = json.loads(path.read_bytes())
        memory = Memory(str(stored["commit"]))
        for file, row in stored["files"].items():
            memory.files[file] = FileRecord(float(row["passed_at"]), float(row["time_s"]), bool(row["has_failed"]))
    except (OSError, ValueError, LookupError, TypeError, AttributeError):
        return Memory()
    return memory


def save(path: Path, memory: Memory) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    draft = path.with_name(f"{path.name}.{os.getpid()}")
    draft.write_text(json.dumps(asdict(memory), indent=1))
    draft.replace(path)
