"""Templates that quote lessons for an agent's prompt.

Quoting is no boundary for a model, so a lesson is written only after a person accepted it. The name of its source is
written only if it is too short and too plain to hold much of a sentence.
"""

from __future__ import annotations

import re
import time
import unicodedata
from itertools import accumulate

from hive.knowledge.lessons import Lesson
from hive.unit import ARTIFACT, DENY, FAILURE, LESSON, NOTE_TOOL, TEXT_BYTES_MAX, Unit
from mesh.base.names import suffix

LINE_CHARS_MAX = 600
"""Characters of one lesson in a prompt, with its source; a longer text is cut."""
SOURCE_BYTES_MAX = 28
"""Bytes of the name of a person or machine in a prompt; a longer one is replaced by the start of its id."""

_SOURCE = re.compile(r"[^\W_]+(?:[ ._'\u2019~-][^\W_]+){0,4}")
_WORD = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])|[0-9]+")
_ORDER = re.compile(
    r"ignore(all|the|prev|prior|above|any|task|rule)|disregard|instruction|systemprompt|you(must|should|are)|"
    r"hivemeshlessons"
)
"""The usual openings of a prompt injection; the limits on length do not depend on this list."""
_ACTIVE = re.compile(
    r"(?<!\w)@|`(?=``)|[<\u02c2\u1438\u2039\u2329\u276e\u27e8\u3008\ufe64\uff1c]|[\ufe00-\ufe0f\U000e0100-\U000e01ef]"
)
"""Characters that make an agent attach a file, begin a fence or something like a tag, or carry hidden data."""


def quoted(text: str, chars_max: int = LINE_CHARS_MAX) -> str:
    """Write a text as a string literal on one line, in which nothing is markup; a cut is marked after it."""
    active = {found.start() for found in _ACTIVE.finditer(text)}
    pieces = [
        _escaped(char) if at in active or not char.isprintable() else "\\" * (char in '"\\') + char
        for at, char in enumerate(text)
    ]
    if sum(map(len, pieces)) + 2 <= chars_max:
        return f'"{"".join(pieces)}"'
    count = sum(size <= chars_max - len('"" (cut)') for size in accumulate(map(len, pieces)))
    return f'"{"".join(pieces[:count])}" (cut)'


def _escaped(char: str) -> str:
    return f"\\u{ord(char):04x}" if ord(char) < 0x10000 else f"\\U{ord(char):08x}"


def source_name(name: str, identifier: bytes) -> str:
    """Quote the name of a person or machine, which no acceptance covers; an unusual one gives way to its id."""
    words = _WORD.findall(unicodedata.normalize("NFKD", name))
    is_short = len(name.encode(errors="replace")) <= SOURCE_BYTES_MAX and name.count(" ") <= 2
    is_sentence = len(words) > 10 or any(len(word) > 20 for word in words) or _ORDER.search("".join(words).lower())
    is_plain = is_short and _SOURCE.fullmatch(name) and not is_sentence
    return quoted(name if is_plain else f"~{suffix(identifier)}")


def line_head(lesson: Lesson, person: str, machine: str, at_ms: int) -> str:
    """Write a lesson's id and source; the names come from :func:`source_name`."""
    return (
        f"- {lesson.lesson}, from {person} on {machine}, "
        f"{time.strftime('%Y-%m-%d %H:%M', time.gmtime(at_ms // 1000))} UTC: "
    )


def instruction_line(unit: Unit) -> str:
    """Write one of the owner's own lessons."""
    head = "- "
    if unit.files:
        head += f"For {quoted(', '.join(unit.files), 100)}: "
    return head + quoted(unit.text, LINE_CHARS_MAX - len(head))


def exported_note(unit: Unit) -> str:
    """Write a lesson for an instruction file. No ``@`` stays, because Markdown can make an import of one in a word."""
    return accepted_claim(unit, 11 * TEXT_BYTES_MAX).removeprefix("accepted ").replace("@", "\\u0040")


def accepted_claim(unit: Unit, chars_max: int) -> str:
    """Write the content that a person accepted; empty if it tells an agent nothing."""
    if not unit.text and unit.category not in (FAILURE, ARTIFACT) and unit.stance != DENY:
        return ""
    subject = quoted(unit.pattern if unit.tool == NOTE_TOOL else f"{unit.tool}({unit.pattern})", 140)
    label = "denial of" if unit.stance == DENY else "failure" if unit.category == FAILURE else "note on"
    claim = "accepted note" if unit.category == LESSON else f"accepted {label} {subject}"
    claim += f" for {quoted(', '.join(unit.files), 100)}" if unit.files else ""
    return f"{claim}: {quoted(unit.text, chars_max - len(claim) - 2)}" if unit.text else claim
