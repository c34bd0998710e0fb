"""``job accept`` and ``job apply``: the only places where a job changes a branch, an index or a work tree.

``accept`` works everything out first, and then changes the files, the index and the branch, in this order. Each of the
three is safe to repeat, so after a crash the same command goes on. The branch moves by compare-and-set together with
the ref ``accepted/LINE-COMMIT``, by which a later round knows how much of the job's branch a user's branch has.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from pathlib import Path

import msgspec
import trio

from mesh.base.errors import Refused
from node.base.git.command import GitFailed, last_line
from node.base.git.repository import Repository, find_repository
from node.base.operations.questions import NO_ANSWERS, Answers
from node.jobs.branch.base import named
from node.jobs.branch.branch import JobBranch
from node.jobs.branch.checkout import Checkout
from node.jobs.branch.refs import JobRefs
from node.jobs.branch.skipped_hooks import find_skipped
from node.jobs.branch.target import Target, branch_tip, check_tip, find_target, publishing_commands
from node.jobs.state.update import Update
from node.tasks.apply.apply import on_disk
from node.tasks.apply.change import Written
from node.tasks.apply.commits import Commits, Delivery, Trees, staged_tree, update_index
from node.tasks.apply.ignored_at_home import move_away_hint, save_endangered
from node.tasks.apply.merge import TreeMerge
from node.tasks.apply.objects import Change, Objects, Signature, open_scratch
from node.tasks.apply.plan import MergePlan, runs_later, runs_later_question
from node.tasks.state.ref_store import change_refs

PathCheck = Callable[[Sequence[str]], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class Accepted:
    """The outcome of ``accept``.

    Attributes:
        branch: Empty for a detached HEAD.
        commit: The branch's commit now; empty if it has none.
        top: The work tree that was changed; empty if the branch is not checked out.
        files: The changes of the branch.
        uncommitted: Files whose changes are only in the work tree.
        next: Command lines that publish the branch.
        written: What happened to the files of the work tree, which has more than the branch.
        untested: Files in which the branch differs from the commit that was checked.
        untested_edits: Further files in which the work tree does.
        skipped_hooks: The user's git hooks that a commit would have run.
        is_unsigned: Git is set to sign commits, and these are not signed.
        warning: Names the ignored files that a merge of the branch would replace.
    """

    branch: str
    commit: str
    top: str
    files: Sequence[Change]
    runs_later: Sequence[str]
    uncommitted: Sequence[str]
    next: Sequence[str]
    written: Written
    untested: Sequence[str] = ()
    untested_edits: Sequence[str] = ()
    skipped_hooks: Sequence[str] = ()
    is_unsigned: bool = False
    warning: str = ""


async def relocated(job_branch: JobBranch, cwd: Path | None) -> JobBranch:
    """Return the job's branch; if its work tree moved or is gone, as found around ``cwd``, if its refs are there."""
    git = job_branch.context.own_git
    for folder in filter(None, (Path(job_branch.base.top), cwd)):
        try:
            found = await find_repository(git, folder)
            if found is not None and await JobRefs(job_branch.context, found.top, job_branch.job).own("base"):
                return JobBranch(
                    job_branch.context,
                    job_branch.job,
                    msgspec.structs.replace(job_branch.base, top=str(found.top), objects=str(found.objects)),
                )
        except (Refused, GitFailed):
            continue
    return job_branch


async def accept(
    job_branch: JobBranch,
    end: str,
    title: str,
    *,
    into: str = "",
    tip: str = "",
    agreed: Collection[str] = (),
    answers: Answers = NO_ANSWERS,
    check: PathCheck | None = None,
    checked: Update | None = None,
    original: str = "",
    is_dry_run: bool = False,
) -> Accepted:
    """Merge a job's branch into one of the user's, and into its work tree if it is checked out.

    Args:
        job_branch: The job's branch.
        end: Its last commit.
        title: The first line of the merge's message.
        into: The branch, which is made if it does not exist; by default the one on which the job started.
        tip: The start of the id of the commit at which the branch must be, or empty.
        agreed: Files that programs run later, and to whose change the user has agreed before.
        answers: Those of the call.
        check: Gets the files that will change, and raises if they must not.
        checked: The merge that has passed the job's check; the branch must not have moved since.
        original: The end of the job's branch before its updates. Those commits are merged in place of the rebased
            ones, of which only the last has passed a check.
        is_dry_run: Raise as usual, and change nothing.

    Raises:
        Usage: ``into`` is no name for a branch.
        Refused: Reason ``conflict``, ``uncommitted``, ``runs_later``, ``busy``, ``branch``, ``moved``,
            ``no_repository`` or ``git``.
        OurFault: The disk cannot be written; the same command continues.

    If cancelled: the change is completed all the same, or did not start.
    """
    async with _opened(job_branch, end, agreed, answers) as session:
        return await session.accept(title, into, tip, check, checked, original, is_dry_run=is_dry_run)


async def apply(
    job_branch: JobBranch,
    end: str,
    cwd: Path | None,
    agree: Callable[[str, MergePlan], Awaitable[None]],
    *,
    agreed: Collection[str] = (),
    answers: Answers = NO_ANSWERS,
) -> tuple[str, MergePlan, Written]:
    """Put the changes of a job's branch into a work tree, without a commit.

    Args:
        job_branch: The job's branch.
        end: Its last commit.
        cwd: The user's folder; its work tree is taken if it belongs to the job's repository.
        agree: Gets the work tree and the plan, and raises if that must not be carried out.
        agreed: As for :func:`accept`.
        answers: As for :func:`accept`.

    Raises:
        Refused, OurFault: As for :func:`accept`.
    """
    async with _opened(job_branch, end, agreed, answers) as session:
        return await session.apply(cwd, agree)


@asynccontextmanager
async def _opened(
    job_branch: JobBranch, end: str, agreed: Collection[str], answers: Answers
) -> AsyncIterator[_Session]:
    with explaining_faults():
        async with job_branch.open_objects() as objects, open_scratch(job_branch.context) as scratch:
            repository = await find_repository(job_branch.context.own_git, Path(job_branch.base.top))
            if repository is None or not await job_branch.refs.own("base"):
                found = f"the repository of that job is no longer at {job_branch.base.top}"
                if repository is not None:
                    found += "; a different repository is there now"
                raise Refused(
                    found, reason="no_repository", hint="run the command in the directory to which it was moved"
                )
            order = await job_branch.commits(objects, end)
            yield _Session(job_branch, repository, objects, scratch, order, agreed, answers)


@contextmanager
def explaining_faults() -> Iterator[None]:
    """Turn the faults of git and of the disk during a merge into errors for the user."""
    try:
        with on_disk():
            yield
    except GitFailed as failed:
        raise Refused(
            f"git cannot merge the job: {last_line(failed.text)}",
            reason="git",
            hint="see git status; the same command continues",
        ) from failed


class _Session:
    """One ``accept`` or ``apply``; ``order`` lists the commits of the job's branch from its base on."""

    def __init__(
        self,
        job_branch: JobBranch,
        repository: Repository,
        objects: Objects,
        scratch: Path,
        order: tuple[str, ...],
        agreed: Collection[str],
        answers: Answers,
    ) -> None:
        self._agreed = agreed
        self._answers = answers
        self._job_branch = job_branch
        self._git = job_branch.context.own_git
        self._repository = repository
        self._objects = objects
        self._scratch = scratch
        self._order = order
        self._end = order[-1]
        self._job = job_branch.job[:12]

    async def apply(
        self, cwd: Path | None, agree: Callable[[str, MergePlan], Awaitable[None]]
    ) -> tuple[str, MergePlan, Written]:
        here = await find_repository(self._git, cwd) if cwd else None
        repository = here if here is not None and here.objects == self._repository.objects else self._repository
        checkout = Checkout(self._job_branch, repository, self._scratch)
        change = await checkout.plan(await self._since(repository.head or ""), self._end, self._order)
        await self._refuse_conflicts(list(map(os.fsdecode, change.plan.conflicts)), "your work tree", repository)
        await self._runs_later(repository, [os.fsdecode(one.path) for one in change.plan.changes])
        await agree(str(repository.top), change.plan)
        with trio.CancelScope(shield=True):
            written = await checkout.write(change, self._end, f"job apply {self._job}")
        return str(repository.top), change.plan, written

    async def accept(
        self,
        title: str,
        into: str,
        tip: str,
        check: PathCheck | None,
        checked: Update | None,
        original: str,
        *,
        is_dry_run: bool,
    ) -> Accepted:
        target = await self._target(into, tip, checked)
        repository = target.checkout or self._repository
        secrets = await self._job_branch.load_secrets(self._repository, self._objects, self._scratch)
        commits = Commits(self._git, self._objects, repository, secrets)
        delivery, trees = await self._merged(target, commits)
        checkout = Checkout(self._job_branch, repository, self._scratch) if target.checkout else None
        change = await checkout.plan(delivery.since, self._end, self._order) if checkout else None
        changed = await self._objects.changed_paths(delivery.since, self._end)
        held = [path for path in trees.held if path in changed]
        if change is not None:
            await self._refuse_conflicts(list(map(os.fsdecode, change.plan.conflicts)), "your work tree", repository)
        elif held:
            await self._refuse_held(held, target, commits)
        await self._refuse_conflicts(trees.conflicts, target.name, repository)
        files = await self._objects.changes(trees.before, trees.after)
        paths = [
            *(one.path for one in files),
            *(os.fsdecode(one.path) for one in (change.plan.changes if change else ())),
        ]
        later = await self._runs_later(repository, paths)
        if check is not None:
            await check(paths)
        if is_dry_run:
            return Accepted(target.branch, target.tip, "", files, later, held, (), Written())
        tested = checked.commit if checked else self._end
        untested = await self._untested(commits, tested, trees)
        edits = await checkout.differences(change, tested) if checkout and change else []
        hooks, signs = await find_skipped(self._git, repository) if files else ([], False)
        signature = Signature(repository.user_name, repository.user_email, self._job_branch.context.now_ms() // 1000)
        message = f"{title}\n\nJob: {self._job_branch.job}"
        if files and (side := await self._as_written(commits, original, delivery.tip)):
            commit = await self._objects.write_commit(trees.after, [delivery.tip, side], message, signature)
        elif target.tip:
            commit = await commits.write_merge(delivery, trees, message, signature)
        else:
            commit = await commits.write(delivery, trees)
        written = Written()
        warning = await save_endangered(self._job_branch.context, repository, commit) if commit and not checkout else ""
        with trio.CancelScope(shield=True):
            if checkout is not None and change is not None:
                written = await checkout.write(change, self._end, f"job accept {self._job}")
                await update_index(
                    self._git,
                    repository,
                    {one.path: one.after for one in await self._objects.changes(delivery.staged, trees.staged)},
                )
            await self._move(target, repository, commit)
        following = (
            await publishing_commands(self._git, repository.top, self._job_branch.base, into) if into and commit else []
        )
        return Accepted(
            target.branch,
            commit,
            str(repository.top) if checkout else "",
            files,
            later,
            [path for path in held if path not in written.now_ignored],
            following,
            written,
            sorted(untested),
            [path for path in edits if path not in untested],
            hooks,
            signs,
            warning,
        )

    async def _as_written(self, commits: Commits, original: str, tip: str) -> str:
        for name, end in (await self._job_branch.refs.own("rebased") if original else {}).items():
            if end == original:
                since, _, head = name.rpartition("/")[2].partition("-")
                return await commits.as_written(Delivery(since, end, head), tip)
        return ""

    async def _target(self, into: str, tip: str, checked: Update | None) -> Target:
        target = await find_target(self._git, self._repository, self._job_branch.base, into)
        check_tip(target.name, target.tip, tip)
        if checked is not None and target.tip != checked.head:
            raise Refused(
                f"{target.name} has moved again while the merge was checked; nothing was changed",
                reason="moved",
                hint="run the command again, or add --no-check",
            )
        return target

    async def _untested(self, commits: Commits, tested: str, trees: Trees) -> set[str]:
        """Find the files in which the branch will differ from a commit; submodules and LFS differ by their form."""
        paths = await self._objects.changed_paths(tested, trees.after)
        return paths and paths - await commits.not_storable(paths, trees.after)

    async def _merged(self, target: Target, commits: Commits) -> tuple[Delivery, Trees]:
        """Merge onto the target. A new branch starts where the job did, or where its branch is now if that has work
        which the job needs.
        """
        base, top = self._job_branch.base, self._repository.top
        if target.tip or target.checkout:
            staged = await staged_tree(self._git, target.checkout, self._scratch) if target.checkout else ""
            delivery = Delivery(await self._since(target.tip), self._end, target.tip, staged)
            return delivery, await commits.trees(delivery)
        first = Delivery(base.commit, self._end, base.head)
        now = await branch_tip(self._git, top, base.branch) if base.branch else self._repository.head or ""
        later = Delivery(await self._since(now), self._end, now)
        # After an accepted round, the branch starts behind that round.
        tries = [later, first] if later.since not in (base.commit, self._end) else [first, later][: 2 if now else 1]
        found = [(tries[0], await commits.trees(tries[0]))]
        if tries[1:] and (found[0][1].held or found[0][1].conflicts):
            found.append((tries[1], await commits.trees(tries[1])))
        return next((one for one in found if not one[1].held and not one[1].conflicts), found[0])

    async def _since(self, tip: str) -> str:
        """Return the last commit of the job's branch that the target has accepted, or the base."""
        return await self._job_branch.last_accepted(self._order, tip)

    async def _refuse_conflicts(self, paths: Sequence[str], other: str, repository: Repository) -> None:
        if paths:
            hint = await move_away_hint(self._git, repository, self._end) or (
                f"to resolve them with git: hivemesh job accept {self._job} --into NEW-BRANCH, "
                "then git merge NEW-BRANCH"
            )
            raise Refused(
                f"the job conflicts with {other} in {named(paths)}; nothing was changed", reason="conflict", hint=hint
            )

    async def _refuse_held(self, held: list[str], target: Target, commits: Commits) -> None:
        """Refuse changes that neither a commit nor a work tree can take."""
        base = self._job_branch.base
        alone = await commits.trees(Delivery(base.commit, self._end, base.head))
        await self._refuse_conflicts([path for path in held if path not in alone.held], target.name, self._repository)
        message = (
            f"the job's changes to {named(held)} build on your uncommitted work, may contain a secret from a private "
            "file, or are in a submodule or under a filter such as LFS; nothing was changed"
        )
        switch = f"git switch {'' if target.tip else '-c '}{shlex.quote(target.name)}"
        hint = f"run {switch} and repeat this command, which then leaves these files uncommitted"
        if target.tip:
            hint = await move_away_hint(self._git, self._repository, target.tip) or hint
        raise Refused(message, reason="uncommitted", hint=hint)

    async def _runs_later(self, repository: Repository, paths: list[str]) -> list[str]:
        known = await TreeMerge(
            self._git, self._job_branch.context.isolated_git, self._scratch, repository
        ).find_run_later()
        later = sorted({path for path in paths if runs_later(os.fsencode(path), known)})
        hooks = tuple(f"{one.casefold()}/" for one in known)
        unagreed = [path for path in later if path not in self._agreed or f"{path.casefold()}/".startswith(hooks)]
        if unagreed:
            message = f"the job changes files that programs run later without asking: {named(unagreed, 50)}"
            self._answers.confirm(runs_later_question(message, f"hivemesh job diff {self._job}", self._end, *unagreed))
        return later

    async def _move(self, target: Target, repository: Repository, commit: str) -> None:
        if not commit:
            return
        # The record counts only for a branch that has its commit, so it can come first.
        refs = self._job_branch.refs
        await refs.change([f"update {refs.prefix}accepted/{self._end}-{commit} {commit}"])
        order = f"update {target.ref} {commit} {target.tip or '0' * len(commit)}"
        try:
            await change_refs(self._git, repository.git_dir, [order], f"hivemesh job accept {self._job}")
        except GitFailed as failed:
            if not target.tip and not target.checkout:
                raise Refused(
                    f"the branch cannot be created: {last_line(failed.text)}",
                    reason="branch",
                    hint="choose another name",
                ) from None
            raise Refused(
                f"{target.name} cannot be moved: {last_line(failed.text)}",
                reason="moved",
                hint=f"to continue: hivemesh job accept {self._job}",
            ) from None
