"""The holds of this machine: sets and ends them, takes over those of the owner's other machines, and pauses held
sessions.
"""

from __future__ import annotations

import logging
import math
import os
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import trio

from mesh.base.clock import read_clock, rfc3339
from mesh.base.errors import MeshError, OurFault, Refused
from mesh.base.names import NodeId, base32
from mesh.base.ports import Member
from mesh.base.recent import put_newest
from mesh.records.kinds import ACCEPTANCE, HOLD
from node.base.agents.formats import sessions_of
from node.base.journal.journal import Journal
from node.base.messages.hold import HELD_REPOSITORIES_MAX, PROJECT, ROUND_MAX, SCOPES, SESSION, Hold, HoldEnd, Waiting
from node.base.peers.rights import SPEAK, RightSettings, is_trusted, may, must_ask_text, naming_command
from node.base.projects.clones import note_clones, read_clones
from node.base.projects.identity import portable
from node.base.wakeup import Wakeup
from node.limits.hold.merge import (
    PAGES_MAX,
    Published,
    bodies,
    covering,
    has_taken,
    is_only_of,
    is_wide,
    news,
    pages,
    shared,
    without,
)
from node.limits.hold.records import HoldRecords, plain
from node.limits.pauses import BY_MAIL, PAUSED_MAX, Pauses
from node.tasks.state.context import MEMBERSHIP_KINDS, TaskContext
from node.tasks.state.start_conditions import Wait, is_braked, passes_hold, wait_for_hold
from node.tasks.state.task import REQUESTED, WORKED, Task

SOURCE = "hold"
"""Source of the pauses of held sessions."""
OF_AGENTS_MAX = 4
"""Holds of projects and sessions that agents have set; a further one is refused."""
LOOK_S = 3_600.0
RETRY_S = 5.0
WAKING_KINDS = (HOLD, *MEMBERSHIP_KINDS, ACCEPTANCE)
"""The replica wakes those who watch the last one whenever a group key arrives, which may open further records."""

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class Holds:
    """Keeps the task store, the records and the paused sessions in agreement.

    Attributes:
        store_path: The file ``tasks.db``.
        rights: Returns the settings that give rights.
        published: The records of the owner's machines, as last read.
        trouble: The error of the last try to store or publish holds, or empty.
    """

    context: TaskContext
    records: HoldRecords
    pauses: Pauses
    journal: Journal
    store_path: Path
    rights: Callable[[], RightSettings]
    published: dict[NodeId, Published] = field(default_factory=dict)
    trouble: str = ""
    _unstored: Sequence[Hold] = ()
    _learned_ms: dict[str, int] = field(default_factory=dict)
    _started_ms: int = field(default_factory=lambda: read_clock().wall_ms)
    _lock: trio.Lock = field(default_factory=trio.Lock)
    _failed: Wakeup = field(default_factory=Wakeup)
    _synced: Wakeup = field(default_factory=Wakeup)

    async def run(self) -> None:
        """Let tasks start once the records are read, then follow the records until cancelled."""
        with self.context.records.changes(WAKING_KINDS) as changes:
            await self._sync()
            self.context.brakes.set_ready()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._retry)
                while True:
                    with trio.move_on_after(LOOK_S if self.published else math.inf):
                        await changes.receive()
                    await self._sync()

    async def _retry(self) -> None:
        while True:
            await self._failed.wait()
            await trio.sleep(RETRY_S)
            self._failed.clear()
            await self._sync()

    def synced(self) -> trio.Event:
        """Return the event that is set when the records were read the next time."""
        return self._synced.next()

    async def _sync(self) -> None:
        async with self._lock:
            before = self.published, self._unstored
            try:
                self.published = self.records.read(self.rights())
                if clones := [pair for one in self.published.values() if one.may_set for pair in one.clones]:
                    note_clones(self.context.settings.gate_dir, clones)
                self._unstored, ends = news(
                    self.context.store.holds(), self.published.values(), plain(self.context.directory.me.name, 64)
                )
                if self._unstored or ends:
                    await self._store(self._unstored, ends)
                self._unstored = ()
                await self._pass_on()
                self.trouble = ""
            except MeshError as fault:
                if self.trouble != fault.message:
                    _log.warning("holds were not stored or published: %s", fault.message)
                self.trouble = fault.message
                self._failed.set()
            if before != (self.published, self._unstored):
                self.context.brakes.look_again()
            self._synced.set()

    async def _store(self, holds: Sequence[Hold], ends: Sequence[HoldEnd], *, own: bool = False) -> None:
        store = self.context.store
        before = store.holds().in_force
        for hold in holds:
            put_newest(self._learned_ms, hold.target, read_clock().wall_ms, PAUSED_MAX)
        with trio.CancelScope(shield=True):
            await store.put_holds(holds, ends, self.context.now_ms(), own=own)
        self.context.brakes.look_again()
        after = store.holds().in_force
        for hold in after:
            if hold not in before:
                self.journal.record("hold.on", **_fields(hold))
        for hold in before:
            if all(hold.id != one.id for one in after):
                self.journal.record("hold.off", **_fields(hold))

    async def _pass_on(self) -> None:
        """Pause and resume sessions as the store says, and publish the holds that have taken effect."""
        stored, now_ms = self.context.store.holds(), self.context.now_ms()
        unpaused: MeshError | None = None
        try:
            await self._pause(stored.in_force)
        except MeshError as fault:
            unpaused, stored = (
                fault,
                replace(stored, in_force=tuple(one for one in stored.in_force if one.scope != SESSION)),
            )
        if self.context.directory.me.is_in:
            stored = replace(stored, in_force=tuple(map(self._with_repositories, stored.in_force)))
            await self.records.publish(
                bodies(stored, (one for one in self.published.values() if not one.is_me), now_ms), now_ms
            )
        if unpaused is not None:
            raise unpaused

    def _with_repositories(self, hold: Hold) -> Hold:
        """Name a held project's repositories, so that the hold also covers a clone that has another name elsewhere."""
        if hold.scope != PROJECT:
            return hold
        known = read_clones(self.context.settings.gate_dir).repositories(hold.target)
        return replace(hold, repositories=tuple(filter(None, map(portable, known)))[-HELD_REPOSITORIES_MAX:])

    async def _pause(self, in_force: Sequence[Hold]) -> None:
        held = {one.target.partition(":")[::2]: one for one in in_force if one.scope == SESSION}
        for agent, session, source, _ in self.pauses.listed():
            if source == SOURCE and (agent, session) not in held:
                await self.pauses.resume(agent, session, SOURCE)
        locked = {one.target for one in in_force if not one.is_stop}
        for (agent, session), hold in held.items():
            reason = hold.reason if self._is_spoken(hold) else ""
            ends_at_prompt = hold.target not in locked and sessions_of(agent).marks_typed_prompts
            await self.pauses.pause(agent, session, SOURCE, reason, ends_at_prompt=ends_at_prompt)

    def learned_ms(self, target: str) -> int:
        """Return the time by this machine's clock since which it knows the latest hold of a session."""
        return self._learned_ms.get(target, self._started_ms)

    def _is_spoken(self, hold: Hold) -> bool:
        """Tell whether a hold was set here or by a machine that may speak here, because a model reads its reason as
        HiveMesh's words.
        """
        directory = self.context.directory
        if hold.by == plain(directory.me.name, 64):
            return True
        setters = (directory.member(node) for node, theirs in self.published.items() if hold in theirs.holds)
        return any(
            one and hold.by == plain(one.name, 64) and may(SPEAK, directory.me, one, self.rights()) for one in setters
        )

    async def add(
        self, scope: int, target: str, reason: str, *, by_agent: bool, phone: bytes = b"", is_stop: bool = False
    ) -> None:
        """Set a hold, or repeat this machine's own one as a new round; returns once it is on disk.

        A new hold's id begins with ``phone``; see :func:`node.limits.hold.merge.is_only_of`. A repeated hold is
        a Stop only if it was one in each round.

        Raises:
            Refused: There are too many.
            StorageFull, Damaged, OurFault: It was not set.
        """
        context = self.context
        with trio.CancelScope(shield=True):
            async with self._lock:
                stored = context.store.holds()
                hold = Hold(
                    phone + context.entropy(8 - len(phone)),
                    1,
                    scope,
                    target,
                    reason,
                    plain(context.directory.me.name, 64),
                    context.now_ms(),
                    by_agent,
                    is_stop=is_stop,
                )
                same = (
                    one
                    for one in stored.in_force
                    if one.id in stored.own and (one.scope, one.target, one.by_agent) == (scope, target, by_agent)
                )
                before = next(same, None)
                if before is not None and is_only_of(phone, before):
                    return
                if before is not None and before.round < ROUND_MAX:
                    hold = replace(
                        before,
                        round=before.round + 1,
                        reason=reason or before.reason,
                        is_stop=is_stop and before.is_stop,
                    )
                elif not is_wide(hold):
                    _check_room(stored.in_force, hold)
                await self._store([hold], (), own=True)
            await self._sync()

    async def end(self, ends: Sequence[HoldEnd]) -> None:
        """End holds; returns once that is on disk.

        Raises:
            StorageFull, Damaged, OurFault: They stay.
        """
        self.check_writable()
        with trio.CancelScope(shield=True):
            async with self._lock:
                await self._store((), ends)
            await self._sync()

    def check_writable(self) -> None:
        """Refuse a task store that was made read-only, although the node's open file would still take the write."""
        for path in (self.store_path.parent, self.store_path):
            if not os.access(path, os.W_OK) or not path.stat().st_mode & 0o200:
                raise OurFault(
                    f"{path} is missing or read-only, so the hold stays",
                    hint="make it writable, then repeat the command",
                )

    def _covering(self, holds: Iterable[Hold], project: str) -> list[Hold]:
        return covering(holds, project, self.context.store.names_of(project))

    def wait_for_unstored(self, task: Task) -> Wait | None:
        """Keep a task from starting under a hold that has arrived and is not in the store, as on a full disk."""
        holds = self._covering(self._unstored, task.spec.project)
        return (
            wait_for_hold(holds[0], mine=self.context.is_mine(task.key.requester))
            if holds and not passes_hold(task)
            else None
        )

    def wait_for_worker(self, task: Task) -> Wait | None:
        """Keep a held task here unless its worker has confirmed the hold, because it would start there."""
        if passes_hold(task) or task.worker == self.context.me:
            return None
        if not self._unstored and self.context.store.hold_on(task.spec.project) is None:
            return None
        holds = self._covering(shared((*self.context.store.holds().in_force, *self._unstored)), task.spec.project)
        if not holds or any(has_taken(self.published.get(task.worker, Published()), one) for one in holds):
            return None
        return wait_for_hold(holds[0], mine=True)

    def waiting(self, ends: Sequence[HoldEnd] = ()) -> Waiting:
        """Count the tasks that wait on this machine because of a hold, and those of them that some ends
        would let go.
        """
        store = self.context.store
        if not (holds := store.holds().in_force):
            return Waiting(0, 0)
        left = without(holds, ends)
        accepted = [task.spec.project for task in store.live(WORKED) if task.state == "accepted" and is_braked(task)]
        unsent = [task.spec.project for task in store.live(REQUESTED) if task.state == "queued" and is_braked(task)]
        still = [bool(self._covering(left, project)) for project in accepted if self._covering(holds, project)]
        still += [
            bool(self._covering(shared(left), project)) for project in unsent if self._covering(shared(holds), project)
        ]
        return Waiting(len(still), still.count(False))

    def others(self) -> list[Member]:
        """List the owner's other machines that obey holds; a mere relay starts nothing, and cannot read them."""
        return [
            one for one in self.context.directory.members() if one.is_in_fleet and (one.is_reader or one.is_mere_worker)
        ]

    async def resume(self, target: str, asker: Member | None) -> tuple[bool, str]:
        """End the pauses that rules and mail have put on a session here, as far as a machine may.

        Returns:
            Whether one has ended and none stays, and the reason if one stays.
        """
        (agent, _, session), me = target.partition(":"), self.context.directory.me
        sources = [source for source in self.pauses.of(agent, session) if source != SOURCE]
        speaks = may(SPEAK, me, asker, self.rights())
        if asker is None or speaks.reason == "role":
            return False, speaks.message if sources else ""
        its = BY_MAIL if is_trusted(asker.node, self.rights()) else f"{BY_MAIL}{base32(asker.node)}:"
        ended = [
            await self.pauses.resume(agent, session, source) for source in sources if speaks or source.startswith(its)
        ]
        if len(ended) < sum(source.startswith(BY_MAIL) for source in sources):
            return False, f"{me.name} keeps it: {must_ask_text(asker)}"
        if len(ended) < len(sources):
            return (
                False,
                f"a rule of {me.name} has paused this session, and {asker.name} may not lift that; "
                f"to let it, type there: {naming_command(asker)}",
            )
        return any(ended), ""


def _check_room(in_force: Sequence[Hold], hold: Hold) -> None:
    """Refuse a narrow hold that would not leave one record for the wide ones."""
    if hold.by_agent and sum(one.by_agent and not is_wide(one) for one in in_force) >= OF_AGENTS_MAX:
        raise Refused(
            f"agents have set {OF_AGENTS_MAX} holds of projects and sessions, which is the limit",
            reason="limit",
            hint="ask your user",
        )
    if len(pages([*in_force, hold])) >= PAGES_MAX:
        raise Refused(
            f"there is no room for more than these {len(in_force)} holds",
            reason="limit",
            hint="end one, or hold everything: hivemesh fleet holds",
        )


def _fields(hold: Hold) -> dict[str, object]:
    return {name: value for name, value in hold_json(hold).items() if name != "since"}


def hold_json(hold: Hold) -> dict[str, object]:
    """Convert a hold to the JSON object that scripts rely on."""
    return {
        "hold": base32(hold.id),
        "scope": SCOPES[hold.scope],
        "project": hold.target or None if hold.scope != SESSION else None,
        "session": hold.target.partition(":")[2] if hold.scope == SESSION else None,
        "reason": hold.reason or None,
        "by": hold.by,
        "by_agent": hold.by_agent,
        "since": rfc3339(hold.since_ms),
    }
