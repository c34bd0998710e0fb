"""The section of exported lessons in a CLAUDE.md. It has the tags of lessons in a prompt, so nothing is learned from it
again.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from hive.advice.lesson_block import BEGIN, END
from node.learning.sync.files import line_end

_INTRO = "Lessons that the user accepted, exported by HiveMesh:"
_TAG = re.compile(r"^\ufeff?[ \t]*<(/?)hivemesh-lessons>[ \t]*\r?$\n?", re.MULTILINE)
_NOTE = re.compile(r"^[-*+] +\(lesson ([a-z2-7]{8})\) ([^\r\n]*)\r?\n?", re.MULTILINE)


def split(text: str) -> tuple[str, str, str]:
    """Split a text into the part before the section, the section with the empty line above it, and the rest."""
    start = None
    for tag in _TAG.finditer(text):
        if not tag[1]:
            start = tag.start() + tag[0].startswith("\ufeff")
        elif start is not None:
            start -= next((len(end) for end in ("\r\n", "\n") if text.endswith("\n" + end, 0, start)), 0)
            return text[:start], text[start : tag.end()], text[tag.end() :]
    return text, "", ""


def join(head: str, section: str, tail: str = "") -> str:
    """Put a section, if there is one, on lines of its own between two texts."""
    is_open = section and head.removeprefix("\ufeff") and not head.endswith("\n")
    return (
        head
        + line_end(head) * bool(is_open)
        + section
        + line_end(head) * bool(section and tail and section[-1] != "\n")
        + tail
    )


def notes_of(text: str) -> dict[str, str]:
    """Return the exported lines by lesson id, also those that were moved out of the section."""
    return dict(_NOTE.findall(text))


def add_notes(text: str, notes: Mapping[str, str]) -> tuple[str, set[str]]:
    """Add or replace lines; also returns ``newline`` if the text's last line had to be ended."""
    present, end = notes_of(text), line_end(text)
    lines = {name: f"- (lesson {name}) {note}{end}" for name, note in notes.items() if present.get(name) != note}
    text = _NOTE.sub(lambda found: lines.get(found[1], found[0]), text)
    added = "".join(line for name, line in lines.items() if name not in present)
    head, section, tail = split(text)
    if section or not added:
        at = section.rfind("\n", 0, section.rfind(END)) + 1
        return head + section[:at] + added + section[at:] + tail, set()
    section = end * bool(text.removeprefix("\ufeff")) + f"{BEGIN}{end}{_INTRO}{end}{added}{END}{end}"
    joined = join(text, section)
    return joined, set() if joined == text + section else {"newline"}


def remove_notes(text: str, notes: Collection[tuple[str, str]], created: Collection[str]) -> str:
    """Remove notes, given by id and text, and with the last one the section's frame; all that a person wrote or
    reworded stays.
    """

    def rest(line: re.Match[str]) -> str:
        known = [note for name, note in notes if name == line[1] and note in line[2]]
        if not known:
            return line[0]
        words = line[2].replace(max(known, key=len), "").strip()
        return f"- {words}{line.string[line.end(2) : line.end()]}" if words else ""

    text = _NOTE.sub(rest, text)
    head, section, tail = split(text)
    if not notes or not section or notes_of(section):
        return text
    own = "".join(line for line in section.splitlines(keepends=True) if line.strip() not in (BEGIN, _INTRO, END))
    tail = own + tail if own.strip() else tail
    return head.removesuffix(line_end(section)) if "newline" in created and not tail else head + tail
