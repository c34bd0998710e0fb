"""Reads the output of ``gemini --output-format stream-json``."""

from __future__ import annotations

from typing import Any

from node.base.agents.task_events import (
    AgentFinished,
    AgentText,
    AgentWarning,
    Event,
    ToolUsed,
    as_count,
    as_text,
    describe_use,
    session_started,
    short_line,
)

TEXT_CHARS_MAX = 1 << 20
"""Characters of a message that are joined from its pieces; a longer one is shown in several parts."""


class Reader:
    """Converts the lines of one run. A message comes in pieces, and ends at the next event of another kind."""

    def __init__(self) -> None:
        self._pieces: list[str] = []
        self._chars = 0
        self._error = ""

    def read_line(self, found: Any) -> list[Event]:
        """Convert one line."""
        if found["type"] == "message" and found["role"] == "assistant":
            if piece := as_text(found["content"]):
                self._pieces.append(piece)
                self._chars += len(piece)
            if self._chars < TEXT_CHARS_MAX:
                return []
        events, text = self._events(found), "".join(self._pieces).strip()
        self._pieces, self._chars = [], 0
        return [AgentText(text), *events] if text else events

    def _events(self, found: Any) -> list[Event]:
        kind = found["type"]
        if kind == "init":
            return session_started(found["session_id"])
        if kind == "tool_use":
            return [ToolUsed(describe_use(as_text(found["tool_name"]), found.get("parameters")))]
        if kind == "error":
            self._error = short_line(as_text(found["message"]))
            return [AgentWarning(self._error)]
        if kind != "result":
            return []
        error, stats = "", found.get("stats") or {}
        if found["status"] != "success":
            error = as_text((found.get("error") or {}).get("message")) or self._error or "unknown error"
        tokens = as_count(stats.get("input_tokens")), as_count(stats.get("output_tokens"))
        return [AgentFinished(error, "", None, *tokens, 0, kind)]
