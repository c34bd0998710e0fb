"""Reads the output of ``opencode run --format json``, which leaves out the steps of sub-agents."""

from __future__ import annotations

from typing import Any

from node.base.agents.task_events import (
    AgentFinished,
    AgentText,
    Event,
    ToolUsed,
    as_micro,
    as_text,
    call_failed,
    describe_use,
    session_started,
)


class Reader:
    """Converts the lines of one run. There is no result: the run ends with a step that calls no tool."""

    def __init__(self) -> None:
        self._micro = 0

    def read_line(self, found: Any) -> list[Event]:
        """Convert one line."""
        kind, part = found["type"], found.get("part") or {}
        if kind == "step_start":
            return session_started(found["sessionID"])
        if kind == "text":
            return [AgentText(text)] if (text := as_text(part["text"]).strip()) else []
        if kind == "tool_use":
            state = part["state"]
            return [ToolUsed(describe_use(as_text(part["tool"]), state.get("input"))), *call_failed(state.get("error"))]
        if kind == "error":
            error = as_text(found["error"].get("message")) or "unknown error"
            return [*session_started(found.get("sessionID")), self._finished(error)]
        if kind != "step_finish":
            return []
        self._micro += as_micro(part.get("cost")) or 0
        return [] if part.get("reason") == "tool-calls" else [self._finished("")]

    def _finished(self, error: str) -> AgentFinished:
        # It states 0 for a model whose price it does not know.
        return AgentFinished(error, "", self._micro or None, 0, 0, 0, "")
