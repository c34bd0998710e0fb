"""The values of a CI file, in which any key may hold any kind of value."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias


@dataclass(frozen=True, slots=True)
class Reference:
    """GitLab's ``!reference``: the keys that lead to a value elsewhere."""

    keys: tuple[str, ...]

    def __str__(self) -> str:
        return f"!reference [{', '.join(self.keys)}]"


Value: TypeAlias = "str | Reference | list[Value] | dict[str, Value]"


class Unreadable(Exception):
    """A CI file cannot be read any further; the message says why, and calls the file "it"."""


def mapping_of(value: Value | None) -> dict[str, Value]:
    """Return a mapping; an empty one for any other value."""
    return value if isinstance(value, dict) else {}


def list_of(value: Value | None) -> list[Value]:
    """Return a list, or a single value as one."""
    if isinstance(value, list):
        return value
    return [value] if value else []


def first_text(key: str, *places: dict[str, Value]) -> str:
    """Return the text of a key from the first mapping that has one; of a list its texts, separated by spaces."""
    for place in places:
        if text := " ".join(item for item in list_of(place.get(key)) if isinstance(item, str)):
            return text
    return ""
