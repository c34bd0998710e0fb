"""Bounded memory of what happened lately: a dict of the most recent entries, and a rate limit."""

from typing import TypeVar

K = TypeVar("K")
V = TypeVar("V")


def put_newest(entries: dict[K, V], key: K, value: V, count_max: int) -> None:
    """Store a value as the newest entry, and drop the oldest one if there are too many."""
    entries.pop(key, None)
    entries[key] = value
    if len(entries) > count_max:
        del entries[next(iter(entries))]


class RateLimit:
    """Allows each key ``count_max`` events within ``window_s``. Beyond ``keys_max`` keys, the idlest is forgotten."""

    def __init__(self, count_max: int, window_s: float, keys_max: int) -> None:
        self._count_max = count_max
        self._window_s = window_s
        self._keys_max = keys_max
        self._times_s: dict[object, list[float]] = {}

    def has_room(self, key: object, now_s: float) -> bool:
        """Whether one more event is allowed; ``now_s`` is a steady clock."""
        lately = [at_s for at_s in self._times_s.get(key, ()) if now_s - at_s < self._window_s]
        put_newest(self._times_s, key, lately, self._keys_max)
        return len(lately) < self._count_max

    def take(self, key: object, now_s: float) -> bool:
        """Count one event; False, uncounted, if there were too many."""
        allowed = self.has_room(key, now_s)
        if allowed:
            self._times_s[key].append(now_s)
        return allowed
