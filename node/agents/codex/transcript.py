"""Parser for Codex's transcripts, which it calls rollouts.

Based on the output of versions 0.171.0 and 0.177.3. ``token_usage_record`` contains the usage of one reply under its own id.
``token_count`` is a running total that includes the parent's history in a forked session; so it is used only in older
files that have no records.
"""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Sequence
from typing import Any

from mesh.base.clock import parse_rfc3339_ms
from node.agents.calls import edited_paths
from node.agents.transcript import (
    TEXT_CHARS_MAX,
    BadLine,
    Kind,
    Owner,
    QuotaNote,
    Row,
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

_ROLLOUT = re.compile(r"rollout-.*-([0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12})\.jsonl(?:\.zst)?\Z")
_RECORD = b'{"timestamp"'
_HEAD_BYTES = 400
_TYPES = re.compile(rb'"type" ?: ?"([a-z_]+)"')
_KINDS = frozenset(
    {b"session_meta", b"turn_context", b"response_item", b"event_msg", b"token_usage_record", b"world_state"}
)
_ITEMS = frozenset(
    {
        b"function_call",
        b"custom_tool_call",
        b"local_shell_call",
        b"function_call_output",
        b"custom_tool_call_output",
    }
)
_EVENTS = frozenset(
    {
        b"task_started",
        b"task_complete",
        b"turn_aborted",
        b"token_count",
        b"item_completed",
        b"user_message",
        b"agent_message",
        b"error",
    }
)
_ABORTED = re.compile(r"aborted by user(?: after [0-9.]+s)?\Z")
_STILL_RUNS = re.compile(r"^Wall time: ([0-9]{1,6}(?:\.[0-9]{1,9})?) seconds\nProcess running with session ID ", re.MULTILINE)
_TERMINAL = "codex-tui"
"""Originator of a session in a terminal; through Codex's background server its source is ``vscode``."""
_SCRIPT_CALL = re.compile(r"\btools\.exec_command\(\s*(\{)?")
_SCRIPT_FIELD = re.compile(
    r"""\s*["']?(\w+)["']?\s*:\s*("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|`(?:[^`\\]|\\.)*`|\[[^\]]*\]|[^,{}\[\]"'`]+)\s*,?""", re.DOTALL
)
"""One field of an object in JavaScript: its name, and its value as a string, list or plain word."""
SCRIPT_CHARS_MAX = 64 << 10
"""Characters of a script of the tool ``exec`` that are searched for commands; the rest is ignored."""
SCRIPT_CALLS_MAX = 16
"""Commands read from one script of the tool ``exec``; further ones are ignored."""


def owner_of(parts: Sequence[str]) -> Owner | None:
    """Return the session of a file, given the parts of its path below ``sessions``; None if it is no rollout."""
    rollout = _ROLLOUT.match(parts[-1])
    return Owner(rollout[1]) if rollout else None


def is_bookkeeping(line: bytes) -> bool:
    """Return whether a line can be skipped, without parsing it."""
    types = _TYPES.findall(line, 0, _HEAD_BYTES)
    if not types or not line.startswith(b'{"timestamp"'):
        return False
    if types[0] == b"response_item" and len(types) > 1:
        return types[1] not in _ITEMS
    if types[0] == b"event_msg" and len(types) > 1:
        return types[1] not in _EVENTS
    return types[0] not in _KINDS


def parse_line_untrusted(line: bytes) -> Row | None:
    """Parse one line of a rollout.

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
    stamp = word(row.get("timestamp"))
    at_ms = parse_rfc3339_ms(stamp) if stamp else None
    read = _READERS.get(word(row.get("type")) or "")
    return read(mapping(row.get("payload")), at_ms) if read else None


def _meta(payload: dict[str, Any], at_ms: int | None) -> Row:
    source = payload.get("source")
    session = word(payload.get("id"), 64) or word(payload.get("session_id"), 64)
    root = word(payload.get("session_id"), 64)
    helper = payload.get("thread_source") == "subagent" or type(source) is dict
    return Row(
        Kind.START,
        at_ms,
        session=session,
        parent=root if helper and root != session else None,
        cwd=word(payload.get("cwd"), 4096),
        branch=word(mapping(payload.get("git")).get("branch")),
        person=(source == "cli" or (source == "vscode" and payload.get("originator") == _TERMINAL))
        and payload.get("thread_source", "user") == "user",
        helper=helper,
        subagent=session if helper else None,
        forked=payload.get("forked_from_id") is not None,
    )


def _context(payload: dict[str, Any], at_ms: int | None) -> Row:
    return Row(
        Kind.CONTEXT,
        at_ms,
        cwd=word(payload.get("cwd"), 4096),
        model=word(payload.get("model")),
        asked=word(payload.get("approval_policy")),
        reviewed=payload.get("approvals_reviewer", "user") == "user",
    )


def _world(payload: dict[str, Any], at_ms: int | None) -> Row | None:
    """Parse a ``world_state`` line, only to find out if standing rules approve commands."""
    permissions = mapping(mapping(payload.get("state")).get("permissions"))
    if "approved_command_prefixes" not in permissions:
        return None
    return Row(Kind.CONTEXT, at_ms, ruled=bool(permissions["approved_command_prefixes"]))


def _arguments(payload: dict[str, Any]) -> dict[str, Any]:
    """Parse a call's arguments, which are JSON inside a string."""
    text = payload.get("arguments")
    if type(text) is str:
        try:
            return mapping(json.loads(text))
        except (ValueError, RecursionError):
            return {}
    return mapping(payload.get("action"))


def _item(payload: dict[str, Any], at_ms: int | None) -> Row | None:
    kind, call_id = payload.get("type"), word(payload.get("call_id"))
    if call_id is None:
        return None
    if kind in ("function_call_output", "custom_tool_call_output"):
        output = payload.get("output")
        text = output if type(output) is str else ""
        stopped = _ABORTED.search(text[-200:].rstrip()) is not None
        runs = _STILL_RUNS.search(text[:400])
        ran_ms = int(float(runs[1]) * 1000) if runs else None
        return Row(Kind.RESULTS, at_ms, results=(ToolResult(call_id, "deny" if stopped else None, stopped, text_of(output, TEXT_CHARS_MAX)),), ran_ms=ran_ms)
    if kind not in ("function_call", "custom_tool_call", "local_shell_call"):
        return None
    written = payload.get("input")
    if payload.get("name") == "exec" and type(written) is str:
        found = enumerate(_script_calls(written[:SCRIPT_CHARS_MAX]))
        calls = tuple(ToolCall(f"{call_id}#{number}", "exec_command", text, asks=asks) for number, (text, asks) in found)
        if calls:
            return Row(Kind.REPLY, at_ms, calls=calls)
    arguments = _arguments(payload)
    asks = arguments.get("sandbox_permissions") == "require_escalated" or arguments.get("with_escalated_permissions") is True
    tool, given = word(payload.get("name")) or "shell", arguments or {"input": written}
    call = ToolCall(call_id, tool, subject_of(arguments) or word(written, 2000) or "", asks, False, edited_paths(tool, given), given)
    return Row(Kind.REPLY, at_ms, calls=(call,))


def _script_calls(script: str) -> list[tuple[str, bool]]:
    """Read the shell commands in a script of the tool ``exec``: newer models call all tools from JavaScript.

    Args:
        script: As written by the model.

    Returns:
        For each ``tools.exec_command({...})`` the command, or an empty text if the script computes it, and whether it
        requests a permission.
    """
    calls = []
    for start in itertools.islice(_SCRIPT_CALL.finditer(script), SCRIPT_CALLS_MAX):
        arguments: dict[str, str] = {}
        at = start.end()
        while start[1] and (found := _SCRIPT_FIELD.match(script, at)):
            if found[2][0] in "\"'`":
                arguments[found[1]] = _script_text(found[2])
            at = found.end()
        command = word(arguments.get("cmd"), TEXT_CHARS_MAX) or ""
        calls.append((command, arguments.get("sandbox_permissions") == "require_escalated"))
    return calls


def _script_text(literal: str) -> str:
    """Return the text of a JavaScript string."""
    inner = literal[1:-1]
    if literal[0] != '"':
        inner = re.sub(r"\\(['`$])", r"\1", inner).replace('"', '\\"').replace("\n", "\\n")
    try:
        return str(json.loads(f'"{inner}"', strict=False))
    except ValueError:
        return literal[1:-1]


def _usage(message_id: str, stated: dict[str, Any]) -> TokenUsage | None:
    """Convert Codex's token counts, whose input includes cached tokens, to separate counts."""
    sent, output = count(stated.get("input_tokens")), count(stated.get("output_tokens"))
    if sent is None or output is None:
        return None
    read = min(count(stated.get("cached_input_tokens")) or 0, sent)
    written = min(count(stated.get("cache_write_input_tokens")) or 0, sent - read)
    return TokenUsage(message_id, "", sent - read - written, output, read, written, 0)


def _record(payload: dict[str, Any], at_ms: int | None) -> Row | None:
    message_id = word(payload.get("response_id"))
    usage = message_id and _usage(message_id, mapping(payload.get("usage")))
    return Row(Kind.USAGE, at_ms, usage=usage) if usage else None


def _count(payload: dict[str, Any], at_ms: int | None) -> Row:
    info = mapping(payload.get("info"))
    return Row(
        Kind.USAGE,
        at_ms,
        usage=_usage("total", mapping(info.get("total_token_usage"))),
        total=True,
        context_tokens=count(mapping(info.get("last_token_usage")).get("total_tokens")),
        window_tokens=count(info.get("model_context_window")),
        limit=_limit(mapping(payload.get("rate_limits")), at_ms),
    )


def _limit(limits: dict[str, Any], at_ms: int | None) -> QuotaNote | None:
    """Return the quota window that is used most."""
    found = []
    reached = word(limits.get("rate_limit_reached_type")) is not None
    for name in ("primary", "secondary"):
        window = mapping(limits.get(name))
        used = window.get("used_percent")
        if not isinstance(used, int | float) or not 0 <= used <= 1000:
            continue
        minutes = count(window.get("window_minutes"))
        resets_ms = instant_ms(window.get("resets_at"), 1000)
        wait_ms = instant_ms(window.get("resets_in_seconds"), 1000)
        if resets_ms is None and wait_ms is not None and at_ms is not None:
            resets_ms = at_ms + wait_ms
        found.append(QuotaNote(_window_name(minutes), int(used), resets_ms))
    if not found:
        return QuotaNote(None, 100, None) if reached else None
    fullest = max(found, key=lambda limit: limit.used_pct or 0)
    return QuotaNote(fullest.window, 100, fullest.resets_at_ms) if reached else fullest


def _window_name(minutes: int | None) -> str | None:
    if not minutes or minutes > 10**6:
        return None
    if minutes % 1440 == 0:
        return f"{minutes // 1440}d"
    return f"{minutes // 60}h" if minutes % 60 == 0 else f"{minutes}m"


def _command_run(item: dict[str, Any], payload: dict[str, Any], at_ms: int | None) -> Row | None:
    """Compute how long a command waited before it ran; a longer wait means that a person was asked."""
    call_id = word(item.get("id"))
    if item.get("type") != "CommandExecution" or call_id is None:
        return None
    begun, done = instant_ms(payload.get("started_at_ms"), 1), instant_ms(payload.get("completed_at_ms"), 1)
    length = mapping(item.get("duration"))
    seconds, nanos = count(length.get("secs")), count(length.get("nanos"))
    declined = item.get("status") == "declined"
    ran_ms = 0 if declined else None if seconds is None or nanos is None else seconds * 1000 + nanos // 1_000_000
    waited = None if begun is None or done is None or ran_ms is None else done - begun - ran_ms
    command = item.get("command")
    text = word(command[-1], TEXT_CHARS_MAX) if type(command) is list and command else None
    return Row(Kind.RAN, at_ms, results=(ToolResult(call_id, "deny" if declined else None),), waited_ms=waited, text=text or "")


def _event(payload: dict[str, Any], at_ms: int | None) -> Row | None:
    read = _EVENT_READERS.get(word(payload.get("type")) or "")
    return read(payload, at_ms) if read else None


def _started(payload: dict[str, Any], at_ms: int | None) -> Row:
    return Row(Kind.PROMPT, at_ms, window_tokens=count(payload.get("model_context_window")))


def _item_done(payload: dict[str, Any], at_ms: int | None) -> Row | None:
    item = mapping(payload.get("item"))
    content = item.get("content")
    first = mapping(content[0]) if type(content) is list and content else {}
    if item.get("type") == "UserMessage":
        return Row(Kind.PROMPT, at_ms, text=word(first.get("text"), 2000) or "")
    if item.get("type") == "AgentMessage":
        return Row(Kind.REPLY, at_ms, text=word(first.get("text"), 2000) or "")
    return _command_run(item, payload, at_ms)


def _error(payload: dict[str, Any], at_ms: int | None) -> Row:
    message = word(payload.get("message"), 300) or ""
    used_up = payload.get("codex_error_info") == "usage_limit_exceeded" or "usage limit" in message.lower()
    return Row(Kind.LIMIT, at_ms, limit=QuotaNote(None, 100, None)) if used_up else Row(Kind.RETRY, at_ms, text=message)


def _legacy_prompt(payload: dict[str, Any], at_ms: int | None) -> Row:
    return Row(Kind.PROMPT, at_ms, text=word(payload.get("message"), 2000) or "")


def _legacy_reply(payload: dict[str, Any], at_ms: int | None) -> Row:
    return Row(Kind.REPLY, at_ms, text=word(payload.get("message"), 2000) or "")


_EVENT_READERS = {
    "task_started": _started,
    "task_complete": lambda payload, at_ms: Row(Kind.ENDED, at_ms),
    "turn_aborted": lambda payload, at_ms: Row(Kind.INTERRUPTED, at_ms),
    "token_count": _count,
    "item_completed": _item_done,
    "user_message": _legacy_prompt,
    "agent_message": _legacy_reply,
    "error": _error,
}

_READERS = {
    "session_meta": _meta,
    "turn_context": _context,
    "world_state": _world,
    "response_item": _item,
    "token_usage_record": _record,
    "event_msg": _event,
}
