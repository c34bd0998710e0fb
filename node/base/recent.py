"""Keeps a dict to its most recent entries."""

from typing import TypeVar

K = TypeVar("K")
V = TypeVar("V")


def put_newest(entries: dict[K, V], key: K, value: V, count_max: int) -> None:
    """Store a value as the newest entry, and drop the oldest one if there are too many."""
    entries.pop(key, None)
    entries[key] = value
    if len(entries) > count_max:
        del entries[next(iter(entries))]
