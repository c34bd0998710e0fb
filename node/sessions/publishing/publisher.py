"""Publishing of this machine's sessions to the owner's other machines."""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass, field

import trio

from mesh.base.clock import Now
from mesh.base.errors import MeshError
from mesh.base.throttle import throttle
from mesh.link.ticks import next_tick
from mesh.overlay.dial_policy import TokenBucket
from mesh.records.kinds import SESSION, Role
from mesh.records.sealing import FleetSealer
from mesh.replica.replica import Replica
from node.sessions.publishing.session_records import PublishedSession, plan, seal_body
from node.sessions.status.summary import SessionState, body_untrusted, published
from node.sessions.watcher import Watcher

ROUNDS_BURST = 20
"""Rounds of publishing that follow each other without a pause."""
ROUNDS_A_S = 5.0
"""Rounds of publishing per second after those; changes in between are combined."""
AT_WORK_S = 1.0
"""Longest time between two checks of the agents that run tasks here."""
RETRY_S = 10.0
"""Seconds until sessions that could not be published are published again."""

log = logging.getLogger(__name__)


@dataclass(slots=True)
class SessionPublisher:
    """Keeps the session records of this machine current.

    Attributes:
        at_work: Lists the agents that run tasks here; changes of them send no notification, so they are polled.
    """

    replica: Replica
    watcher: Watcher
    sealer: FleetSealer
    read_clock: Callable[[], Now]
    at_work: Callable[[], list[SessionState]]
    _published: dict[bytes, PublishedSession] = field(default_factory=dict)

    async def run(self) -> None:
        """Publish after each change, until cancelled; after a failure it tries again."""
        self._adopt_published()
        with self.watcher.changes() as changed:
            await self._run(changed)

    async def _run(self, changed: trio.MemoryReceiveChannel[None]) -> None:
        rounds = TokenBucket(ROUNDS_BURST, ROUNDS_A_S, trio.current_time())
        while True:
            await throttle(rounds.wait_s(trio.current_time()))
            now, next_look_s = self.read_clock(), RETRY_S
            members = len(self.replica.members_now.certificates)
            # A viewer may not publish records, so other machines do not see its sessions.
            at_work = self.at_work()
            listed = [*published(self.watcher.listed()), *at_work] if self.replica.may(Role.MEMBER) else []
            todo = plan(listed, self._published, members=members, now_s=now.steady_s)
            try:
                for key, body in todo.publish:
                    await self.replica.publish(SESSION, key, seal_body(body, self.sealer))
                    self._published[key] = PublishedSession(body, now.steady_s)
                for key in todo.withdraw:
                    await self.replica.withdraw(SESSION, key)
                    del self._published[key]
                next_look_s = todo.next_look_s - now.steady_s
            except MeshError as fault:
                log.error("sessions were not published: %s", fault.message)
                # Watches here still show the change; a stored record wakes them by itself.
                self.replica.wake({SESSION})
            if todo.publish or todo.withdraw:
                rounds.take(trio.current_time())
            if todo.withdraw:  # Its record may have expired.
                self.replica.wake({SESSION})
            await self._wait_changed(changed, next_look_s, had_agents=bool(at_work))

    async def _wait_changed(self, changed: trio.MemoryReceiveChannel[None], wait_s: float, *, had_agents: bool) -> None:
        """Wait until sessions may have changed, at most ``wait_s``; while agents run tasks here, only until the next
        check of them.
        """
        end_s = trio.current_time() + wait_s
        while True:
            with trio.move_on_at(min(end_s, next_tick(AT_WORK_S))) as waiting:
                await changed.receive()
            if not waiting.cancelled_caught or had_agents or trio.current_time() >= end_s or self.at_work():
                return

    def _adopt_published(self) -> None:
        """Load the sessions published before a restart, so that those which ended meanwhile are withdrawn."""
        # Expired ones too: after a crash, other machines may have a newer version than was saved here.
        for entry in self.replica.own_records(SESSION):
            plain = self.sealer.unseal(entry.body, entry.author)
            try:
                if plain is not None:
                    self._published[entry.key] = PublishedSession(body_untrusted(plain), float("-inf"))
            except MeshError:
                continue
