"""Reads what Codex writes only to its log database, every few seconds: retries, and who opened a session."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

from mesh.base.db import Connection
from mesh.base.errors import MeshError
from mesh.base.readonly_db import WholeFile

READ_MS_MAX = 50
"""Time for reading one log; after it no retries are shown."""
CONNECT_MS = 3_000
"""Time after a session's creation within which it connects."""
APART_MS = 300
"""Least time between the connections of two terminals that tells them apart."""
GREETING_MS = 60_000
"""Time after its start within which a terminal connects to the server."""
_IS_WRITTEN = "SELECT 1 FROM logs WHERE ts >= ?1 / 1000 AND ts * 1000 + ts_nanos / 1000000 > ?1 LIMIT 1"
_REQUESTS = """
SELECT ts * 1000 + ts_nanos / 1000000 AS at_ms, CAST(process_uuid AS TEXT), CAST(feedback_log_body AS TEXT) AS body
FROM logs WHERE ts BETWEEN ?1 / 1000 AND ?2 / 1000 AND at_ms BETWEEN ?1 AND ?2
AND (body LIKE 'app-server request: thread/start %' OR body LIKE 'app-server request: thread/fork %')
AND body NOT LIKE '%"temporary-%' ORDER BY at_ms DESC LIMIT 8
"""
_GREETINGS = """
SELECT ts * 1000 + ts_nanos / 1000000 AS at_ms, CAST(feedback_log_body AS TEXT) AS body
FROM logs WHERE process_uuid = ? AND thread_id IS NULL AND typeof(at_ms) = 'integer'
AND body LIKE 'app-server request: account/read % request_id=Integer(1)' ORDER BY at_ms LIMIT 256
"""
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


def find_opener(
    codex_dirs: Iterable[Path], created_ms: int, starts: Mapping[int, int], clients: dict[str, int]
) -> int | None:
    """Find the process that opened a session: 0 if several may have, None if none is logged. Blocks.

    Args:
        codex_dirs: Folders of Codex.
        created_ms: Time of the session's creation.
        starts: Start time of each terminal, by its process.
        clients: Process of each known connection to a server. It is completed here, since the log soon forgets.
    """
    for folder in codex_dirs:
        with suppress(MeshError, OSError):
            if path := newest_log(folder):
                with closing(WholeFile(path, changing=True)) as log:
                    pid = log.read(partial(_logged_by_terminal, created_ms), time_ms_max=READ_MS_MAX)
                    if pid is None:
                        read = partial(_logged_by_server, created_ms, starts, clients)
                        pid = log.read(read, time_ms_max=READ_MS_MAX)
                if pid is not None:
                    return pid
    return None


def _logged_by_terminal(created_ms: int, connection: Connection) -> int | None:
    """Observed with Codex 0.177.3: just after a session's creation, its terminal logs that it has connected."""
    logged = connection.execute(_CONNECTIONS, (created_ms, created_ms + CONNECT_MS))
    rows = [(at_ms, int(found[1])) for at_ms, process in logged if (found := _PID.match(process or ""))]
    if pids := {pid for at_ms, pid in rows if at_ms - rows[0][0] < APART_MS}:
        return pids.pop() if len(pids) == 1 else 0
    return None


def _logged_by_server(
    created_ms: int, starts: Mapping[int, int], clients: dict[str, int], connection: Connection
) -> int | None:
    """Observed with Codex 0.183.0: only the server logs, and it names the connection that asked for the session."""
    if not connection.execute(_IS_WRITTEN, (created_ms,)).get:
        return None
    requests: list[Any] = connection.execute(_REQUESTS, (created_ms - CONNECT_MS, created_ms)).fetchall()
    if not requests:
        return None
    last_ms, server, _ = requests[0]
    greetings: Iterable[Any] = connection.execute(_GREETINGS, (server,))
    _match_clients([(at_ms, _client(server, text)) for at_ms, text in greetings], starts, clients)
    asking = {_client(process, text) for at_ms, process, text in requests if last_ms - at_ms < APART_MS}
    return clients.get(asking.pop(), 0) if len(asking) == 1 else 0


def _client(server: str, text: str) -> str:
    return f"{server} {text.partition('ConnectionId(')[2].partition(')')[0]}"


def _match_clients(greetings: list[tuple[int, str]], starts: Mapping[int, int], clients: dict[str, int]) -> None:
    """Give each new connection the only terminal that had just started and was not yet connected."""
    for at_ms, client in greetings:
        if client in clients:
            continue
        waiting = {pid: at_ms - start_ms for pid, start_ms in starts.items() if pid not in clients.values()}
        pids = [pid for pid, waited_ms in waiting.items() if 0 <= waited_ms < GREETING_MS]
        if not pids:  # A start time can be a second too late.
            pids = [pid for pid, waited_ms in waiting.items() if -1_000 < waited_ms < 0]
        if len(pids) == 1:
            clients[client] = pids[0]
