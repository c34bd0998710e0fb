"""The base of a job: the work tree as it is when the job starts, taken as for ``run``."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from mesh.base.errors import MeshError, OurFault, Refused
from mesh.base.printable import escaped_exactly, first_few
from node.base.git.command import Git, GitFailed, last_line
from node.base.git.repository import NO_TREE, Repository, find_repository
from node.base.git.snapshot import Snapshot, take_snapshot
from node.base.operations.questions import NO_ANSWERS, Answers
from node.base.projects.identity import identity_of_roots, joined, quick_identity, valid_marks
from node.base.projects.work_tree import TreeFinder, resolved
from node.jobs.branch.refs import JobRefs
from node.jobs.state.job import Job
from node.tasks.apply.merge import MERGE_SINCE
from node.tasks.apply.objects import open_scratch
from node.tasks.requester.files.denied_paths import denied_in_job
from node.tasks.requester.files.file_consent import FileConsent, list_fleet
from node.tasks.requester.files.tree_consent import agreed_snapshot, check_setup
from node.tasks.requester.received_objects import copy_missing
from node.tasks.state.context import TaskContext

NAMED_MAX = 8
"""Number of files that a note or a refusal names; further ones are only counted."""
HEADS = "refs/heads/"


class Base(Struct, frozen=True, omit_defaults=True):
    """The repository of a job, and its state at the start.

    Attributes:
        top: The work tree.
        objects: The folder of the repository's objects.
        commit: The work tree as a commit; ``head`` itself if nothing differed from it.
        head: Commit of HEAD; empty before the first commit.
        branch: The branch that was checked out; empty for a detached HEAD.
        repository_id: In hex; empty if the root commits are unknown.
        folder: The user's current folder, relative to ``top``.
        at_s: Time of the start.
        identity: Marks of its place and origin, by which a shallow clone is known.
    """

    top: str
    objects: str
    commit: str
    head: str = ""
    branch: str = ""
    project: str = ""
    repository_id: str = ""
    folder: str = ""
    user_name: str = ""
    user_email: str = ""
    at_s: int = 0
    identity: str = ""


@dataclass(frozen=True, slots=True)
class TakenBase:
    """A base that is stored in the repository, with notes for the user, one line each."""

    base: Base
    notes: tuple[str, ...]


async def take_base(
    context: TaskContext,
    job: str,
    cwd: Path,
    *,
    yes: bool = False,
    setup_yes: bool | None = False,
    ref: str = "",
    answers: Answers = NO_ANSWERS,
) -> TakenBase:
    """Record the work tree around a folder, and start a job's branch at it.

    Args:
        context: Shared dependencies of the task code.
        job: Id of the new job.
        cwd: The user's current folder.
        yes: Take untracked files without asking, whatever their number and names.
        setup_yes: The user agrees to the content of the setup script; None to neither require nor record that.
        ref: Commit to take instead of the work tree, or empty.
        answers: The caller's answers to questions.

    Raises:
        Refused: Reason ``no_repository``, ``old_git``, ``untracked`` or ``setup``, or git cannot read the tree.
        OurFault: The disk cannot be written.
    """
    try:
        repository = await _repository(context.own_git, cwd)
        async with open_scratch(context) as scratch:
            denied = partial(denied_in_job, context, repository)
            fleet = list_fleet(context, repository)
            consent = FileConsent(context, repository, fleet, answers, yes, cwd=cwd, find_denied=denied)
            take = partial(take_snapshot, context.own_git, repository, scratch / "sent", ref=ref)
            snapshot = await agreed_snapshot(consent, scratch / "sent", take)
            if setup_yes is not None:
                await check_setup(context, snapshot.setup, answers, yes=setup_yes)
            if snapshot.commit != repository.head:
                revisions = [snapshot.commit, "--not", f"{snapshot.commit}^@"]
                await copy_missing(context.isolated_git, context.own_git, scratch / "sent", repository.top, revisions)
        refs = JobRefs(context, repository.top, job)
        await refs.change(f"update {refs.prefix}{name} {snapshot.commit}" for name in ("base", "line"))
        branch = await current_branch(context.own_git, repository.top)
    except Refused as refused:
        # A job always has a tree.
        refused.hint = (
            re.sub(f"[,;] {NO_TREE}", "", refused.hint.replace(", send everything", ", or send everything"))
            .removesuffix(", or use --no-tree")
            .removesuffix("; --no-setup skips the script")
        )
        raise
    except GitFailed as failed:
        raise Refused(
            f"git cannot store the start of the job: {last_line(failed.text)}", reason="git", hint="see git status"
        ) from failed
    except OSError as error:
        raise OurFault(f"the start of the job cannot be stored: {error.strerror}", hint="check the disk") from error
    return TakenBase(_base(snapshot, branch, cwd, context.now_ms() // 1000), _notes(snapshot))


async def retake_base(context: TaskContext, job: str, old: Base, *, yes: bool) -> Base:
    """Move a job that has not begun to the work tree as it is now. It keeps its base if another branch is checked out,
    or if the tree cannot be taken without a question.
    """
    top = Path(old.top)
    with suppress(MeshError, OSError):
        if as_text(await current_branch(context.own_git, top)) == old.branch:
            new = (await take_base(context, job, top, yes=yes, setup_yes=None)).base
            return replace(new, folder=old.folder)
    # An earlier try may have moved the refs before a crash.
    with suppress(MeshError, OSError):
        refs = JobRefs(context, top, job)
        await refs.change(f"update {refs.prefix}{name} {old.commit}" for name in ("base", "line"))
    return old


def updated_base(base: Base, job: Job) -> Base:
    """Return a job's base after its updates; the same object if none is new."""
    if not job.head or (job.base, job.head) == (base.commit, base.head):
        return base
    return replace(base, commit=job.base, head=job.head)


async def current_branch(git: Git, top: Path) -> str:
    """Return the branch that is checked out in a work tree; empty for a detached HEAD."""
    return os.fsdecode(await git.run(["branch", "--show-current"], cwd=top)).rstrip("\n")


def named(paths: Sequence[str], count_max: int = NAMED_MAX) -> str:
    """Join the first few paths for a sentence."""
    return first_few(paths, count_max, escaped_exactly)


async def _repository(git: Git, cwd: Path) -> Repository:
    repository = await find_repository(git, cwd)
    if repository is None:
        raise Refused(
            "a job works on a git repository, and the current directory is in none",
            reason="no_repository",
            hint="git init here makes one",
        )
    version = tuple(map(int, re.findall(rb"\d+", await git.run(["--version"]))[:2]))
    if version < tuple(map(int, MERGE_SINCE.split("."))):
        raise Refused(
            "this machine's git is too old to merge the steps of a job",
            reason="old_git",
            hint=f"install git {MERGE_SINCE} or newer",
        )
    if not (str(repository.top) + str(repository.objects)).isprintable():
        raise Refused("this repository's path is not printable text", reason="path", hint="move the repository")
    return repository


def _base(snapshot: Snapshot, branch: str, cwd: Path, at_s: int) -> Base:
    repository = snapshot.repository
    folder = os.path.relpath(os.path.realpath(cwd), os.path.realpath(repository.top))
    return Base(
        top=str(repository.top),
        objects=str(repository.objects),
        commit=snapshot.commit,
        head=repository.head or "",
        branch=as_text(branch),
        project=repository.project,
        repository_id=(repository.repository_id or b"").hex(),
        folder="" if folder == "." else as_text(folder),
        user_name=as_text(repository.user_name),
        user_email=as_text(repository.user_email),
        at_s=at_s,
        identity=quick_identity(TreeFinder().nearest(resolved(str(repository.top)))),
    )


def identity_of_base(base: Base) -> str:
    """Return the marks of a job's repository."""
    return joined(valid_marks(base.identity), identity_of_roots(bytes.fromhex(base.repository_id)))


def as_text(name: str) -> str:
    """Return a name from git as text that can be stored; bytes that are not UTF-8 become escapes."""
    return os.fsencode(name).decode("utf-8", "backslashreplace")


def _notes(snapshot: Snapshot) -> tuple[str, ...]:
    untracked = [file.path for file in snapshot.untracked]
    return (*([f"untracked files that the steps get too: {named(untracked)}"] if untracked else []), *snapshot.notes)
