"""Redaction and cutting of the texts that ``sessions.db`` stores, so that no part of a secret stays."""

from __future__ import annotations

import functools
import re
from collections.abc import Callable

from hive.observation.text import without_split_secrets
from node.base.agents.plain_words import goal_of, plain_prompt
from node.base.agents.prompt_text import as_written
from node.base.agents.say_label import without_labels
from node.base.agents.transcript import TEXT_CHARS_MAX, Kind, Row, fit, one_line
from node.hooks.protocol import MAIL_SENTENCE

SUBJECT_BYTES_MAX = 2_048
"""Bytes of the command, path or URL of an open tool call; the rest is cut off."""
_SECRET_CHARS = 120
_TAGGED = re.compile(r"(?>\s*<([a-z]+[_-][\w-]+)>.*?(?:</\1>|\Z))*+\s*", re.DOTALL)
_EDITOR_CONTEXT = re.compile(r"\A\s*# .*\n## My request(?: for Codex)?:\s*", re.DOTALL)
"""The open files, selections and attachments that Codex's extension and app put before a message."""
_PASTED = re.compile(r'</?pasted_content id="\w*">')


def without_notes(prompt: str) -> str:
    """Remove the notes that an agent, an editor or HiveMesh adds to a prompt, such as ``<ide_opened_file>``."""
    return as_written(_TAGGED.sub("", prompt, count=1))


def persons_words(row: Row) -> str:
    """Return what a person wrote in a line, given that a person attends its session; empty if it has none of that."""
    if row.kind is not Kind.PROMPT or row.generated:
        return ""
    if MAIL_SENTENCE in row.text or plain_prompt(row.text) is not None:
        return ""
    text = without_labels(row.text)
    return without_notes(_EDITOR_CONTEXT.sub("", text, count=1))


def without_paste_marks(prompt: str) -> str:
    """Remove Claude Code's marks around a paste, which the person has not typed."""
    return _PASTED.sub("", prompt)


def title_of(prompt: str) -> str:
    """Return a prompt as a title, not redacted."""
    return goal_of(prompt) or without_paste_marks(without_notes(prompt))


def redacted_line(text: str | None, stored: str | None, bytes_max: int, redact: Callable[[str], str]) -> str | None:
    """Return the start of a text as one redacted line; redaction sees more than is kept, so no half of a
    secret stays.
    """
    if text is None or text is stored:
        return text
    seen = bytes_max + _SECRET_CHARS
    return one_line(" ".join(redacted_start(text, seen, redact).split()), bytes_max) or None


def redacted_start(text: str, chars_max: int, redact: Callable[[str], str]) -> str:
    """Redact the start of a text; one that reaches the limit may be cut inside a secret, so its end gives way to an
    ellipsis.
    """
    shown = redact(without_split_secrets(text[:chars_max]))
    return shown if len(text) < chars_max else shown[:-_SECRET_CHARS] + "…"


@functools.lru_cache(64)
def redacted_subject(subject: str, redact: Callable[[str], str]) -> str:
    """Return a call's command, path or URL as it is stored."""
    return fit(redacted_start(subject, TEXT_CHARS_MAX, redact), SUBJECT_BYTES_MAX)


@functools.lru_cache(256)
def redacted_name(name: str, redact: Callable[[str], str]) -> str:
    """Return the name of a branch or tool as it is stored."""
    return fit(redacted_start(name, 800, redact), 800)
