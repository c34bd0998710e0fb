"""The pull requests of all jobs of this machine: checks a repository before a job starts, keeps the watchers, and
serves the commands.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace as with_fields
from pathlib import Path

import trio
from msgspec.structs import replace

from mesh.base.errors import MeshError, Refused
from mesh.base.names import base32
from node.base import replies
from node.base.git.command import GitFailed
from node.base.git.repository import read_config
from node.base.supervisor import Supervisor, contained
from node.jobs.branch.base import Base, current_branch
from node.jobs.branch.branch import JobBranch
from node.jobs.delivery import texts
from node.jobs.delivery.branches import Branches
from node.jobs.delivery.find_forge import ForgeSettings
from node.jobs.delivery.forge import Forge, open_forge
from node.jobs.delivery.remote import RemoteGit
from node.jobs.delivery.texts import status_of
from node.jobs.delivery.watcher import Watcher
from node.jobs.service.jobs import Jobs
from node.jobs.service.runner import JobRun
from node.jobs.service.start import StartRequest
from node.jobs.service.store import Json
from node.jobs.state.job import Job
from node.jobs.state.stack import Layer, Site, Stack, link_of

WATCHED_MAX = 32
"""Jobs whose pull requests are watched; a further one is refused."""
_LOCAL = "or use --deliver local"


class Stacks:
    """One watcher for each job whose pull requests are watched."""

    def __init__(self, jobs: Jobs, settings: Callable[[], ForgeSettings], nursery: Supervisor) -> None:
        self._jobs, self._settings, self._nursery = jobs, settings, nursery
        self._context = jobs.ports.context
        self._watchers: dict[str, Watcher] = {}
        self._steering = trio.Lock()

    async def start(self, request: StartRequest, *, may_ask: bool = False) -> replies.Job:
        """Start a job from the last commit, once the forge is known to take its pull requests.

        Raises:
            Refused: It does not, or the commit is not on it; with ``may_ask``, also if the remote is in doubt.
        """
        repository = await self._jobs.ports.profiles.find(request.cwd)
        site, doubts = await self._checked_site(
            repository.top, await current_branch(self._context.own_git, repository.top), repository.head or ""
        )
        if doubts and may_ask:
            raise Refused(
                "; ".join(doubts),
                reason="remote",
                hint=f"to name another: hivemesh job profile edit remote NAME; {_LOCAL}",
            )
        request = with_fields(
            request, ref=repository.head or "", settings=replace(request.settings, is_stacked=True), stack=Stack(site)
        )
        with trio.CancelScope(shield=True):
            row = await self._jobs.start(request)
            await self.resume(row["job"])
        note = (
            f"pull requests go to {site.url}/{site.repository}, each after your yes; "
            "the job starts from your last commit, without uncommitted changes"
        )
        return row | {"notes": [*row["notes"], *doubts, note]}

    async def resume(self, id_: str) -> None:
        """Watch a job's stack; a job that cannot be read is left out."""
        await self._nursery.start(self._keep, id_)

    async def _keep(self, id_: str, task_status: trio.TaskStatus[None]) -> None:
        watcher = None
        try:
            with contained(f"watching the pull requests of job {id_[:12]}"), self._jobs.using(id_) as run:
                watcher = self._watchers[id_] = Watcher(self._jobs, run, self._settings)
                task_status.started()
                await watcher.run()
            if watcher is None:
                task_status.started()
        finally:
            if watcher is not None and self._watchers.get(id_) is watcher:
                del self._watchers[id_]

    def json(self, id_: str) -> Json:
        """Convert a job's pull requests to the object that scripts rely on; raises Refused if it has none."""
        with self._jobs.using(id_) as run:
            watcher = self._watchers.get(id_)
            stack = watcher.stack if watcher else _stack_of(run)
            rows = [
                _layer_json(stack, place, one, watcher.questions.item_of(one) if watcher else None)
                for place, one in enumerate(stack.layers, 1)
            ]
            site = {
                "forge": stack.site.kind,
                "repository": f"{stack.site.url}/{stack.site.repository}",
                "branch": stack.site.branch,
            }
            return {
                "job": id_,
                "state": run.job.state,
                **site,
                "watched": bool(watcher and stack.is_watched),
                "trouble": (watcher and watcher.trouble) or None,
                "stuck": self._jobs.json(id_, details=False).get("stuck"),
                "inbox": watcher.questions.item_of(stack) if watcher else None,
                "prs": rows,
            }

    async def deliver(self, id_: str) -> Json:
        """Deliver all that is merged now; a job that was not started for pull requests gets one."""
        async with self._steering:
            with self._jobs.using(id_) as run:
                if not _has_changes(run.job):
                    raise Refused(
                        f"job {id_[:12]} has no merged changes to deliver",
                        reason="state",
                        hint=f"see hivemesh job show {id_[:12]}",
                    )
                await self._watch(run, run.origin.stack or await self._new_stack(run))
                if watcher := self._watchers.get(id_):
                    await watcher.look(at_once=True)
        return self.json(id_)

    async def watch(self, id_: str, *, is_on: bool) -> Json:
        """Stop or resume the watching of a job's pull requests; resuming looks at once."""
        async with self._steering:
            with self._jobs.using(id_) as run:
                stack = _stack_of(run)
                if is_on:
                    await self._watch(run, stack)
                if watcher := self._watchers.get(id_):
                    await (watcher.look(may_move=True) if is_on else watcher.stop())
        return self.json(id_)

    async def comment(self, id_: str) -> Json:
        """Post a job's summary on its open pull requests, or on that of the branch on which it started, and its verdict
        on their heads.
        """
        with self._jobs.using(id_) as run:
            job, base, stack = run.job, _local_base(run), run.origin.stack
        site = stack.site if stack else await self._site(Path(base.top), base.branch)
        forge = self._forge(site)
        if stack:
            found = [(await forge.pull(one.number), one.landings) for one in stack.layers if one.state == "open"]
        else:
            found = [(pull, len(job.landings))] if (pull := await forge.find(site.branch)) else []
        if not (found := [one for one in found if one[0].state == "open"]):
            whose = f"job {id_[:12]}" if stack else f"the branch {site.branch}"
            raise Refused(f"{whose} has no open pull request", reason="no_pull_request", hint=_how_to_open(job))
        statuses = []
        for pull, landings in found:
            await forge.post(pull.number, texts.summary_of(job, is_stuck=bool(stack and stack.stuck)))
            state, words = await _set_status(forge, JobBranch(self._context, id_, base), job, landings, pull.head.sha)
            statuses.append({"url": link_of(site, pull.number), "commit": pull.head.sha, "state": state, "text": words})
        return {"job": id_, "urls": [one["url"] for one in statuses], "statuses": statuses}

    async def _watch(self, run: JobRun, stack: Stack) -> None:
        if run.job.state in ("accepted", "discarded", "cancelled"):
            raise Refused(
                f"job {run.id[:12]} is {run.job.state}", reason="state", hint="nothing more is pushed or fixed for it"
            )
        if run.origin.anchor != self._jobs.anchor:
            await run.set_origin(replace(run.origin, anchor=self._jobs.anchor))
        if (watcher := self._watchers.get(run.id)) is None or not watcher.stack.is_watched:
            self._check_room()
            await run.set_origin(
                replace(run.origin, stack=replace(watcher.stack if watcher else stack, is_watched=True))
            )
            await self.resume(run.id)

    async def _new_stack(self, run: JobRun) -> Stack:
        base, short = _local_base(run), run.id[:12]
        if run.job.state not in ("ready", "failed"):
            raise Refused(
                f"job {short} is {run.job.state}, and was not started with --deliver pr",
                reason="state",
                hint="such a job can be delivered once it has finished",
            )
        if base.commit != base.head:
            raise Refused(
                f"job {short} started from uncommitted work, which a push would publish",
                reason="uncommitted",
                hint=f"hivemesh job accept {short} --into BRANCH",
            )
        return Stack((await self._checked_site(Path(base.top), base.branch, base.head))[0])

    def _check_room(self) -> None:
        if len(self._watchers) >= WATCHED_MAX:
            raise Refused(
                f"this machine watches the pull requests of {WATCHED_MAX} jobs, which is the limit",
                reason="limit",
                hint="hivemesh job pr watch JOB --off",
            )

    def _forge(self, site: Site) -> Forge:
        return open_forge(site, self._settings(), self._context.environment)

    async def _site(self, top: Path, branch: str) -> Site:
        if not branch:
            raise Refused(
                "pull requests need a branch to go into, and none is checked out",
                reason="no_branch",
                hint="git switch BRANCH",
            )
        stated = dict(await read_config(self._context.own_git, top, r"^branch\..*\.(remote|merge)$"))
        remote, into = (
            stated.get(f"branch.{branch}.remote", "origin"),
            stated.get(f"branch.{branch}.merge", branch).removeprefix("refs/heads/"),
        )
        remote = (await self._jobs.ports.profiles.for_task_file(top, {})).remote or remote
        return await RemoteGit(self._context.environment).locate(top, remote, into, self._settings())

    async def _checked_site(self, top: Path, branch: str, commit: str) -> tuple[Site, list[str]]:
        self._check_room()
        site = await self._site(top, branch)
        doubts = await self._forge(site).check()
        job_branch = JobBranch(self._context, base32(self._context.entropy(16)), Base(str(top), "", ""))
        try:
            branches = Branches(job_branch, site, self._settings())
            if not commit or not await branches.contains(await branches.fetch(site.branch), commit):
                message = (
                    f"{site.remote} does not have your last commit on {site.branch}, so a pull request would publish "
                    "more than the job's work"
                )
                raise Refused(message, reason="not_pushed", hint=f"git push first, {_LOCAL}")
        finally:
            with trio.CancelScope(shield=True):
                await job_branch.remove()
        return site, doubts


async def _set_status(
    forge: Forge, job_branch: JobBranch, job: Job, landings: int, commit: str
) -> tuple[str | None, str]:
    """Give a commit the job's verdict if it has the job's very tree; returns the state and its words, or None and the
    reason.
    """
    if not landings or (status := status_of(job, landings)) is None:
        return None, "the job has no checked change"
    try:
        async with job_branch.open_objects() as objects:
            trees = {(await objects.read_commit(one)).tree for one in (commit, job.landings[landings - 1].commit)}
    except GitFailed:
        return None, "its head or the job's work is not in your repository, so they cannot be compared"
    if len(trees) > 1:
        return None, "its head has other files than those that the job has checked"
    try:
        await forge.set_status(commit, *status)
    except MeshError as error:
        return None, error.message
    return status


def _has_changes(job: Job) -> bool:
    return bool(job.landings) and job.line != job.base


def _how_to_open(job: Job) -> str:
    if _has_changes(job):
        return f"to open one for the job's work: hivemesh job pr open {job.id[:12]}"
    return f"the job has no merged changes to deliver; see hivemesh job show {job.id[:12]}"


def _stack_of(run: JobRun) -> Stack:
    if run.origin.stack is None:
        raise Refused(f"job {run.id[:12]} has no pull requests", reason="local", hint=_how_to_open(run.job))
    return run.origin.stack


def _local_base(run: JobRun) -> Base:
    if run.origin.given_by or run.origin.given_to:
        raise Refused(
            "a job that was started with --on has no pull requests",
            reason="elsewhere",
            hint=f"hivemesh job accept {run.id[:12]} --into BRANCH",
        )
    return run.origin.base


def _layer_json(stack: Stack, place: int, layer: Layer, item: str | None) -> Json:
    is_skipped = not layer.pushed and layer.answers.get(f"push {layer.head}") == "skip"
    return {
        "stage": place,
        "title": layer.title,
        "steps": list(layer.steps),
        "state": "skipped" if is_skipped else "closed" if layer.state == "passed" else layer.state,
        "number": layer.number or None,
        "url": link_of(stack.site, layer.number) if layer.number else None,
        "branch": layer.branch,
        "base": layer.onto or layer.follows,
        "head": layer.head,
        "pushed": layer.pushed or None,
        "ci": layer.ci or None,
        "fix": layer.fix.job if layer.fix else None,
        "ci_fixes": layer.fixes.get("ci", 0),
        "review_fixes": layer.fixes.get("review", 0),
        "inbox": item,
        "note": layer.note or None,
    }
