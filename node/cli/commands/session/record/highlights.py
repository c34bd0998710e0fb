"""Cuts a conversation's highlights into an animation: prompts, edits, commands, errors and each turn's last reply."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from mesh.base.clock import parse_rfc3339_ms
from node.cli.commands.session.record.frames import (
    BLUE,
    CYAN,
    FOREGROUND,
    GREEN,
    GREY,
    LAST_FRAME_MS,
    RED,
    YELLOW,
    Animation,
    Frame,
    Line,
    Span,
    pieces_of,
)
from node.cli.console import age, counted, shown
from node.cli.text_width import wrapped

COLUMNS, ROWS = 88, 26
PROSE_LINES, DIFF_LINES, COMMAND_LINES, RESULT_LINES = 6, 10, 2, 3
PAUSE_MS = 5 * 60_000
"""Time between two highlights from which the animation names the pause; it never waits for it."""
STAY_MS = range(700, 3001)
"""Time for which a highlight stays, by the length of its text."""
SPACES = "\xa0\u2000-\u200a\u202f\u205f\u3000"
"""Spaces beyond ASCII, as a class of a regular expression; they are ordinary text in many languages."""

Part = Mapping[str, Any]
"""A part of ``session show --turns --json``, with the ``role`` of its turn."""


def animation_of(highlights: Sequence[Part], title: str) -> Animation:
    """Return one frame for each highlight, below a line with the title and the real time that has passed."""
    screen: deque[Line] = deque(maxlen=ROWS - 1)
    frames, title = [], _cut(shown(title), COLUMNS - 12)
    first_ms = last_ms = None
    for part in highlights:
        at_ms = parse_rfc3339_ms(part["at"] or "") or last_ms
        if at_ms and last_ms and at_ms - last_ms >= PAUSE_MS:
            screen += [(), (Span(f"··· {age((at_ms - last_ms) / 1000)} later", GREY),)]
        first_ms, last_ms = first_ms or at_ms, at_ms
        screen += [(), *(lines := list(_lines(part)))]
        clock = f"+{age((at_ms - first_ms) / 1000)}" if at_ms and first_ms else ""
        head = Span(pieces_of(title + " " * COLUMNS, COLUMNS - 10)[0], CYAN, True), Span(f"{clock:>10}", GREY)
        chars = sum(len(span.text) for line in lines for span in line)
        frames.append(Frame((head, *screen), min(STAY_MS[-1], STAY_MS[0] + chars // 2 * 20)))
    return Animation(title, COLUMNS, ROWS, (*frames[:-1], frames[-1]._replace(stays_ms=LAST_FRAME_MS)))


def _lines(part: Part) -> Iterator[Line]:
    if part["tool"] is None:
        mark = (
            Span("> ", BLUE, True)
            if part["role"] == "user"
            else Span("● ", FOREGROUND)
            if part["kind"] == "text"
            else Span("! ", YELLOW, True)
        )
        prose = [
            piece
            for line in _text(part["text"])
            for row in wrapped(line, COLUMNS - 2, 0)
            for piece in pieces_of(row, COLUMNS - 2)
        ]
        yield from _block(mark, [mark._replace(text=line) for line in prose], PROSE_LINES)
        return
    failed = part["ok"] is False
    is_command = not part["diff"] and not {"command", "cmd"}.isdisjoint(part["input"] or ())
    subject = _text(part["text"] if is_command else f"{part['tool']} {part['text']}")
    pieces = [piece for line in (subject[:1] if part["diff"] else subject) for piece in pieces_of(line, COLUMNS - 2)]
    mark = Span("$ " if is_command else "● ", RED if failed else YELLOW if is_command else GREEN, True)
    yield from _block(mark, [Span(piece, RED if failed else FOREGROUND, True) for piece in pieces], COMMAND_LINES)
    if part["diff"] and not failed:
        changed = (line for line in _text(part["diff"]) if not line.startswith(("--- ", "+++ ", "@@")))
        yield from _block(
            Span("  "), [Span(line, {"+": GREEN, "-": RED}.get(line[:1], GREY)) for line in changed], DIFF_LINES
        )
    else:
        yield from _block(
            Span("  "), [Span(line, RED if failed else GREY) for line in _text(part["result"] or "")], RESULT_LINES
        )


def _block(mark: Span, spans: list[Span], count: int) -> Iterator[Line]:
    if len(spans) > count + 1:
        spans = [*spans[:count], Span(f"… {counted(len(spans) - count, 'more line')}", GREY)]
    for at, span in enumerate(spans):
        yield Span("  ") if at else mark, span._replace(text=_cut(span.text, COLUMNS - 2))


def _text(text: str) -> list[str]:
    return [shown(re.sub(f"[{SPACES}]", " ", line.expandtabs(4))) for line in text.splitlines() if line.strip()]


def _cut(text: str, columns: int) -> str:
    text = text[: 4 * columns]
    return text if len(pieces_of(text, columns)) == 1 else pieces_of(text, columns - 1)[0] + "…"
