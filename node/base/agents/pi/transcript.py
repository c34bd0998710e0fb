"""Parser for pi's session files, in version 3 of their format.

The entries form a tree. They are read in the order of the file, because an abandoned branch was paid for too.
"""

from __future__ import annotations

from typing import Any

from mesh.base.clock import parse_rfc3339_ms
from node.base.agents.calls import tool_call
from node.base.agents.pi.hook import with_inner_edits
from node.base.agents.pricing import priced_name
from node.base.agents.transcript import (
    LINE_BYTES_MAX,
    PATH_CHARS_MAX,
    PROSE_CHARS_MAX,
    TEXT_CHARS_MAX,
    Kind,
    Row,
    StatedCost,
    TokenUsage,
    ToolResult,
    count,
    load_object_untrusted,
    mapping,
    objects,
    text_of,
    word,
)


def parse_line_untrusted(line: bytes) -> list[Row]:
    """Parse one line of a session file into its events.

    Raises:
        BadLine: The line is not a record.
    """
    entry = load_object_untrusted(line)
    kind, time = entry.get("type"), word(entry.get("timestamp"), 64) or ""
    rows = []
    if kind == "session":
        rows = [Row(Kind.CONTEXT, cwd=word(entry.get("cwd"), PATH_CHARS_MAX), forked="parentSession" in entry)]
    elif kind == "session_info":
        rows = [Row(Kind.TITLE, text=word(entry.get("name"), TEXT_CHARS_MAX) or "", named=True)]
    elif kind == "message":
        # An entry's id is unique only in its file. A fork keeps both the id and the time.
        rows = _message(mapping(entry.get("message")), f"{word(entry.get('id'), 64)}@{time}")
    for row in rows:
        row.at_ms = parse_rfc3339_ms(time)
    return rows


def _message(message: dict[str, Any], message_id: str) -> list[Row]:
    role, content = message.get("role"), message.get("content")
    if role == "user":
        return [Row(Kind.PROMPT, text=text_of(content, PROSE_CHARS_MAX), message_id=message_id)]
    if role == "assistant":
        return [*_usage(message, message_id), *_reply(message, message_id)]
    if role == "toolResult" and (call_id := word(message.get("toolCallId"))):
        output, failed = text_of(content, LINE_BYTES_MAX), message.get("isError") is True
        # An error does not say whether it came before the hook.
        result = ToolResult(call_id, failed=failed, text=output[:TEXT_CHARS_MAX], ran=not failed, output=output)
        return [Row(Kind.RESULTS, results=(result,))]
    return []


def _reply(message: dict[str, Any], message_id: str) -> list[Row]:
    text = text_of(message.get("content"), PROSE_CHARS_MAX)
    reply = Row(Kind.REPLY, model=word(message.get("model")), text=text, message_id=message_id)
    if message.get("stopReason") == "aborted":
        return [reply, Row(Kind.INTERRUPTED)]
    if message.get("stopReason") == "error":
        return [reply, Row(Kind.ENDED, text=word(message.get("errorMessage"), TEXT_CHARS_MAX) or "", failed=True)]
    for block in objects(message.get("content")):
        call_id, tool = word(block.get("id")), word(block.get("name"))
        if call_id and tool:
            given = mapping(block.get("arguments"))
            reply.calls += (tool_call(call_id, tool, with_inner_edits(given) if tool == "edit" else given),)
    reply.final = not reply.calls
    return [reply]


def _usage(message: dict[str, Any], message_id: str) -> list[Row]:
    """Convert the counts of a reply; a cost of 0 means that pi has no price."""
    usage, model = mapping(message.get("usage")), word(message.get("model")) or "unknown"
    sent, output, read, written = (count(usage.get(key)) or 0 for key in ("input", "output", "cacheRead", "cacheWrite"))
    total = sent + output + read + written
    if not total:
        return []
    name = priced_name(model, None, None, total - output)
    row = Row(Kind.USAGE, usage=TokenUsage(message_id, name, sent, output, read, written, 0), context_tokens=total)
    dollars = mapping(usage.get("cost")).get("total")
    if isinstance(dollars, int | float) and 0 < dollars < 1e6:
        row.cost = StatedCost(model, output, round(dollars * 1e6))
    return [row]
