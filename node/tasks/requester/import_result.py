"""Result import: turns the pack that a task returned into a ref in its repository's store and files in the task's
directory.

The worker is not trusted. So the pack is first unpacked and checked in a separate repository, ``back`` in the
task's directory, which borrows the objects of the user's repository and of the snapshot. Only valid objects that
the returned commit reaches are copied to the store (:mod:`node.tasks.state.ref_store`), under a new ref. The user's
index, work tree and refs stay unchanged.
"""

from __future__ import annotations

import dataclasses
import itertools
import os
import re
import shlex
from collections.abc import Iterator
from contextlib import aclosing, suppress
from functools import partial
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.errors import MeshError, OurFault, Refused
from mesh.base.printable import truncate
from node.base.git.bare import add_alternate, cut_history, make_bare
from node.base.git.command import GitFailed, last_line
from node.base.git.join_files import join_files
from node.base.git.parallel import run_both
from node.base.git.split_files import drop_whole_files
from node.base.git.stored_files import StoredFiles, write_stored
from node.base.git.tree_check import refuse_clashes
from node.base.git.unpack import TAKE_CONFIG, count_tree, index_pack, is_case_sensitive, list_tree, read_chunks
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.base.system.open_at import open_file
from node.base.system.remove import remove_parts
from node.tasks.requester.receive_files import receive_artifacts
from node.tasks.requester.received_objects import check_origin
from node.tasks.state.artifact_folder import ARTIFACTS, NEW_ARTIFACTS, list_archived, read_missing
from node.tasks.state.context import TaskContext
from node.tasks.state.missing_artifacts import ALL, describe_missing, find_unmatched
from node.tasks.state.ref_store import open_store
from node.tasks.state.result import (
    ARTIFACT_NOTE_BYTES_MAX,
    COLLECTOR_EMAIL,
    COUNT_MAX,
    HEAD_BYTES_MAX,
    NAMED_LEFT_OUT,
    BadResult,
    ImportedResult,
    ResultHeader,
    TaskResult,
    note_of,
    read_result_head_untrusted,
    ref_of,
)
from node.tasks.state.task import Task

COMMITS_MAX = 10_000
"""Number of commits in one result; a result with more is not imported."""
LISTED_MAX = 1_000
"""Number of artifacts of a task that are listed; all of them are stored."""
WAITS = "its result waits in"
"""Start of the note about a result that was not imported. It is stored with the task and looked for later, so it must
not change.
"""
_COUNTED = re.compile(r"(\d+) (file|insertion|deletion)")


def folder_mark(folder: Path) -> int:
    """Return a number that a folder keeps when it is renamed; 0 if it cannot be read."""
    try:
        return folder.stat().st_ino % COUNT_MAX
    except OSError:
        return 0


def find_renamed(before: Path, mark: int) -> Path | None:
    """Find the folder with a :func:`folder_mark` beside the place where it was."""
    with suppress(OSError):
        return next((path for path in before.parent.iterdir() if mark and folder_mark(path) == mark), None)
    return None


def _walk(folder: Path) -> Iterator[str]:
    """Yield the path of each artifact in a task's directory."""
    archived = set()
    for path, _ in list_archived(folder):
        archived.add(os.fsdecode(path))
        yield os.fsdecode(path)
    top = f"{folder / ARTIFACTS}/"
    for place, folders, names in os.walk(top):
        links = [name for name in folders if os.path.islink(os.path.join(place, name))]
        paths = (os.path.join(place, name).removeprefix(top) for name in (*names, *links))
        yield from (path for path in paths if path not in archived)


def list_artifacts(folder: Path) -> list[str]:
    """List the artifacts in a task's directory, sorted; at most LISTED_MAX, and none if they cannot be read."""
    with suppress(OSError):
        return sorted(itertools.islice(_walk(folder), LISTED_MAX))
    return []


def _with_artifacts(folder: Path, task: Task, imported: ImportedResult) -> ImportedResult:
    """Count the artifacts that have arrived, and name the missing ones."""
    assert imported.result is not None
    spec, paths, missing = task.spec, list(_walk(folder)), read_missing(folder)
    if (folder / ARTIFACTS).exists():
        missing |= find_unmatched(spec.artifacts, spec.folder, [*paths, *missing], only_written=spec.access.as_me)
    note = describe_missing(missing)
    if ALL in missing:
        note += f"; {_fetch_hint(task)}"
    counted = dataclasses.replace(imported.result, artifacts=len(paths))
    return _with_artifact_note(ImportedResult(counted, imported.note), note)


def _with_artifact_note(imported: ImportedResult, note: str) -> ImportedResult:
    result = imported.result
    if result is not None:
        result = dataclasses.replace(result, artifact_note=truncate(note, ARTIFACT_NOTE_BYTES_MAX))
    return dataclasses.replace(imported, result=result, note="; ".join(filter(None, (imported.note, note))))


def _fetch_hint(task: Task) -> str:
    options = " ".join(f"--artifact {shlex.quote(one)}" for one in task.spec.artifacts)
    return f"to fetch them from the worker: hivemesh apply {task.text_id[:12]} {options}"


async def import_with_artifacts(context: TaskContext, task: Task, report: str) -> ImportedResult:
    """Fetch an ended task's artifacts, then import its result; raises as :func:`receive_artifacts`."""
    fault = await receive_artifacts(context, task)
    imported = await import_result(context, task, report)
    if not fault:
        return imported
    untaken = dataclasses.replace(imported, is_taken=False)
    return _with_artifact_note(untaken, f"no artifact arrived: {fault}; {_fetch_hint(task)}")


async def import_result(context: TaskContext, task: Task, report: str = "") -> ImportedResult:
    """Import the downloaded result of a task.

    Repeating it, after a crash or an import that the repository refused, starts from the beginning.

    Args:
        context: Shared dependencies of the task code.
        task: Task of this requester.
        report: Text in the worker's final report.

    Returns:
        The imported result. If the import failed, its note gives the reason, and the download stays in the task's
        directory.

    If cancelled: the user's repository may contain unreferenced objects, but no other change.
    """
    try:
        with context.opened(task) as at:
            result = open_file(at, "result")
    except OSError:
        return ImportedResult(None, "the downloaded result is no longer in the task's directory")
    try:
        head = read_result_head_untrusted(os.pread(result, HEAD_BYTES_MAX, 0), id_chars=len(task.spec.tree or 40 * "0"))
        note = note_of(head, named=NAMED_LEFT_OUT in report)
        if head.fault:
            return ImportedResult(None, note)
        imported = ImportedResult(TaskResult(), note)
        importer = _Import(context, task, head, note)
        if head.tip or head.unmerged or head.artifacts:
            imported = await importer.take(result)
        elif task.spec.artifacts:
            await importer.prepare()  # ``apply`` reads the sent tree there.
            await remove_parts(context.folder_of(task.key), ("result",), task.inode)
        if head.left and imported.result is not None:
            imported = ImportedResult(dataclasses.replace(imported.result, is_partial=True), imported.note)
        if not task.spec.artifacts:
            return imported
        return await run_sync(_with_artifacts, context.folder_of(task.key), task, imported)
    except (MeshError, OSError) as fault:
        reason = fault.message if isinstance(fault, MeshError) else f"{fault.strerror}"
        return ImportedResult(None, f"{WAITS} {context.folder_of(task.key)}: {reason}")
    finally:
        os.close(result)


class _Import:
    """Import of one result."""

    def __init__(self, context: TaskContext, task: Task, head: ResultHeader, note: str) -> None:
        self._context = context
        self._git = context.isolated_git
        self._own_git = context.own_git_of(task)
        self._free_bytes = context.free_bytes
        self._task = task
        self._head = head
        self._notes = [note] if note else []
        self._folder = context.folder_of(task.key)
        self._back = self._folder / "back"
        self._top = Path(os.fsdecode(task.origin))
        self._ref = ref_of(task.text_id, task.key.attempt)
        self._is_measured = False

    async def _run(self, *args: str, **env: str) -> bytes:
        return await self._git.run(list(args), git_dir=self._back, env=env, config=TAKE_CONFIG)

    async def take(self, result: int) -> ImportedResult:
        """Import the result.

        Args:
            result: Open result file.

        Raises:
            Refused, PeerFault: The result is invalid, or the user's repository is missing.
        """
        await self.prepare()
        if self._task.spec.pieces:
            await self._join_pieces()
        try:
            async with aclosing(read_chunks(result, self._head.size)) as chunks:
                await run_both(self._check_repository, partial(index_pack, self._git, self._back, chunks))
            received = self._head
            found = await self._check_commits()
            # Only the tree of the last commit is measured, but most results have no other.
            self._is_measured = found.commits == 1 and not (received.unmerged or received.artifacts)
            await self._check_origin(received, os.fstat(result).st_size - received.size)
            head = self._head
            if head.artifacts:
                await self._check_out_artifacts()
        except GitFailed as failed:
            raise BadResult(f"the result is invalid: {last_line(failed.text)}") from failed
        if head.tip or head.unmerged:
            try:
                found = await self._store(found)
            except (GitFailed, Refused, OurFault) as fault:
                self._notes.append(
                    f"the result could not be stored ({fault.message}); hivemesh diff and hivemesh apply try again"
                )
                return ImportedResult(found, "; ".join(self._notes))
        await remove_parts(self._folder, ("result",), self._task.inode)
        return ImportedResult(found, "; ".join(self._notes))

    async def _join_pieces(self) -> None:
        try:
            await join_files(self._git, self._back, self._task.spec.pieces)
        except Refused as refused:
            if refused.reason != "bad_tree":
                raise
            short = self._task.text_id[:12]
            raise Refused(
                "your repository has lost the committed version of a large file that was sent; to get the result, "
                f"type on the machine that ran it: hivemesh apply {short} --into {short}",
                reason="no_tree",
            ) from refused

    async def _store(self, result: TaskResult) -> TaskResult:
        """Give the checked commits refs in the store, which ``back`` then reads too."""
        head, is_kept = self._head, self._task.keeps_result
        store = await open_store(self._context, self._top, self._own_git)
        refs = {self._ref: head.tip, f"{self._ref}-left": head.unmerged}
        await store.change((f"update {ref} {commit}" for ref, commit in refs.items() if commit), self._back)
        add_alternate(self._back, store.git_dir / "objects")
        drop_whole_files(self._folder / "sent", self._back)  # The store has them now.
        if head.tip and not is_kept:  # Jobs and agents go on with the commit in the clone.
            await store.lend([head.tip])
        if head.unmerged:
            self._notes.append(
                "stashes and commits on other branches are not applied; the first one: git -C "
                f"{shlex.quote(str(store.git_dir))} diff {(head.tip or str(self._task.spec.tree))[:12]} "
                f"{head.unmerged[:12]}^2"
            )
        ref, mark = self._ref if head.tip else "", folder_mark(self._top)
        return dataclasses.replace(result, ref=ref, is_kept=is_kept, origin_mark=mark, expires=is_kept)

    async def _check_origin(self, head: ResultHeader, pack_bytes: int) -> None:
        if sent := self._task.spec.tree:
            tops = [top for top in (head.tip, head.unmerged, head.artifacts) if top]
            await check_origin(self._git, self._back, sent, tops, pack_bytes, is_measured=self._is_measured)

    async def _check_commits(self) -> TaskResult:
        """Check the returned commits. Their origin is not known yet, so nothing of them may leave ``back``."""
        head = self._head
        if head.unmerged and not head.tip and (only := await self._only_unmerged()):
            self._notes.append("the task left its changes in a stash or on another branch")
            head = self._head = dataclasses.replace(head, tip=only, unmerged="")
        found = await self._check_tip() if head.tip else TaskResult()
        if head.unmerged:
            await self._check(head.unmerged)
        return found

    async def _only_unmerged(self) -> str:
        """Return the commit of the only stash or branch that the task left; empty if there are several, or it is not
        based on the sent tree.
        """
        listed = await self._run("rev-list", "--parents", self._head.unmerged, f"^{self._task.spec.tree}")
        parents = {commit: before for commit, *before in map(str.split, listed.decode().splitlines())}
        sent, *left = parents.pop(self._head.unmerged, [""])
        if len(left) != 1 or left[0] not in parents or not any(sent in before for before in parents.values()):
            return ""
        if len(parents[left[0]]) < 2 or not (
            await self._run("log", "--max-count=1", "--format=%s", f"{left[0]}^2")
        ).startswith(b"index on "):
            return left[0]
        return await self._unstash(left[0], untracked=parents[left[0]][2:3])

    async def _unstash(self, stash: str, *, untracked: list[str]) -> str:
        """Create a commit with the changes of a stash; the third parent of a stash has its untracked files."""
        env = {"GIT_DIR": str(self._back), "GIT_INDEX_FILE": str(self._back / "stash")}
        for commit in (stash, *untracked):
            await count_tree(self._git, self._back, commit)
        await self._run("read-tree", stash, **env)
        for commit in untracked:
            files = await self._run("ls-tree", "-r", "-z", commit)
            await self._git.run(["update-index", "-z", "--index-info"], cwd=self._back, env=env, feed=files)
        tree = (await self._run("write-tree", **env)).decode().strip()
        made = await self._run(
            "commit-tree",
            tree,
            "-p",
            f"{stash}^1",
            "-m",
            "what the run left in a stash",
            GIT_AUTHOR_EMAIL=COLLECTOR_EMAIL,
        )
        return made.decode().strip()

    async def prepare(self) -> None:
        """Create ``back`` anew, with access to the objects that a thin pack builds on."""
        sent, back = self._task.spec.tree or "", self._back
        await remove_parts(self._folder, ("back",), self._task.inode)
        # Through the snapshot git also reads the objects that the snapshot borrows from the user's repository and
        # submodules.
        make_bare(back, sha256=len(sent) == 64, alternates=[self._folder / "sent" / "objects"] if sent else [])
        # Older commits were not sent, so the result must not refer to them.
        cut_history(back, self._task.spec.boundary)
        # Artifacts are checked out unchanged, whatever .gitattributes the result contains.
        (back / "info").mkdir()
        (back / "info" / "attributes").write_text("* -text -eol -ident -filter -working-tree-encoding\n")

    async def _check_repository(self) -> None:
        if not self._task.spec.tree:
            return
        try:
            await self._own_git.run(["rev-parse", "--git-dir"], cwd=self._top)
        except (GitFailed, Refused) as fault:
            raise Refused(
                f"the repository of that task cannot be opened: {fault.message}", reason="no_repository"
            ) from fault

    async def _check_tip(self) -> TaskResult:
        """Check the returned commit and count its changes."""
        tip, sent = self._head.tip, self._task.spec.tree or ""
        commits, author = await self._check(tip)
        # Without renames, as `diff` and `apply` list the files.
        stat = (
            await self._run("diff", "--shortstat", "--no-renames", "--no-ext-diff", "--no-textconv", sent, tip)
        ).decode()
        counts = {word: int(count) for count, word in _COUNTED.findall(stat)}
        files, insertions, deletions = (counts.get(word, 0) for word in ("file", "insertion", "deletion"))
        return TaskResult(tip, "", commits, files, insertions, deletions, uncommitted=author == COLLECTOR_EMAIL)

    async def _check(self, tip: str) -> tuple[int, str]:
        """Check that a commit is based on the tree that was sent and can be checked out.

        Returns:
            Number of new commits, and the address of the last one's author.

        Raises:
            BadResult, BadTree: The commit is invalid.
        """
        sent = self._task.spec.tree or ""
        totals, listed = await run_both(
            partial(count_tree, self._git, self._back, tip),
            partial(self._run, "log", "--format=%P%x09%ae", f"--max-count={COMMITS_MAX + 1}", tip, f"^{sent}"),
        )
        refuse_clashes(totals, case_sensitive=is_case_sensitive(self._folder))
        commits = [line.partition("\t")[::2] for line in listed.decode("utf-8", "replace").split("\n") if line]
        if len(commits) > COMMITS_MAX:
            raise BadResult(f"the result has more than {COMMITS_MAX} commits")
        if tip != sent and not any(sent in parents.split() for parents, _ in commits):
            raise BadResult("the result is not based on the tree that was sent")
        return len(commits), commits[0][1] if commits else ""

    async def _check_out_artifacts(self) -> None:
        """Check out the artifacts of a result that has them as a tree. Links are left out, so that none is followed."""
        totals = await count_tree(self._git, self._back, self._head.artifacts, kind=b"tree")
        if self._free_bytes(self._folder) < totals.file_bytes + DISK_FREE_BYTES_MIN:
            raise Refused(
                f"the artifacts need {totals.file_bytes} bytes and the disk is too full; free some disk space",
                reason="disk_full",
            )
        refuse_clashes(totals, case_sensitive=is_case_sensitive(self._folder))
        fresh = self._folder / NEW_ARTIFACTS
        await remove_parts(self._folder, (NEW_ARTIFACTS, ARTIFACTS), self._task.inode)
        fresh.mkdir(mode=0o700)
        entries = await list_tree(self._git, self._back, self._head.artifacts, ["."])
        files = {path: entry for path, entry in entries.items() if not entry.startswith("120000 ")}
        if len(files) < len(entries):
            self._notes.append("symbolic links among the artifacts were left out")
        await write_stored(self._git, self._back, StoredFiles(files, {}), fresh)
        fresh.rename(self._folder / ARTIFACTS)
