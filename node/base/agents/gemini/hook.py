"""Gemini CLI's hook events, tools and replies.

Its dialog does not show a hook's reason, and no hook can answer it, so the gate's questions wait in the inbox. Its
events have no ids of calls or sub-agents. In an editor (``--acp``) it starts no hook before a call.
"""

from __future__ import annotations

import os

from node.base.agents.parts.hook import Reply
from node.base.agents.tool_table import HARMLESS, Tool, TranslatingHook, with_urls

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from node.base.agents.parts.hook import Json

OWN_EVENTS = {
    "SessionStart": "SessionStart",
    "UserPromptSubmit": "BeforeAgent",
    "PreToolUse": "BeforeTool",
    "PostToolUse": "AfterTool",
    "Notification": "Notification",
    "Stop": "AfterAgent",
    "SessionEnd": "SessionEnd",
}
"""Its name for each event. ``PreCompress`` is left out, because it fires before every request."""


class _Hook(TranslatingHook):
    events = tuple(OWN_EVENTS)
    acts = {
        "SessionStart": ("teach",),
        "UserPromptSubmit": ("teach", "stop"),
        "PreToolUse": ("deny", "end_turn"),
        "Stop": ("continue",),
    }
    tools = {
        "run_shell_command": Tool("Bash", "command description is_background delay_ms", dir_path="workdir"),
        "read_file": Tool("Read", "file_path start_line end_line"),
        "read_many_files": Tool("Read", "exclude recursive useDefaultExcludes file_filtering_options", include="paths"),
        "write_file": Tool("Write", "file_path content"),
        "replace": Tool("Edit", "file_path old_string new_string instruction", allow_multiple="replace_all"),
        "grep_search": Tool(
            "Grep",
            "pattern exclude_pattern names_only case_sensitive fixed_strings context after before no_ignore "
            "max_matches_per_file total_max_matches",
            dir_path="path",
            include_pattern="glob",
        ),
        "glob": Tool("Glob", "pattern case_sensitive respect_git_ignore respect_gemini_ignore", dir_path="path"),
        "list_directory": Tool("LS", "ignore file_filtering_options", dir_path="path"),
        "web_fetch": Tool("WebFetch", "prompt url"),
        "google_web_search": Tool("WebSearch", "query"),
        "ask_user": Tool("AskUserQuestion", "questions"),
        "invoke_agent": Tool("Agent", "prompt wait_for_previous", agent_name="subagent_type"),
        "activate_skill": Tool("Skill", name="skill"),
        "write_todos": Tool("TodoWrite", "todos"),
        "enter_plan_mode": Tool("EnterPlanMode", "reason"),
        "exit_plan_mode": Tool("ExitPlanMode", "plan_path plan_filename"),
        "update_topic": Tool(HARMLESS, "title summary strategic_intent wait_for_previous"),
        "list_background_processes": Tool(HARMLESS, "wait_for_previous"),
        "read_background_output": Tool(HARMLESS, "pid lines delay_ms wait_for_previous"),
        "complete_task": Tool(HARMLESS, "result wait_for_previous"),
    }

    def read(self, event: str, fields: Json) -> Json | None:
        fields = dict(fields)
        prompt = fields.pop("prompt", None)
        if event == "Stop":
            fields["last_assistant_message"] = fields.get("prompt_response")
        elif isinstance(prompt, str):  # Without a person, the lessons of the start stand before the prompt.
            has_lessons = prompt.startswith("<hook_context>")
            fields["prompt"] = prompt.partition("</hook_context>")[2].lstrip() if has_lessons else prompt
        if fields.get("notification_type") == "ToolPermission":
            fields["notification_type"] = "permission_prompt"
            if isinstance(details := fields.get("details"), dict):
                fields["message"] = details.get("command") or details.get("filePath") or fields.get("message")
        if isinstance(response := fields.get("tool_response"), dict):
            fields["tool_response"] = response.get("llmContent")
            if isinstance(error := response.get("error"), dict):
                fields["error"] = error.get("message")
        return super().read(event, fields)

    def call(self, name: str, given: Json, fields: Json) -> tuple[str, Json]:
        if isinstance(mcp := fields.get("mcp_context"), dict):
            return f"mcp__{mcp.get('server_name')}__{mcp.get('tool_name')}", given
        tool, given = super().call(name, given, fields)
        if tool == "WebFetch":
            return tool, with_urls(given, "prompt")
        if name in self.tools and isinstance(path := given.get("file_path", given.get("path")), str):
            if path.startswith(("@", "file://")) or "%" in path:  # Gemini CLI also takes these spellings.
                from urllib.parse import unquote

                given["paths"] = [unquote(path.removeprefix("@").removeprefix("file://"))]
            is_missing = not path.startswith("/") and not os.path.lexists(f"{fields.get('cwd')}/{path}")
            if tool == "Edit" and given.get("old_string") and is_missing:
                # It would search the whole project for a file with this ending.
                given["unknown_path"] = given.pop("file_path")
                given.pop("paths", None)
        return tool, given

    def encode(self, reply: Reply) -> Json:
        if reply.act == "end_turn":
            return {"decision": "deny", "reason": reply.text, "continue": False, "stopReason": reply.text}
        if reply.act in ("deny", "stop", "continue"):
            return {"decision": "deny", "reason": reply.text}
        context = reply.text if reply.act == "teach" else reply.context
        return {"hookSpecificOutput": {"hookEventName": OWN_EVENTS[reply.event], "additionalContext": context}}

    def is_headless(self, words: Sequence[str]) -> bool:
        return any(word.partition("=")[0] in ("-p", "--prompt") for word in words)

    def recognises(self, fields: Json) -> bool:
        return "timestamp" in fields and str(fields.get("transcript_path")).rpartition("/")[2].startswith("session-")


PART = _Hook()
