"""Connects the delivery of mail to the hooks, the sessions and the inbox."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

import trio

from node.agents.calls import tool_call
from node.api.coordination.parts import CoordinationParts
from node.api.limits.parts import LimitParts
from node.api.limits.report import is_persons_prompt
from node.control.caller import ProcessKey
from node.hooks.event import HookEvent
from node.hooks.plugins.receipts import installed_agents
from node.hooks.protocol import CLAUDE, CODEX, STOP
from node.mail.delivery.courier import Courier, Key, Running
from node.mail.delivery.history import History
from node.mail.delivery.wake import WakeUps
from node.mail.service import Mail
from node.roles.party import Party
from node.roles.service import Roles
from node.sessions.transcripts.store import main_position
from node.sessions.watcher import Watcher
from node.system.process_table import ProcessTable, process_table
from node.system.processes import start_time

KEPT_S = 0.25
"""Seconds for which the list of running sessions is reused while only mail changes."""


@dataclass(slots=True)
class _Sessions:
    watcher: Watcher
    roles: Roles
    limits: LimitParts
    table: ProcessTable = field(default_factory=process_table)
    _running: dict[Key, Running] | None = None
    _read_s: float = 0.0

    async def follow(self, changes: trio.MemoryReceiveChannel[None], notify: Callable[[], None]) -> None:
        async for _ in changes:
            self.forget()
            notify()

    def forget(self) -> None:
        self._running = None

    def running(self) -> dict[Key, Running]:
        if self._running is None or trio.current_time() - self._read_s > KEPT_S:
            self._running, self._read_s = self._read_running(), trio.current_time()
        return self._running

    def _read_running(self) -> dict[Key, Running]:
        bodies = {(state.body.agent, state.body.session): state.body for state in self.watcher.listed()}
        found = {}
        for one in self.watcher.running():
            if one.key[0] in (CLAUDE, CODEX):
                process = ProcessKey(one.pid, start_time(one.pid))
                body = bodies.get(one.key)  # A session is listed from its first prompt on.
                idle = not one.in_turn and (body is None or body.status != "limited")
                found[one.key] = Running(self.party(*one.key), process, idle, body.since_ms if body else None)
        return found

    def party(self, agent: str, session: str) -> Party:
        return self.roles.party(agent, session)

    def transcript(self, key: Key) -> str:
        position = self.watcher.database.read(lambda connection: main_position(connection, *key))
        return "" if position is None or position.helper else position.path

    def is_paused(self, key: Key) -> bool:
        return bool(self.limits.pauses.of(*key))

    def is_alive(self, process: ProcessKey) -> bool:
        return self.table.facts(process.pid) is not None and start_time(process.pid) == process.start_ticks


def _follow_trails(limits: LimitParts, mail: Mail, event: HookEvent) -> None:
    if is_persons_prompt(limits, event):
        mail.trails.person_spoke(event.session)
    elif event.name == "PostToolUse" and tool_call(event.call_id, event.tool, dict(event.tool_input)).edits:
        mail.trails.file_changed(event.session)


async def connect(parts: CoordinationParts, mail: Mail) -> None:
    """Start to deliver."""
    node, limits, roles = parts.operate.node, parts.operate.limits, await parts.roles.load()
    hooks = node.hooks
    wake_ups = WakeUps(hooks, node.watcher.process_of, lambda: CLAUDE in installed_agents(node.home), limits.say.wake_codex)
    sessions, history = _Sessions(node.watcher, roles, limits), History(f"{node.home.gate_dir}/mail.json")
    courier = Courier(mail, sessions, history, wake_ups, hooks.marks, node.inbox.sessions.decisions)
    hooks.observe(lambda _: sessions.forget())
    hooks.observe(courier.observe)
    hooks.observe(partial(_follow_trails, limits, mail))
    hooks.advise(courier.at_call)
    hooks.add_fallback(STOP, courier.at_stop)
    hooks.idle_listeners.append(wake_ups.note_waiter)
    limits.pauses.listeners.append(courier.notify)
    mail.on_arrival.append(courier.note_arrival)
    mail.on_change.append(lambda _: courier.notify())
    mail.on_handed.append(courier.note_read)
    parts.nursery.keep_running("the delivery of mail", courier.run)
    for changes in (node.watcher.changes(), roles.changes()):
        parts.nursery.keep_running("the delivery of mail", sessions.follow, changes, courier.notify)
