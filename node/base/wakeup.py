"""A reusable event for loops that work after each change."""

from __future__ import annotations

import math

import trio


class Wakeup:
    """A signal that something has changed; several changes may give one wake-up.

    No change is lost in any of these uses:

    - One loop works and then calls :meth:`wait`, which also returns for a change during the work. Nobody else may call
      :meth:`wait` or :meth:`clear` then.
    - Any number of tasks run ``while not condition(): await wakeup.wait()``.
    - Any number of tasks take :meth:`next`, then work, then wait for that event.
    """

    __slots__ = ("_is_set", "_next")

    def __init__(self) -> None:
        self._is_set = False
        self._next: trio.Event | None = None

    def set(self) -> None:
        """Wake all that wait, and let the next :meth:`wait` return at once if none does."""
        self._is_set = True
        if self._next is not None:
            self._next.set()
            self._next = None

    async def follow(self, changes: trio.MemoryReceiveChannel[None]) -> None:
        """Take each notification of a subscription as a change, and close the subscription at the end."""
        with changes:
            async for _ in changes:
                self.set()

    def clear(self) -> None:
        """Forget the changes so far, because the work that follows sees them."""
        self._is_set = False

    def next(self) -> trio.Event:
        """Return the event that the next :meth:`set` sets."""
        if self._next is None:
            self._next = trio.Event()
        return self._next

    async def wait(self, timeout_s: float = math.inf) -> bool:
        """Wait for a change since the last wait; returns whether this call took one. A cancelled call takes none."""
        with trio.move_on_after(timeout_s):
            if self._is_set:
                await trio.lowlevel.checkpoint()
            else:
                await self.next().wait()
        was_set, self._is_set = self._is_set, False
        return was_set
