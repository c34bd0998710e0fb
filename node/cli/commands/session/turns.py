"""Formats the turns of a session for people."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from node.cli.console import counted, shown
from node.cli.table import cut, local_time, painted
from node.cli.text_width import wrapped

PROSE_LINES, DIFF_LINES, RESULT_LINES = 4, 12, 3
"""Lines of a folded text, diff and result."""
_MARGIN = " " * len("14:02  prompt  ")
_DIFF_COLOURS = {"+": "32", "-": "31"}
_DIM, _BOLD, _RED = "2", "1", "31"


def turn_lines(
    turns: Sequence[Mapping[str, Any]], *, brief: bool, unfolded: bool, columns: int | None, colour: bool
) -> Iterator[str]:
    """Yield the lines of a conversation.

    Args:
        turns: The turns, as the node returns them.
        brief: Leave out diffs and results, and fold all texts but the last.
        unfolded: Fold and cut nothing.
        columns: Width of the terminal, or None.
        colour: Use colours.
    """
    width, day = columns and max(20, columns - len(_MARGIN)), ""
    parts = [(turn["role"], part) for turn in turns for part in turn["parts"]]
    for at, (role, part) in enumerate(parts):
        date, clock, zone = (*local_time(part["at"]).split(" "), "", "")[:3]
        if at and role == "user":
            yield ""
        if clock and date != day:
            day = date
            yield painted(f"{date} {zone}", _DIM, colour)
        if part["tool"] is None:
            label = "prompt" if role == "user" else "reply" if part["kind"] == "text" else shown(part["kind"])
            prose = [
                piece
                for line in _lines(part["text"])
                for piece in (wrapped(line, width, _indent(line)) if width else [line])
            ]
            whole = unfolded or not brief or at == len(parts) - 1
            body = [(line, _BOLD if role == "user" else "") for line in _folded(prose, PROSE_LINES, whole=whole)]
        else:
            label = part.get("outcome", "failed") if part["ok"] is False else shown(part["kind"])
            body = [
                (cut(line, width) if width and not unfolded else line, code)
                for line, code in _call(part, brief=brief, whole=unfolded)
            ]
        if part.get("rewound"):
            label, body = "rewound", [(line, _DIM) for line, _ in body]
        head = f"{clock:<5}  " + painted(f"{label:<8}", _RED if label == "failed" else _DIM, colour)
        for number, (line, code) in enumerate(body):
            yield ((_MARGIN if number else head) + painted(line, code, colour)).rstrip()


def _call(part: Mapping[str, Any], *, brief: bool, whole: bool) -> Iterator[tuple[str, str]]:
    """Yield the lines of a tool call with their colours."""
    subject = _lines(f"{part['tool']}: {part['text']}")
    yield from ((line, "") for line in (subject if whole else [subject[0] + " …" * (len(subject) > 1)]))
    if part["agent"]:
        yield f"  its turns: --subagent {shown(part['agent'])}", _DIM
    if brief and not whole:
        return
    for line in _folded(_lines(part["diff"] or ""), DIFF_LINES, whole=whole):
        yield f"  {line}", _DIFF_COLOURS.get(line[:1], _DIM)
    result = _lines(part["result"] or "")
    if not whole and len(result) > RESULT_LINES + 1:  # A failure stands at the end.
        result = [result[0], f"… {counted(len(result) - RESULT_LINES, 'more line')}", *result[1 - RESULT_LINES :]]
    for line in result:
        yield f"  > {line}", _DIM


def _lines(text: str) -> list[str]:
    return [shown(line.expandtabs(4)) for line in text.strip("\r\n").splitlines()]


def _indent(line: str) -> int:
    return min(8, len(line) - len(line.lstrip(" ")))


def _folded(lines: list[str], count: int, *, whole: bool) -> list[str]:
    return (
        lines if whole or len(lines) <= count + 1 else [*lines[:count], f"… {counted(len(lines) - count, 'more line')}"]
    )
