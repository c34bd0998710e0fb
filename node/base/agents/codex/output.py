"""Reads the output of ``codex exec --json``."""

from __future__ import annotations

import shlex
from typing import Any

from node.base.agents.task_events import (
    CALLS_MAX,
    OWN_TREE,
    AgentFinished,
    AgentText,
    AgentWarning,
    Event,
    ToolUsed,
    as_count,
    as_text,
    session_started,
    short_line,
)

SHELL_CHARS_MAX = 16_384
"""Characters of a shell command that is shown without its ``sh -c``; a longer one is shown as it is."""


def read_line(found: Any) -> list[Event]:
    """Convert one line of the output."""
    kind = found["type"]
    if kind in ("item.started", "item.completed"):
        return _item(found["item"], begins=kind == "item.started")
    if kind == "thread.started":
        return session_started(found["thread_id"])
    if kind == "error":
        return [AgentWarning(short_line(as_text(found["message"])))]
    if kind == "turn.failed":
        return [AgentFinished(as_text(found["error"]["message"]) or "unknown error", "", None, 0, 0, 0, kind)]
    if kind == "turn.completed":
        usage = found.get("usage") or {}
        return [
            AgentFinished(
                "", "", None, as_count(usage.get("input_tokens")), as_count(usage.get("output_tokens")), 0, kind
            )
        ]
    return []


def _item(item: Any, *, begins: bool) -> list[Event]:
    """Parse a step of Codex: a command is reported when it starts, everything else when it is complete."""
    kind = item["type"]
    if kind == "command_execution":
        return [ToolUsed(short_line(f"$ {_without_shell(as_text(item['command']))}"))] if begins else []
    if begins:
        return []
    if kind == "agent_message":
        return [AgentText(as_text(item["text"]).strip())]
    if kind == "file_change":
        return [
            ToolUsed(short_line(f"{as_text(one['kind'])}: {OWN_TREE.sub('', as_text(one['path']))}"))
            for one in item["changes"][:CALLS_MAX]
        ]
    if kind == "error":
        return [AgentWarning(short_line(as_text(item["message"])))]
    if kind == "mcp_tool_call":
        return [ToolUsed(short_line(f"{as_text(item['server'])}: {as_text(item['tool'])}"))]
    return [ToolUsed(short_line(f"search: {as_text(item['query'])}"))] if kind == "web_search" else []


def _without_shell(command: str) -> str:
    """Remove the ``sh -c`` around a command; a long command is left as it is, because parsing it would take seconds."""
    words = shlex.split(command) if len(command) <= SHELL_CHARS_MAX else []
    return words[2] if len(words) == 3 and words[1] in ("-c", "-lc") else command
