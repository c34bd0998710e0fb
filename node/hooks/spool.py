"""Spool of the decisions that no node took; the node moves them to the journal when it starts."""

from __future__ import annotations

import os

from node.base.system.fast_json import dumps

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

SPOOL = "decisions.jsonl"
SPOOL_BYTES_MAX = 512 << 10
"""Bytes of the spool; further decisions hold but get no row."""


def spool_decision(gate_dir: str, report: Mapping[str, Any]) -> None:
    """Append a report's decision, without the subject: that may hold a secret, and the hook has no time to
    redact it.
    """
    kept = {name: report[name] for name in ("agent", "name", "session", "tool", "at_ms")}
    line = b"\n" + dumps({**kept, "decision": {**report["decision"], "subject": None, "reason": None}}).encode()
    try:
        handle = os.open(
            f"{gate_dir}/{SPOOL}", os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600
        )
        try:
            if os.fstat(handle).st_size + len(line) <= SPOOL_BYTES_MAX:
                os.write(handle, line)
        finally:
            os.close(handle)
    except OSError:
        return
