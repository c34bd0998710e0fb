"""The tools of opencode 1 and 2. ``plugin.js`` sends the events in the inner words, and carries the replies out.

opencode's dialog does not show a plugin's reason, so the gate's questions wait in the inbox.
"""

from __future__ import annotations

from node.base.agents.tool_table import HARMLESS, Tool, TranslatingHook, with_urls

TYPE_CHECKING = False
if TYPE_CHECKING:
    from node.base.agents.parts.hook import Json

_FILE = {"path": "file_path", "filePath": "file_path"}
_SHELL = Tool("Bash", "command workdir timeout background description")
_PATCH = Tool("apply_patch", patchText="command")


class _Hook(TranslatingHook):
    events = (
        "SessionStart", "UserPromptSubmit", "PreToolUse", "PermissionRequest", "PostToolUse", "PostToolUseFailure",
        "SubagentStart", "SubagentStop", "Stop", "StopFailure", "Interrupt", "Idle",
    )  # fmt: skip
    acts = {
        "SessionStart": ("teach",),
        "UserPromptSubmit": ("teach", "stop"),
        "PreToolUse": ("deny", "end_turn"),
        "PermissionRequest": ("deny", "allow"),
    }
    answers = "beside"
    ends_hook_with_dialog = True
    shares_process = True
    mcp_separator = "_"
    tools = {
        "shell": _SHELL,
        "bash": _SHELL,
        "read": Tool("Read", "offset limit", **_FILE),
        "write": Tool("Write", "content", **_FILE),
        "edit": Tool("Edit", oldString="old_string", newString="new_string", replaceAll="replace_all", **_FILE),
        "patch": _PATCH,
        "apply_patch": _PATCH,
        "grep": Tool("Grep", "pattern path literal caseSensitive limit", include="glob"),
        "glob": Tool("Glob", "pattern path hidden limit"),
        "webfetch": Tool("WebFetch", "url format timeout"),
        "websearch": Tool("WebSearch", "query"),
        "question": Tool("AskUserQuestion", "questions"),
        "subagent": Tool("Agent", "description prompt model sessionID background", agent="subagent_type"),
        "task": Tool("Agent", "description prompt subagent_type task_id command"),
        "skill": Tool("Skill", id="skill", name="skill"),
        "todowrite": Tool("TodoWrite", "todos"),
        # A script has no access to files, and each tool that it calls is an event of its own. It can use `fetch`.
        "execute": Tool(HARMLESS, "code"),
    }

    def call(self, name: str, given: Json, fields: Json) -> tuple[str, Json]:
        if name not in self.tools and isinstance(server := fields.get("mcp_server"), str):
            return f"mcp__{server}__{name[len(server) + 1 :]}", given
        tool, given = super().call(name, given, fields)
        if name == "execute" and "fetch" in str(given.get("code")):
            return "WebFetch", with_urls(given, "code")
        return tool, given


PART = _Hook()
