"""The watcher of one job's pull requests: adds a layer for each finished stage, and decides when the forge is looked
at.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from copy import deepcopy
from pathlib import Path

import trio
from msgspec.structs import replace

from mesh.base.errors import MeshError, Refused, explained
from mesh.base.printable import one_line
from node.base.supervisor import contained
from node.base.wakeup import Wakeup
from node.jobs.branch.branch import JobBranch
from node.jobs.delivery import layers, texts
from node.jobs.delivery.branches import Branches
from node.jobs.delivery.find_forge import ForgeSettings
from node.jobs.delivery.forge import Denied, open_forge
from node.jobs.delivery.poll_context import Look
from node.jobs.delivery.questions import Questions
from node.jobs.delivery.remote import RemoteGit
from node.jobs.service.jobs import COPIED, Jobs
from node.jobs.service.journal_rows import fields_of
from node.jobs.service.runner import JobRun
from node.jobs.state.events import Order
from node.jobs.state.job import ENDED
from node.jobs.state.stack import Layer
from node.jobs.steps import full_check, stages

QUIET_LOOKS, QUIET_FACTOR = 10, 5
"""After so many looks without a change, the interval is so many times as long."""
TROUBLE_LOOKS = 3
"""Failed looks in a row at which the person is asked, whatever the fault."""
LAYERS_MAX = 50
"""Pull requests of one job; further work is not delivered."""
_GIVEN_UP = ("accepted", "discarded", "cancelled")
_TROUBLE = "trouble"

_log = logging.getLogger(__name__)


class Watcher:
    """Delivers one job, which must stay loaded meanwhile.

    Attributes:
        stack: The job's stack; it may be ahead of the stored one.
        trouble: The reason why the last look failed, or empty.
    """

    def __init__(self, jobs: Jobs, run: JobRun, settings: Callable[[], ForgeSettings]) -> None:
        assert run.origin.stack is not None
        self.stack, self.trouble = deepcopy(run.origin.stack), ""
        self.questions = Questions(run, jobs.ports.decisions, self._commit_answer)
        self._jobs, self._run, self._settings = jobs, run, settings
        self._woken, self._looking, self._saving = Wakeup(), trio.Lock(), trio.Lock()
        self._quiet = self._failures = 0
        self._ended: set[str] = set()
        self._told: tuple[object, str, str] | None = None
        self._waits = self.stack.stuck

    async def run(self) -> None:
        """Watch until all is merged, the job is given up, or the person stops it."""
        try:
            while self.stack.is_watched:
                self._woken.clear()
                state = self._run.job.state
                await self.look()
                with trio.move_on_after(
                    self._settings().poll_s
                    * (QUIET_FACTOR if self._quiet >= QUIET_LOOKS else 1)
                    * self.stack.is_watched
                ):
                    async with trio.open_nursery() as nursery:
                        nursery.start_soon(self._wake_at_news, state)
                        await self._woken.wait()
                        nursery.cancel_scope.cancel()
        finally:
            self.questions.withdraw_all()

    async def look(self, *, at_once: bool = False, may_move: bool = False) -> None:
        """Look now.

        Args:
            at_once: All that is merged is delivered, and pushes that were skipped are asked for again.
            may_move: The person agrees to a new address of the remote.
        """
        async with self._looking:
            before = deepcopy(self.stack)
            with contained(f"watching the pull requests of job {self._run.id[:12]}") as failure:
                self.questions.begin()
                if self.stack.is_watched and may_move:
                    await self._take_address()
                if self.stack.is_watched:
                    await self._look(at_once=at_once)
                self.trouble, self._failures, self._told, self.stack.answers = "", 0, None, {}
                self._note_waits()
            if failure.error is not None:
                await self._fail(failure.error)
            self._quiet = self._quiet + 1 if before == self.stack else 0
            with suppress(MeshError):
                await self.save()

    async def stop(self) -> None:
        """Stop watching, after a look that is under way."""
        async with self._looking:
            self.stack.is_watched = False
            self._woken.set()
            self.questions.withdraw_all()
            self.questions.begin()
            self._note_waits()
            await self.save()

    async def save(self) -> None:
        """Commit the stack if it has changed."""
        async with self._saving:
            if self.stack != self._run.origin.stack:
                await self._run.set_origin(replace(self._run.origin, stack=deepcopy(self.stack)))

    async def _commit_answer(self) -> None:
        await self.save()
        self._woken.set()

    async def _take_address(self) -> None:
        """Take a new address of the same repository; no yes that was given for the old one holds for it."""
        site = self.stack.site
        now = await RemoteGit(self._jobs.ports.context.environment).locate(
            Path(self._run.origin.base.top), site.remote, site.branch, self._settings()
        )
        if now != site and replace(now, address=site.address, source=site.source) == site:
            self.questions.withdraw_all()
            self.stack.site = now
            for layer in self.stack.layers:
                layer.cleared, layer.answers = (
                    "",
                    {name: answer for name, answer in layer.answers.items() if answer != "push"},
                )

    async def _look(self, *, at_once: bool) -> None:
        run, stack, settings, context = self._run, self.stack, self._settings(), self._jobs.ports.context
        if run.origin.anchor != self._jobs.anchor:
            raise Refused(
                COPIED.replace("steps could run", "pull requests could be fixed"),
                hint=f"to continue here: hivemesh job pr watch {run.id[:12]}",
            )
        is_old = run.job.state in ENDED and self._jobs.now() - run.job.ended > self._jobs.ports.keep_d() * 86_400
        if (
            is_old
            or run.job.state in _GIVEN_UP
            or (run.is_closed and self._jobs.ports.store.summary(run.id).get("state") in _GIVEN_UP)
        ):
            stack.is_watched = False
            return
        while (end := self._next_end()) > self._taken():
            self._add_layer(end)
        if at_once:
            if len(run.job.landings) > self._taken():
                self._add_layer(len(run.job.landings))
            for layer in stack.layers:
                layer.answers = {name: answer for name, answer in layer.answers.items() if answer != "skip"}
                layer.unsigned = ""
        job_branch = JobBranch(context, run.id, run.origin.base)
        forge, branches = (
            open_forge(stack.site, settings, context.environment),
            Branches(job_branch, stack.site, settings),
        )
        await layers.advance(
            Look(self._jobs, run, stack, settings, job_branch, forge, branches, self.questions, self.save)
        )
        self.questions.withdraw_others()
        states = {one.state for one in stack.layers}
        if run.job.state == "ready" and states <= {"merged", "passed"} and self._next_end() == self._taken():
            if stack.layers and stack.layers[-1].state == "merged":
                await self._jobs.order(run.id, Order(verb="accept", text="its pull requests are merged"))
            stack.is_watched = False

    def _taken(self) -> int:
        return self.stack.layers[-1].landings if self.stack.layers else 0

    def _next_end(self) -> int:
        """Return the end of the next finished stage that has changed anything; one that has not goes with the one after
        it.
        """
        job, taken = self._run.job, self._taken()
        end = taken
        while (later := stages.end_of_next(job, end, is_checked=full_check.is_checked(job))) > end and len(
            self.stack.layers
        ) < LAYERS_MAX:
            if self._commit_at(end := later) != self._commit_at(taken):
                return end
        return taken

    def _commit_at(self, landings: int) -> str:
        return self._run.job.landings[landings - 1].commit if landings else self._run.job.base

    def _add_layer(self, end: int) -> None:
        job, found, taken = self._run.job, self.stack.layers, self._taken()
        if self._commit_at(end) == self._commit_at(taken) or len(found) >= LAYERS_MAX:
            return
        steps, place = tuple(one.step for one in job.landings[taken:end]), len(found) + 1
        follows = found[-1].branch if found else self.stack.site.branch
        found.append(
            Layer(
                texts.title_of(job, steps, place),
                steps,
                end,
                f"hivemesh/{job.id[:12]}/stage-{place}",
                self._commit_at(end),
                self._commit_at(taken),
                follows,
            )
        )

    def _has_news(self, state: str) -> bool:
        """Tell whether the job has ended since it had a state, or a stage or a fix job waits to be taken."""
        if self._run.job.state != state and self._run.job.state in ENDED:
            return True
        fixes = (
            self._jobs.ports.store.summary(one.fix.job)
            for one in self.stack.layers
            if one.fix and one.fix.job not in self._ended
        )
        ended = {row["job"] for row in fixes if row.get("state") in ENDED}
        self._ended |= ended
        return bool(ended) or (self._next_end() > self._taken() and not self.trouble)

    async def _wake_at_news(self, state: str) -> None:
        with contained(f"watching the pull requests of job {self._run.id[:12]}"):
            while not self._has_news(state):
                await self._jobs.changed().wait()
            self._woken.set()

    async def _fail(self, fault: MeshError) -> None:
        """Ask the person at once if the forge refuses, and about any other fault once it has lasted."""
        self.trouble = explained(fault)
        self._failures += 1
        may_pass = not isinstance(fault, Refused) or fault.reason in ("git", "timeout")
        if may_pass and self._failures < TROUBLE_LOOKS:
            return
        # A server's words may differ each time, and another text would be another item.
        cause = (fault.kind, getattr(fault, "reason", ""), getattr(fault, "status", 0))
        if self._told is None or self._told[0] != cause or self.stack.answers.get(_TROUBLE) == "retry":
            if self._told is not None:
                self.stack.answers = {}
            said = f"The forge says: {fault.said}" if isinstance(fault, Denied) and fault.said else ""
            local = self.questions.accept_hint
            self._told = cause, fault.message, "\n\n".join(filter(None, (self.trouble, said, local)))
        what = f"its pull requests do not go on: {one_line(self._told[1], 200)}"
        self.questions.begin()
        await self.questions.ask_stuck(self.stack, _TROUBLE, what, self._told[2])
        self._note_waits()

    def _note_waits(self) -> None:
        """Record what waits for the person, for the job's row and for the report."""
        waiting, job = self.questions.waiting, self._run.job
        self.stack.stuck = next((one.what for one in waiting if one.kind == "problem"), "")
        reason = self.stack.stuck or next((one.what for one in waiting), "")
        waits = f"{job.state}: {reason}" if reason else ""  # A report may begin after an earlier row.
        if waits != self._waits:
            self._waits = waits
            self._jobs.ports.journal.record("job.stuck", **fields_of(job), reason=reason or None)
