"""Connects the history of jobs to the hive, the inbox and the tasks, and handles ``job stats``."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import msgspec

from mesh.base.errors import Usage
from mesh.base.names import base32
from node.base.features import Node
from node.base.git.repository import find_repository
from node.base.operations.call import Call
from node.base.peers.approvals import job_effect
from node.inbox.feature import INBOX
from node.inbox.sources.questions import Question
from node.jobs.branch.branch import JobBranch, discarded_copy
from node.jobs.history.distiller import Distiller
from node.jobs.history.history import History
from node.jobs.history.lessons import JobLessons
from node.jobs.history.passed_checks import Passes
from node.jobs.history.quarantine import Quarantine
from node.jobs.history.store import Origin
from node.jobs.result_handlers import cwd_of
from node.jobs.service.jobs import Jobs
from node.jobs.service.run_action import site_of
from node.jobs.service.store import UnreadableJob, decode_job
from node.jobs.state.actions import RunAgent
from node.jobs.state.events import Ended
from node.jobs.state.job import ENDED
from node.jobs.steps.budget import free_usd
from node.jobs.steps.models import placement, row_of
from node.jobs.work.work import Work
from node.learning.feature import HIVE
from node.learning.prompts.feature import TEACHER
from node.tasks.feature import TASKS

HELPER_USD_MAX = 0.5
"""Budget of the distiller's task; less if its job has less left."""
HELPER_USD_MIN = 0.05
"""Rest of a job's budget below which nothing is distilled."""
_OPTIONS = ("quarantine", "decline")


class JobHistory:
    """The history of this machine's jobs.

    Args:
        jobs: Returns the jobs, which are created after their history.
    """

    def __init__(self, node: Node, work: Work, jobs: Callable[[], Jobs]) -> None:
        self._node, self._work, self._jobs = node, work, jobs
        database, git, now_ms = node.databases["tasks.db"], node.get(TASKS).context.own_git, node.replica.now_ms

        def distils() -> bool:
            return node.live.current.hive_distil and node.live.current.hive_lessons

        self.history = History(
            database,
            Passes(database, git, now_ms),
            Quarantine(database, self._propose, now_ms),
            JobLessons(database, node.get(HIVE), node.get(TEACHER), git, now_ms),
            Distiller(database, node.get(HIVE), self._run_helper, distils, now_ms),
            now_ms,
        )

    async def _propose(
        self, key: str, what: str, text: str, project: str, settle: Callable[[bool], Awaitable[str]]
    ) -> None:
        async def answered(option: str, _: str) -> str:
            if option not in _OPTIONS:
                raise Usage("this proposal takes no words", hint="answer it with hivemesh allow or hivemesh deny")
            return await settle(option == _OPTIONS[0])

        await self._node.get(INBOX).questions.ask_person(
            Question(key, "proposal", what, text, answered, _OPTIONS, project, effect=job_effect)
        )

    async def _run_helper(self, origin: Origin, action: RunAgent) -> dict[str, bytes] | None:
        """Run an agent with the model, the machines and the money of a job; one that an agent started gets none, and a
        budget is its steps' first.
        """
        store = self._jobs().ports.store
        try:
            stored = store.get(origin.job)
            job = decode_job(stored.body)
        except UnreadableJob:
            return {}
        if job.budget_usd is not None and job.state not in ENDED:
            return None
        left_usd = free_usd(job)
        if stored.origin.caller or (left_usd is not None and left_usd < HELPER_USD_MIN):
            return {}
        row, site = row_of(job, action.role), site_of(job, stored.origin)
        budget_usd = min(HELPER_USD_MAX, left_usd or HELPER_USD_MAX)
        ended = await self._work.perform(
            msgspec.structs.replace(
                action, choice=row.choice, fallback=row.fallback, placement=placement(job), budget_usd=budget_usd
            ),
            site,
            None,
        )
        if store.summary(origin.job).get("state") == "discarded":
            branch = JobBranch(context := self._node.get(TASKS).context, job.id, stored.origin.base)
            # The discard may not have set the job's work aside yet, or may have failed to.
            await (branch.remove() if await discarded_copy(context.undo_dir, job.id) else branch.discard())
        if not isinstance(ended, Ended):
            return {}
        with self._jobs().using(job.id) as run:
            await run.charge(ended)
        return ended.letters

    async def stats(self, call: Call) -> object:
        """Summarize the history of a folder's repository, or that of all."""
        by, cwd = call.optional_text("by", bytes_max=16) or "agent", cwd_of(call)
        if by not in ("agent", "machine"):
            raise Usage("by must be agent or machine")
        node = self._node
        found = None if cwd is None else await find_repository(node.get(TASKS).context.own_git, cwd)
        call.check_read(found.project if found else None, "these statistics")
        repository = None if found is None else found.repository_id.hex() if found.repository_id else str(found.top)
        names = {base32(one.node): one.name for one in (node.replica.me, *node.replica.members())}
        return await self.history.stats(repository, by, lambda id_: names.get(id_, id_[:8]))
