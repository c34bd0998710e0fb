"""Connects the delivery of mail to the hooks, the sessions and the inbox."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

import trio

from node.base.agents.calls import tool_call
from node.base.agents.registry import names_with
from node.base.features import Node
from node.base.operations.caller import ProcessKey
from node.base.supervisor import Supervisor
from node.base.system.process_table import ProcessTable, process_table
from node.base.system.processes import start_time
from node.coordination.mail.delivery.deliver import MailDelivery, Running
from node.coordination.mail.delivery.history import History
from node.coordination.mail.feature import MAIL
from node.coordination.mail.service import Mail
from node.coordination.roles.feature import ROLES
from node.coordination.roles.proven_caller import Party
from node.coordination.roles.service import Roles
from node.hooks.event import HookEvent
from node.hooks.feature import HOOKS
from node.hooks.protocol import CONSULT
from node.hooks.server import ReplyRank
from node.inbox.feature import INBOX
from node.limits.feature import PAUSES
from node.limits.report.handlers import is_persons_prompt
from node.sessions.delivery.service import Key, SenderRank
from node.sessions.feature import DELIVERY, WATCHER
from node.sessions.transcripts.store import main_position
from node.sessions.watcher import Watcher

KEPT_S = 0.25
"""Seconds for which the list of running sessions is reused while only mail changes."""


@dataclass(slots=True)
class _Sessions:
    watcher: Watcher
    roles: Roles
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
        bodies = {state.body.key: state.body for state in self.watcher.listed()}
        found = {}
        for one in self.watcher.running():
            if one.key[0] in names_with("hook"):
                process = ProcessKey(one.pid, start_time(one.pid))
                body = bodies.get(one.key)  # A session is listed from its first prompt on.
                idle = not one.in_turn and (body is None or body.status != "limited")
                found[one.key] = Running(self.party(*one.key), process, idle, body.since_ms if body else None)
        return found

    def party(self, agent: str, session: str) -> Party:
        return self.roles.party(agent, session)

    def transcript(self, key: Key) -> str:
        position = self.watcher.database.read(main_position, *key)
        return "" if position is None or position.helper else position.path

    def is_alive(self, process: ProcessKey) -> bool:
        return self.table.facts(process.pid) is not None and start_time(process.pid) == process.start_ticks


def _tell_loop_guard(node: Node, mail: Mail, event: HookEvent) -> None:
    if is_persons_prompt(node, event):
        mail.loop_guard.person_spoke(event.session)
    elif event.name == "PostToolUse" and tool_call(event.call_id, event.tool, dict(event.tool_input)).edits:
        mail.loop_guard.file_changed(event.session)


def connect(node: Node, nursery: Supervisor) -> None:
    """Start to deliver."""
    mail, roles, hooks, delivery = node.get(MAIL), node.get(ROLES), node.get(HOOKS), node.get(DELIVERY)
    sessions, history = _Sessions(node.get(WATCHER), roles), History(f"{node.home.gate_dir}/mail.json")
    sender = MailDelivery(mail, sessions, history, delivery, hooks.marks, node.get(INBOX).questions)
    hooks.observe(lambda _: sessions.forget())
    hooks.observe(sender.observe)
    hooks.observe(partial(_tell_loop_guard, node, mail))
    hooks.add_responder(CONSULT, sender.at_call, ReplyRank.MAIL)
    delivery.senders.add(sender, SenderRank.MAIL)
    node.get(PAUSES).listeners.append(sender.notify)
    mail.on_arrival.append(sender.note_arrival)
    mail.on_change.append(lambda _: sender.notify())
    mail.on_handed.append(sender.note_read)
    nursery.keep_running("the delivery of mail", sender.run)
    for changes in (node.get(WATCHER).changes(), roles.changes()):
        nursery.keep_running("the delivery of mail", sessions.follow, changes, sender.notify)
