"""Exclusive claims for the rest of the node: takes, frees and lists them, and checks writes and results
against them.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

import trio

from mesh.base.errors import MeshError, Refused, Unreachable
from mesh.base.names import NodeId, base32
from mesh.base.printable import duration, escaped
from mesh.records.kinds import ACCEPTANCE, KEEPER
from node.base.messages.keeper import CLOSED, FULL, Answer, Note
from node.base.supervisor import open_supervisor
from node.base.wakeup import Wakeup
from node.coordination.claims.claim import REPOSITORY_CLAIMS_MAX, Claim, holder_name, refusal
from node.coordination.claims.exclusive.core import Abandon, Core, Learned, Nominate, Refresh, Release, Take
from node.coordination.claims.exclusive.holder import ANSWER_MS
from node.coordination.claims.exclusive.records import KeeperRecords
from node.coordination.claims.exclusive.runner import Runner
from node.coordination.claims.exclusive.turn import Settle
from node.coordination.claims.exclusive.view import ExclusiveClaim, exclusive_claim
from node.coordination.claims.exclusive.wire import claim_of

REFRESH_S = 2.0
"""Longest wait for a keeper's table; then the last one that came is used."""
WRITE_S = 0.25
"""The same before a write."""
SILENT_S = 10.0
"""Time after a keeper's silence in which a list does not wait for it."""
LOOK_S = 3_600.0
SOFT = "a soft claim needs no keeper: repeat with --mode soft"

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class Exclusive:
    """The exclusive claims of all repositories; these are named by their ids in hexadecimal."""

    runner: Runner
    records: KeeperRecords
    _silent_s: dict[bytes, float] = field(default_factory=dict)
    _unpublished: Wakeup = field(default_factory=Wakeup)

    def core(self, repository: str) -> Core | None:
        """Return the core of a repository, if this machine has heard of it."""
        return self.runner.cores.get(bytes.fromhex(repository))

    async def take(self, claim: Claim, key: str, life_s: int, wait_s: float = 0) -> ExclusiveClaim:
        """Get a claim granted, or renew the one that its holder has for these paths.

        Raises:
            Refused: Another still holds a path after ``wait_s``, or a bound is reached.
            Unreachable: The keeper does not answer.

        If cancelled: the claim leaves the queue, and is not held.
        """
        wanted = exclusive_claim(claim, key)
        runner, repository = self.runner, bytes.fromhex(wanted.repository)
        runner.settled[wanted.id] = None
        try:
            await runner.handle(repository, Take(wanted, life_s, int(wait_s * 1000)))
            await runner.wait_until(lambda: runner.settled[wanted.id], wait_s + 2 * ANSWER_MS / 1000)
        except trio.Cancelled:
            with suppress(MeshError):
                await runner.handle(repository, Abandon(wanted.id))
            raise
        finally:
            outcome = runner.settled.pop(wanted.id)
        if isinstance(outcome, MeshError):
            raise outcome
        if outcome is None:
            await runner.handle(repository, Abandon(wanted.id))
        elif outcome.claim is not None:
            return outcome.claim
        raise self._refusal(wanted, outcome or Settle(wanted.id))

    def _refusal(self, wanted: ExclusiveClaim, outcome: Settle) -> MeshError:
        around, answer, core = self.runner.around, outcome.answer, self.core(wanted.repository)
        register = core.standing.register if core else None
        if answer is not None:
            return self._denial(wanted, answer)
        if register is None:
            message = (
                f"{escaped(wanted.project)} has no keeper yet, and too few of your machines can be reached to choose "
                "one"
            )
            if away := sorted(map(around.name_of, core.election.silent if core else ())):
                message += f" (away: {', '.join(away[:3])}{', ...' if away[3:] else ''})"
            return Unreachable(
                message, hint=f"{SOFT}; or a person names one, once: hivemesh claim keeper {around.name_of(around.me)}"
            )
        hint = f"{SOFT}; if it is gone for good: hivemesh claim keeper {around.name_of(around.me)}"
        return Unreachable(
            f"{around.name_of(register.keeper)}, the keeper of {escaped(wanted.project)}, cannot be reached", hint=hint
        )

    def _denial(self, wanted: ExclusiveClaim, answer: Answer) -> Refused:
        around = self.runner.around
        if answer.verdict == CLOSED:
            message = (
                f"the keeper of {escaped(wanted.project)} is new, and grants nothing while earlier claims may last: "
                f"up to {duration(answer.closed_ms / 1000)}"
            )
            return Refused(
                message, reason="new_keeper", hint="to wait for your turn, add --wait 10m; or use --mode soft"
            )
        if answer.verdict == FULL:
            return Refused(
                f"this repository has {REPOSITORY_CLAIMS_MAX} exclusive claims already",
                reason="limit",
                hint="see them: hivemesh claim list",
            )
        if answer.obstacle is None:
            return Refused("the claim was freed while it waited", reason="freed", hint="claim the paths again")
        wall_ms = around.clock().wall_ms
        other = claim_of(answer.obstacle, answer.repository, around.name_of(answer.obstacle.node), wall_ms)
        refused = refusal(other, other.overlap(wanted.paths, folds=wanted.folds) or other.paths[0], wall_ms)
        return (
            refused
            if other.token
            else Refused(
                refused.message.replace(" is held by ", " is awaited by ", 1), reason=refused.reason, hint=refused.hint
            )
        )

    async def free(self, claim: Claim, key: str | None) -> None:
        """End a claim, or forget a lost one; this machine's own ends even if the keeper is away.

        Args:
            claim: The claim.
            key: The holder who asks; None for a person, who may end any.

        Raises:
            Refused: It is another holder's.
            Unreachable: It is another machine's, and that or the keeper has not confirmed.
        """
        runner, repository = self.runner, bytes.fromhex(claim.repository)
        if key is not None and all((one.id, one.key) != (claim.id, key) for one in self.own(claim.repository)):
            raise Refused(
                f"this claim is held by {holder_name(claim.holder)}, and only its holder or a person frees it",
                reason="agent_caller",
                hint="ask your user",
            )
        await runner.handle(repository, Release(claim.id))
        is_heard = await self.refresh(claim.repository, is_urgent=claim.holder.node != base32(runner.around.me))
        if claim.holder.node == base32(runner.around.me):
            return
        if not is_heard:
            raise Unreachable(
                f"the keeper of {escaped(claim.project)} cannot be reached, so the claim stays",
                hint="see hivemesh claim keeper",
            )
        if not await runner.wait_until(
            lambda: all(one.id != claim.id for one in self.listed(claim.repository)), ANSWER_MS / 1000
        ):
            left = duration((claim.expires_ms - runner.around.clock().wall_ms) / 1000, 1)
            raise Unreachable(
                f"{claim.holder.name} has not confirmed, so the claim stays; it is not renewed, and has {left} left",
                hint="see hivemesh claim list",
            )

    async def free_all(
        self, key: str, cause: str, repository: str = "", paths: Sequence[str] = ()
    ) -> list[ExclusiveClaim]:
        """End the claims of a holder on this machine: all, or those that overlap some paths."""
        claims = [one for one in self.own(repository) if one.key == key and (not paths or one.overlap(tuple(paths)))]
        for claim in claims:
            await self.runner.handle(bytes.fromhex(claim.repository), Release(claim.id, cause))
        await self.refresh_all({one.repository for one in claims})
        return claims

    def _cores(self, repository: str) -> list[Core]:
        return [core for key, core in self.runner.cores.items() if repository in ("", key.hex())]

    def own(self, repository: str = "") -> list[ExclusiveClaim]:
        """List the claims of this machine, each with its state at this moment."""
        now_ms, found = self.runner.now_ms(), []
        for holder in (core.holder for core in self._cores(repository)):
            own = [one for one in holder.own.values() if one.is_believed(now_ms) or one.claim.holder.kind != "person"]
            found += [one.claim if one.is_believed(now_ms) else replace(one.claim, state="lost") for one in own]
            found += [
                replace(one.claim, state="queued")
                for key, one in holder.requests.items()
                if key not in holder.own and one.answer
            ]
        return found

    def listed(self, repository: str = "") -> list[ExclusiveClaim]:
        """List the claims of all machines, as last heard."""
        now_ms, me = self.runner.now_ms(), self.runner.around.me
        others = (row for core in self._cores(repository) for row in core.mirror.rows.values())
        return [*self.own(repository), *(row.claim for row in others if row.node != me and now_ms < row.until_ms)]

    def against(self, repository: str, owner: tuple[str, str]) -> list[ExclusiveClaim]:
        """List the claims that stand against a holder's writes: those that others hold, and its own lost ones."""
        return [one for one in self.listed(repository) if one.state == ("lost" if one.owner == owner else "held")]

    async def catch_up(self, repository: str) -> None:
        """Fetch a keeper's table before a write, which must not wait long."""
        with trio.move_on_after(WRITE_S):
            await self.refresh(repository, is_urgent=False)

    async def refresh(self, repository: str, *, is_urgent: bool = True) -> bool:
        """Fetch a keeper's table; returns whether it came. Unless it ``is_urgent``, a keeper that was just silent is
        not asked.
        """
        runner, core = self.runner, self.core(repository)
        if core is None or (register := core.standing.register) is None:
            return True
        asked_s = runner.around.clock().steady_s
        if not is_urgent and asked_s < self._silent_s.get(core.repository, 0):
            return False
        with suppress(MeshError):
            asked_ms = runner.now_ms()
            await runner.handle(core.repository, Refresh())
            timeout_s = ANSWER_MS / 1000 if is_urgent else REFRESH_S
            if not await runner.wait_until(
                lambda: core.mirror.fresh_ms >= asked_ms or runner.bounced_s.get(register.keeper, 0) >= asked_s,
                timeout_s,
            ):
                self._silent_s[core.repository] = runner.around.clock().steady_s + SILENT_S
            return core.mirror.fresh_ms >= asked_ms
        return False

    async def refresh_all(self, repositories: Collection[str] | None = None) -> None:
        """Fetch the tables of some repositories, or of all."""
        async with trio.open_nursery() as nursery:
            for repository in [key.hex() for key in self.runner.cores] if repositories is None else repositories:
                nursery.start_soon(partial(self.refresh, repository, is_urgent=False))

    async def appoint(self, repository: str, node: NodeId) -> None:
        """Make a machine the keeper of a repository.

        Raises:
            Unreachable: It has not confirmed.
        """
        runner, began_s = self.runner, self.runner.around.clock().steady_s

        def is_keeper() -> bool:
            return (
                (core := self.core(repository)) is not None
                and (register := core.standing.register) is not None
                and register.keeper == node
            )

        await self.refresh(repository, is_urgent=False)
        for _ in range(3 * ANSWER_MS // 1000):
            await runner.handle(bytes.fromhex(repository), Nominate(node))
            if await runner.wait_until(lambda: is_keeper() or runner.bounced_s.get(node, 0) >= began_s, 1):
                break
        if not is_keeper():
            raise Unreachable(
                f"{runner.around.name_of(node)} cannot be reached, or has not confirmed", hint="see hivemesh machines"
            )
        core = runner.cores[bytes.fromhex(repository)]
        await self.refresh(repository)
        await runner.wait_until(lambda: not core.mirror.closed_ms, REFRESH_S)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Read the database and the records, and then keep claims and records current until cancelled."""
        self.runner.on_register = self._unpublished.set
        try:
            async with open_supervisor("exclusive claims") as nursery:
                await self.runner.start(nursery)
                await self._read_records()
                task_status.started()
                for run in (self._run_reading, self._run_publishing, self.runner.run_ticks):
                    nursery.keep_running("exclusive claims", run)
                await trio.sleep_forever()
        finally:
            await self.runner.close()

    async def _read_records(self) -> None:
        """Learn the keepers that the records name."""
        for note in self.records.read(self.runner.around.voters()):
            core = self.runner.cores.get(note.repository)
            known = core.standing.register if core else None
            if note.register is not None and (known is None or note.register.rank > known.rank):
                with suppress(MeshError):
                    await self.runner.handle(note.repository, Learned(note.register))

    async def _run_reading(self) -> None:
        """Follow the records until cancelled. The replica wakes who watches acceptances whenever a group
        key arrives.
        """
        with self.records.records.changes((KEEPER, ACCEPTANCE)) as changes:
            while True:
                await self._read_records()
                self._unpublished.set()
                await changes.receive()

    async def _run_publishing(self) -> None:
        """Publish the registers that name this machine, the newest first, until cancelled."""
        around = self.runner.around
        while True:
            await self._unpublished.wait(LOOK_S)
            kept = [
                Note(key, core.standing.register) for key, core in self.runner.cores.items() if core.keeper is not None
            ]
            kept.sort(key=lambda note: (-note.register.epoch if note.register else 0, note.repository))
            try:
                if self.runner.is_read():
                    await self.records.publish(kept, around.clock().wall_ms)
            except MeshError as fault:
                _log.warning("the keeper's record was not published: %s", fault.message)
