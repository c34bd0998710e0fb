"""Tells why a tool call did not succeed. Agents record a denial, a stop and a failure alike, as an error."""

from __future__ import annotations

import re

from node.base.agents.say_label import DENIED, HELD
from node.base.agents.transcript import ToolResult

START_CHARS = 800
"""Characters of a result in which its cause is looked for."""
_EXIT = re.compile(r"(?:Chunk ID: .*\n)?(?:Wall time: .*\n)?(?:Process exited with code|Exit code:?) (-?\d+)")
_STOP_CODES = ("130", "143", "144")
"""Exit codes of a shell after SIGINT and SIGTERM; Claude Code reports the latter as 144."""
_INTERRUPTED = re.compile(r"(?:Exit code \d+\n)?\[Request interrupted|(?:Wall time.*\n)?aborted by user")
_REFUSED = re.compile(
    r"Permission (?:to use|for this|denied by)|denied by the gate|(?:Command|Tool call) blocked by PreToolUse hook"
)


def outcome_of(result: ToolResult) -> str | None:
    """Return ``asked``, ``denied`` or ``stopped``; None if the call ran to its end, or simply failed."""
    if not result.failed and result.verdict != "deny":
        return None
    start = result.text[:START_CHARS]
    if _INTERRUPTED.match(start):
        return "stopped"
    if exited := _EXIT.match(start):  # It ran, so the rest is its own output, which may quote anything.
        return "stopped" if exited[1] in _STOP_CODES else None
    if HELD in start:
        return "stopped"
    if result.verdict == "deny" or DENIED in start:
        return "denied"
    if "HiveMesh asks about this call" in start:
        return "asked"
    if "HiveMesh denied this call: a pause holds" in start or start.startswith("The user doesn't want"):
        return "stopped"
    if "HiveMesh denied this call" in start or result.blocked or _REFUSED.match(start):
        return "denied"
    return None
