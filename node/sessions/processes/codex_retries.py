"""Retries of Codex after a failed request. It writes them only to its log database, every few seconds, and fires no
hook.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import closing, suppress
from pathlib import Path

from mesh.base.db import Connection
from mesh.base.errors import MeshError
from mesh.base.readonly_db import WholeFile

READ_MS_MAX = 50
"""Time for reading one log; after it no retries are shown."""
_LATEST = """
SELECT ts * 1000 + ts_nanos / 1000000 FROM logs WHERE thread_id = ? AND target = 'codex_core::responses_retry' ORDER BY ts DESC LIMIT 1
"""  # noqa: E501


def newest_log(folder: Path) -> Path | None:
    """Return the log database in a folder of Codex; blocks."""
    path = max(folder.glob("logs_*.sqlite"), key=lambda path: (len(path.name), path.name), default=None)
    return path if path is not None and path.is_file() else None


def latest_retries(codex_dirs: Iterable[Path], sessions: Collection[str], now_ms: int) -> dict[str, int]:
    """Read the time of each session's latest retry; a log that cannot be read has none. Blocks."""
    found: dict[str, int] = {}

    def read(connection: Connection) -> None:
        for session in sessions:
            at_ms = connection.execute(_LATEST, (session,)).get
            if type(at_ms) is int and 0 < at_ms <= now_ms:
                found[session] = at_ms

    for folder in codex_dirs if sessions else ():
        with suppress(MeshError, OSError):
            if path := newest_log(folder):
                with closing(WholeFile(path, changing=True)) as log:
                    log.read(read, time_ms_max=READ_MS_MAX)
    return found
