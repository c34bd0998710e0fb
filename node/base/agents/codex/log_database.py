"""Reads what Codex writes only to its log database, every few seconds: retries, and who opened a session."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from mesh.base.db import Connection
from mesh.base.errors import MeshError
from mesh.base.readonly_db import WholeFile

READ_MS_MAX = 50
"""Time for reading one log; after it no retries are shown."""
CONNECT_MS = 3_000
"""Time after a session's creation within which it connects."""
APART_MS = 300
"""Least time between the connections of two terminals that tells them apart."""
_CONNECTIONS = """
SELECT ts * 1000 + ts_nanos / 1000000 AS at_ms, CAST(process_uuid AS TEXT) FROM logs WHERE ts BETWEEN ?1 / 1000 AND ?2 / 1000 AND at_ms BETWEEN ?1 AND ?2
AND target = 'rmcp::transport::streamable_http_server::session::local' AND feedback_log_body LIKE 'create new session%' ORDER BY at_ms LIMIT 8
"""  # noqa: E501
_PID = re.compile(r"pid:([0-9]{1,9}):")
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


def find_opener(codex_dirs: Iterable[Path], created_ms: int) -> int | None:
    """Find the process that opened a session: 0 if several may have, None if none is logged. Blocks.

    Observed with Codex 0.177.3: just after a session's creation, its terminal logs that the session has connected.
    """
    for folder in codex_dirs:
        with suppress(MeshError, OSError):
            if path := newest_log(folder):
                with closing(WholeFile(path, changing=True)) as log:
                    rows = log.read(partial(_connections, created_ms), time_ms_max=READ_MS_MAX)
                if pids := {pid for at_ms, pid in rows if at_ms - rows[0][0] < APART_MS}:
                    return pids.pop() if len(pids) == 1 else 0
    return None


def _connections(created_ms: int, connection: Connection) -> list[tuple[int, int]]:
    rows = connection.execute(_CONNECTIONS, (created_ms, created_ms + CONNECT_MS))
    return [(at_ms, int(found[1])) for at_ms, process in rows if (found := _PID.match(process or ""))]
