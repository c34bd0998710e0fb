"""Makes untrusted text safe to show: it cannot move the cursor, reorder a line or hide a part of itself.

Task output keeps its colours and line ends; :mod:`node.cli.terminal_safe` filters it instead.
"""

from __future__ import annotations

import unicodedata

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Sequence


def escaped(text: str) -> str:
    """Replace control, bidirectional and invisible characters by their code points, so that nothing is lost."""
    return (
        text
        if text.isprintable()
        else "".join(c if c.isprintable() else c.encode("unicode_escape", "backslashreplace").decode() for c in text)
    )


def escaped_exactly(text: str) -> str:
    """Escape like :func:`escaped`, and combining marks and unusual spaces too, for text that a user approves."""
    if text.isascii() and text.isprintable():
        return text
    return "".join(c if _is_unmistakable(c) else f"\\u{{{ord(c):x}}}" for c in text)


def one_line(text: str, chars_max: int) -> str:
    """Format text as one line: without invisible characters, with single spaces, and cut to a length."""
    kept = text if text.isprintable() else "".join(c if c.isprintable() else _blank(c) for c in text)
    return " ".join(kept.split())[:chars_max]


def truncate(text: str, bytes_max: int) -> str:
    """Cut a text at a character boundary so that its UTF-8 encoding fits."""
    return text.encode("utf-8", "replace")[:bytes_max].decode("utf-8", "ignore")


def first_few(names: Sequence[str], count_max: int, show: Callable[[str], str] = str) -> str:
    """Join the first names for a sentence, and count the others."""
    more = f" and {len(names) - count_max} more" if len(names) > count_max else ""
    return ", ".join(map(show, names[:count_max])) + more


def _blank(c: str) -> str:
    return " " if c.isspace() or unicodedata.category(c) == "Cc" else ""


def _is_unmistakable(c: str) -> bool:
    return c == " " or (unicodedata.category(c)[0] not in "CZ" and unicodedata.combining(c) == 0)


def size(count: int | None) -> str:
    """Format a number of bytes or tokens: ``812``, ``12k``, ``3.4M``; unknown is a dash."""
    if count is None:
        return "-"
    for length, unit in ((1_000_000_000, "G"), (1_000_000, "M"), (1_000, "k")):
        if count >= length:
            value = count / length
            return f"{value:.1f}{unit}" if value < 10 else f"{value:.0f}{unit}"
    return str(count)


def duration(seconds: float, units: int = 2) -> str:
    """Format a duration as users type it: ``7s``, ``3m07s``, ``2h``. It is cut after some units; four keep it exact."""
    rest = max(0, int(seconds))
    lengths = [(length, unit) for length, unit in ((86_400, "d"), (3_600, "h"), (60, "m"), (1, "s")) if length <= rest]
    text = ""
    for length, unit in lengths[:units]:
        count, rest = divmod(rest, length)
        if count:
            text += f"{count:02}{unit}" if text else f"{count}{unit}"
    return text or "0s"


def counted(count: int, one: str) -> str:
    """Format a number with its noun: ``1 machine``, ``3 machines``."""
    return f"{count} {one}" if count == 1 else f"{count} {one}s"
