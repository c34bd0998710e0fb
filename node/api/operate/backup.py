"""The node's part in ``backup`` and ``debug bundle``. Both commands work without it; it checks the caller and adds what only it knows."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

import trio

from node.api.operate.parts import OperateParts
from node.control.call import Call
from node.supervisor import Supervisor


async def start_backup(parts: OperateParts, nursery: Supervisor) -> None:
    """Add the operations ``backup`` and ``debug.bundle``."""

    async def backup(call: Call) -> object:
        if type(count := call.args.get("bytes")) is int:
            await parts.node.journal.commit("backup.made", bytes=count, owner_key=call.flag("owner_key"), root_key=call.flag("root_key"))
        return {"name": parts.machines.replica.me.name}

    async def bundle(call: Call) -> object:
        root = trio.lowlevel.current_root_task()
        assert root is not None
        return {"waiting": Counter(_places(root)).most_common()}

    parts.verbs |= {"backup": backup, "debug.bundle": bundle}


def _places(task: trio.lowlevel.Task) -> Iterator[tuple[str, int]]:
    """Yield the innermost line outside trio at which a task and each of its children wait."""
    frames = [(frame.f_code.co_filename, line) for frame, line in task.iter_await_frames() if not frame.f_globals.get("__name__", "").startswith("trio.")]
    yield from frames[-1:]
    for nursery in task.child_nurseries:
        for child in nursery.child_tasks:
            yield from _places(child)
