"""Keeps what has arrived of a git pack when its transfer breaks, so that the next one can go on from there.

``git index-pack`` copies its input to a file. That file is held open while the task's folder is deleted, so an unbroken
transfer costs nothing more, and nothing is left after a crash. Its bytes pass all checks again when they are used.
"""

from __future__ import annotations

import math
import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.names import NodeId
from node.base.messages.transfer import PACK_BYTES_MAX
from node.base.wakeup import Wakeup

PARTS_MAX = 4
"""Broken transfers that are kept; beyond that the oldest starts again."""
KEEP_S = 3600.0
"""Time for which a broken transfer is kept."""

Source = tuple[NodeId, str]
"""The requester, and the commit of its tree."""


@dataclass(frozen=True, slots=True)
class PartialPack:
    """The start of a pack in an open file, which its holder closes."""

    file: int
    size_bytes: int
    until_s: float


def open_partial(repo: Path) -> PartialPack | None:
    """Open the pack that git was receiving into a repository; None if there is none."""
    with suppress(OSError):
        for path in (repo / "objects" / "pack").iterdir():
            # Without the last byte, the requester always has a chunk to send.
            size_bytes = min(path.stat().st_size - 1, PACK_BYTES_MAX)
            if size_bytes > 0 and (path.name.startswith("tmp_pack_") or path.suffix == ".pack"):
                return PartialPack(os.open(path, os.O_RDONLY), size_bytes, trio.current_time() + KEEP_S)
    return None


class PartialPacks:
    """The partial packs of this worker."""

    def __init__(self) -> None:
        self._parts: dict[Source, PartialPack] = {}
        self._added = Wakeup()

    def take(self, source: Source) -> PartialPack | None:
        """Hand over a part."""
        return self._parts.pop(source, None)

    def put(self, source: Source, part: PartialPack) -> None:
        """Keep a part, in place of an earlier one."""
        self._drop(source)
        self._parts[source] = part
        if len(self._parts) > PARTS_MAX:
            self._drop(next(iter(self._parts)))
        self._added.set()

    async def run(self) -> None:
        """Drop parts when their time is over, and all when cancelled."""
        try:
            while True:
                with trio.move_on_at(min((part.until_s for part in self._parts.values()), default=math.inf)):
                    await self._added.wait()
                self._drop(*(source for source, part in self._parts.items() if part.until_s <= trio.current_time()))
        finally:
            self._drop(*self._parts)

    def _drop(self, *sources: Source) -> None:
        for part in filter(None, map(self.take, sources)):
            os.close(part.file)
