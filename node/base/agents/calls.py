"""Tool calls of all agents: their main argument, the files that they change, and the change as a diff."""

from __future__ import annotations

import difflib
import itertools
import re
from collections.abc import Iterator
from typing import Any

from node.base.agents.transcript import (
    CALLS_MAX,
    PATH_CHARS_MAX,
    TEXT_CHARS_MAX,
    ToolCall,
    mapping,
    objects,
    subject_of,
    word,
)

EDIT_CHARS_MAX = 256 << 10
"""Characters of a patch, or of the old or new text of an edit, that are read; the rest is ignored."""
DIFF_LINES_MAX = 400
"""Lines of the old and of the new text of an edit that are compared, and lines of a diff; the rest is left out."""

QUESTION_TOOLS = frozenset(
    {"AskUserQuestion", "ExitPlanMode", "request_user_input", "ask_user", "exit_plan_mode", "question"}
)
"""Tools that ask the user a question instead of a permission; the hive learns nothing from the answers."""

_EDIT_TOOLS = frozenset(
    {"Edit", "MultiEdit", "Write", "NotebookEdit", "replace", "write_file", "edit", "multiedit", "write", "create"}
)
_PATCH_TOOLS = frozenset({"apply_patch", "patch", "exec_command"})
_OLD = ("old_string", "oldString", "old_str")
_NEW = ("new_string", "newString", "new_str", "content", "new_source", "file_text")
_PATCH_PATH = re.compile(r"^\*\*\* (?:(?:Add|Update|Delete) File|Move to): ([^\r\n]+)", re.MULTILINE)


def tool_call(call_id: str, tool: str, arguments: dict[str, Any]) -> ToolCall:
    """Describe a call from its arguments, as a transcript or a hook gives them."""
    if tool == "Bash" and "sandbox_permissions" not in arguments:  # Most calls of a first scan.
        return ToolCall(call_id, tool, subject_of(arguments), False, False, (), arguments)
    edits = edited_paths(tool, arguments)
    asks = (
        arguments.get("sandbox_permissions") == "require_escalated"
        or arguments.get("with_escalated_permissions") is True
    )
    subject = " ".join(edits)[:TEXT_CHARS_MAX] if edits and tool != "exec_command" else subject_of(arguments)
    if tool in QUESTION_TOOLS:
        asked = [word(one.get("question"), TEXT_CHARS_MAX) or "" for one in objects(arguments.get("questions"))]
        subject = " ".join(asked).strip()[:TEXT_CHARS_MAX] or word(arguments.get("plan"), TEXT_CHARS_MAX) or subject
    elif tool == "request_user_input_async":  # Codex does not wait for these answers.
        asked = [word(question.get("title"), TEXT_CHARS_MAX) or "" for question in objects(arguments.get("questions"))]
        subject = " ".join(asked).strip()[:TEXT_CHARS_MAX] or subject
    return ToolCall(call_id, tool, subject, asks, tool in QUESTION_TOOLS, edits, arguments)


def _first(arguments: dict[str, Any], *keys: str) -> str:
    for key in keys:
        if key in arguments and (text := word(arguments[key], EDIT_CHARS_MAX)):
            return text
    return ""


def _patch(tool: str, arguments: dict[str, Any]) -> str:
    """Return the patch of a call, or an empty text; Codex's older models pass it in a shell command."""
    if tool not in _PATCH_TOOLS:
        return ""
    text = _first(arguments, "input", "patch", "patchText", "command", "cmd")
    return text if tool != "exec_command" or text.startswith("apply_patch") else ""


def edited_paths(tool: str, arguments: dict[str, Any]) -> tuple[str, ...]:
    """Return the files that a call of any agent's editing tool changes, as written there; they may be relative."""
    if tool in _EDIT_TOOLS:
        path = _first(arguments, "file_path", "filePath", "notebook_path", "path")
        return (path[:PATH_CHARS_MAX],) if path else ()
    if tool in _PATCH_TOOLS:
        return tuple(
            found[1][:PATH_CHARS_MAX]
            for found in itertools.islice(_PATCH_PATH.finditer(_patch(tool, arguments)), CALLS_MAX)
        )
    return ()


def replaced_text(tool: str, arguments: dict[str, Any]) -> tuple[str, str]:
    """Return the text that an edit removes, and the text that it adds."""
    if tool in _PATCH_TOOLS:
        lines = _patch(tool, arguments).splitlines()
        return "\n".join(line[1:] for line in lines if line.startswith("-")), "\n".join(
            line[1:] for line in lines if line.startswith("+")
        )
    if edits := objects(arguments.get("edits")):
        return "\n".join(_first(edit, *_OLD) for edit in edits), "\n".join(_first(edit, *_NEW) for edit in edits)
    return _first(arguments, *_OLD), _first(arguments, *_NEW)


def diff_of(tool: str, arguments: dict[str, Any]) -> str | None:
    """Return the change that a call makes, as lines with ``+`` and ``-``, not redacted; None if it edits no file."""
    if tool not in _EDIT_TOOLS and not _patch(tool, arguments):
        return None
    lines = _patch(tool, arguments).splitlines() if tool in _PATCH_TOOLS else _diff_lines(arguments)
    shown = list(itertools.islice(lines, DIFF_LINES_MAX + 1))
    return "\n".join(shown if len(shown) <= DIFF_LINES_MAX else [*shown[:-1], "…"])


def _diff_lines(arguments: dict[str, Any]) -> Iterator[str]:
    edits = arguments.get("edits")
    for edit in map(mapping, edits[:CALLS_MAX] if type(edits) is list else [arguments]):
        old = _first(edit, *_OLD).splitlines()
        new = _first(edit, *_NEW).splitlines()
        yield from itertools.islice(
            difflib.unified_diff(old[:DIFF_LINES_MAX], new[:DIFF_LINES_MAX], lineterm=""), 2, None
        )
        if max(len(old), len(new)) > DIFF_LINES_MAX:
            yield "…"
