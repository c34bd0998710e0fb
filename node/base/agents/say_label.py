"""The label before each message of ``hivemesh say``, by which it is found again in transcripts and hook events.

Agents get such a message from a hook, and record it as news of a background task or as the hook's output.
"""

from __future__ import annotations

import re
from typing import NamedTuple

LABEL = "(hivemesh say):"
WAKE_PREFIX, WAKE_SUMMARY = "HiveMesh:", "Message through HiveMesh"
"""Texts with which Claude Code passes on the output of the hook that wakes it."""
DENIED = "A person denied this call in the HiveMesh inbox."
"""Start of the text of a denial, which comes as a prompt where no hook waits for it."""
HELD = "This call was not run, because the user has just sent a message. Read that first."
"""Result of a call that the mod has held back."""
SHOWN_CHARS_MAX = 200
"""Characters of a message's first line that the agent's window shows."""
_WAKE_START = (
    f"<task-notification>\n<summary>{WAKE_SUMMARY}</summary>\n</task-notification>\n<system-reminder>\n{WAKE_PREFIX} "
)
_RULE = "a rule of your user"
_LINE = re.compile(rf"(?:\A|\n\n)Message from (your user on [^\n]{{0,200}}|{_RULE}) {re.escape(LABEL)}\n")


class Said(NamedTuple):
    """A message without its label; ``by_person`` is False for that of a rule."""

    text: str
    by_person: bool


def with_label(text: str, machine: str | None) -> str:
    """Put a line with its source before a message: the user on a machine, or without one a rule."""
    return f"Message from {_RULE if machine is None else f'your user on {machine}'} {LABEL}\n{text}"


def labelled_part(prompt: str) -> str:
    """Return the labelled messages that a prompt or a hook's output consists of; empty if it is something else.

    The label counts only at the start, since the news of a background task can quote any text.
    """
    if prompt.startswith(_WAKE_START):
        prompt = prompt.removeprefix(_WAKE_START).removesuffix("\n</system-reminder>")
    return prompt if prompt.startswith("Message from ") and _LINE.match(prompt) else ""


def messages_in(prompt: str) -> list[Said]:
    """Return the messages that a prompt consists of; none if it is something else."""
    parts = _LINE.split(labelled_part(prompt))[1:]
    return [Said(text, source != _RULE) for source, text in zip(parts[::2], parts[1::2], strict=True)]


def first_line(prompt: str) -> str:
    """Return the start of a prompt's messages for a terminal, with an ellipsis if there is more; else empty."""
    text = "\n".join(one.text for one in messages_in(prompt)).strip()
    line = text.partition("\n")[0][:SHOWN_CHARS_MAX]
    shown = "".join(char if char.isprintable() else " " for char in line)
    return shown if line == text else f"{shown} \u2026"


def without_labels(prompt: str) -> str:
    """Return a person's words in the messages that a prompt consists of; any other prompt is returned as it is."""
    if prompt.startswith(DENIED):  # Its reason was counted with the answer.
        return ""
    messages = messages_in(prompt)
    return "\n\n".join(one.text for one in messages if one.by_person) if messages else prompt
