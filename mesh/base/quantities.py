"""Reads durations, amounts of money, sizes and counts as people type them. A text with two meanings is refused."""

from __future__ import annotations

import re

from mesh.base.errors import Usage

TEXT_CHARS_MAX = 40
DURATION_S_MAX = 99_999 * 7 * 86_400

_NUMBER = r"([0-9]{1,15}|(?=\.[0-9]))(?:[.,]([0-9]{1,2})|\.([0-9]{3,6}))?"
"""A comma is a decimal point only before one or two digits; ``1,500`` could also be fifteen hundred."""
_SECONDS = {
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1),
    **dict.fromkeys(("m", "min", "mins", "minute", "minutes"), 60),
    **dict.fromkeys(("h", "hr", "hrs", "hour", "hours"), 3600),
    **dict.fromkeys(("d", "day", "days"), 86_400),
    **dict.fromkeys(("w", "week", "weeks"), 7 * 86_400),
}
_BYTES = {
    "": 1,
    "b": 1,
    **{f"{letter}b": 1000**power for power, letter in enumerate("kmgt", 1)},
    **{f"{letter}{end}": 1024**power for power, letter in enumerate("kmgt", 1) for end in ("", "i", "ib")},
}
_MULTIPLES = {"": 1, "k": 1000, "m": 1_000_000}


def parse_duration_s(text: str) -> int:
    """Parse a duration above 0, such as ``90s``, ``1.5h``, ``1h30m`` or ``2 days``, to whole seconds.

    Raises:
        Usage: The text is none. A lone ``M`` is refused, since it may mean months.
    """
    parts = re.findall(r"[^a-z]+[a-z]*|[a-z]+", text.strip().lower()) if len(text) <= TEXT_CHARS_MAX else []
    values = [_scaled(part, _SECONDS) for part in parts]
    seconds = sum(value or 0 for value in values)
    if None in values or re.search(r"M(?![A-Za-z])|[A-Za-z]\.", text) or not 0 < seconds <= DURATION_S_MAX:
        hint = "write a number and a unit: 90s, 15m, 1h30m, 30d, 2w"
        if re.search(r"[.,][0-9]+ ?s", text):
            hint = "write whole seconds, such as 2s or 90s"
        raise Usage(f"{text[:40]!r} is not a duration", hint=hint)
    return seconds


def read_minutes(text: str) -> float | None:
    """Read a number of minutes, or a duration with its unit; None for any other text."""
    try:
        return parse_duration_s(f"{text}m" if re.fullmatch(_NUMBER, text) else text) / 60
    except Usage:
        return None


def read_bytes(text: str) -> int | None:
    """Read a size; ``10GB`` counts in thousands, ``10G`` and ``10GiB`` in 1024s. None for any other text."""
    return _scaled(text.lower(), _BYTES)


def read_count(text: str) -> int | None:
    """Read a count such as ``500k``, ``1.5m`` or ``500,000``; None for any other text."""
    is_grouped = re.fullmatch(r"[0-9]{1,3}([,_][0-9]{3})+", text.strip())
    return _scaled(re.sub("[,_]", "", text) if is_grouped else text.lower(), _MULTIPLES)


def plain_usd(text: str) -> str:
    """Write an amount such as ``$1,000``, ``.50``, ``20,50`` or ``1,000.50 USD`` with only digits and a point.

    Any other text is returned as it is, for the caller's own check and message.
    """
    amount = re.sub(r"(?i)\A(\$|usd)\s*|\s?(\$|usd)\Z", "", text.strip(), count=1)
    is_american = text.lstrip().startswith("$") and re.fullmatch(r"[1-9][0-9]{0,2},[0-9]{3}", amount)
    if is_american or re.fullmatch(r"[0-9]{1,3}(,[0-9]{3})+(\.[0-9]+|,[0-9]{3})", amount):
        amount = amount.replace(",", "")
    elif re.fullmatch(r"[0-9]{1,3}(\.[0-9]{3})+,[0-9]{1,2}", amount):
        amount = amount.replace(".", "")
    elif amount.startswith("."):
        amount = f"0{amount}"
    return amount.replace(",", ".") if re.fullmatch(_NUMBER, amount) else text


def read_usd(text: str) -> float | None:
    """Read an amount in any form that :func:`plain_usd` knows; None for any other text."""
    amount = plain_usd(text)
    return float(amount) if re.fullmatch(r"[0-9]{1,15}(\.[0-9]{1,15})?", amount) else None


def _scaled(text: str, units: dict[str, int]) -> int | None:
    """Multiply a number with its unit. A fraction of the smallest unit is refused, and any other is rounded down."""
    found = re.fullmatch(rf"{_NUMBER}\s?([a-z]*)", text.strip())
    if found is None or found[4] not in units:
        return None
    fraction, unit = found[2] or found[3] or "", units[found[4]]
    if fraction and unit == 1:
        return None
    return int(int(found[1] + fraction) * unit // 10 ** len(fraction))
