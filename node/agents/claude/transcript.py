"""Parser for Claude Code's transcripts and for the status files of its processes.

Based on the output of versions 1.0 to 2.1.332. One reply of the model is written as one line for each block of its
content; each line has the same message id and the usage of the whole reply. A file usually ends with bookkeeping lines.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Sequence
from typing import Any

from mesh.base.clock import parse_rfc3339_ms
from node.agents.calls import edited_paths
from node.agents.transcript import (
    CALLS_MAX,
    MODELS_MAX,
    PROSE_CHARS_MAX,
    TEXT_CHARS_MAX,
    BadLine,
    Kind,
    Owner,
    ProcessNote,
    QuotaNote,
    Row,
    StatedCost,
    TokenUsage,
    ToolCall,
    ToolResult,
    count,
    instant_ms,
    load_object_untrusted,
    mapping,
    subject_of,
    text_of,
    word,
)

NOTE_BYTES_MAX = 64 << 10
"""Bytes of a status file ``sessions/PID.json``; a larger one is ignored."""

QUESTION_TOOLS = frozenset({"AskUserQuestion", "ExitPlanMode"})
"""Tools that ask the user a question instead of a permission; the hive learns nothing from the answers."""

_RECORD = b'{"parentUuid"'
_FIRST_KIND = re.compile(rb'\{"type" ?: ?"([a-z-]+)"')
_KINDS = frozenset({b"user", b"assistant", b"system", b"summary", b"custom-title", b"ai-title", b"cost-state"})
_ATTACHMENT = re.compile(rb'"attachment" ?: ?\{')
_NOT_TURNS = ("<local-command-", "<bash-input>", "<bash-stdout>", "<bash-stderr>", "Caveat: ")
_INTERRUPTED = "[Request interrupted"
_DENIED = ("User rejected tool use", "Error: The user doesn't want to proceed with this tool use.")
"""Start of a tool's result after a person's No, in the versions since 2.1 and before."""
_USER_SOURCES = frozenset({"user_temporary", "user_permanent"})
_LIMIT_TEXT = re.compile(r"(?:usage|session|weekly|[0-9]+-hour) limit|hit your limit", re.IGNORECASE)
_LIMIT_RESET = re.compile(r"\|([0-9]{10})\b")
_SYNTHETIC = "<synthetic>"


def owner_of(parts: Sequence[str]) -> Owner | None:
    """Return the session of a file, given the parts of its path below ``projects``; None if it is no transcript."""
    if not parts[-1].endswith(".jsonl"):
        return None
    if "subagents" in parts[2:-1]:
        return Owner(parts[parts.index("subagents", 2) - 1], helper=True)
    if parts[-1].startswith("agent-"):
        return Owner("", helper=True)
    return Owner(parts[-1].removesuffix(".jsonl")) if len(parts) == 2 else None


def is_bookkeeping(line: bytes) -> bool:
    """Return whether a line can be skipped, without parsing it.

    Most of a transcript consists of such lines: copies of requests, file snapshots and attachments.
    """
    kind = _FIRST_KIND.match(line)
    if kind:
        return kind[1] not in _KINDS
    return _ATTACHMENT.search(line, 0, 256) is not None


def parse_line_untrusted(line: bytes) -> Row | None:
    """Parse one line of a transcript.

    Args:
        line: One line without its newline; may be any bytes.

    Returns:
        The parsed line, or None for a kind that is not needed.

    Raises:
        BadLine: The line is not a record.
    """
    if is_bookkeeping(line):
        if not line.rstrip().endswith(b"}") or line.rfind(_RECORD, 1) > 0:
            raise BadLine("the line is incomplete")
        return None
    row = load_object_untrusted(line)
    read = _READERS.get(word(row.get("type")) or "")
    return read(row) if read else None


def _row(kind: Kind, row: dict[str, Any], **more: Any) -> Row:
    """Create a row with the fields that all kinds of lines have in common."""
    entrypoint = word(row.get("entrypoint"))
    stamp = word(row.get("timestamp"))
    return Row(
        kind,
        at_ms=parse_rfc3339_ms(stamp) if stamp else None,
        session=word(row.get("sessionId")),
        cwd=word(row.get("cwd"), 4096),
        branch=word(row.get("gitBranch")),
        person=None if entrypoint is None else entrypoint == "cli",
        helper=row.get("isSidechain") is True or word(row.get("agentId")) is not None,
        subagent=word(row.get("agentId"), 64),
        **more,
    )


def _blocks(message: dict[str, Any]) -> list[dict[str, Any]]:
    content = message.get("content")
    if type(content) is not list:
        return []
    return [block for block in content[:CALLS_MAX] if type(block) is dict]


def _text(message: dict[str, Any]) -> str:
    return text_of(message.get("content"), PROSE_CHARS_MAX)


def _usage(row: dict[str, Any], message: dict[str, Any], model: str | None) -> TokenUsage | None:
    usage = mapping(message.get("usage"))
    message_id = word(message.get("id"))
    sent, output = count(usage.get("input_tokens")), count(usage.get("output_tokens"))
    if message_id is None or model is None or sent is None or output is None:
        return None
    written = count(usage.get("cache_creation_input_tokens")) or 0
    split = mapping(usage.get("cache_creation"))
    hour = min(count(split.get("ephemeral_1h_input_tokens")) or 0, written)
    speed = word(usage.get("speed"), 20)
    priced = model if speed in (None, "standard") else f"{model}:{speed}"
    first = word(row.get("requestSessionId"), 64) or word(mapping(row.get("forkedFrom")).get("sessionId"), 64)
    read = count(usage.get("cache_read_input_tokens")) or 0
    return TokenUsage(message_id, priced, sent, output, read, written - hour, hour, first)


def _calls(message: dict[str, Any]) -> tuple[ToolCall, ...]:
    calls = []
    for block in _blocks(message):
        call_id, tool = word(block.get("id")), word(block.get("name"))
        if block.get("type") == "tool_use" and call_id and tool:
            given = mapping(block.get("input"))
            calls.append(ToolCall(call_id, tool, subject_of(given), False, tool in QUESTION_TOOLS, edited_paths(tool, given), given))
    return tuple(calls)


def _reply(row: dict[str, Any]) -> Row:
    message = mapping(row.get("message"))
    text = _text(message)
    if row.get("isApiErrorMessage") is True:
        return _failure(row, text)
    stated = word(message.get("model"))
    model = None if stated == _SYNTHETIC else stated
    calls = _calls(message)
    usage = _usage(row, message, model)
    full = usage and usage.input + usage.cache_read + usage.write_5m + usage.write_1h + usage.output
    stop = word(message.get("stop_reason"))
    final = stop is not None and stop != "tool_use" and not calls
    return _row(Kind.REPLY, row, model=model, usage=usage, context_tokens=full, calls=calls, text=text, final=final)


def _failure(row: dict[str, Any], text: str) -> Row:
    """Parse an error line that takes the place of a model's reply."""
    if row.get("error") != "rate_limit" and not _LIMIT_TEXT.search(text):
        return _row(Kind.RETRY, row, text=text)
    reset = _LIMIT_RESET.search(text)
    lower = text.lower()
    window = "5h" if "5-hour" in lower or "session limit" in lower else "7d" if "weekly" in lower else None
    limit = QuotaNote(window, 100, int(reset[1]) * 1000 if reset else None)
    return _row(Kind.LIMIT, row, limit=limit, text=text.partition("|")[0])


def _verdict(row: dict[str, Any]) -> str | None:
    """Return the user's answer to a permission prompt, or None if no user answered.

    Refusals by a rule, hook or script contain the same text. So any sign of one of them, or of a tool that was stopped
    while it ran, excludes the line.
    """
    result = row.get("toolUseResult")
    denied = type(result) is str and result.startswith(_DENIED)
    if row.get("entrypoint", "cli" if denied else None) != "cli":
        return None
    decision = mapping(row.get("permissionDecision"))
    source = word(decision.get("source"))
    if decision.get("decision") == "accept":
        return "approve" if source in _USER_SOURCES and decision.get("reasonType") is None else None
    if not (denied or row.get("toolDenialKind") == "user-rejected") or row.get("toolDenialKind", "user-rejected") != "user-rejected":
        return None
    if row.get("toolDenialBeforeRun", True) is not True:
        return None
    return "deny" if source is None or source.startswith("user") else None


def _user_line(row: dict[str, Any]) -> Row | None:
    """Parse a line of type ``user``: a prompt, results of tools, or a note by the program."""
    message = mapping(row.get("message"))
    answered = [b for b in _blocks(message) if b.get("type") == "tool_result"]
    if answered:
        verdict = _verdict(row) if len(answered) == 1 else None
        started = word(mapping(row.get("toolUseResult")).get("agentId"), 64) if len(answered) == 1 else None
        results = [
            ToolResult(call_id, verdict, block.get("is_error") is True, text_of(block.get("content"), TEXT_CHARS_MAX), started)
            for block in answered
            if (call_id := word(block.get("tool_use_id")))
        ]
        return _row(Kind.RESULTS, row, results=tuple(results))
    text = _text(message)
    if text.startswith(_INTERRUPTED):
        return _row(Kind.INTERRUPTED, row)
    if row.get("isMeta") is True or row.get("isCompactSummary") is True or not text:
        return None
    if text.startswith(_NOT_TURNS):
        return _row(Kind.ENDED, row)
    return _row(Kind.PROMPT, row, text=text)


def _system(row: dict[str, Any]) -> Row | None:
    subtype = row.get("subtype")
    if subtype == "api_error":
        return _row(Kind.RETRY, row)
    if subtype in ("turn_duration", "stop_hook_summary", "local_command"):
        return _row(Kind.ENDED, row)
    return None


def _title(row: dict[str, Any]) -> Row | None:
    text = word(row.get("customTitle")) or word(row.get("aiTitle")) or word(row.get("summary"))
    return _row(Kind.TITLE, row, text=text) if text else None


def _costs(row: dict[str, Any]) -> Row:
    """Parse the agent's own account of the session, which it writes when a process ends."""
    costs = []
    for name, used in itertools.islice(mapping(row.get("modelUsage")).items(), MODELS_MAX):
        model, output, dollars = word(name), count(mapping(used).get("outputTokens")), mapping(used).get("costUSD")
        if model and output is not None and isinstance(dollars, int | float) and 0 <= dollars < 1_000_000:
            costs.append(StatedCost(model, output, round(dollars * 1_000_000)))
    return _row(Kind.USAGE, row, costs=tuple(costs))


_READERS = {
    "assistant": _reply,
    "user": _user_line,
    "system": _system,
    "summary": _title,
    "custom-title": _title,
    "ai-title": _title,
    "cost-state": _costs,
}


def parse_note_untrusted(data: bytes) -> ProcessNote | None:
    """Parse ``sessions/PID.json``, the status file that Claude Code keeps for each of its processes.

    Args:
        data: Content of the file; may be any bytes.

    Returns:
        The note, or None if it is invalid; the file is rewritten in place, so it may be incomplete while it is read.
    """
    if len(data) > NOTE_BYTES_MAX:
        return None
    try:
        note = load_object_untrusted(data)
    except BadLine:
        return None
    pid, session = note.get("pid"), word(note.get("sessionId"), 64)
    if type(pid) is not int or not 0 < pid < (1 << 31) or session is None:
        return None
    entrypoint = word(note.get("entrypoint"))
    return ProcessNote(
        pid=pid,
        session=session,
        cwd=word(note.get("cwd"), 4096),
        start=word(note.get("procStart")),
        domain=word(note.get("pidDomain")),
        person=None if entrypoint is None else entrypoint == "cli",
        word=word(note.get("status"), 20),
        waiting_for=word(note.get("waitingFor")),
        word_ms=instant_ms(note.get("statusUpdatedAt"), 1),
        started_ms=instant_ms(note.get("startedAt"), 1),
        name=word(note.get("name")),
        named=note.get("nameSource") not in (None, "derived"),
    )
