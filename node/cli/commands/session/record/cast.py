"""Writes an animation as asciicast, version 2, which ``asciinema play`` and its web player show."""

from __future__ import annotations

import json
from collections.abc import Iterator
from itertools import zip_longest

from node.cli.commands.session.record.frames import BACKGROUND, FOREGROUND, PALETTE, Animation, Line, Span


def encode_animation(animation: Animation) -> Iterator[bytes]:
    """Yield the file; each event draws the lines that have changed, and leaves the cursor in a spare last row."""
    theme = {"fg": PALETTE[FOREGROUND], "bg": PALETTE[BACKGROUND], "palette": ":".join(PALETTE)}
    yield _json(
        {
            "version": 2,
            "width": animation.columns,
            "height": animation.rows + 1,
            "duration": animation.length_ms / 1000,
            "title": animation.title,
            "theme": theme,
        }
    )

    def event(at_ms: int, text: str) -> bytes:
        """Cut long lines in a narrower terminal, and keep no mode, since the player may be stopped at any time."""
        return _json([at_ms / 1000, "o", f"\x1b[?7l{text}\x1b[?7h\x1b[{animation.rows + 1};1H"])

    yield event(0, "\x1b[2J")
    before: tuple[Line, ...] = ()
    at_ms = 0
    for frame in animation.frames:
        pairs = enumerate(zip_longest(before, frame.lines, fillvalue=()), 1)
        yield event(
            at_ms,
            "".join(f"\x1b[{row};1H\x1b[2K{''.join(map(_painted, new))}" for row, (old, new) in pairs if old != new),
        )
        before, at_ms = frame.lines, at_ms + frame.stays_ms
    yield event(at_ms, "")


def _painted(span: Span) -> str:
    codes = (
        ["1"] * span.bold
        + [f"38;5;{span.colour}"] * (span.colour != FOREGROUND)
        + [f"48;5;{span.background}"] * (span.background != BACKGROUND)
    )
    return f"\x1b[{';'.join(codes)}m{span.text}\x1b[0m" if codes else span.text


def _json(value: object) -> bytes:
    return json.dumps(value).encode() + b"\n"
