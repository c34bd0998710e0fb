"""Reports of the calls that were denied until a person allows them. No hook waits for these, so files take them to the
node's next start.
"""

from __future__ import annotations

from node.base.storage.checksummed import digest, write_object
from node.base.system.fast_json import dumps
from node.hooks.unsaved import note_names

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

REQUESTS = "requests"
"""Their folder in the gate's."""
KEPT_MAX = 64
"""Kept reports, more than the inbox holds; a further call reaches the inbox when it is repeated."""


def request_name(report: Mapping[str, Any]) -> str:
    """Name the file of a call."""
    call = [report[name] for name in ("agent", "session", "cwd", "tool")]
    return f"{digest(dumps([*call, dict(sorted(report['tool_input'].items()))]))}.json"


def keep_request(gate_dir: str, report: dict[str, Any]) -> None:
    """Store a report, unless the disk is full."""
    try:
        if len(note_names(gate_dir, REQUESTS)) < KEPT_MAX:
            write_object(f"{gate_dir}/{REQUESTS}/{request_name(report)}", report, durable=False)
    except OSError:
        return
