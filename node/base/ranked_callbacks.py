"""A list of callbacks whose order does not depend on the order in which features are opened."""

from __future__ import annotations

from bisect import insort
from collections.abc import Iterator
from operator import itemgetter
from typing import Generic, TypeVar

T = TypeVar("T")


class Ranked(Generic[T]):
    """Items in the order of their ranks, the lowest first. Items of one rank must not depend on each other."""

    def __init__(self) -> None:
        self._items: list[tuple[int, T]] = []

    def add(self, item: T, rank: int) -> None:
        """Add an item."""
        insort(self._items, (rank, item), key=itemgetter(0))

    def remove(self, item: T) -> None:
        """Remove an item."""
        self._items = [pair for pair in self._items if pair[1] is not item]

    def __iter__(self) -> Iterator[T]:
        # A copy, because a feature can be loaded while a caller awaits one of the items.
        return iter([item for _, item in self._items])
