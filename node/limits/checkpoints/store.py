"""Folder of the checkpoints, with one file for each; all methods block."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from mesh.base.codec import Malformed, encode
from node.base.storage.checksummed import digest
from node.base.system.disk import TEMPORARY_PATTERN, read_start, replace_file
from node.limits.checkpoints.checkpoint import STORED_BYTES_MAX, Checkpoint, checkpoint_untrusted

KEPT_MS = 30 * 86_400_000
"""Age of a checkpoint; then it is no longer given back, and is deleted."""
FILES_MAX = 2_000
"""Files in the folder; the oldest further ones are deleted."""
NAME_PATTERN = rf"[0-9a-f]{{32}}\.(checkpoint|txt)({TEMPORARY_PATTERN})?"


@dataclass(frozen=True, slots=True)
class CheckpointStore:
    """Checkpoints by agent and by session or token."""

    folder: Path

    def _path(self, agent: str, name: str) -> Path:
        return self.folder / f"{digest(f'{agent} {name}')}.checkpoint"

    def read(self, agent: str, name: str, now_ms: int) -> Checkpoint | None:
        """Read a checkpoint; None if it is missing, damaged or too old."""
        try:
            found = checkpoint_untrusted(read_start(str(self._path(agent, name)), STORED_BYTES_MAX) or b"")
        except Malformed:
            return None
        return found if now_ms - found.at_ms <= KEPT_MS else None

    def write(self, agent: str, name: str, checkpoint: Checkpoint) -> None:
        """Store a checkpoint; raises OSError, and then an older one stays."""
        self._replace(self._path(agent, name), encode(checkpoint))

    def write_prompt(self, agent: str, name: str, text: str) -> Path:
        """Store a prompt for the user to start an agent with; raises OSError."""
        path = self._path(agent, name).with_suffix(".txt")
        self._replace(path, text.encode())
        return path

    def delete(self, agent: str, name: str) -> None:
        """Delete a checkpoint, if there is one."""
        with suppress(OSError):
            self._path(agent, name).unlink()

    def prune(self, now_ms: int, *, keep: int = FILES_MAX) -> None:
        """Delete the files that are too old or too many."""
        ages = []
        with suppress(OSError), os.scandir(self.folder) as entries:
            for entry in entries:
                with suppress(OSError):
                    ages += (
                        [(now_ms - entry.stat().st_mtime_ns // 1_000_000, entry.path)]
                        if re.fullmatch(NAME_PATTERN, entry.name)
                        else []
                    )
        for place, (age_ms, path) in enumerate(sorted(ages)):
            if place >= keep or age_ms > KEPT_MS:
                with suppress(OSError):
                    os.unlink(path)

    def _replace(self, path: Path, data: bytes) -> None:
        self.folder.mkdir(0o700, exist_ok=True)
        replace_file(path, data, durable=True)
