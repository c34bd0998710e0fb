"""Tables and lists of fields for people to read, with colour on terminals."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from itertools import accumulate, takewhile, zip_longest
from typing import NamedTuple

from node.cli.console import Console, age, shown
from node.cli.text_width import width_of

GAP = "  "
COLOURS = {
    "needs_you": "1;31",
    "your_turn": "33",
    "working": "32",
    "limited": "35",
    "stopping": "35",
    "stuck": "31",
    "live": "32",
    "gone": "2",
    "failed": "31",
    "lost": "31",
}
"""Colour of a cell by its text."""
_TIME = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z")
_CHARS_A_COLUMN = 8
"""Characters per column of the terminal that are read when a cell is cut. Combining characters have no width, so a few
belong to one column.
"""


class Column(NamedTuple):
    """A column of a table, and how it gives way on a terminal that is too narrow for all columns.

    Attributes:
        head: The head.
        rank: Columns of rank 0 are always shown; of the others, those of the highest rank are left out first.
        least: Width to which its texts may be cut; 0 leaves them whole. Cells that are lists show fewer items instead.
    """

    head: str
    rank: int = 0
    least: int = 0


def table_lines(
    heads: Sequence[Column | str], rows: Sequence[Sequence[object]], *, columns: int | None = None, colour: bool = False
) -> list[str]:
    """Format a table.

    Args:
        heads: The columns; a text is a column that is always shown whole.
        rows: Rows with a cell per column; None is a dash, a list is shown with commas.
        columns: Width of the terminal, to which the table is fitted; None shows everything.
        colour: Colour the cells listed in COLOURS.

    Returns:
        The lines, without trailing spaces.
    """
    table = [head if isinstance(head, Column) else Column(head) for head in heads]
    texts = [
        [one.head for one in table],
        *([_cell(one.head, cell) for one, cell in zip(table, row, strict=True)] for row in rows),
    ]
    widths = {at: max(width_of(row[at]) for row in texts) for at in range(len(table))}
    if columns is not None and _total(widths) > columns:
        natural, widths = widths, _fitted(table, rows, texts, widths, columns)
        narrow = [at for at, width in widths.items() if width < natural[at]]
        for row, cells in zip(texts[1:], rows, strict=True):
            for at in narrow:
                row[at] = cut(row[at], widths[at], cells[at])
    last = max(widths)
    lines: list[str] = []
    for number, row in enumerate(texts):
        parts = [
            painted(row[at], COLOURS.get(row[at]), colour and number > 0)
            + " " * (0 if at == last else width - width_of(row[at]))
            for at, width in widths.items()
        ]
        lines.append(GAP.join(parts).rstrip())
    return lines


def _total(widths: Mapping[int, int]) -> int:
    return sum(widths.values()) + len(GAP) * (len(widths) - 1)


def _fitted(
    table: Sequence[Column],
    rows: Sequence[Sequence[object]],
    texts: Sequence[Sequence[str]],
    widths: Mapping[int, int],
    columns: int,
) -> dict[int, int]:
    """Choose the columns that fit on the terminal, and their widths: the most important ones first, and none without
    content.
    """
    fitted: dict[int, int] = {}
    order = sorted(widths, key=lambda at: table[at].rank)
    order = [at for at in order if not table[at].rank or any(row[at] not in ("-", "") for row in texts[1:])]
    for at in order:
        least = min(widths[at], max(table[at].least or widths[at], len(table[at].head)))
        if any(isinstance(row[at], list) for row in rows):
            least = max(len(table[at].head), *(width_of(_items(row[at], 1)) for row in rows))
        if not table[at].rank or _total(fitted | {at: least}) <= columns:
            fitted[at] = least
    for at in order:
        if at in fitted:
            fitted[at] += max(0, min(widths[at] - fitted[at], columns - _total(fitted)))
    return dict(sorted(fitted.items()))


def _items(cell: object, count: int) -> str:
    """Format the first items of a list, and the number of the others."""
    if not isinstance(cell, list) or not cell:
        return "-"
    return ", ".join(shown(one) for one in cell[:count]) + (f" +{len(cell) - count}" if count < len(cell) else "")


def cut(text: str, columns: int, cell: object = None) -> str:
    """Cut a cell to a width; the time does not depend on how long its text is."""
    begin = text[: columns * _CHARS_A_COLUMN]
    if len(begin) == len(text) and width_of(text) <= columns:
        return text
    if isinstance(cell, list):
        return next(
            (few for count in range(len(cell) - 1, 1, -1) if width_of(few := _items(cell, count)) <= columns),
            _items(cell, 1),
        )
    if begin.isascii():
        return begin[: columns - 1] + "…"
    kept = sum(1 for _ in takewhile(lambda end: end < columns, accumulate(map(width_of, begin))))
    return begin[:kept] + "…"


def painted(text: str, code: str | None, colour: bool) -> str:
    """Return a text with an SGR code such as ``1;31``, if colours are used."""
    return f"\x1b[{code}m{text}\x1b[0m" if colour and code and text.strip() else text


def print_table(
    console: Console,
    heads: Sequence[Column | str],
    rows: Sequence[Sequence[object]],
    *,
    empty: str = "",
    below: Sequence[Sequence[str]] = (),
) -> None:
    """Print a table, or a note if it has no rows. On a terminal it is fitted to the width.

    Args:
        console: The console.
        heads: The columns.
        rows: Rows with a cell per column.
        empty: The note for a table without rows; a list that lacks some machines has none.
        below: Lines to print under each row, indented. With them no cell is cut but the last column is continued on the
            next line, because a person must be able to read all of it.
    """
    if not rows:
        if empty:
            console.note(empty)
        return
    head, *lines = table_lines(heads, rows, columns=None if below else console.columns, colour=console.coloured)
    console.line(head)
    for line, more in zip_longest(lines, below, fillvalue=()):
        if below:
            console.text(str(line), indent=head.rindex(" ") + 1)
        else:
            console.line(str(line))
        for one in more:
            console.text(f"    {shown(one)}")


def _cell(head: str, cell: object) -> str:
    """Format a cell; an empty one is a dash, except in a column without a head."""
    if cell is None or cell in ("", []):
        return "-" if head else ""
    return _items(cell, len(cell)) if isinstance(cell, list) else shown(cell)


def local_time(text: object) -> str:
    """Format a time from JSON, which is UTC, in this machine's time zone and with its name; anything else is returned
    as text.
    """
    from datetime import datetime

    try:
        return f"{datetime.fromisoformat(str(text)).astimezone():%Y-%m-%d %H:%M %Z}"
    except (ValueError, OverflowError):
        return "-" if text is None else shown(text)


def machine(row: Mapping[str, object]) -> str:
    """Format a machine: by the label that ``names.labels`` gave the row, else with its suffix, as ``mini~k7q2``."""
    return str(row.get("label") or f"{row['name']}~{str(row['node'])[:4]}")


def print_fields(console: Console, found: Mapping[str, object], indent: str = "") -> None:
    """Print a JSON object for people, with one line per field; objects and lists of objects follow below their name.

    Args:
        console: The console.
        found: The object.
        indent: Spaces before each line.
    """
    found = {str(key).replace("_", " "): value for key, value in found.items()}
    width = max((len(key) for key in found), default=0)
    for key, value in found.items():
        if isinstance(value, Mapping) and value:
            console.line(f"{indent}{shown(key)}")
            print_fields(console, value, indent + "  ")
        elif isinstance(value, list) and value and isinstance(value[0], Mapping):
            console.line(f"{indent}{shown(key)}")
            for line in _nested_lines(value, console.columns and console.columns - len(indent) - 2):
                console.line(f"{indent}  {line}")
        else:
            console.text(f"{indent}{shown(key):<{width}}  {_plain(value)}", indent=len(indent) + width + 2)


def _nested_lines(found: Sequence[Mapping[str, object]], columns: int | None) -> list[str]:
    """Format a list of objects as a table with a column for each field; on a narrow terminal the last ones are left
    out.
    """
    keys = list(dict.fromkeys(key for one in found for key in one))
    heads = [Column(shown(key).replace("_", " "), rank) for rank, key in enumerate(keys)]
    return table_lines(heads, [[_plain(one.get(key)) for key in keys] for one in found], columns=columns)


def _plain(value: object) -> str:
    if value is None or value in ("", [], {}):
        return "-"
    if isinstance(value, str) and _TIME.fullmatch(value):
        return local_time(value)
    if isinstance(value, list):
        return ", ".join(shown(one) for one in value)
    return shown(str(value).lower() if isinstance(value, bool) else value)


def time_ago(text: str | None) -> str:
    """Format how long ago a time from JSON was."""
    from datetime import UTC, datetime

    return age((datetime.now(UTC) - datetime.fromisoformat(text)).total_seconds() if text else None)
