"""Finds the terminal that opened a session of Codex, where several terminals share one folder and one background
server.

Observed with Codex 0.177.3: nothing names that terminal. But a session's id holds the time of its creation, and just
after it the terminal's process logs that the session has connected to it. The log is written with a delay.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from mesh.base.db import Connection
from mesh.base.errors import MeshError
from mesh.base.readonly_db import WholeFile
from node.sessions.processes.codex_retries import READ_MS_MAX, newest_log
from node.sessions.processes.process_scan import ProcessLook

LOGGED_MS = 15_000
"""Time after a session's creation within which its terminal has written the log; then the terminal is guessed."""
CONNECT_MS = 3_000
"""Time after a session's creation within which it connects."""
APART_MS = 300
"""Least time between the connections of two terminals that tells them apart."""
_CONNECTIONS = """
SELECT ts * 1000 + ts_nanos / 1000000 AS at_ms, CAST(process_uuid AS TEXT) FROM logs WHERE ts BETWEEN ?1 / 1000 AND ?2 / 1000 AND at_ms BETWEEN ?1 AND ?2
AND target = 'rmcp::transport::streamable_http_server::session::local' AND feedback_log_body LIKE 'create new session%' ORDER BY at_ms LIMIT 8
"""  # noqa: E501
_ID = re.compile(r"([0-9a-f]{8})-([0-9a-f]{4})-7[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}(?=(\.jsonl)?\Z)")
_PID = re.compile(r"pid:([0-9]{1,9}):")


class Openers:
    """Reads each session's terminal once."""

    def __init__(self, codex_dirs: Sequence[Path]) -> None:
        self._codex_dirs = codex_dirs
        self._known: dict[str, int | None] = {}

    def read(self, look: ProcessLook, now_ms: int) -> dict[str, int | None]:
        """Return the terminals' process ids by session: None while the log may still show one, and 0 if it does not.
        Blocks.
        """
        folders = Counter(one.cwd for one in look.terminals if one.agent == "codex" and not one.standalone)
        if max(folders.values(), default=0) < 2:
            return {}
        named = (_ID.search(one.path or one.session) for one in (*look.found, *look.hooked) if one.served)
        created = {found[0]: int(found[1] + found[2], 16) for found in named if found}
        self._known = {session: self._known.get(session) for session in created}
        for session in (session for session in created if self._known[session] is None):
            pid = self._opener(created[session])
            self._known[session] = (
                0 if pid is None and not 0 <= now_ms - created[session] + CONNECT_MS < LOGGED_MS + CONNECT_MS else pid
            )
        return dict(self._known)

    def _opener(self, created_ms: int) -> int | None:
        for folder in self._codex_dirs:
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
