"""The hive's part in jobs: lessons for prompts, their credit by outcome, and known failures.

Only the keys of lessons are stored here. Their text is the hive's, so one that is forgotten leaves running jobs too.
"""

from __future__ import annotations

import os
import re
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Protocol

import msgspec
import trio

from hive.advice.curriculum import Work
from hive.knowledge.count_decisions import finding_untrusted
from hive.knowledge.view import View
from hive.unit import FAILURE, LESSON, Finding, short_id_of
from mesh.base.crypto import digest
from mesh.base.db import Database
from mesh.base.errors import Refused
from node.base.git.command import Git, GitFailed
from node.base.projects.languages import languages_of
from node.jobs.history import store
from node.jobs.history.failed_tests import Diagnosis
from node.jobs.history.store import DAY_MS, Origin
from node.jobs.state.actions import Record, RunAgent
from node.learning.observe.repositories import repository_at
from node.learning.prompts.teacher import Teacher

FROZEN_MAX = 200
"""Lessons from which the steps of one job get theirs; the weakest further ones are left out."""
REVERT_MS = 14 * DAY_MS
"""Time after a merge in which a revert counts against the step's lessons."""
WATCHED_MAX = 200
"""Latest merged steps that are watched for a revert."""
_WILDCARD = re.compile(r"(?:^|/)[^/]*[*?\[].*", re.DOTALL)
_SLASH_COMMAND = re.compile(r"\s*/[\w:-]+(\s|\Z)")

REVERTS_MAX = 20
"""Latest reverts since a step that are examined."""
PATHS_MAX = 200
"""Files of a step that are compared; a step with more is found only by the message of ``git revert``."""
SEARCHED_MAX = 500
"""Latest commits of a branch among which the copy of a step's commit is looked for."""
_IDENTITY = "--format=%H %at %ae %B"
_REVERTS = re.compile(rb"^This reverts commit ([0-9a-f]{40,64})\b", re.MULTILINE)


class LessonKeeper(Protocol):
    """The part of the hive's curator that jobs use."""

    view: View

    async def count(self, findings: Sequence[Finding]) -> int:
        """Count findings, each once."""

    async def credit(self, key: bytes, source_id: bytes, good: bool) -> None:
        """Count the outcome of work that a lesson applied to."""


def source_id(*words: str | bytes) -> bytes:
    """Make the id by which the hive counts something once."""
    return digest(
        *(word if isinstance(word, bytes) else word.encode(errors="replace") for word in words),
        size=16,
        person=b"hivemesh-job",
    )


class JobLessons:
    """Gives lessons to the steps of jobs, and tells the hive how these ended."""

    def __init__(
        self, database: Database, curator: LessonKeeper, teacher: Teacher, git: Git, now_ms: Callable[[], int]
    ) -> None:
        self._database, self._curator, self._teacher, self._git, self._now_ms = database, curator, teacher, git, now_ms
        self._heads: dict[str, bytes] = {}

    async def freeze(self, origin: Origin) -> None:
        """Fix the lessons that a job's steps can get; a second call changes nothing."""
        keys = await self._teacher.tellable(partial(_work, origin, None), FROZEN_MAX)
        await self._database.write(
            store.put_lessons, job=origin.job, step=store.FROZEN, keys=keys, now_ms=self._now_ms()
        )

    async def add_to(self, origin: Origin, action: RunAgent, owns: Sequence[str] | None) -> RunAgent:
        """Quote lessons below the prompt that opens a conversation; all agents of a step get the same ones."""
        first = action.prompt[0] if action.prompt else ""
        if action.continues or not action.step or (isinstance(first, str) and _SLASH_COMMAND.match(first)):
            return action
        own = self._keys(origin.job, action.step)
        if not (keys := self._keys(origin.job, store.FROZEN) if own is None else own):
            return action
        found = await self._teacher.curriculum(partial(_work, origin, owns), self._curator.view.me().node, chosen=keys)
        if own is None:
            by_id = {short_id_of(key): key for key in keys}
            told = [by_id[lesson] for lesson in found.lessons]
            await self._database.write(
                store.put_lessons, job=origin.job, step=action.step, keys=told, now_ms=self._now_ms()
            )
        return msgspec.structs.replace(action, prompt=(*action.prompt, f"\n\n{found.text}")) if found.text else action

    def _keys(self, job: str, step: str) -> list[bytes] | None:
        return self._database.read(store.lessons, job=job, step=step)

    async def count_failure(self, origin: Origin, step: str, diagnosis: Diagnosis) -> None:
        """Count the causes of a failed check, each once in a job; from the second job on it is a known failure."""
        now_ms = self._now_ms()
        repository = origin.identity or await trio.to_thread.run_sync(repository_at, origin.folder, origin.project)
        findings = [
            Finding(
                source_id(origin.job, cause.pattern),
                FAILURE,
                origin.project,
                now_ms,
                "Bash",
                cause.pattern,
                cause.text,
                session=f"{origin.job}/{step}",
                repository=repository,
            )
            for cause in diagnosis.causes
        ]
        keys = [piece.topic.key for finding in findings if (piece := finding_untrusted(finding, now_ms))] or [b""]
        await self._database.write(
            store.put_failures, job=origin.job, step=step, keys=keys, signature=diagnosis.signature, now_ms=now_ms
        )
        await self._curator.count(findings)

    async def credit_step(self, origin: Origin, record: Record) -> None:
        """Count a merged step for its lessons, and a blocked or failed one against them."""
        if record.outcome not in ("merged", "blocked", "failed") or not record.step:
            return
        is_merged = record.outcome == "merged"
        keys = self._of_category(self._keys(origin.job, record.step) or (), LESSON)
        await self._credit(keys, f"{origin.job}/{record.step} {is_merged}", good=is_merged)
        if keys and is_merged and record.commit and record.changed:
            await self._database.write(
                store.put_merge, origin=origin, step=record.step, merge=record.commit, now_ms=self._now_ms()
            )

    async def credit_clean_job(self, job: str) -> None:
        """Count a clean run for each known failure that a finished job was told of and did not meet."""
        told = {key for keys in self._database.read(store.lessons_by_step, job=job).values() for key in keys}
        await self._credit(
            self._of_category(told - self._database.read(store.failures, job=job), FAILURE), f"{job} clean", good=True
        )

    async def credit_reverts(self) -> None:
        """Count reverted steps against their lessons; a repository is examined only if its HEAD has moved."""
        heads: dict[str, bytes] = {}
        for job, step, folder, commit, at_ms in self._database.read(store.merges, count=WATCHED_MAX):
            is_over = self._now_ms() > at_ms + REVERT_MS
            try:
                if folder not in heads:
                    heads[folder] = b""
                    heads[folder] = await self._git.run(["rev-parse", "HEAD"], cwd=Path(folder))
                is_undone = heads[folder] != self._heads.get(folder, b"") and await is_reverted(
                    self._git, Path(folder), commit, at_ms + REVERT_MS
                )
            except (GitFailed, Refused, OSError):
                is_undone = False
            if is_undone:
                await self._credit(
                    self._of_category(self._keys(job, step) or (), LESSON), f"{job}/{step} reverted", good=False
                )
            if is_undone or is_over:
                await self._database.write(store.delete_merges, job=job, step=step)
        self._heads = heads

    def _of_category(self, keys: Iterable[bytes], category: str) -> list[bytes]:
        return [key for key in keys if (lesson := self._curator.view.lesson(key)) and lesson.category == category]

    async def _credit(self, keys: Sequence[bytes], name: str, *, good: bool) -> None:
        for key in keys:
            await self._curator.credit(key, source_id(name, key), good)


def _work(origin: Origin, owns: Sequence[str] | None) -> Work:
    """Describe a step's work; a pattern stands for the folder above its first wildcard. Blocks."""
    paths = tuple(_WILDCARD.sub("", pattern).rstrip("/") for pattern in owns or ())
    return Work(
        origin.project,
        languages_of(origin.folder),
        paths if all(paths) else (),
        origin.identity or repository_at(origin.folder, origin.project),
    )


async def is_reverted(git: Git, folder: Path, commit: str, until_ms: int) -> bool:
    """Tell if the checked-out branch had a step's commit at a time, and had undone it by ``git revert`` or by hand.

    Raises:
        GitFailed, Refused, OSError: The repository or the commit cannot be read.
    """

    async def run(*args: str) -> bytes:
        return await git.run(
            list(args), cwd=folder, env={"GIT_LITERAL_PATHSPECS": "1"}, config={"log.showSignature": "false"}
        )

    async def has(revision: str) -> bool:
        try:
            await run("merge-base", "--is-ancestor", commit, revision)
        except GitFailed:
            return False
        return True

    async def changed(new: str, *paths: str) -> list[str]:
        return os.fsdecode(
            await run("diff-tree", "-r", "-z", "--name-only", "--no-renames", f"{commit}^", new, "--", *paths)
        ).split("\0")[:-1]

    tip = (
        (await run("rev-list", "-1", "--first-parent", f"--min-age={until_ms // 1000}", "HEAD", "--")).decode().strip()
    )
    if tip and not await has(tip):
        commit = await _find_copy(run, commit, tip)
    if not tip or not commit:
        return False
    if 0 < len(paths := await changed(commit)) <= PATHS_MAX and not await changed(tip, *paths):
        return True
    messages = await run(
        "rev-list", f"-{REVERTS_MAX}", "--format=%B", "--grep=^This reverts commit", f"{commit}..{tip}", "--"
    )
    for undone in map(bytes.decode, _REVERTS.findall(messages)):
        if await has(undone) and not await has(f"{undone}^"):  # The commit itself, or the merge that brought it.
            return True
    return False


async def _find_copy(run: Callable[..., Awaitable[bytes]], commit: str, tip: str) -> str:
    """Find a commit by its author, time and message: ``accept`` makes the steps anew if the job began on uncommitted
    work.
    """
    wanted = (await run("log", "-1", "-z", _IDENTITY, commit, "--")).rstrip(b"\0").partition(b" ")[2]
    entries = (await run("log", f"-{SEARCHED_MAX}", "-z", _IDENTITY, tip, f"^{commit}", "--")).split(b"\0")
    return next(
        (id_.decode() for id_, _, identity in (entry.partition(b" ") for entry in entries) if identity == wanted), ""
    )
