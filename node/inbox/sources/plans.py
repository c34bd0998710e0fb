"""The inbox's source for plans with which an agent ends its turn. Each gets the item of a plan that a hook brings."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial

from mesh.base.errors import OurFault, Refused
from node.base.agents.formats import AgentFolders, folder_of
from node.base.agents.parts.prompts import Decision
from node.base.agents.registry import get_agent, title_of
from node.base.agents.transcript import Kind
from node.base.messages.inbox import THERE
from node.hooks.approved_plans import note_approval, take_approval
from node.hooks.event import HookEvent
from node.hooks.protocol import PERMISSION_REQUEST
from node.inbox.items.call_text import PLAN_TOOL
from node.inbox.items.open_items import OpenItem, OpenItems, SessionKey
from node.sessions.conversations import Conversations
from node.sessions.watcher import Watcher


@dataclass(slots=True)
class Plans:
    """Keeps an item until the session's next turn. In a HiveMesh terminal, the watch of its dialogs does that instead.

    Attributes:
        tell: Gives a text to an idle session.
    """

    items: OpenItems
    watcher: Watcher
    conversations: Conversations
    folders: AgentFolders
    tell: Callable[[SessionKey, str], Awaitable[bool]]
    gate_dir: str
    _asked: dict[tuple[SessionKey, int], OpenItem | None] = field(default_factory=dict)

    async def read(self, key: SessionKey) -> OpenItem | None:
        """Build the item of a session's plan, as yet without a way for its answer."""
        plan = await self.conversations.last_plan(*key)
        evidence = self.watcher.evidence(*key)
        if not plan or evidence is None:
            return None
        cwd = evidence.seen.cwd or ""
        call = HookEvent(
            key[0], PERMISSION_REQUEST, key[1], self.items.now_ms(), cwd, tool=PLAN_TOOL, tool_input={"plan": plan}
        )
        item = await self.items.read(call, THERE, 0)
        item.change(wakes=True, effect="A yes starts the work, with the session's earlier approvals and sandbox.")
        return item

    async def run(self) -> None:
        """Follow the sessions until cancelled."""
        with self.watcher.changes() as changes:
            while True:
                waiting = self._waiting()
                for turn in self._asked.keys() - waiting:
                    if item := self._asked.pop(turn):
                        self.items.expire(item, "dialog_closed")
                for turn in waiting - self._asked.keys():
                    self._asked[turn] = await self._open(*turn)
                await changes.receive()

    def _waiting(self) -> set[tuple[SessionKey, int]]:
        """List the sessions whose last turn has proposed a plan, each with the time of that turn."""
        waiting = set()
        for session in self.watcher.running():
            evidence = self.watcher.evidence(*session.key)
            if evidence is None or not evidence.seen.has_plan or evidence.seen.event != Kind.ENDED:
                continue
            if not session.in_turn and not self.items.own_terminal(session.key):
                waiting.add((session.key, evidence.seen.turn_ms or 0))
        return waiting

    async def _open(self, key: SessionKey, turn_ms: int) -> OpenItem | None:
        item = await self.read(key)
        if item is None:
            return None
        take_approval(self.gate_dir, key[1])  # The dialog is now that of the new plan.
        item.is_aside = True  # The session takes messages meanwhile.
        if self.items.is_served(key):
            self.items.connect(item, partial(self._send, key, turn_ms))
        else:
            why = f"{title_of(key[0])} runs without its background server, so it cannot leave Plan mode from afar."
            item.change(effect=why)
        return item if self.items.add(item) else None

    async def _send(self, key: SessionKey, turn_ms: int, decision: Decision) -> str | None:
        plans = await self.conversations.recent_plans(*key)
        await self.watcher.scan_once()  # A yes must not reach a later plan.
        process = self.watcher.process_of(*key)
        part = get_agent(key[0]).prompts
        if process is None or part is None or (key, turn_ms) not in self._waiting():
            return None
        if decision.allowed:
            try:
                note_approval(self.gate_dir, key[1], plans)
                await part.carry_out_plan(folder_of(key[0], process.path or "", self.folders), key[1])
            except OSError as error:
                raise OurFault(f"the approval cannot be stored: {error.strerror}") from None
            except Refused:
                take_approval(self.gate_dir, key[1])
                raise
            return "the work begins"
        if decision.has_reason:
            await self.tell(key, decision.text)
        return "the session stays in Plan mode"
