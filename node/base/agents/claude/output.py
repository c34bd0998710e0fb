"""Reads the output of ``claude -p --output-format stream-json``."""

from __future__ import annotations

from typing import Any

from node.base.agents.claude.errors import stated_cause
from node.base.agents.service_errors import Cause
from node.base.agents.task_events import (
    CALLS_MAX,
    AgentFinished,
    AgentText,
    AgentWarning,
    Event,
    ModelReply,
    ToolUsed,
    as_count,
    as_micro,
    as_text,
    describe_use,
    session_started,
)


def read_line(found: Any) -> list[Event]:
    """Convert one line of the output."""
    kind = found["type"]
    if kind == "assistant":
        return _reply(found)
    if kind == "system" and found["subtype"] == "init":
        return session_started(found["session_id"])
    if kind == "system" and found["subtype"] == "api_retry":
        return [
            AgentWarning(
                f"the model's API failed: {as_text(found.get('error')) or 'unknown error'}; the agent tries again"
            )
        ]
    if kind != "result":
        return []
    models = [one for one in found.get("modelUsage", {}).values() if isinstance(one, dict)] or [{}]
    read = ("inputTokens", "cacheReadInputTokens", "cacheCreationInputTokens")
    error = ""
    if found.get("is_error"):
        errors = found.get("errors")
        error = (
            as_text(found.get("result"))
            or (as_text(errors[0]) if isinstance(errors, list) and errors else "")
            or as_text(found["subtype"])
            or "unknown error"
        )
    denials = found.get("permission_denials")
    return [
        AgentFinished(
            error=error,
            text=as_text(found.get("result")),
            cost_micro=as_micro(found.get("total_cost_usd")),
            input_tokens=sum(as_count(one.get(name)) for one in models for name in read),
            output_tokens=sum(as_count(one.get("outputTokens")) for one in models),
            denials=len(denials) if isinstance(denials, list) else 0,
            kind=as_text(found.get("subtype"))[:100],
            cause=_cause(error, found, found.get("stop_reason")) if error else None,
        )
    ]


def _cause(text: str, found: Any, stop_reason: object) -> Cause | None:
    status = found.get("api_error_status")
    return stated_cause(
        text, error=found.get("error"), api_error=found.get("api_error"), status=status, stop_reason=stop_reason
    )


def _reply(found: Any) -> list[Event]:
    """Parse a reply of the model; of the agent's helpers only the tools are shown, not their text."""
    message = found["message"]
    usage = message.get("usage") or {}
    written = usage.get("cache_creation") or {}
    write_1h = as_count(written.get("ephemeral_1h_input_tokens"))
    write_5m = max(0, as_count(usage.get("cache_creation_input_tokens")) - write_1h)
    tokens = (
        as_count(usage.get("input_tokens")),
        as_count(usage.get("cache_read_input_tokens")),
        write_5m,
        write_1h,
        as_count(usage.get("output_tokens")),
    )
    cause = None if found.get("parent_tool_use_id") else _cause("", found, message.get("stop_reason"))
    events: list[Event] = [ModelReply(as_text(message["id"])[:200], as_text(message["model"])[:200], tokens, cause)]
    for part in message["content"][:CALLS_MAX]:
        if part["type"] == "text" and not found.get("parent_tool_use_id") and as_text(part["text"]).strip():
            events.append(AgentText(as_text(part["text"]).strip()))
        elif part["type"] == "tool_use":
            events.append(ToolUsed(describe_use(as_text(part["name"]), part.get("input"))))
    return events
