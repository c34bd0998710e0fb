"""Typed reading of one table of a document. A wrong value becomes a problem and a default, so that all are found in one
pass.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from node.jobs.plan.errors import PROBLEMS_MAX, Place, Problem, quoted, suggestion

TEXT_CHARS_MAX = 64 * 1024
ITEMS_MAX = 200
_NO_TEXT = re.compile("[\x00\ud800-\udfff]")
Word = TypeVar("Word", bound=str)


class Fields:
    """The keys of one table. Each reader takes the spellings of a key, the usual one first.

    Attributes:
        places: The place of each key that was read, by its usual spelling.
    """

    def __init__(self, table: Mapping[str, Any], place: Place, problems: list[Problem]) -> None:
        self.place = place
        self.places: dict[str, Place] = {}
        self._left = {key: (value, (*place, key)) for key, value in table.items() if value is not None}
        self._problems = problems
        self._known: list[str] = []

    def report(self, key: str, text: str) -> None:
        """Add a problem at a key that was read, or else at the table."""
        self._add(self.places.get(key, self.place), text)

    def has(self, *keys: str) -> bool:
        """Return whether one of the keys is there and not read yet."""
        return any(key in self._left for key in keys)

    def unread(self) -> list[str]:
        """List the keys that are not read yet."""
        return list(self._left)

    def lift(self, key: str) -> None:
        """Treat the keys of an inner table as keys of this one."""
        inner = self.table(key)
        for name, entry in inner._left.items() if inner else ():
            if self._left.setdefault(name, entry) is not entry:
                self._add(entry[1], f"{quoted(name)} is given twice; keep one")

    def raw(self, *keys: str) -> Any:
        """Return a value of any type, or None."""
        self._known += keys
        found = [self._left.pop(key) for key in keys if key in self._left]
        if not found:
            return None
        value, self.places[keys[0]] = found[0]
        for _, place in found[1:]:
            self._add(place, f"{quoted(place[-1])} and {quoted(found[0][1][-1])} mean the same; keep one")
        return value

    def text(self, *keys: str, chars_max: int = TEXT_CHARS_MAX) -> str:
        """Return a text; empty if it is missing."""
        value = self.raw(*keys)
        return "" if value is None else self._text(value, self.places[keys[0]], chars_max)

    def texts(self, *keys: str, chars_max: int = 4096) -> tuple[str, ...] | None:
        """Return a list of texts, for which one text may stand; None if it is missing."""
        value = self.raw(*keys)
        if value is None:
            return None
        found = (self._text(item, place, chars_max) for item, place in self._items(value, self.places[keys[0]]))
        return tuple(dict.fromkeys(text for text in found if text.strip()))

    def word(self, words: tuple[Word, ...], *keys: str, synonyms: Mapping[str, Word] | None = None) -> Word | None:
        """Return one of some words, in any case; None if it is missing. In a synonym, ``_`` stands for a space too."""
        text = self.text(*keys).strip()
        meant = (synonyms or {}).get(re.sub("[ -]", "_", text.lower()))
        found = next((word for word in words if word.lower() == text.lower()), meant)
        if text and found is None:
            self.report(keys[0], f"{self._spelled(keys[0])} is one of {', '.join(words)}, not {quoted(text)}")
        return found

    def number(
        self,
        *keys: str,
        low: float,
        high: float,
        is_whole: bool = False,
        read: Callable[[str], float | None] | None = None,
    ) -> float | None:
        """Return a number within bounds; None if it is missing. With ``read`` it may be a text, such as ``1.5h``."""
        value = self.raw(*keys)
        if value is None:
            return None
        if read and isinstance(value, str):
            value = read(value) or value
        if type(value) in (int, float) and low <= value <= high and (not is_whole or value == int(value)):
            return float(value)
        self.report(
            keys[0],
            f"{self._spelled(keys[0])} is a {'whole ' * is_whole}number from {low:g} to {high:g}, "
            f"not {_described(value)}",
        )
        return None

    def whole(self, *keys: str, low: int, high: int) -> int | None:
        """Return a whole number within bounds; None if it is missing."""
        value = self.number(*keys, low=low, high=high, is_whole=True)
        return None if value is None else int(value)

    def flag(self, *keys: str) -> bool:
        """Return true or false; false if it is missing."""
        value = self.raw(*keys)
        if value is not None and not isinstance(value, bool):
            self.report(keys[0], f"{self._spelled(keys[0])} is true or false, not {_described(value)}")
        return value is True

    def table(self, *keys: str) -> Fields | None:
        """Return an inner table; None if it is missing."""
        value = self.raw(*keys)
        if isinstance(value, dict):
            return Fields(value, self.places[keys[0]], self._problems)
        if value is not None:
            self.report(keys[0], f"{self._spelled(keys[0])} is a table of keys, not {_described(value)}")
        return None

    def tables(self, *keys: str, text_as: str = "") -> list[Fields]:
        """Return a list of tables, for which one table may stand. With ``text_as``, a text stands for a table with that
        key.
        """
        value = self.raw(*keys)
        found = []
        for item, place in () if value is None else self._items(value, self.places[keys[0]]):
            if isinstance(item, dict) or (text_as and isinstance(item, str)):
                found.append(Fields(item if isinstance(item, dict) else {text_as: item}, place, self._problems))
            else:
                self._add(place, f"{self._spelled(keys[0])} is a list of tables, and {_described(item)} is none")
        return found

    def skip_remarks(self) -> None:
        """Drop the unread keys that have a text, a number or an empty list, unless one looks like a misspelled key."""
        for key, (value, _) in list(self._left.items())[:ITEMS_MAX]:
            if (type(value) in (str, int, float) or value in ([], {})) and not suggestion(key, self._known):
                del self._left[key]

    def close(self) -> None:
        """Report every key that nobody read."""
        for key, (_, place) in list(self._left.items())[: max(0, PROBLEMS_MAX - len(self._problems))]:
            self._add(place, f"unknown key {quoted(key)}{suggestion(key, self._known)}")

    def _add(self, place: Place, text: str) -> None:
        if len(self._problems) < PROBLEMS_MAX:
            self._problems.append(Problem(place, text))

    def _spelled(self, key: str) -> str:
        return quoted(self.places[key][-1])

    def _items(self, value: object, place: Place) -> list[tuple[Any, Place]]:
        if not isinstance(value, list):
            return [(value, place)]
        if len(value) > ITEMS_MAX:
            self._add(
                (*place, ITEMS_MAX), f"{quoted(place[-1])} has {len(value)} entries; at most {ITEMS_MAX} are allowed"
            )
        return [(item, (*place, index)) for index, item in enumerate(value[:ITEMS_MAX])]

    def _text(self, value: object, place: Place, chars_max: int) -> str:
        key = next(part for part in reversed(place) if isinstance(part, str))
        if not isinstance(value, str):
            self._add(place, f"{quoted(key)} takes text in quotes, not {_described(value)}")
        elif len(value) > chars_max:
            self._add(place, f"{quoted(key)} has {len(value)} characters; at most {chars_max} are allowed")
        elif _NO_TEXT.search(value):
            self._add(place, f"{quoted(key)} has a character that is no text")
        else:
            return value
        return ""


def _described(value: object) -> str:
    if isinstance(value, list | dict):
        return "a list" if isinstance(value, list) else "a table"
    if isinstance(value, int) and value.bit_length() > 64:
        return "a huge number"
    return f"the text {quoted(value)}" if isinstance(value, str) else "null" if value is None else str(value).lower()
