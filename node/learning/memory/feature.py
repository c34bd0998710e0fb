"""Declaration of the agents' memory. Its service is loaded only when ``hive.memory`` is on."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Any

import trio

from mesh.base.errors import Refused
from mesh.base.ports import Incoming
from node.base import replies
from node.base.config.live import LiveSettings
from node.base.features import Feature, Node
from node.base.operations.call import Call
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_MEMORY
from node.base.supervisor import Supervisor
from node.base.system.build import IS_TRIAL
from node.tasks.feature import TASKS

MEMORY: Feature[Any] = Feature("memory", "node.learning.memory.service:open_memory")


@dataclass(slots=True)
class Switch:
    """The setting ``hive.memory`` on a running node; ``resources`` are closed after the memory's loops have ended."""

    live: LiveSettings
    resources: AsyncExitStack
    is_open: bool

    @property
    def is_on(self) -> bool:
        """True while the person's consent stands, and the node is not stopping."""
        return self.is_open and self.live.current.hive_memory == "mine"


@asynccontextmanager
async def _open_switch(node: Node, _: Supervisor) -> AsyncIterator[Switch]:
    async with AsyncExitStack() as resources:
        # A version on trial may be taken back, so it leaves the agents' files alone.
        switch = Switch(node.live, resources, is_open=not IS_TRIAL)
        try:
            yield switch
        finally:
            # Hooks and tasks are closed later. A task that ends meanwhile keeps its home for the next start.
            switch.is_open, node.get(TASKS).context.notes.is_known = False, trio.Event()


MEMORY_SWITCH: Feature[Switch] = Feature("memory", _open_switch)


@dataclass(frozen=True, slots=True)
class MemoryHandlers:
    """Passes requests on to the memory while the setting is on."""

    node: Node
    switch: Switch

    async def apply_setting(self) -> None:
        """Load the memory if it is on, and tell the hooks, which then wait for it at the start of a session."""
        marker = trio.Path(self.node.home.gate_dir, "memory")
        with suppress(OSError):
            await (marker.touch(0o600) if self.switch.is_on else marker.unlink())
        if self.switch.is_on:
            await self.node.load_or_retry(MEMORY)

    async def serve(self, incoming: Incoming) -> None:
        """Answer another machine; while the setting is off, the channel is closed without a message."""
        if self.switch.is_on:
            await (await self.node.load(MEMORY)).exchange.serve(incoming)

    async def list_notes(self, call: Call) -> object:
        """Answer ``lesson memory``."""
        if not self.switch.is_on:
            return {"memory": "off", "projects": [], "machines": []}
        return await (await self.node.load(MEMORY)).list_notes(call)

    async def restore(self, call: Call) -> object:
        """Answer ``lesson memory --restore``."""
        if not self.switch.is_on:
            raise Refused("hive.memory is off", reason="policy", hint="hivemesh config set hive.memory mine")
        return await (await self.node.load(MEMORY)).restore(call)


async def _open(node: Node, _: Supervisor) -> MemoryHandlers:
    handlers = MemoryHandlers(node, node.get(MEMORY_SWITCH))
    node.live.write_on_reload(handlers.apply_setting)
    await handlers.apply_setting()
    if handlers.switch.is_open:
        node.get(TASKS).context.notes.is_known.set()
    return handlers


MEMORY_COMMANDS: Feature[MemoryHandlers] = Feature(
    "memory",
    _open,
    operations=(
        Operation("lesson.memory", "list_notes", agents="refused"),
        Operation(replies.LESSON_MEMORY_RESTORE, "restore", agents="refused", command="lesson memory --restore"),
    ),
    serves={PURPOSE_MEMORY: "serve"},
)
