"""The node's part in ``self backup`` and ``self debug``. Both commands work without it; it checks the caller and adds
what only it knows.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass

import trio

from mesh.base.ports import Directory
from node.base.journal.journal import Journal
from node.base.operations.call import Call


@dataclass(frozen=True, slots=True)
class BackupHandlers:
    """Handlers of ``self backup`` and ``self debug``."""

    journal: Journal
    directory: Directory

    async def backup(self, call: Call) -> object:
        """Record a backup that the command has made, and return this machine's name."""
        if type(count := call.args.get("bytes")) is int:
            await self.journal.commit(
                "backup.made", bytes=count, owner_key=call.flag("owner_key"), root_key=call.flag("root_key")
            )
        return {"name": self.directory.me.name}

    async def bundle(self, call: Call) -> object:
        """Count the lines at which the node's tasks wait."""
        root = trio.lowlevel.current_root_task()
        assert root is not None
        return {"waiting": Counter(_places(root)).most_common()}


def _places(task: trio.lowlevel.Task) -> Iterator[tuple[str, int]]:
    """Yield the innermost line outside trio at which a task and each of its children wait."""
    frames = [
        (frame.f_code.co_filename, line)
        for frame, line in task.iter_await_frames()
        if not frame.f_globals.get("__name__", "").startswith("trio.")
    ]
    yield from frames[-1:]
    for nursery in task.child_nurseries:
        for child in nursery.child_tasks:
            yield from _places(child)
