"""Reads the output of ``copilot --output-format json``, which has no tokens."""

from __future__ import annotations

from typing import Any

from node.base.agents.task_events import (
    AgentFinished,
    AgentText,
    AgentWarning,
    Event,
    ToolUsed,
    as_text,
    call_failed,
    describe_use,
    session_started,
    short_line,
)


class Reader:
    """Converts the lines of one run. The result has only an exit code, so the last error is kept for it."""

    def __init__(self) -> None:
        self._error = ""

    def read_line(self, found: Any) -> list[Event]:
        """Convert one line; of sub-agents only the tools are shown."""
        kind, data = found["type"], found.get("data") or {}
        if kind == "assistant.message" and not (data.get("parentToolCallId") or found.get("agentId")):
            return [AgentText(text)] if (text := as_text(data["content"]).strip()) else []
        if kind == "tool.execution_start":
            return [ToolUsed(describe_use(as_text(data["toolName"]), data.get("arguments")))]
        if kind == "tool.execution_complete":
            return call_failed(data.get("error"))
        if kind == "session.error":
            self._error = short_line(as_text(data["message"]))
            return [AgentWarning(self._error)]
        if kind != "result":
            return []
        error = (self._error or "unknown error") if found["exitCode"] else ""
        return [*session_started(found.get("sessionId")), AgentFinished(error, "", None, 0, 0, 0, kind)]
