"""Text of a tool call for the person who decides about it: the command, the diff, the plan or the questions.

Every field of the input is in the text, except a command's description and time limit, and a plan's file. An input of
an unexpected shape is shown as JSON.
"""

from __future__ import annotations

import difflib
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from mesh.base.printable import escaped_exactly
from node.base.messages.inbox import Pick
from node.inbox.items.choices import Asked, Choice, Spans, answers_to, as_lines

ASKING_TOOL = "AskUserQuestion"
"""Tool with which Claude Code asks a question that is answered with text."""
USER_INPUT_TOOL = "request_user_input"
PLAIN_FIELDS = {"command", "description", "timeout"}
"""Fields of a tool call that is shown as its command alone."""
PLAN_TOOL = "ExitPlanMode"
"""Tool with which Claude Code asks for the approval of a plan."""
PLAN_ACTION = "asks for the approval of a plan"
ACCEPT_EDITS = "accept-edits"
PLAN_MODES = {"manual": "default", ACCEPT_EDITS: "acceptEdits", "auto": "auto"}
"""Modes after a plan, with Claude Code's names. The first one allows nothing more, so it is that of a plain yes."""
PATCH_TOOL = "apply_patch"
EDIT_TOOLS = frozenset({"Edit", "MultiEdit", "Write", "NotebookEdit", PATCH_TOOL})
COMPARED_LINES_MAX = 400
"""Lines between the first and the last change of a file that are compared; more are shown as removed and added in one
block.
"""
CONTEXT_LINES = 3


@dataclass(frozen=True, slots=True)
class CallText:
    """A tool call as it is shown.

    Attributes:
        action: The call in a few words, which follow the agent's name.
        form: ``command``, ``diff`` or ``text``.
        text: Neither escaped nor redacted.
        questions: Number of questions that it asks.
        asked: Their positions in the text.
    """

    action: str
    form: str
    text: str
    questions: int = 0
    asked: Spans = ()


def questions_text(questions: Sequence[Asked], rest: str = "") -> CallText:
    """Format questions with their choices; ``rest`` follows them, and begins with a line end."""
    text, spans = as_lines(questions)
    asks = "asks a question" if len(questions) == 1 else f"asks {len(questions)} questions"
    return CallText(asks, "text", text + rest, len(questions), spans)


def call_text_untrusted(tool: str, given: Mapping[str, Any], before: str | None) -> CallText:
    """Format a tool call.

    Args:
        tool: Name of the tool.
        given: Its input: any JSON values.
        before: Present text of the file that it edits: empty if there is no file, None if it cannot be shown.
    """
    action = f"wants to use {tool}"
    try:
        if tool in (ASKING_TOOL, USER_INPUT_TOOL):
            return questions_text(questions_of(given), _rest(given, "questions"))
        if tool == PLAN_TOOL:
            return CallText(PLAN_ACTION, "text", given["plan"].rstrip("\n") + _rest(given, "plan", "planFilePath"))
        if tool == "Write":
            old = "(the present content cannot be shown)\n" if before is None else before
            return CallText(
                action, "diff", _diff(given["file_path"], old, given["content"]) + _rest(given, "file_path", "content")
            )
        if tool == "Edit":
            return CallText(action, "diff", _edit(given, before))
        if tool in ("Bash", PATCH_TOOL):
            return CallText(
                action, "command" if tool == "Bash" else "diff", given["command"] + _rest(given, *PLAIN_FIELDS)
            )
    except (ValueError, KeyError, TypeError, AttributeError):
        pass
    return CallText(action, "text", json.dumps(dict(given), ensure_ascii=False))


def escaped_lines(text: str) -> str:
    """Escape a text for approval, but keep its line ends and tabs."""
    return "\n".join("\t".join(map(escaped_exactly, line.split("\t"))) for line in text.split("\n"))


def _rest(given: Mapping[str, Any], *shown: str) -> str:
    rest = {name: value for name, value in given.items() if name not in shown}
    return f"\n# with {json.dumps(rest, ensure_ascii=False)}" if rest else ""


def questions_of(tool_input: Mapping[str, Any]) -> list[Asked]:
    """Read the questions in the input of a tool that asks.

    Raises:
        ValueError, KeyError, TypeError, AttributeError: The input is malformed.
    """
    questions = []
    for one in tool_input["questions"]:
        choices = tuple(
            Choice(option["label"], ": ".join(option[part] for part in ("description", "preview") if option.get(part)))
            for option in one.get("options") or ()
        )
        questions.append(Asked(one["question"], choices, bool(one.get("multiSelect"))))
    if not questions or len({one.text for one in questions}) != len(questions):
        raise ValueError
    return questions


def _edit(given: Mapping[str, Any], before: str | None) -> str:
    """Show a replacement at its place in the file; by itself if it has no place there, or several."""
    old, new = given["old_string"], given["new_string"]
    shown = ("file_path", "old_string", "new_string")
    if before and old and before.count(old) == 1:
        return _diff(given["file_path"], before, before.replace(old, new)) + _rest(given, *shown, "replace_all")
    return _diff(given["file_path"], old + "\n", new + "\n", numbered=False) + _rest(given, *shown)


def _diff(path: str, before: str, after: str, *, numbered: bool = True) -> str:
    """Format a unified diff. Only the part between the first and the last change is compared, which bounds the time."""
    old, new = _lines(before), _lines(after)
    start = max(0, common_start(old, new) - CONTEXT_LINES)
    end = max(0, common_start(old[start:][::-1], new[start:][::-1]) - CONTEXT_LINES)
    old, new = old[start : len(old) - end], new[start : len(new) - end]
    small = max(len(old), len(new)) <= COMPARED_LINES_MAX
    hunks = (
        difflib.SequenceMatcher(None, old, new).get_grouped_opcodes(CONTEXT_LINES)
        if small
        else [[("replace", 0, len(old), 0, len(new))]]
    )
    lines = ["--- " + escaped_exactly(path)]
    for hunk in hunks:
        lines.append(f"@@ line {start + hunk[0][1] + 1}" if numbered else "@@")
        for change, old_from, old_to, new_from, new_to in hunk:
            lines += [(" " if change == "equal" else "-") + line for line in old[old_from:old_to]]
            lines += [] if change == "equal" else ["+" + line for line in new[new_from:new_to]]
    return "\n".join(lines)


def _lines(text: str) -> list[str]:
    *lines, last = text.split("\n")
    return [*lines, last + "\n\\ No newline at end of file"] if last else lines


def common_start(old: Sequence[str], new: Sequence[str]) -> int:
    """Count the equal elements at the start of two sequences."""
    return next(
        (at for at, (one, other) in enumerate(zip(old, new, strict=False)) if one != other), min(len(old), len(new))
    )


def with_answers(tool_input: Mapping[str, Any], words: str, picks: Sequence[Pick] = ()) -> dict[str, Any]:
    """Add a person's answers to the input of a question; see :func:`node.inbox.items.choices.answers_to`."""
    asked = questions_of(tool_input)
    answers = answers_to(asked, words, picks)
    return {**tool_input, "answers": {one.text: ", ".join(parts) for one, parts in zip(asked, answers, strict=True)}}
