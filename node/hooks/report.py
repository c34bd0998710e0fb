"""Turns the JSON that an agent gives its hook into a report for the node, with the same bounded fields for
all agents.
"""

from __future__ import annotations

from node.base.agents.registry import DEFAULT, all_agents
from node.base.system.fast_json import dumps, loads
from node.hooks.protocol import TEXT_CHARS_MAX, TOOL_INPUT_BYTES_MAX

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

CUT_FIELDS_MAX = 8
"""Texts that remain of a tool's input which is too large for a report."""
WAKE_UPS_MAX = 50
"""Scheduled wake-ups of a session that are reported; further ones are left out."""
WAKE_UP_CHARS_MAX = 200
"""Characters of a wake-up's prompt that are reported; the rest is cut off."""
SUGGESTIONS_BYTES_MAX = 4096
"""Bytes of the lasting choices that a prompt suggests; larger ones are left to the agent's own dialog."""
_SOURCES = {
    "session": ("session_id",),
    "cwd": ("cwd",),
    "transcript": ("transcript_path",),
    "tool": ("tool_name",),
    "call_id": ("tool_use_id",),
    "subagent": ("agent_id",),
    "subagent_type": ("agent_type",),
    "mode": ("permission_mode",),
    "text": ("prompt", "last_assistant_message", "message", "error"),
    "reason": ("source", "reason", "notification_type", "trigger", "error"),
}
TEXT_FIELDS = tuple(_SOURCES)
ELICITATION = "Elicitation"
"""The event of an MCP server's question to the user."""
FORM_FIELDS = ("mcp_server_name", "message", "requested_schema", "url")
"""Fields of an MCP server's question to the user, which are reported in place of a tool's input."""


def parse_object_untrusted(data: bytes) -> dict[str, Any] | None:
    """Parse a JSON object; None for anything else."""
    try:
        value = loads(data)
    except ValueError:
        return None
    return value if isinstance(value, dict) else None


def text_of(fields: Mapping[str, Any], *names: str) -> str:
    """Return the first of some fields that is a text; empty if none is."""
    return next((value for name in names if isinstance(value := fields.get(name), str)), "")


def recognise_agent(fields: dict[str, Any]) -> str:
    """Name the agent that wrote a hook's input; the environment cannot tell, because one agent may have started
    another.
    """
    return next((agent.name for agent in all_agents() if agent.hook and agent.hook.recognises(fields)), DEFAULT)


def report_fields(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Select the fields of a report from a hook's input; the output of a tool is not among them."""
    report: dict[str, Any] = {name: text_of(fields, *sources)[:TEXT_CHARS_MAX] for name, sources in _SOURCES.items()}
    if fields.get("is_interrupt") is True:
        report["reason"] = "interrupt"
    tasks, tool_input = fields.get("background_tasks"), fields.get("tool_input", {})
    report["background_tasks"] = (
        sum(isinstance(task, dict) and task.get("type") == "subagent" for task in tasks)
        if isinstance(tasks, list)
        else 0
    )
    others = [one for one in (tasks if isinstance(tasks, list) else ()) if isinstance(one, dict)]
    if others := [one for one in others if one.get("type") != "subagent"]:
        report["background_command"] = text_of(others[-1], "command", "description", "type")[:TEXT_CHARS_MAX]
    if isinstance(window := fields.get("context_window"), dict) and type(window.get("context_window_size")) is int:
        report.update(window_tokens=window["context_window_size"], model=text_of(fields, "model")[:TEXT_CHARS_MAX])
    if isinstance(crons := fields.get("session_crons"), list) and crons:
        report["wake_ups"] = [
            text_of(one, "prompt")[:WAKE_UP_CHARS_MAX] for one in crons[:WAKE_UPS_MAX] if isinstance(one, dict)
        ]
    suggestions = fields.get("permission_suggestions")
    if suggestions and len(dumps(suggestions)) <= SUGGESTIONS_BYTES_MAX:
        report["suggestions"] = suggestions
    if "mcp_server_name" in fields and not tool_input:
        tool_input = {name: fields.get(name) for name in FORM_FIELDS}
    if not isinstance(tool_input, dict):
        tool_input = {"input": tool_input}
    texts = [(name, value) for name, value in tool_input.items() if isinstance(value, str)]
    complete = (
        all(len(value) <= TOOL_INPUT_BYTES_MAX for _, value in texts) and len(dumps(tool_input)) <= TOOL_INPUT_BYTES_MAX
    )
    if not complete:
        tool_input = {name[:64]: value[:TEXT_CHARS_MAX] for name, value in texts[:CUT_FIELDS_MAX]}
    return {**report, "tool_input": tool_input, "complete": complete}
