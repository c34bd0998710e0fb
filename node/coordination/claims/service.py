"""The claims of this machine: takes, frees and lists them, and ends those whose time or holder is gone."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

import trio

from mesh.base.errors import AMBIGUOUS, NOT_FOUND, OurFault, Refused, Unreachable, Usage
from mesh.base.ids import find_by_id
from mesh.base.printable import escaped
from node.base.journal.journal import Journal
from node.base.operations.caller import ProcessKey, read_chain
from node.base.storage.state_file import Json, StateFile
from node.base.system.process_table import process_table
from node.base.system.processes import start_time
from node.base.wakeup import Wakeup
from node.coordination.claims.changed_held_files import Existed, note_paths
from node.coordination.claims.claim import (
    Claim,
    Claimant,
    Mode,
    belongs_to_process,
    event_fields,
    holder_key,
    holder_name,
    new_claim_id,
    refusal,
)
from node.coordination.claims.paths import Tree, covers
from node.coordination.claims.remote import Elsewhere, claimed_bodies
from node.coordination.claims.reported_writes import Write
from node.coordination.claims.repositories import Repositories
from node.coordination.claims.soft_claim_table import TOUCH_MS, SoftClaims
from node.coordination.roles.proven_caller import Party
from node.sessions.status.summary import ClaimedBody, SessionState
from node.sessions.watcher import Watcher

if TYPE_CHECKING:
    from node.coordination.claims.exclusive.service import Exclusive

LOOK_S = 1.0
"""Seconds between two checks of the holders' processes, while there are claims."""
ID_CHARS_MIN = 4

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Around:
    """The parts of the node that the claims use.

    Attributes:
        party: Describes a session of this machine, by agent and id.
        exclusive: Returns the exclusive claims; None while this machine knows of none.
        takes_automatic: Returns the setting ``sessions.auto_claims``.
    """

    watcher: Watcher
    journal: Journal
    repositories: Repositories
    elsewhere: Elsewhere
    now_ms: Callable[[], int]
    party: Callable[[str, str], Party]
    exclusive: Callable[[], Exclusive | None]
    load_exclusive: Callable[[], Awaitable[Exclusive]]
    takes_automatic: Callable[[], bool]


@dataclass(frozen=True, slots=True)
class Wish:
    """A request for a claim."""

    tree: Tree
    paths: tuple[str, ...]
    mode: Mode
    life_s: int
    wait_s: float = 0
    why: str = ""


class Claims:
    """Soft claims in a table and a file, and the way to the exclusive ones.

    Attributes:
        existed: The held paths that were seen, and their deletions.
    """

    def __init__(self, path: str, around: Around) -> None:
        self._file, self.around = claims_file(path), around
        self.table = SoftClaims()
        self.existed: Existed = {}
        for claim in self._file.state:
            self.table.put(claim)
        self._processes = process_table()
        self._saved, self._settled = self.table.version, -1
        self._saving = trio.Lock()
        self._changed = Wakeup()
        self._bodies: dict[tuple[str, str], tuple[ClaimedBody, ...]] = {}
        self._unpublished = {holder_key(claim.holder) for claim in self.table}
        self.table.on_event = self._record
        around.repositories.on_read = self._name_repository
        around.watcher.extensions.append(self._with_claims)

    def claimant(self, party: Party, process: ProcessKey | None = None) -> Claimant:
        """Find the process of a party, and give it the claims that it had before ``/clear``."""
        if party.kind != "session":
            return Claimant(party, process)
        if process is None:
            pid = next(
                (one.pid for one in self.around.watcher.running() if one.key == (party.agent, party.session)), None
            )
            process = ProcessKey(pid, start_time(pid)) if pid else None
        for last in self.table.one_of_each():
            is_heir = (
                process is not None
                and (last.holder.agent, last.process) == (party.agent, process)
                and belongs_to_process(party.agent)
            )
            if (is_heir or holder_key(last.holder) == holder_key(party)) and (last.holder, last.process) != (
                party,
                process or last.process,
            ):
                self._unpublished |= {holder_key(last.holder), holder_key(party)}
                for claim in self.table.of(holder_key(last.holder)):
                    self.table.put(replace(claim, holder=party, process=process or claim.process))
        self.settle()
        return Claimant(party, process)

    def new(self, who: Claimant, tree: Tree, paths: tuple[str, ...], life_s: int) -> Claim:
        """Make a soft claim that begins now."""
        now_ms, repository = self.around.now_ms(), self.around.repositories.known(tree.top, tree.project)
        return Claim(
            new_claim_id(),
            "soft",
            repository,
            tree.project,
            paths,
            who.party,
            now_ms,
            now_ms + 1000 * life_s,
            top=tree.top,
            branch=tree.branch,
            folds=tree.folds,
            process=who.process,
        )

    async def take(self, who: Claimant, wish: Wish) -> Claim:
        """Get a claim, which is stored when this returns.

        Raises:
            Refused: Another holds a path, also after the wait; or a bound is reached.
            Unreachable: The keeper of an exclusive claim does not answer.
            OurFault: It cannot be stored.

        If cancelled: it leaves the queue.
        """
        repository = await self.around.repositories.key(wish.tree.top, wish.tree.project, fresh=True)
        until_s = trio.current_time() + wish.wait_s
        wanted = replace(self.new(who, wish.tree, wish.paths, wish.life_s), why=wish.why)
        if wish.mode == "exclusive":
            await self._wait_clear(partial(self._soft_obstacle, wanted), until_s, who)
            self.table.make_room(holder_key(who.party), self._count_exclusive(who))
            self.settle()
            exclusive = await self.around.load_exclusive()
            return await exclusive.take(
                replace(wanted, repository=repository), who.key, wish.life_s, max(0.0, until_s - trio.current_time())
            )
        await self._wait_clear(partial(self._exclusive_obstacle, who, wanted), until_s, who)
        claim = await self._take_soft(who, wanted, until_s)
        try:
            await self._save(durable=True)
        except OurFault:
            self.end([claim], "not stored")
            raise
        await self.note_existence(who.party)
        return claim

    async def _take_soft(self, who: Claimant, wanted: Claim, until_s: float) -> Claim:
        self.sweep()
        if (found := self._soft_obstacle(wanted)) and trio.current_time() >= until_s:
            raise self._refusal(found, who)
        own = [
            claim for claim in self.table.of(holder_key(who.party)) if (claim.top, claim.state) == (wanted.top, "held")
        ]
        if not found and (same := next((claim for claim in own if set(claim.paths) == set(wanted.paths)), None)):
            self.table.put(
                renewed := replace(same, expires_ms=wanted.expires_ms, why=wanted.why or same.why, automatic=False)
            )
            return renewed
        self.table.add(replace(wanted, state="queued"), others=self._count_exclusive(who))
        try:
            self.settle()
            with trio.move_on_at(until_s):
                while (claim := self.table.get(wanted.id)) and claim.state == "queued":
                    await self._changed.next().wait()
            if (claim := self.table.get(wanted.id)) and claim.state == "held":
                return claim
            if claim and (found := self.table.obstacle(claim)):
                raise self._refusal(found, who)
            raise Refused("the claim was freed while it waited", reason="claimed")
        finally:
            self.end([claim for claim in self.table if (claim.id, claim.state) == (wanted.id, "queued")], "left")

    async def _wait_clear(
        self, obstacle: Callable[[], tuple[Claim, str] | None], until_s: float, who: Claimant
    ) -> None:
        """Wait until no claim of the other mode stands against a wish."""
        self.sweep()
        while found := obstacle():
            if trio.current_time() >= until_s:
                raise self._refusal(found, who)
            with trio.move_on_at(min(until_s, trio.current_time() + LOOK_S)):
                await self._changed.next().wait()

    def _refusal(self, found: tuple[Claim, str], who: Claimant) -> Refused:
        error = refusal(self.named(found[0]), found[1], self.around.now_ms())
        if who.party.kind == "person":
            error.hint += f"; to end it: hivemesh claim remove {found[0].id}"
        return error

    def _soft_obstacle(self, wanted: Claim) -> tuple[Claim, str] | None:
        """Return the first soft claim against a wish, after ending the automatic ones that yield to it."""
        writes = [Write(wanted.top, path, below=True) for path in wanted.paths]
        against = [claim for claim, _ in self.table.obstacles(writes, holder_key(wanted.holder))]
        self.end(yielding_claims(against, self.around.watcher, wanted.process), "idle")
        return self.table.obstacle(wanted)

    def _exclusive_obstacle(self, who: Claimant, wanted: Claim) -> tuple[Claim, str] | None:
        others = (claim for claim in self.exclusive_of_others(who, wanted.repository) if claim.state == "held")
        return next(
            ((claim, path) for claim in others if (path := claim.overlap(wanted.paths, folds=wanted.folds))), None
        )

    def exclusive_of_others(self, who: Claimant, repository: str) -> list[Claim]:
        """List the exclusive claims in a repository that are not a party's own."""
        exclusive = self.around.exclusive()
        return (
            [one for one in exclusive.listed(repository) if one.owner != (who.party.node, who.key)]
            if exclusive and repository
            else []
        )

    def _count_exclusive(self, who: Claimant) -> int:
        exclusive = self.around.exclusive()
        return sum(one.key == who.key for one in exclusive.own()) if exclusive else 0

    def named(self, claim: Claim) -> Claim:
        """Return a claim with the role that its holder has now."""
        holder = claim.holder
        return (
            replace(claim, holder=replace(holder, role=self.around.party(holder.agent, holder.session).role))
            if claim.top and holder.kind == "session"
            else claim
        )

    async def listed(self) -> tuple[list[Claim], list[str]]:
        """List the claims of all machines, the oldest first, and the names of machines that did not answer."""
        async with trio.open_nursery() as nursery:
            if exclusive := self.around.exclusive():
                nursery.start_soon(exclusive.refresh_all)
            found, unheard = await self.around.elsewhere.listed()
        found += [*self.here(), *(exclusive.listed() if exclusive else ())]
        return sorted(found, key=lambda claim: (claim.since_ms, claim.id)), unheard

    def here(self) -> list[Claim]:
        """List the soft claims of this machine."""
        self.sweep()
        holders = {holder_key(claim.holder): self.named(claim).holder for claim in self.table.one_of_each()}
        return [replace(claim, holder=holders[holder_key(claim.holder)]) for claim in self.table]

    async def free(self, who: Claimant, text: str, may_see: Callable[[Claim], bool]) -> Claim:
        """End the claim with an id, or its start: any for a person, else an own one.

        Raises:
            Usage: There is no such claim.
            Refused: It is another's.
            Unreachable: Its machine, or its keeper, does not answer.
        """
        claims = [claim] if (claim := self.table.get(text)) else (await self.listed())[0]
        found = find_by_id("claims", text, filter(may_see, claims), lambda claim: claim.id, chars_min=ID_CHARS_MIN)
        if not found:
            raise Usage(f"there is no claim {escaped(text[:32])}", reason=NOT_FOUND, hint="hivemesh claim list")
        if len(found) > 1:
            raise Usage(
                f"several machines have a claim {escaped(text[:32])}", reason=AMBIGUOUS, hint="hivemesh claim list"
            )
        claim, is_person = found[0], who.party.kind == "person"
        if claim.mode == "exclusive":
            await (await self.around.load_exclusive()).free(claim, None if is_person else who.key)
        elif not is_person and holder_key(claim.holder) != holder_key(who.party):
            raise Refused(
                f"this claim is held by {holder_name(claim.holder)}, and only its holder or a person frees it",
                reason="agent_caller",
                hint="ask your user",
            )
        elif claim.top:
            await self.end_stored([claim], "freed")
        elif not await self.around.elsewhere.free(claim):
            raise Unreachable(
                f"{escaped(claim.holder.name)} does not answer", hint="its claim ends by itself when its time is over"
            )
        return claim

    async def free_paths(self, who: Claimant, tree: Tree, paths: tuple[str, ...]) -> list[Claim]:
        """End a party's own claims at or below some paths."""
        own = (claim for claim in self.table.of(holder_key(who.party)) if claim.top == tree.top)
        found = [
            claim
            for claim in own
            if any(covers(path, held, folds=tree.folds) for path in paths for held in claim.paths)
        ]
        await self.end_stored(found, "freed")
        if exclusive := self.around.exclusive():
            found += await exclusive.free_all(
                who.key, "freed", await self.around.repositories.key(tree.top, tree.project), paths
            )
        return found

    async def free_session(
        self, agent: str, session: str, *, cause: str = "released", process: ProcessKey | None = None
    ) -> int:
        """End all claims of a session of this machine, and return their number."""
        who = self.claimant(self.around.party(agent, session), process)
        found = self.table.of(holder_key(who.party))
        await self.end_stored(found, cause)
        exclusive = self.around.exclusive()
        return len(found) + (len(await exclusive.free_all(who.key, cause)) if exclusive else 0)

    def end(self, claims: Iterable[Claim], cause: str) -> None:
        """End soft claims of this machine."""
        self.table.free(claims, cause)
        self.settle()

    async def end_stored(self, claims: Iterable[Claim], cause: str) -> None:
        """End them, and try to store that at once."""
        self.end(claims, cause)
        await self._try_save(durable=True)

    def sweep(self) -> None:
        """End the claims whose time is over, or whose holder is gone."""
        now_ms = self.around.now_ms()
        for last in self.table.one_of_each():
            if self._is_gone(last):
                self.table.free(self.table.of(holder_key(last.holder)), "ended")
        if not self.around.takes_automatic():
            self.table.free([claim for claim in self.table if claim.automatic], "freed")
        self.end([claim for claim in self.table if claim.state == "held" and claim.expires_ms <= now_ms], "expired")
        for claim in self.table:
            if claim.state == "queued":
                self._soft_obstacle(claim)

    def _is_gone(self, claim: Claim) -> bool:
        holder, process = claim.holder, claim.process
        if process and (self._processes.facts(process.pid) is None or start_time(process.pid) != process.start_ticks):
            return True
        # Claude Code's process goes on after /clear, and Codex's server after a session.
        return (
            holder.kind == "session"
            and not (process and belongs_to_process(holder.agent))
            and self.around.watcher.life(holder.agent, holder.session).state == "gone"
        )

    def settle(self) -> None:
        """After changes of the table: serve its queue, wake who waits, and publish."""
        if self._settled == self.table.version:
            return
        self.table.grant_queued(self.around.now_ms())
        self._settled = self.table.version
        self._changed.set()
        for holder in self._unpublished:
            self._bodies.pop(holder[1:], None)
            if bodies := claimed_bodies(self.table.of(holder)):
                self._bodies[holder[1:]] = bodies
        if self._unpublished:
            self._unpublished.clear()
            self.around.watcher.announce()

    async def note_existence(self, holder: Party) -> None:
        """Look which of a holder's paths exist, so that a later deletion is noticed."""
        await trio.to_thread.run_sync(note_paths, self.table.of(holder_key(holder)), self.existed)

    def _record(self, word: str, claim: Claim, cause: str) -> None:
        self._unpublished.add(holder_key(claim.holder))
        self.around.journal.record(f"claim.{word}", **event_fields(claim), cause=cause)

    def _name_repository(self, top: str, repository: str) -> None:
        for claim in self.table:
            if claim.top == top and claim.repository != repository:
                self.table.put(replace(claim, repository=repository))
                self._unpublished.add(holder_key(claim.holder))
        self.settle()

    def _with_claims(self, state: SessionState) -> SessionState:
        bodies = self._bodies.get(state.body.key)
        return replace(state, body=replace(state.body, claimed=bodies)) if bodies else state

    async def _save(self, *, durable: bool) -> None:
        async with self._saving:
            version, claims = self.table.version, [claim for claim in self.table if claim.state == "held"]
            if version != self._saved:
                await self._file.save(claims, durable=durable or not all(claim.automatic for claim in claims))
                self._saved = version

    async def _try_save(self, *, durable: bool) -> None:
        try:
            await self._save(durable=durable)
        except OurFault as fault:
            self._saved = self.table.version  # The next change tries again.
            _log.error("a restart would bring back older claims: %s", fault.message)

    async def run(self) -> None:
        """Keep the claims current and stored, until cancelled; without claims it sleeps."""
        while True:
            self.sweep()
            changed = self._changed.next()
            await self._try_save(durable=False)
            if not self.table:
                self.existed.clear()
                await changed.wait()
            await trio.sleep(LOOK_S)


def claims_file(path: str) -> StateFile[Sequence[Claim]]:
    """Read the claims; a damaged file, or one of another version, has none."""
    return StateFile(path, [], _decode, _encode, failure="the claim cannot be stored")


def _decode(fields: Json) -> Sequence[Claim]:
    return [
        Claim(
            **{
                **row,
                "paths": tuple(row["paths"]),
                "holder": Party(**row["holder"]),
                "process": row["process"] and ProcessKey(*row["process"]),
                "shared": tuple(map(tuple, row["shared"])),
            }
        )
        for row in fields.get("claims", ())
    ]


def _encode(claims: Sequence[Claim]) -> Json | None:
    rows = [{**asdict(claim), "process": claim.process and list(claim.process)} for claim in claims]
    return {"claims": rows} if rows else None


def yielding_claims(claims: list[Claim], watcher: Watcher, writer: ProcessKey | None) -> list[Claim]:
    """Select the automatic claims whose holder has been idle since its last write, or has started the writer."""
    automatic = [claim for claim in claims if claim.automatic]
    if not automatic:
        return []
    parents = {link.key for link in read_chain(writer.pid)} - {writer} if writer else set()
    idle_ms = {key: _idle_since_ms(watcher, *key) for key in {(c.holder.agent, c.holder.session) for c in automatic}}
    return [
        claim
        for claim in automatic
        # The status may lag behind a write of this instant, so the times are compared.
        if claim.process in parents or idle_ms[claim.holder.agent, claim.holder.session] > claim.expires_ms - TOUCH_MS
    ]


def _idle_since_ms(watcher: Watcher, agent: str, session: str) -> int:
    """Return since when a session and its sub-agents have been out of a turn; 0 if they are not, or it is unknown."""
    hooks = watcher.hook_state(agent, session)
    if hooks and hooks.last_stop and not hooks.background and not any(one.working for one in hooks.actors.values()):
        return hooks.last_stop.at_ms
    # An interruption fires no hook, and a node that has restarted has heard none.
    for body in (state.body for state in watcher.listed()):
        if body.key == (agent, session) and body.turn_status in ("your_turn", "limited"):
            return body.since_ms or 0
    return 0
