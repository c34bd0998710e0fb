"""Change notifications of the replica: readers subscribe to record kinds and get at most one pending
notification each.
"""

from __future__ import annotations

from collections.abc import Collection

import trio


class KindWatchers:
    """The readers that subscribed to changes, with their record kinds."""

    def __init__(self) -> None:
        self._watchers: list[tuple[frozenset[int], trio.MemorySendChannel[None]]] = []

    def __len__(self) -> int:
        return len(self._watchers)

    def watch(self, kinds: Collection[int]) -> trio.MemoryReceiveChannel[None]:
        """Subscribe to changes of these kinds; at most one notification waits."""
        send, receive = trio.open_memory_channel[None](1)
        # Some kinds never change, so ``wake`` alone would keep their closed channels for ever.
        self._watchers = [one for one in self._watchers if one[1].statistics().open_receive_channels]
        self._watchers.append((frozenset(kinds), send))
        return receive

    def wake(self, changed: Collection[int]) -> None:
        """Notify the readers of these kinds; one whose channel is closed is removed."""
        for watcher in list(self._watchers):
            wanted, channel = watcher
            if not wanted.isdisjoint(changed):
                try:
                    channel.send_nowait(None)
                except trio.WouldBlock:
                    continue  # A notification is waiting already; its reader will see this change too.
                except trio.BrokenResourceError:
                    self._watchers.remove(watcher)
