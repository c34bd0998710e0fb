"""Removes tool output from a conversation that goes to other people: an export, a recording or a link.

What an agent writes into a file counts as such, since it is the same text as a read of that file would print.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

_CONTENT_ARGUMENTS = frozenset(
    ("content", "contents", "file_text", "new_source", "new_string", "old_string", "edits", "patch", "chars")
)
"""Arguments with the text of a file in calls that have no diff, as those of MCP servers."""
_INLINE_TEXT = re.compile(r"<<<|<<-?\s*[\"'\\]?\w+[\"']?( *>>? *[\w./~-]+)?|\*\*\* Begin Patch")
"""The start of a here-string, a here-document or a patch."""
_WRITES = re.compile(r">(?!&| */dev/)|\b(tee|sponge)\b|\s(-[a-zA-Z]*i\b|--in-place)|[wW]rite|appendFile|dump\(|…$")
"""Signs that a command may write a file. The end of a command that was cut is not known."""
_TAKES_TEXT = re.compile(r"\b(echo|printf|sed|perl|awk|jq|yq)\s|\b(python[\d.]*|node|ruby|php)\s+-[cer]\s")
"""Programs whose arguments may be that text."""


def without_written_text(command: str) -> str:
    """Cut a command where a text begins that it may write into a file. In doubt it is cut too early."""
    starts = [_INLINE_TEXT.search(command)]
    if _WRITES.search(command):
        starts.append(_TAKES_TEXT.search(command))
    ends = [start.end() for start in starts if start]
    return f"{command[: min(ends)].rstrip()} …" if ends else command


def without_tool_output(part: Mapping[str, Any]) -> dict[str, Any]:
    """Return a part of ``session show --turns --json`` without a call's result, and without the text that it writes."""
    if part.get("tool") is None:
        return dict(part)
    arguments = part.get("input") or {}
    text = without_written_text(part["text"])
    if part.get("diff") or not _CONTENT_ARGUMENTS.isdisjoint(arguments):
        arguments = {}
        text = "" if text.startswith("{") else text  # Without a main argument, it has all of them as JSON.
    arguments = {name: without_written_text(value) for name, value in arguments.items()}
    return {**part, "text": text, "input": arguments, "diff": None, "result": None, "brief": None}
