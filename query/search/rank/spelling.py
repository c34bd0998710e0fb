"""Spelling correction: finds the word of a project's headings that an unknown word of a question stands for.

Only words of headings are offered, and only for a single slip after the first letter. With the whole vocabulary or more
slips, words of unrelated questions would turn into words of the project.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

_WORD = re.compile(r"[a-z]{4,30}")
_MISSING_CHARS_MIN = 5
_REPLACED_CHARS_MIN = 7
"""Least lengths of a word for these slips; shorter words differ from other real words by one letter."""
_VARIANTS = [
    (re.compile(rf"({before})(?:({british})|{american})({after})"), british, american)
    for before, british, american, after in (
        ("col|behavi|flav|fav|hon|neighb", "our", "or", "[a-z]*"),
        ("[a-z]{3,}[iy]", "s", "z", "e[drs]?|ers|ing|able|ations?"),
        ("licen|defen", "c", "s", "e[ds]?"),
        ("cent|fib|met", "re", "er", "s?"),
        ("catalog|dialog", "ue", "", "s?"),
    )
]


def other_spelling(word: str) -> str | None:
    """Return the American spelling of a British word, or the reverse; it need not be a real word."""
    for pattern, british, american in _VARIANTS:
        if found := pattern.fullmatch(word):
            return found[1] + (american if found[2] else british) + found[3]
    return None


def heading_words(heading: str) -> list[str]:
    """Return the words of a heading that can be corrections, in alphabetical order."""
    return sorted(set(_WORD.findall(heading.lower())))


def is_correctable(word: str) -> bool:
    """Return whether a lower-case word is of the form that is corrected."""
    return _WORD.fullmatch(word) is not None


def correction(typed: str, known: Iterable[str]) -> str | None:
    """Return the first known word that differs by two swapped letters, or by one missing, extra or wrong letter."""
    return next((word for word in known if _is_slip(typed, word)), None)


def _is_slip(typed: str, word: str) -> bool:
    same = next((at for at, letter in enumerate(typed) if letter != word[at : at + 1]), len(typed))
    ours, theirs = typed[same:], word[same:]
    if not same:
        return False
    if len(ours) != len(theirs):
        return len(word) >= _MISSING_CHARS_MIN and (ours[1:] == theirs or ours == theirs[1:])
    return ours[1::-1] + ours[2:] == theirs or (len(word) >= _REPLACED_CHARS_MIN and ours[1:] == theirs[1:])
