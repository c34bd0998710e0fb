"""Parser for the lines in which agents report their quota. No vendor is ever asked."""

from __future__ import annotations

from mesh.base.clock import parse_rfc3339_ms
from node.base.agents.extras import QUOTAS, STATUS_LINE_AGENT
from node.base.agents.parts.extras import Report
from node.base.agents.transcript import PATH_CHARS_MAX, BadLine, load_object_untrusted, word

REPORT_BYTES_MAX = 16 << 10
"""Bytes of a line with a report; a longer line is skipped."""


def reports_untrusted(agent: str, lines: bytes) -> list[Report]:
    """Return the last report of each window in lines of an agent's stream or transcript; other lines are ignored."""
    found: dict[str, Report] = {}
    for line in lines.split(b"\n"):
        if len(line) > REPORT_BYTES_MAX or b'"rate_limit' not in line:
            continue
        try:
            record = load_object_untrusted(line)
        except BadLine:
            continue
        at_ms = parse_rfc3339_ms(word(record.get("timestamp") or record.get("written_at")) or "")
        found |= {one.window: one for one in QUOTAS[agent].reports(record, at_ms)}
    return list(found.values())


def status_line_untrusted(data: bytes) -> tuple[str, list[Report]]:
    """Return the transcript's path and the reports in the input of Claude Code's status line.

    Raises:
        BadLine: It is not a JSON object, as while it is written.
    """
    record = load_object_untrusted(data)
    found = list(QUOTAS[STATUS_LINE_AGENT].status_line(record))
    return word(record.get("transcript_path"), PATH_CHARS_MAX) or "", found
