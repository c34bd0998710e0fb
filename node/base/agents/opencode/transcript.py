"""Parser for the rows of opencode's database.

Based on version 1.19. A session has messages, and a message has parts; both are JSON, and are updated in place while
the model replies and its tools run. A sub-agent is a session with a parent. A fork copies the messages with new ids and
their old times.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from node.base.agents.calls import tool_call
from node.base.agents.transcript import (
    LINE_BYTES_MAX,
    PATH_CHARS_MAX,
    PROSE_CHARS_MAX,
    TEXT_CHARS_MAX,
    BadLine,
    Kind,
    Row,
    StatedCost,
    TokenUsage,
    ToolResult,
    count,
    instant_ms,
    load_object_untrusted,
    mapping,
    word,
)

_NO_TITLE = re.compile(r"(?:New|Child) session - \d{4}-")
_ROLE = re.compile(r"(.*) \(@([\w-]{1,64}) subagent\)\Z")
_NO_QUESTIONS = '{"permission":"question","pattern":"*","action":"deny"}'
"""Rule that ``opencode run`` gives its sessions, since nobody is there to answer."""


@dataclass(frozen=True, slots=True)
class Message:
    """Events of one message.

    Attributes:
        reply: The model wrote it.
        complete: It is a reply that will not change any more.
        bad: Number of its records that are not valid.
    """

    rows: list[Row]
    reply: bool
    complete: bool
    bad: int


def session_rows(lineage: list[str], folder: str, title: str, permission: str, created_ms: Any) -> list[Row]:
    """Convert the columns of a session to events; ``lineage`` is its id, followed by those of its parents."""
    helper, named = len(lineage) > 1, _ROLE.match(title)
    start = Row(
        Kind.START,
        instant_ms(created_ms, 1),
        session=lineage[0],
        parent=lineage[-1] if helper else None,
        cwd=word(folder, PATH_CHARS_MAX),
        person=False if _NO_QUESTIONS in permission else None,
        subagent=lineage[0],
        started_by=lineage[1] if len(lineage) > 2 else None,
        role=named[2] if named else None,
    )
    return (
        [start]
        if _NO_TITLE.match(title)
        else [start, Row(Kind.TITLE, helper=helper, text=named[1] if named else title)]
    )


def parse_message_untrusted(message_id: str, data: bytes, parts: Iterable[bytes], *, copied: bool) -> Message:
    """Parse a message.

    Args:
        message_id: Its id.
        data: Its record; may be any bytes.
        parts: The records of its parts, in order; may be any bytes.
        copied: A fork has copied it, so its tokens were spent by another session.
    """
    try:
        message = load_object_untrusted(data)
    except BadLine:
        return Message([], False, False, 1)
    at_ms, done_ms = (instant_ms(mapping(message.get("time")).get(name), 1) for name in ("created", "completed"))
    text, tools, bad = _parts(parts, at_ms)
    if message.get("role") != "assistant":
        prompt = bool(text) and message.get("role") == "user"
        return Message([Row(Kind.PROMPT, at_ms, text=text, message_id=message_id)] if prompt else [], False, False, bad)
    model = word(message.get("modelID"))
    # A reply is stored before the model is asked; until it has content, the last event is still what it replies to.
    rows = [
        Row(Kind.REPLY if text or tools else Kind.CONTEXT, at_ms, model=model, text=text, message_id=message_id),
        *tools,
    ]
    if done_ms is not None:
        rows += _usage(message_id, message, model or "unknown", copied=copied)
        rows += _end(message, tools, done_ms)
    return Message(rows, True, done_ms is not None, bad)


def _parts(parts: Iterable[bytes], at_ms: int | None) -> tuple[str, list[Row], int]:
    """Return the prose of a message, the events of its tool calls, and the number of invalid parts."""
    texts, rows, bad = [], [], 0
    for data in parts:
        try:
            part = load_object_untrusted(data)
        except BadLine:
            bad += 1
            continue
        if (
            part.get("type") == "text"
            and part.get("synthetic") is not True
            and (text := word(part.get("text"), PROSE_CHARS_MAX))
        ):
            texts.append(text)
        elif part.get("type") == "tool":
            rows += _tool(part, at_ms)
    return "\n".join(texts)[:PROSE_CHARS_MAX], rows, bad


def _tool(part: dict[str, Any], at_ms: int | None) -> list[Row]:
    call_id, tool, state = word(part.get("callID")), word(part.get("tool")), mapping(part.get("state"))
    status, times, more = state.get("status"), mapping(state.get("time")), mapping(state.get("metadata"))
    if not (call_id and tool) or status not in ("running", "completed", "error"):
        return []
    call = Row(
        Kind.REPLY,
        instant_ms(times.get("start"), 1) or at_ms,
        calls=(tool_call(call_id, tool, mapping(state.get("input"))),),
    )
    if status == "running":
        return [call]
    error = word(state.get("error"), TEXT_CHARS_MAX) or ""
    verdict = "deny" if error.startswith(("The user rejected", "The user dismissed")) else None
    text = error or word(state.get("output"), TEXT_CHARS_MAX) or ""
    result = ToolResult(
        call_id, verdict, status == "error" or bool(count(more.get("exit"))), text, word(more.get("sessionId"), 64)
    )
    result.output, result.complete = (
        word(state.get("output"), LINE_BYTES_MAX) or error,
        not error.startswith(("The user ", "Tool execution")),
    )
    result.feedback = error.partition("feedback: ")[2] if verdict else ""
    return [call, Row(Kind.RESULTS, instant_ms(times.get("end"), 1) or at_ms, results=(result,))]


def _usage(message_id: str, message: dict[str, Any], model: str, *, copied: bool) -> list[Row]:
    """Convert the counts of a reply; a cost of 0 means that opencode has no price."""
    tokens, dollars = mapping(message.get("tokens")), message.get("cost")
    sent, output, thought = (count(tokens.get(name)) or 0 for name in ("input", "output", "reasoning"))
    read, written = (count(mapping(tokens.get("cache")).get(name)) or 0 for name in ("read", "write"))
    total = sent + output + thought + read + written
    if copied or not total:
        return []
    cost = (
        StatedCost(model, output + thought, round(dollars * 1e6))
        if isinstance(dollars, int | float) and 0 < dollars < 1e6
        else None
    )
    return [
        Row(
            Kind.USAGE,
            usage=TokenUsage(message_id, model, sent, output + thought, read, written, 0),
            context_tokens=total,
            cost=cost,
        )
    ]


def _end(message: dict[str, Any], tools: list[Row], at_ms: int) -> list[Row]:
    """Return the end of the turn, if a complete reply is its last; a refusal without a comment ends it too."""
    error = mapping(message.get("error"))
    refused = any(result.verdict and "feedback" not in result.text for row in tools for result in row.results)
    if refused or error.get("name") == "MessageAbortedError":
        return [Row(Kind.INTERRUPTED, at_ms)]
    if error:
        text = word(mapping(error.get("data")).get("message"), TEXT_CHARS_MAX) or word(error.get("name")) or ""
        return [Row(Kind.ENDED, at_ms, text=text, failed=True)]
    return [] if message.get("finish") in ("tool-calls", "unknown") else [Row(Kind.ENDED, at_ms)]
