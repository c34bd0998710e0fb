"""The hook's check that a session has not moved to another machine; it reads the node's record, so it works while the
node is down.
"""

from __future__ import annotations

import os

FOLDER = "moves"


def record_path(gate_dir: str, agent: str, session: str) -> str:
    """Return the file with the record of a session that has taken part in a move."""
    return f"{gate_dir}/{FOLDER}/{agent}-{session.replace('/', '')}.json"


def read_moved(gate_dir: str, agent: str, session: str) -> tuple[str, str]:
    """Return the sentence that stops a session which another machine has, and the one that tells an arrived agent where
    it is; each may be empty.
    """
    path = record_path(gate_dir, agent, session)
    if not os.path.lexists(path):
        return "", ""
    from node.base.storage.checksummed import read_object

    record = read_object(path) or {}
    return str(record.get("refusal", "")), str(record.get("notice", ""))
