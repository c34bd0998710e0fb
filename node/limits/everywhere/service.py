"""The rules for all machines on a running node: changes them, takes over those of the others, and says where they
hold.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from functools import partial

import trio

from mesh.base.clock import Now
from mesh.base.errors import MeshError
from mesh.base.names import NodeId, base32
from mesh.base.ports import Member
from node.base.config.gate_rules import parse_rule_untrusted
from node.base.config.live import LiveSettings
from node.base.config.shared_rules import SharedRules, changed, short_hash, store_shared
from node.base.journal.journal import Journal
from node.base.messages.everywhere import RulesBody
from node.base.operations.call import Call
from node.base.peers.on_demand import is_reachable
from node.base.peers.rights import BRAKE, SPEAK, may, naming_command, roles_for
from node.base.wakeup import Wakeup
from node.inbox.notices.rule_handlers import LINE_BYTES_MAX, MORE_MAX, changes
from node.limits.everywhere.merge import Told, bodies, by_date, merged, refusal, told
from node.limits.hold.handlers import CONFIRM_S
from node.limits.hold.records import SealedPages
from node.limits.hold.service import LOOK_S, RETRY_S, WAKING_KINDS

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class Everywhere:
    """Keeps the file, the rules in force and the records in agreement.

    Attributes:
        others: Lists the owner's other machines that run agents.
        is_too_old: Tells whether a machine runs a version that takes no rules.
        on_grant: Receives the functions to call when another machine's allowances have changed.
        trouble: The error of the last try to store or publish, or empty.
    """

    gate_dir: str
    state: SharedRules
    pages: SealedPages[RulesBody]
    live: LiveSettings
    journal: Journal
    others: Callable[[], list[Member]]
    is_too_old: Callable[[NodeId], bool]
    clock: Callable[[], Now]
    on_grant: list[Callable[[], None]] = field(default_factory=list)
    trouble: str = ""
    _published: dict[NodeId, Told] = field(default_factory=dict)
    _granted: dict[str, int] = field(default_factory=dict)
    _lock: trio.Lock = field(default_factory=trio.Lock)
    _due: Wakeup = field(default_factory=Wakeup)
    _synced: Wakeup = field(default_factory=Wakeup)

    def wake(self) -> None:
        """Have the records read again, as after a change of rights."""
        self._due.set()

    async def run(self) -> None:
        """Follow the records until cancelled."""
        with self.pages.records.changes(WAKING_KINDS) as news:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._keep_synced)
                async for _ in news:
                    self.wake()

    async def _keep_synced(self) -> None:
        while True:
            self._due.clear()
            await self._sync()
            with trio.move_on_after(RETRY_S if self.trouble else LOOK_S if self._published else math.inf):
                await self._due.wait()

    async def _sync(self) -> None:
        async with self._lock:
            me, now_ms = self.pages.directory.me, self.clock().wall_ms
            try:
                self._read()
                await self._store(merged(self.state, self._published, me.node, now_ms), "machine")
                if me.is_in:
                    others = {node: one for node, one in self._published.items() if node != me.node}
                    await self.pages.publish(bodies(self.state, others, now_ms), now_ms)
                self.trouble = ""
            except MeshError as fault:
                if self.trouble != fault.message:
                    _log.warning("rules for all machines were not stored or published: %s", fault.message)
                self.trouble = fault.message
            self._synced.set()

    def _read(self) -> None:
        me, rights = self.pages.directory.me, self.live.rights()
        self._published = {
            author.node: told(
                list(found.values()),
                may_brake=bool(may(BRAKE, me, author, rights)),
                may_speak=bool(may(SPEAK, me, author, rights)),
            )
            for author, found in self.pages.read()
        }
        speakers = (one for node, one in self._published.items() if one.may_speak and node != me.node)
        granted = dict(sorted(pair for one in speakers for pair in one.grants.items()))
        if granted != self._granted:
            self._granted = granted
            for listener in self.on_grant:
                listener()

    async def _store(self, state: SharedRules, by: str) -> None:
        if state == self.state:
            return
        with trio.CancelScope(shield=True):
            await self.live.edit_shared(partial(store_shared, self.gate_dir, state), state.marked)
            before, self.state = self.state, state
        for event, line in changes(before.texts, state.texts):
            self.journal.record(event, rule=line, by=by, everywhere=True)

    def granted(self, key: str) -> int:
        """Return the bound that a machine which may speak here has allowed for a count; 0 if none."""
        return self._granted.get(short_hash(by_date(key)), 0) if self._granted else 0

    def binds_others(self, line: str) -> bool:
        """Return whether a line is for all machines, and there are others."""
        # A new line is counted as soon as it is in force, which is before ``state`` has it.
        in_force = map(parse_rule_untrusted, self.live.current.shared_rules)
        return parse_rule_untrusted(line) in in_force and bool(self.others())

    async def grant(self, key: str, bound: int) -> None:
        """Pass on a person's allowance beyond such a limit.

        Raises:
            OurFault: It holds only here.
        """
        async with self._lock:
            await self._store(self.state.with_grant(by_date(key), bound), "person")
        self.wake()

    async def change(self, call: Call) -> object:
        """Add and remove lines; returns the state of each machine once the live ones have answered."""
        add, remove = (call.texts(name, count_max=MORE_MAX, bytes_max=LINE_BYTES_MAX) for name in ("add", "remove"))
        async with self._lock:
            ended = [id_ for line in remove for id_ in self.state.ids_of(line)]
            await self._store(changed(self.state, add, remove, self.clock().wall_ms, self._lifted()), "person")
        await self.journal.flush()
        await self._sync()
        with trio.move_on_after(CONFIRM_S):
            while any(one["state"] == "unheard" for one in self._machines(add, ended)):
                await self._synced.next().wait()
        return self._machines(add, ended)

    async def machines(self, call: Call) -> object:
        """Return the state of each machine as to some lines, and to all that were removed here."""
        lines = call.texts("lines", count_max=MORE_MAX, bytes_max=LINE_BYTES_MAX)
        return self._machines(lines, [id_ for id_, at_ms in self.state.ended.items() if at_ms], is_change=False)

    def _lifted(self) -> set[str]:
        """Return the ids of the lines that were removed on any machine, whether this one follows or not."""
        return {id_ for theirs in self._published.values() for id_ in theirs.ends}

    def _machines(
        self, lines: Sequence[str], ended: Collection[str], *, is_change: bool = True
    ) -> list[dict[str, object]]:
        me, wanted = self.pages.directory.me, [self.state.ids_of(line) for line in lines]
        found = [_machine_json(me, "bound")]
        for member in sorted(self.others(), key=lambda one: one.name):
            theirs = self._published.get(member.node, Told())
            left = [id_ for id_ in ended if id_ in theirs.lines]
            kept = [id_ for id_ in left if refusal(id_, me.node) in theirs.refusals]
            lacking = [ids for ids in wanted if theirs.lines.keys().isdisjoint(ids)]
            if self.is_too_old(member.node):
                state = "too_old"
            elif lacking and me.roles.isdisjoint(roles_for(BRAKE)):
                state = "refused"
            elif any(ids and self._lifted().issuperset(ids) for ids in lacking):
                state = "lifted"
            elif not is_reachable(member) and (lacking or left != kept or (is_change and ended)):
                state = "away"
            else:
                state = "unheard" if lacking or left != kept else "bound"
            keeps = list(dict.fromkeys(theirs.lines[id_][1] for id_ in kept))
            found.append(_machine_json(member, state, keeps, naming_command(me) if keeps else None))
        return found

    def warnings(self) -> tuple[str, ...]:
        """Name a failure, and the machines that these rules cannot bind."""
        old = ", ".join(sorted(one.name for one in self.others() if self.state.lines and self.is_too_old(one.node)))
        return (
            *[f"rules for all machines cannot be stored or passed on: {self.trouble}"] * bool(self.trouble),
            *[f"too old for the rules for all machines: {old}; to fix: hivemesh machine update"] * bool(old),
        )


def _machine_json(member: Member, state: str, keeps: Sequence[str] = (), mend: str | None = None) -> dict[str, object]:
    return {"node": base32(member.node), "name": member.name, "state": state, "keeps": list(keeps), "mend": mend}
