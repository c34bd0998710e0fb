"""Copilot CLI's hook events, tools and replies.

Its event ``permissionRequest`` is not used: it also fires for calls that need no dialog, such as ``ls``, so waiting
there for another machine would delay every command. The gate's questions wait in the inbox.

Only the reply to that event can end a turn (``interrupt``), and it fires neither for a call that ``preToolUse`` has
denied nor for a read. A pause would have to let the call pass first, so it denies it, and the turn goes on.
"""

from __future__ import annotations

import os

from node.base.agents.parts.hook import Reply, common_form
from node.base.agents.tool_table import HARMLESS, Tool, TranslatingHook
from node.base.system.fast_json import loads

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from node.base.agents.parts.hook import Json

OWN_EVENTS = {
    "SessionStart": "sessionStart",
    "UserPromptSubmit": "userPromptSubmitted",
    "PreToolUse": "preToolUse",
    "PostToolUse": "postToolUse",
    "PostToolUseFailure": "postToolUseFailure",
    "SubagentStart": "subagentStart",
    "SubagentStop": "subagentStop",
    "Notification": "notification",
    "Stop": "agentStop",
    "SessionEnd": "sessionEnd",
}
"""Its name for each event. Under the inner names it would report several of its tools as one."""
_FIELDS = {
    "sessionId": "session_id",
    "toolName": "tool_name",
    "toolArgs": "tool_input",
    "agentId": "agent_id",
    "agentType": "agent_type",
}
_GREP = Tool("Grep", "pattern path paths output_mode glob type -i -A -B -C -n head_limit multiline")


class _Hook(TranslatingHook):
    events = tuple(OWN_EVENTS)
    acts = {
        "SessionStart": ("teach",),
        "UserPromptSubmit": ("teach",),
        "PreToolUse": ("deny",),  # An `allow` would also override the user's own `--deny-tool`.
        "Stop": ("continue",),
    }
    takes_context_before_call = True
    way_out = "task_complete"
    mcp_separator = "-"
    tools = {
        "bash": Tool("Bash", "command description shellId mode detach initial_wait"),
        "write_bash": Tool("write_stdin", "shellId delay", input="chars"),
        "view": Tool("Read", "view_range forceReadLargeFiles", path="file_path"),
        "create": Tool("Write", path="file_path", file_text="content"),
        "edit": Tool("Edit", path="file_path", old_str="old_string", new_str="new_string"),
        "apply_patch": Tool("apply_patch", input="command"),
        "grep": _GREP,
        "rg": _GREP,
        "glob": Tool("Glob", "pattern path paths"),
        "web_fetch": Tool("WebFetch", "url max_length start_index raw"),
        "web_search": Tool("WebSearch", "query"),
        "ask_user": Tool("AskUserQuestion", "requestedSchema", message="description"),
        "task": Tool(
            "Agent", "description prompt name model reasoning_effort context_tier mode", agent_type="subagent_type"
        ),
        "skill": Tool("Skill", "skill"),
        "read_bash": Tool(HARMLESS, "shellId delay"),
        "stop_bash": Tool(HARMLESS, "shellId"),
        "list_bash": Tool(HARMLESS),
        "read_agent": Tool(HARMLESS, "agent_id wait timeout since_turn"),
        "write_agent": Tool(HARMLESS, "agent_id agent_ids scope message"),
        "list_agents": Tool(HARMLESS, "include_completed scope"),
        "fetch_copilot_cli_documentation": Tool(HARMLESS),
        # These two work on its own databases, of to-dos and of sessions.
        "sql": Tool(HARMLESS, "description query"),
        "session_store_sql": Tool(HARMLESS, "description query source"),
    }

    def read(self, event: str, fields: Json) -> Json | None:
        fields = {_FIELDS.get(name, name): value for name, value in fields.items()}
        sessions = f"{os.environ.get('COPILOT_HOME') or os.path.expanduser('~/.copilot')}/session-state"
        if isinstance(parent := fields.get("parentAgentId"), str):
            if event == "UserPromptSubmit":
                return None
            fields["session_id"] = _session_above(sessions, parent)
        fields["transcript_path"] = f"{sessions}/{fields.get('session_id')}/events.jsonl"
        if fields.get("source") == "new":
            fields["source"] = "startup"
        if isinstance(result := fields.get("toolResult"), dict):
            fields["tool_response"] = result.get("textResultForLlm")
        if isinstance(given := fields.get("tool_input"), str) and given.lstrip().startswith("{"):
            fields["tool_input"] = loads(given.encode())  # So older versions pass it.
        return super().read(event, fields)

    def call(self, name: str, given: Json, fields: Json) -> tuple[str, Json]:
        if name == "str_replace_editor":  # Some models get three tools in one.
            name = given["command"] if given.get("command") in ("view", "create") else "edit"
        server, _, tool = name.rpartition("-")
        return (f"mcp__{server}__{tool}", given) if server else super().call(name, given, fields)

    def encode(self, reply: Reply) -> Json:
        encoded = common_form(reply)
        return dict(encoded.get("hookSpecificOutput", encoded))

    def is_headless(self, words: Sequence[str]) -> bool:
        return any(word.partition("=")[0] in ("-p", "--prompt") for word in words)


def _session_above(sessions: str, parent: str) -> str:
    """Find a sub-agent's session. If its parent is a sub-agent too, that is the latest one of the same process."""
    if os.path.isdir(f"{sessions}/{parent}"):
        return parent
    lock = f"inuse.{os.environ.get('COPILOT_LOADER_PID')}.lock"
    try:
        held = [name for name in os.listdir(sessions) if os.path.exists(f"{sessions}/{name}/{lock}")]
        return max(held, key=lambda name: os.path.getmtime(f"{sessions}/{name}/events.jsonl"), default=parent)
    except OSError:
        return parent


PART = _Hook()
