"""Runs the cores of all repositories: commits what they store, and only then sends their messages and wakes
who waits.
"""

from __future__ import annotations

import logging
import math
import os
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

import trio

from mesh.base.clock import Now
from mesh.base.db import Database
from mesh.base.errors import MeshError, OurFault, Refused, Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import Channels, Incoming
from node.base.messages.keeper import KEEPER_MESSAGES, Note
from node.base.operations.caller import ProcessKey
from node.base.peers.asking import open_channel
from node.base.peers.purposes import PURPOSE_KEEPER
from node.base.storage.checksummed import write_object
from node.base.supervisor import Supervisor, run_supervised
from node.base.wakeup import Wakeup
from node.coordination.claims.exclusive import store
from node.coordination.claims.exclusive.core import Bounced, Core, Event, Machine, Received, Release, Start, Tick
from node.coordination.claims.exclusive.turn import Action, Report, Save, Send, Settle
from node.coordination.claims.exclusive.wire import read_message_untrusted

REPOSITORIES_MAX = 256
"""Repositories with a keeper; a further one is refused."""
OUTBOX_MAX = 1_024
"""Messages that wait for one machine; the oldest is dropped, and repeated if it still matters."""
SEND_S = 10.0
TICK_S = 1.0

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Surroundings:
    """The parts of the node that the runner uses.

    Attributes:
        boot: Id of this boot, or empty if the system has none.
        runs: Tells whether a process runs (True), is stopped (False) or has ended (None).
        is_restored: Tells whether the home was restored from a backup and has not resumed.
        report: Gets each change of this machine's claims.
    """

    me: NodeId
    database: Database
    channels: Channels
    clock: Callable[[], Now]
    boot: str
    gate_file: str
    voters: Callable[[], frozenset[NodeId]]
    name_of: Callable[[NodeId], str]
    runs: Callable[[ProcessKey], bool | None]
    is_restored: Callable[[], bool]
    report: Callable[[Report], None]


@dataclass(slots=True)
class Runner:
    """The cores, their database and their messages.

    Attributes:
        settled: Receives the outcome of each claim whose id is a key.
        bounced_s: Steady time at which a machine was last not reached.
        changed: Set, and replaced, after each event.
        on_register: Called when a register has changed.
    """

    around: Surroundings
    cores: dict[bytes, Core] = field(default_factory=dict)
    settled: dict[str, Settle | MeshError | None] = field(default_factory=dict)
    bounced_s: dict[NodeId, float] = field(default_factory=dict)
    changed: Wakeup = field(default_factory=Wakeup)
    on_register: Callable[[], None] = lambda: None
    _nursery: Supervisor = field(init=False)
    _lock: trio.StrictFIFOLock = field(default_factory=trio.StrictFIFOLock)
    _outboxes: dict[NodeId, deque[Note]] = field(default_factory=dict)
    _unread: set[bytes] = field(default_factory=set)
    is_closed: bool = False
    _trouble: str = ""

    def now_ms(self) -> int:
        """Read the steady clock."""
        return int(self.around.clock().steady_s * 1000)

    def is_read(self) -> bool:
        """Return whether every stored repository has its core."""
        return not self._unread

    async def start(self, nursery: Supervisor) -> None:
        """Read all repositories; messages are sent by tasks of the nursery."""
        self._nursery = nursery
        self._unread = set(self.around.database.read(store.read_boots))
        for repository in sorted(self._unread):
            await self._try(repository, Tick())
        if self.is_read():
            self._tell_gate()

    async def close(self) -> None:
        """Close the database, once the event under way is committed."""
        self.is_closed = True
        with trio.CancelScope(shield=True):
            async with self._lock:
                self.around.database.close()

    async def void(self) -> None:
        """End all claims, after a restore."""
        async with self._lock:
            await self.around.database.write(store.void)
            self._unread |= self.cores.keys()
            self.cores.clear()
            self._tell_gate()
        self.changed.set()

    async def handle(self, repository: bytes, event: Event) -> None:
        """Give an event to a core; returns once its effects are committed.

        Raises:
            Refused: The home was restored and has not resumed, or there are too many repositories.
            StorageFull, Damaged, OurFault: The event has no effect.
        """
        if self.is_closed:
            raise OurFault("the node is stopping")
        if self.around.is_restored():
            raise Refused(
                "this machine was restored from a backup, and has no exclusive claims until it resumes",
                reason="restored",
                hint="see hivemesh status",
            )
        with trio.CancelScope(shield=True):
            async with self._lock:
                core = self.cores.get(repository) or await self._open(repository)
                await self._step(core, event)

    async def _open(self, repository: bytes) -> Core:
        around, database = self.around, self.around.database
        if len(self.cores) >= REPOSITORIES_MAX and repository not in self._unread:
            raise Refused(
                f"{REPOSITORIES_MAX} repositories have a keeper, which is the limit",
                reason="limit",
                hint="use a soft claim",
            )
        stored, boot = (
            database.read(partial(store.read_rows, repository)),
            database.read(store.read_boots).get(repository),
        )
        core = Core(
            repository, Machine(around.me, database.read(store.read_id), os.urandom(8), around.voters, around.name_of)
        )
        await self._step(core, Start(stored, rebooted=boot is not None and (boot != around.boot or not boot)))
        self.cores[repository] = core
        self._unread.discard(repository)
        return core

    async def _step(self, core: Core, event: Event) -> None:
        waiting = [caller for request in core.holder.requests.values() for caller in request.callers]
        actions = core.handle(event, self.around.clock())
        saves = [one for one in actions if isinstance(one, Save)]
        try:
            if saves:
                await self.around.database.write(partial(store.write_rows, core.repository, self.around.boot, saves))
        except MeshError as fault:
            # The core is ahead of the disk, so it is read again, as after a crash.
            if self.cores.pop(core.repository, None):
                self._unread.add(core.repository)
            self.settled.update({caller: fault for caller in waiting if caller in self.settled})
            raise
        else:
            if any(one.table == "own" for one in saves):
                self._tell_gate(core)
            self._act(actions)
            if any(one.table == "standing" for one in saves):
                self.on_register()
        finally:
            self.changed.set()

    def _tell_gate(self, *opened: Core) -> None:
        """Write the ends of the sessions' claims to the file from which the hook decides."""
        rows: dict[str, list[object]] = {}
        for own in (
            own for core in {*self.cores.values(), *opened} for own in core.holder.own.values() if own.claim.process
        ):
            claim = own.claim
            row = {
                "claim": claim.id,
                "top": claim.tree,
                "paths": list(claim.paths),
                "process": list(claim.process or ()),
                "until_ms": own.until_ms,
            }
            rows.setdefault(f"{claim.holder.agent} {claim.holder.session}", []).append(row)
        try:
            if rows:
                write_object(self.around.gate_file, dict(rows), durable=False)
            elif os.path.lexists(self.around.gate_file):
                os.unlink(self.around.gate_file)
        except OSError as error:
            _log.warning("%s was not written: %s", self.around.gate_file, error.strerror)

    def _act(self, actions: list[Action]) -> None:
        for action in actions:
            if isinstance(action, Send):
                if action.node not in self._outboxes:
                    self._outboxes[action.node] = deque(maxlen=OUTBOX_MAX)
                    self._nursery.start_soon(run_supervised, "exclusive claims", self._drain, action.node)
                self._outboxes[action.node].append(action.message)
            elif isinstance(action, Settle) and action.id in self.settled:
                self.settled[action.id] = action
            elif isinstance(action, Report):
                self.around.report(action)

    async def _try(self, repository: bytes, event: Event) -> None:
        try:
            await self.handle(repository, event)
        except MeshError as fault:
            if fault.message != self._trouble and not self.is_closed:
                _log.warning("exclusive claims stand still: %s", fault.message)
            self._trouble = fault.message

    async def _drain(self, node: NodeId) -> None:
        """Send a machine's messages in their order."""
        outbox = self._outboxes[node]
        while outbox:
            message = outbox.popleft()
            if node == self.around.me:
                await self._try(message.repository, Received(node, message))
            elif not await self._send(node, message):
                repositories = {message.repository, *(one.repository for one in outbox)}
                outbox.clear()
                self.bounced_s[node] = self.around.clock().steady_s
                for repository in sorted(repositories):
                    await self._try(repository, Bounced(node))
        del self._outboxes[node]

    async def _send(self, node: NodeId, message: Note) -> bool:
        try:
            with trio.fail_after(SEND_S):
                if node not in self.around.voters():
                    raise Unreachable("it takes no part")
                async with open_channel(
                    self.around.channels, node, PURPOSE_KEEPER, KEEPER_MESSAGES.encode(message)
                ) as channel:
                    await channel.receive()
        except (MeshError, trio.TooSlowError):
            return False
        return True

    async def serve(self, incoming: Incoming) -> None:
        """Take a message of another machine; the channel is closed when it is handled."""
        if (message := read_message_untrusted(incoming.request)) is not None:
            await self.handle(message.repository, Received(incoming.channel.peer, message))

    async def run_ticks(self) -> None:
        """Give ticks to the cores that need them, until cancelled; without any it does not wake."""
        while True:
            while not self._due():
                await self.changed.wait()
            await trio.sleep(TICK_S)
            for repository in self._due():
                core = self.cores.get(repository)
                claims = [one.claim for one in core.holder.own.values()] if core else []
                states = {process: self.around.runs(process) for process in {one.process for one in claims} if process}
                for claim in claims:
                    if claim.process and states[claim.process] is None:
                        await self._try(repository, Release(claim.id, "ended"))
                await self._try(repository, Tick({one.id for one in claims if one.process and not states[one.process]}))

    def _due(self) -> list[bytes]:
        now_ms = self.now_ms()
        return [*self._unread, *(key for key, core in self.cores.items() if core.is_busy(now_ms))]

    async def wait_until(self, is_done: Callable[[], object], timeout_s: float = math.inf) -> bool:
        """Wait until a condition on the cores holds; returns whether it does."""
        with trio.move_on_after(timeout_s):
            while not is_done():
                await self.changed.wait()
        return bool(is_done())
