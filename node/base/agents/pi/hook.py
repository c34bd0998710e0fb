"""The tools of pi. ``plugin.js`` sends the events in the inner words, and carries the replies out."""

from __future__ import annotations

import os

from node.base.agents.tool_table import Tool, TranslatingHook

TYPE_CHECKING = False
if TYPE_CHECKING:
    from node.base.agents.parts.hook import Json

_SPACES = dict.fromkeys((0xA0, *range(0x2000, 0x200B), 0x202F, 0x205F, 0x3000), " ")
_EDIT = Tool("Edit", oldText="old_string", newText="new_string")


class _Hook(TranslatingHook):
    events = (
        "SessionStart", "UserPromptSubmit", "PreToolUse", "PermissionRequest", "PostToolUse", "PostToolUseFailure",
        "Stop", "StopFailure", "Interrupt", "Idle", "SessionEnd",
    )  # fmt: skip
    # No `continue`: `pi --print` exits without waiting for a turn that an extension starts.
    acts = {
        "SessionStart": ("teach",),
        "UserPromptSubmit": ("teach", "stop"),
        "PreToolUse": ("deny", "end_turn", "ask"),
        "PermissionRequest": ("deny", "allow"),
    }
    answers = "beside"
    ends_hook_with_dialog = True
    clears_in_process = True
    tools = {
        "bash": Tool("Bash", "command timeout"),
        "read": Tool("Read", "offset limit", path="file_path"),
        "write": Tool("Write", "content", path="file_path"),
        "edit": Tool("Edit", "edits", path="file_path"),
        "grep": Tool("Grep", "pattern path glob ignoreCase literal context limit"),
        "find": Tool("Glob", "pattern path limit"),
        "ls": Tool("LS", "path limit"),
    }

    def call(self, name: str, given: Json, fields: Json) -> tuple[str, Json]:
        if name in self.tools and isinstance(given.get("path"), str):
            path = _normalized(given["path"])
            given = {**given, "path": _file_to_read(path, fields["cwd"]) if name == "read" else path}
        return super().call(name, with_inner_edits(given) if name == "edit" else given, fields)


def with_inner_edits(given: Json) -> Json:
    """Rename the fields in the list of replacements of the tool ``edit``."""
    if not isinstance(edits := given.get("edits"), list):
        return given
    return {**given, "edits": [_EDIT.translate(one) for one in edits if isinstance(one, dict)]}


def _normalized(path: str) -> str:
    """Change a path as all tools of pi do. In a relative path, ``..`` does not follow links."""
    path = path.removeprefix("@").translate(_SPACES)
    if path == "~" or path.startswith(("/", "~/")):
        return path
    path = os.path.normpath(path)
    return f"./{path}" if path.startswith("~") else path


def _file_to_read(path: str, cwd: str) -> str:
    """Find the file that ``read`` opens: for a missing one, it tries the spellings of screenshots on macOS."""
    whole = os.path.join(cwd, os.path.expanduser(path))
    if os.path.exists(whole):
        return path
    import re
    import unicodedata

    narrow, decomposed = re.sub(r"(?i) (?=[AP]M\.)", "\u202f", whole), unicodedata.normalize("NFD", whole)
    spellings = (narrow, decomposed, whole.replace("'", "\u2019"), decomposed.replace("'", "\u2019"))
    return next(filter(os.path.exists, spellings), path)


PART = _Hook()
