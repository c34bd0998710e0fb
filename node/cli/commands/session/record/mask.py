"""Blanks out the secrets and personal data in frames that were copied from a screen, without moving anything."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher
from functools import lru_cache

from hive.redaction.redact import redact, redact_secrets
from node.cli.commands.session.record.frames import Frame, Line
from node.cli.text_width import width_of
from node.inbox.items.call_text import common_start

PIECE_CHARS = 8
"""Length from which a piece of a secret is blanked in all frames: one that was being typed, or that an edge has cut."""
_WORD = re.compile(r"\S+")
_BORDER = re.compile("[│┃║▏▕▊▎]")

Place = tuple[int, int]
"""Row, and index of a character in it."""


def masked(frames: Sequence[Frame]) -> tuple[Frame, ...]:
    """Return the frames with an asterisk in each cell of what the redaction rules find."""
    screens = [tuple("".join(span.text for span in line) for line in frame.lines) for frame in frames]
    found: dict[tuple[str, ...], set[Place]] = {}
    pieces: set[str] = set()
    for rows in dict.fromkeys(screens):
        found[rows] = set()
        for text, places in _readings(rows):
            hidden, secrets = _findings(text)
            found[rows].update(place for start, end in hidden for place in places[start:end] if place)
            pieces.update(
                secret[at : at + PIECE_CHARS] for secret in secrets for at in range(len(secret) - PIECE_CHARS + 1)
            )

    @lru_cache(4096)
    def known(row: str) -> list[int]:
        return [
            at + step
            for at in range(len(row) * bool(pieces))
            if row[at : at + PIECE_CHARS] in pieces
            for step in range(PIECE_CHARS)
        ]

    def blanked(frame: Frame, rows: tuple[str, ...]) -> Frame:
        indexes = [set(known(row)) for row in rows]
        for row, at in found[rows]:
            indexes[row].add(at)
        return frame._replace(lines=tuple(map(_blanked, frame.lines, indexes)))

    return tuple(map(blanked, frames, screens))


def _readings(rows: Sequence[str]) -> Iterator[tuple[str, list[Place | None]]]:
    """Yield the text of each pane with the places of its characters: line by line, and with its longest lines joined to
    the next.
    """
    panes: dict[int, list[tuple[int, int, str]]] = {}
    for row, text in enumerate(rows):
        start = 0
        for piece in _BORDER.split(text):
            panes.setdefault(width_of(text[:start]), []).append((row, start, piece.rstrip(" ")))
            start += len(piece) + 1
    for lines in panes.values():
        widest = max(width_of(text) for _, _, text in lines)
        for joins in (False, True):
            texts: list[str] = []
            places: list[Place | None] = []
            for row, start, text in lines:
                end = "" if joins and text and width_of(text) >= widest - 1 else "\n"
                texts.append(text.lstrip(" ") + end)
                places += [
                    *((row, start + at) for at in range(len(text) - len(text.lstrip(" ")), len(text))),
                    *[None] * len(end),
                ]
            yield "".join(texts), places


@lru_cache(64)
def _findings(text: str) -> tuple[list[tuple[int, int]], list[str]]:
    """Return the stretches of a text that must not be seen, and the secrets among them."""
    hidden = list(_removed(text, redact(text)))
    return hidden, [
        word
        for start, end in (_removed(text, redact_secrets(text)) if hidden else ())
        for word in text[start:end].split()
    ]


def _removed(text: str, redacted: str) -> Iterator[tuple[int, int]]:
    if redacted == text:
        return
    old, new = list(_WORD.finditer(text)), redacted.split()
    for kind, first, last, new_first, new_last in SequenceMatcher(
        None, [word[0] for word in old], new, autojunk=False
    ).get_opcodes():
        if kind in ("replace", "delete"):
            start, end, instead = old[first].start(), old[last - 1].end(), " ".join(new[new_first:new_last])
            head = common_start(text[start:end], instead)
            yield start + head, end - common_start(text[start + head : end][::-1], instead[head:][::-1])


def _blanked(line: Line, indexes: set[int]) -> Line:
    if not indexes:
        return line
    spans, start = [], 0
    for span in line:
        spans.append(
            span._replace(
                text="".join(
                    "*" * width_of(char) if at in indexes and char != " " else char
                    for at, char in enumerate(span.text, start)
                )
            )
        )
        start += len(span.text)
    return tuple(spans)
