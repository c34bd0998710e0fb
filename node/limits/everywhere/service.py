"""The rules for all machines on a running node: changes them, takes over those of the others, and says where they
hold.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, field
from functools import partial

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError
from mesh.base.names import NodeId, base32
from mesh.base.ports import Member
from node.base.config.gate_rules import parse_rule_untrusted
from node.base.config.live import LiveSettings
from node.base.config.shared_rules import SharedRules, changed, short_hash, store_shared
from node.base.journal.journal import Journal
from node.base.messages.everywhere import Enforcement, Gap, RulesBody
from node.base.operations.call import Call
from node.base.peers.on_demand import is_reachable
from node.base.peers.rights import BRAKE, SPEAK, may, naming_command, roles_for
from node.base.projects.clones import note_clones, read_clones
from node.base.projects.identity import portable
from node.base.wakeup import Wakeup
from node.inbox.notices.rule_handlers import LINE_BYTES_MAX, MORE_MAX, changes
from node.limits.everywhere.gaps import gap_json, lines_digest
from node.limits.everywhere.merge import Told, bodies, by_date, merged, refusal, told
from node.limits.hold.handlers import CONFIRM_S
from node.limits.hold.records import SealedPages
from node.limits.hold.service import LOOK_S, RETRY_S, WAKING_KINDS
from node.sessions.share.named_repositories import project_of_line

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class Everywhere:
    """Keeps the file, the rules in force and the records in agreement.

    Attributes:
        others: Lists the owner's other machines that run agents.
        gap_sources: Each lists agents of this machine that the rules do not reach.
        check_hooks: Brings the gaps of the hooks up to date.
        on_grant: Receives the functions to call when another machine's allowances have changed.
        typed_in: The folder of the last command about rules, whose own settings may switch hooks off.
        trouble: The error of the last try to store or publish, or empty.
    """

    gate_dir: str
    state: SharedRules
    pages: SealedPages[RulesBody]
    live: LiveSettings
    journal: Journal
    others: Callable[[], list[Member]]
    on_grant: list[Callable[[], None]] = field(default_factory=list)
    gap_sources: list[Callable[[], list[Gap]]] = field(default_factory=list)
    check_hooks: Callable[[], Awaitable[object]] = trio.lowlevel.checkpoint
    typed_in: tuple[str, ...] = ()
    trouble: str = ""
    _checked: bytes = b""
    _reported: tuple[Gap, ...] = ()
    _published: dict[NodeId, Told] = field(default_factory=dict)
    _granted: dict[str, int] = field(default_factory=dict)
    _lock: trio.Lock = field(default_factory=trio.Lock)
    _due: Wakeup = field(default_factory=Wakeup)
    _synced: Wakeup = field(default_factory=Wakeup)

    def wake(self) -> None:
        """Have the records read again, as after a change of rights."""
        self._due.set()

    def follow_gaps(self) -> None:
        """Publish a new report if the gaps have changed."""
        if self.state.lines and self._own_gaps() != self._reported:
            self.wake()

    async def run(self) -> None:
        """Follow the records until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._keep_synced)
            await self._due.follow(self.pages.records.changes(WAKING_KINDS))

    async def _keep_synced(self) -> None:
        while True:
            self._due.clear()
            await self._sync()
            await self._due.wait(RETRY_S if self.trouble else LOOK_S if self._published else math.inf)

    async def _sync(self) -> None:
        async with self._lock:
            me, now_ms = self.pages.directory.me, read_clock().wall_ms
            try:
                self._read()
                self._note_repositories()
                await self._store(merged(self.state, self._published, me.node, now_ms), "machine")
                report = await self._report()
                if me.is_in:
                    others = {node: one for node, one in self._published.items() if node != me.node}
                    await self.pages.publish(bodies(self.state, others, now_ms, report, self._repositories_of), now_ms)
                self.trouble = ""
            except MeshError as fault:
                if self.trouble != fault.message:
                    _log.warning("rules for all machines were not stored or published: %s", fault.message)
                self.trouble = fault.message
            self._synced.set()

    def _repositories_of(self, line: str) -> list[str]:
        return list(filter(None, map(portable, read_clones(self.gate_dir).repositories(project_of_line(line)))))

    def _note_repositories(self) -> None:
        """Learn which repositories the lines mean before they are taken, so that they bind clones at once."""
        named = (pair for one in self._published.values() if one.may_brake for pair in one.repositories.items())
        note_clones(self.gate_dir, [(one, project_of_line(line)) for line, identities in named for one in identities])

    async def _report(self) -> Enforcement | None:
        if not self.state.lines:
            return None
        if (digest := lines_digest(self.state.lines)) != self._checked:
            await self.check_hooks()
            self._checked = digest
        self._reported = self._own_gaps()
        return Enforcement(digest, self._reported)

    def _own_gaps(self) -> tuple[Gap, ...]:
        return tuple(gap for source in self.gap_sources for gap in source())

    def _gaps_of(self, member: Member) -> tuple[Gap, ...] | None:
        """Return the gaps that another machine has reported for its present lines; None if it has not yet."""
        theirs = self._published.get(member.node, Told())
        return theirs.report.gaps if theirs.report and theirs.report.lines == lines_digest(theirs.lines) else None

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

    def ended_ids(self) -> tuple[bytes, ...]:
        """List the lines that have ended here: first those that another machine keeps, then the latest."""
        kept = {id_ for theirs in self._published.values() for id_ in theirs.lines}
        return tuple(map(bytes.fromhex, sorted(reversed(list(self.state.ended)), key=lambda id_: id_ not in kept)))

    async def skip(self, ended: Collection[bytes]) -> None:
        """Never take the lines that had ended for this machine's inviter; those that are in force here stay.

        Raises:
            OurFault: It could not be stored.
        """
        async with self._lock:
            known = self.state.lines.keys() | self.state.ended.keys()
            await self._store(self.state.without([id_.hex() for id_ in ended if id_.hex() not in known], 0), "machine")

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
        self._note_folder(call)
        add, remove = (call.texts(name, count_max=MORE_MAX, bytes_max=LINE_BYTES_MAX) for name in ("add", "remove"))
        async with self._lock:
            ended = [id_ for line in remove for id_ in self.state.ids_of(line)]
            await self._store(changed(self.state, add, remove, read_clock().wall_ms, self._lifted()), "person")
        await self.journal.flush()
        self._checked = b""  # A person who repeats the command may just have fixed something.
        await self._sync()
        with trio.move_on_after(CONFIRM_S):
            while any(one["state"] == "unheard" for one in self._machines(add, ended)):
                await self._synced.next().wait()
        return self._machines(add, ended)

    async def machines(self, call: Call) -> object:
        """Return the state of each machine as to some lines, and to all that were removed here."""
        self._note_folder(call)
        lines = call.texts("lines", count_max=MORE_MAX, bytes_max=LINE_BYTES_MAX)
        await self.check_hooks()
        return self._machines(lines, [id_ for id_, at_ms in self.state.ended.items() if at_ms], is_change=False)

    def _note_folder(self, call: Call) -> None:
        folder = call.optional_text("folder", bytes_max=4_096) or ""
        if call.agent is None and folder.startswith("/") and "\0" not in folder:
            self.typed_in = (folder,)

    def _lifted(self) -> set[str]:
        """Return the ids of the lines that were removed on any machine, whether this one follows or not."""
        return {id_ for theirs in self._published.values() for id_ in theirs.ends}

    def _machines(
        self, lines: Sequence[str], ended: Collection[str], *, is_change: bool = True
    ) -> list[dict[str, object]]:
        me, wanted = self.pages.directory.me, [self.state.ids_of(line) for line in lines]
        found = [_machine_json(me, "bound") | _enforcement_json(me, self._own_gaps(), is_here=True)]
        for member in sorted(self.others(), key=lambda one: one.name):
            theirs = self._published.get(member.node, Told())
            left = [id_ for id_ in ended if id_ in theirs.lines]
            kept = [id_ for id_ in left if refusal(id_, me.node) in theirs.refusals]
            lacking = [ids for ids in wanted if theirs.lines.keys().isdisjoint(ids)]
            gaps = self._gaps_of(member)
            is_behind = bool(lacking) or left != kept or (bool(lines) and gaps is None)
            if lacking and me.roles.isdisjoint(roles_for(BRAKE)):
                state = "refused"
            elif any(ids and self._lifted().issuperset(ids) for ids in lacking):
                state = "lifted"
            elif not is_reachable(member) and (is_behind or (is_change and ended)):
                state = "away"
            else:
                state = "unheard" if is_behind else "bound"
            keeps = list(dict.fromkeys(theirs.lines[id_][1] for id_ in kept))
            row = _machine_json(member, state, keeps, naming_command(me) if keeps else None)
            found.append(row | _enforcement_json(member, gaps if state == "bound" else None, is_here=False))
        return found

    def warnings(self) -> tuple[str, ...]:
        """Name a failure, and the machines that these rules cannot bind."""
        found = [f"rules for all machines cannot be stored or passed on: {self.trouble}"] if self.trouble else []
        return (*found, *self.warnings_of_others())

    def warnings_of_others(self) -> list[str]:
        """Name the other machines on which agents escape these rules."""
        others = sorted(self.others(), key=lambda one: one.name) if self.state.lines else []
        found = []
        for member in others:
            for gap in self._gaps_of(member) or ():
                shown = gap_json(gap, member.name, is_here=False)
                text = f"your rules do not hold for all agents on {member.label}: {shown['text']}"
                if shown["fix"]:
                    text += f"; to fix{', type there' if shown['fix_on'] else ''}: {shown['fix']}"
                found.append(text)
        return found


def _enforcement_json(member: Member, gaps: Sequence[Gap] | None, *, is_here: bool) -> dict[str, object]:
    if gaps is None:
        return {"enforced": None, "gaps": []}
    return {"enforced": not gaps, "gaps": [gap_json(gap, member.name, is_here=is_here) for gap in gaps]}


def _machine_json(member: Member, state: str, keeps: Sequence[str] = (), mend: str | None = None) -> dict[str, object]:
    return {"node": base32(member.node), "name": member.name, "state": state, "keeps": list(keeps), "mend": mend}
