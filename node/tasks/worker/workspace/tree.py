"""Makes a used tree exact again: the files of a commit, plus those that the commit's rules ignore.

Git works here only with a repository and an index that no task has seen, and changes files only after their folders
were cleaned. Unchanged files keep their times. Written ones are newer than everything that the last task built.
"""

from __future__ import annotations

import json
import os
import shutil
import stat
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from posixpath import join

import trio
from trio.to_thread import run_sync

from node.base.git.bare import make_bare
from node.base.git.command import Git, GitFailed, split_paths
from node.base.git.empty_folders import find_ignored
from node.base.git.index import mode_of, read_index
from node.base.git.parallel import run_both
from node.base.git.snapshot import LISTED_BYTES_MAX
from node.base.git.unpack import FILE_MODE, FOLDER_MODE, check_out
from node.base.pieces import LARGE_FILE_BYTES
from node.base.system.files import opened_folder
from node.base.system.processes import LINUX
from node.tasks.environment.tree_files import list_names
from node.tasks.state.left_output import folders_of, parents
from node.tasks.worker.file_times import set_source_times
from node.tasks.worker.listed_paths import delete_empty_folders, delete_paths, find_states, move_files
from node.tasks.worker.workspace import files
from node.tasks.worker.workspace.output import find_matches, find_output
from node.tasks.worker.workspace_parts import DROPPED, READY, WORKSPACE, UnusableWorkspace

IGNORED_S_MAX = 10.0
"""Longest time in which git reads the ignore rules that a task left; after it, all new files count as output."""
SECOND_NS = 1_000_000_000
CLOCK_WAIT_NS_MAX = 2 * SECOND_NS
"""Longest wait for the clock to pass the end of a workspace's last task; if it is further behind, the task gets a new
checkout.
"""
UNIGNORED_DEPTH_MAX = 64
"""Levels of new folders that git does not ignore; a workspace with more is not kept."""
_FEW_FILES = 100
"""Git compares each named file with every entry of the index, so for more files a whole checkout is faster."""
_SURVEY = "survey"
"""File with what the cleaning of a large tree saw; it holds for each folder whose change time is the same."""
_SMALL_INDEX_BYTES, _LARGE_INDEX_BYTES = 64 << 10, 128 << 10
_REPORT_S = 0.03
"""Time for the report of a task's end to leave, which would wait for Python's lock while a large index is read."""


@dataclass(frozen=True, slots=True)
class KeptTree:
    """The tree in a task's folder.

    Attributes:
        git: Git without any user's configuration.
        folder: The task's folder.
        commit: The task's commit.
        keep: Setting ``tasks.keep``.
        in_place: The ignored files that stay in place, and folders with only such files. Nothing here touches them.
    """

    git: Git
    folder: Path
    commit: str
    keep: Collection[str] = ()
    in_place: Collection[str] = ()

    @property
    def path(self) -> Path:
        """Top of the tree."""
        return self.folder / "tree"

    @property
    def repository(self) -> Path:
        """Repository without objects, which holds the node's index and ignore rules."""
        return self.folder / WORKSPACE / "git"

    def sent_files(self) -> dict[str, bytes]:
        """Return the index entries of the files as they were last checked out."""
        return read_index(self.repository / "index", id_bytes=len(self.commit) // 2)

    async def sent_paths(self) -> list[str]:
        """List the files as they were last checked out; in a large tree git does that faster than this process."""
        if self._is_small():
            return list(self.sent_files())
        return split_paths(
            await self.git.run(["ls-files", "-z"], git_dir=self.repository, stdout_bytes_max=LISTED_BYTES_MAX)
        )

    def _is_small(self) -> bool:
        """Check whether reading the index takes less time than starting git."""
        return (self.repository / "index").stat().st_size < _SMALL_INDEX_BYTES

    async def unsent_paths(self) -> list[str] | None:
        """List the other files in the tree, and as ``NAME/`` the folders without sent files; None if git cannot."""
        with suppress(OSError, ValueError, GitFailed):
            earlier, others = json.loads((self.repository / _SURVEY).read_bytes())
            (self.repository / _SURVEY).unlink()  # Once a task has run, git must not read its objects.
            touched = {name for name, _ in earlier.items() - (await run_sync(self._change_times, earlier)).items()}
            if len(touched) <= _FEW_FILES:
                return await self._list_again(touched, others)
        args = ["ls-files", "-z", "--others", "--directory"]
        env = {"GIT_DIR": str(self.repository), "GIT_WORK_TREE": str(self.path)}
        # Git opens HEAD in a folder that looks like a repository, and a task may have left a pipe there.
        with trio.move_on_after(IGNORED_S_MAX), suppress(GitFailed):
            return split_paths(await self.git.run(args, cwd=self.path, env=env, stdout_bytes_max=LISTED_BYTES_MAX))
        return None

    def _change_times(self, folders: Iterable[str]) -> dict[str, int]:
        top = self.path
        return {name: os.lstat(f"{top}/{name}").st_ctime_ns for name in folders}

    async def _list_again(self, folders: set[str], others: list[str]) -> list[str]:
        """Bring the unsent paths that :meth:`clean` saw up to date in some folders."""
        sent = {".git", *await self._sent_in(folders)}
        with opened_folder(self.path) as at:
            paths = await run_sync(
                lambda: {join(folder, name) for folder in folders for name in list_names(at, folder)}
            )
        states = await run_sync(find_states, self.path, paths.union(others) - sent)
        return [f"{path}/" if stat.S_ISDIR(state.st_mode) else path for path, state in states.items()]

    async def _sent_in(self, folders: set[str]) -> list[str]:
        """List at least the sent files and folders that lie directly in some folders."""
        if self._is_small():
            sent = self.sent_files()
            return [*sent, *folders_of(sent)]
        env = {"GIT_DIR": str(self.repository), "GIT_OBJECT_DIRECTORY": str(self.folder / "repo" / "objects")}
        args = ["ls-tree", "-t", "-z", "--name-only", self.commit, ".", *(f"./{name}/" for name in folders)]
        return split_paths(await self.git.run(args, cwd=self.repository, env=env))

    async def check_out(self) -> None:
        """Write the files that are missing or differ from the commit, and remember the states of all."""
        await check_out(self.git, self.folder, self.commit)
        self._keep_index()

    async def set_modes(self, masks: Mapping[str, int]) -> None:
        """Let git write those sent files again whose modes do not fit their masks.

        After a ``chmod`` they would count as altered, and be written and built again for every task.
        """
        wrong = []
        for path, status in (await run_sync(find_states, self.path, masks) if masks else {}).items():
            usual = FOLDER_MODE if status.st_mode & stat.S_IXUSR else FILE_MODE
            if stat.S_ISREG(status.st_mode) and stat.S_IMODE(status.st_mode) != usual & ~masks[path]:
                wrong.append(path)
        sent = set(wrong).intersection(await self.sent_paths() if wrong else ())
        for mask in {masks[path] for path in sent}:
            paths = [path for path in sent if masks[path] == mask]
            await run_sync(delete_paths, self.path, paths)
            await check_out(self.git, self.folder, self.commit, paths, mask)
            self._keep_index()

    def _keep_index(self) -> None:
        if not self.repository.exists():
            make_bare(self.repository, sha256=len(self.commit) == 64)
        # Ext4 writes an overwritten file to disk at once, and the next sync of the node would wait for that.
        (self.repository / "index").unlink(missing_ok=True)
        # Git needs the index's time to notice changes within the same second.
        shutil.copy2(self.folder / "repo" / "index", self.repository / "index")

    async def wait_until_changes_show(self) -> None:
        """Wait until changing a checked-out file would give it another time: at most one tick of the disk's clock."""
        (self.folder / READY).touch()
        await self._wait_past((self.folder / READY).stat().st_mtime_ns)

    def started_ns(self) -> int:
        """Return a time before the first write of the task's command, and after those of its setup."""
        with suppress(FileNotFoundError):
            return (self.folder / "prepared").stat().st_mtime_ns - 1
        return (self.folder / READY).stat().st_mtime_ns

    async def ignored_by_task(self, paths: Collection[str]) -> set[str]:
        """Return the files that the rules in the tree ignore before it is cleaned, so that its result lacks them."""
        with trio.move_on_after(IGNORED_S_MAX), suppress(GitFailed):  # A task's .gitignore may be a pipe.
            return await self._ignored(paths)
        return set(paths)

    def _drop(self, output: Collection[str], paths: Iterable[str]) -> None:
        """Move the output among some files that are about to be deleted to DROPPED."""
        if moved := [path for path in paths if path in output]:
            move_files(self.path, self.folder / WORKSPACE / DROPPED / "files", moved)

    def _output(self, not_output: Iterable[str]) -> Collection[str]:
        return find_output(self.path, {*self.sent_files(), *self.in_place, *not_output})

    async def clean(
        self, output: Collection[str] = (), ignored: Collection[str] = ()
    ) -> tuple[list[str], list[str], list[str]]:
        """Delete everything but untouched and ignored files, once the task's processes have ended.

        Args:
            output: Files that go to DROPPED instead.
            ignored: Paths that are known to be ignored; if there are no others, git is not asked.

        Returns:
            The sent files that are missing now, the paths that were beside them, and the unsent files that were
            deleted.
        """
        if (self.repository / "index").stat().st_size > _LARGE_INDEX_BYTES:
            await trio.sleep(_REPORT_S)
        sent = await run_sync(self.sent_files)
        cleaned_ns = self._disk_time_ns()
        altered, others = await run_sync(files.delete_altered, self.path, sent)
        if len(sent) > _FEW_FILES * (len(others) + 1) and not altered:
            times_ns = await run_sync(lambda: self._change_times({"", *folders_of(sent)}))
            # A further change within the same tick would keep a folder's time.
            settled = {name: at_ns if at_ns < cleaned_ns else 0 for name, at_ns in times_ns.items()}
            (self.repository / _SURVEY).write_text(json.dumps((settled, others)))
        if any(stat.S_ISLNK(mode_of(sent[path])) for path in altered):
            raise UnusableWorkspace("the task changed a symbolic link")
        # Without its rules nothing can be judged, so that waits for the next update.
        if _has_name(altered, ".gitignore") or all(path in ignored or path in self.in_place for path in others):
            return altered, others, []
        return altered, others, await self._delete_unignored(others, sent, output)

    async def update(self, altered: Sequence[str], ended_ns: int, not_output: Iterable[str] = ()) -> None:
        """Bring a cleaned tree to the commit.

        Args:
            altered: The missing files, from :meth:`clean`.
            ended_ns: Time of that cleaning.
            not_output: Unsent files and folders that may be deleted; other output that has to go moves to DROPPED.

        Raises:
            UnusableWorkspace, OSError, ValueError, MeshError: The tree must not be used.
        """
        shutil.copy2(self.repository / "index", self.folder / "repo" / "index")
        changes = await self._changes()
        if self.path.stat().st_mode & 0o777 != FOLDER_MODE:
            altered = await run_sync(self._delete_private_files)
        added, deleted = ([path for path, kind in changes.items() if kind == one] for one in "AD")
        has_new_rules = _has_name([*changes, *altered], ".gitignore")
        may_delete = added or deleted or has_new_rules
        output = await run_sync(self._output, not_output) if may_delete else ()
        if added:
            await run_sync(lambda: self._drop(output, _in_the_way(output, set(added))))
            await run_sync(lambda: files.delete_altered(self.path, self.sent_files(), added))
        written = {path for path in (*changes, *altered) if changes.get(path) != "D"}
        await self._write(written, ended_ns, has_deletions=bool(deleted))
        if may_delete:
            (self.repository / _SURVEY).unlink(missing_ok=True)
            link, sent = (self.path / ".git").read_bytes(), await run_sync(self.sent_files)
            near = None if deleted or has_new_rules else added
            missing, others = await run_sync(files.delete_altered, self.path, sent, near)
            if missing:
                raise UnusableWorkspace("its files were changed from outside")
            await run_sync(self._outdate_outputs, deleted, sent, output)
            await self._delete_unignored(others, sent, output)
            (self.path / ".git").write_bytes(link)

    def _outdate_outputs(self, deleted: list[str], sent: Collection[str], output: Collection[str]) -> None:
        if deleted:
            files.outdate_outputs(self.path, deleted, {*sent, *self.in_place}, partial(self._drop, output))

    def _delete_private_files(self) -> list[str]:
        """Delete and list the sent files of a tree that version 0.4.0 or an older one wrote with private modes."""
        sent = self.sent_files()
        delete_paths(self.path, sent)
        missing, _ = files.delete_altered(self.path, sent)  # It also resets the modes of the folders.
        return missing

    async def delete_matches(self, patterns: Sequence[str], not_output: Iterable[str] = ()) -> None:
        """Delete the unsent files that match patterns from the top of the tree; output moves to DROPPED instead."""
        matches = await run_sync(lambda: list(find_matches(self.path, patterns, {*self.sent_files(), *self.in_place})))
        if matches:
            await run_sync(lambda: self._drop(self._output(not_output), matches))
            await run_sync(delete_paths, self.path, matches)

    async def _changes(self) -> dict[str, str]:
        """Return git's letter for each file in which the commit differs from the last one."""
        repo = self.folder / "repo"
        args = ["diff-index", "--cached", "-R", "-z", "--no-renames", self.commit]
        fields = split_paths(await self.git.run(args, git_dir=repo))
        changes = {path: head.split() for head, path in zip(fields[::2], fields[1::2], strict=True)}
        if _has_name(changes, ".gitattributes"):  # Git would not convert the unchanged files again.
            raise UnusableWorkspace(".gitattributes changed")
        if any(stat.S_ISLNK(int(head[1], 8)) for head in changes.values()):  # Tools see only the target's time.
            raise UnusableWorkspace("a symbolic link changed")
        return {path: head[-1] for path, head in changes.items()}

    async def _check_out_changes(self, written: Collection[str]) -> None:
        """Write some files, while git looks whether anybody has changed others since the tree was cleaned."""
        if len(written) > _FEW_FILES:
            await self.check_out()
            return
        # Git would read those again that were written in the second of the last index.
        args = ["diff-files", "--name-only", "-z", "--", *(f":(exclude,literal){path}" for path in written)]
        env = {
            "GIT_DIR": str(self.repository),
            "GIT_WORK_TREE": str(self.path),
            "GIT_OBJECT_DIRECTORY": str(self.folder / "repo" / "objects"),
        }
        _, differing = await run_both(
            partial(check_out, self.git, self.folder, self.commit, written),
            partial(self.git.run, args, cwd=self.path, env=env),
        )
        if not differing:
            if not written:  # Or git would read the files from the second of the last checkout again and again.
                os.utime(self.folder / "repo" / "index")
            self._keep_index()
        else:
            await self.check_out()

    async def _write(self, paths: Collection[str], ended_ns: int, *, has_deletions: bool) -> None:
        """Check the commit out so that every tool notices the change of some paths.

        Python compares only a source's size and second, so within one second a file may only grow. The ``make`` of
        macOS compares nothing but seconds.
        """
        await self._wait_past(ended_ns)
        second, next_ns = ended_ns // SECOND_NS, (ended_ns // SECOND_NS + 1) * SECOND_NS
        write = self.check_out if has_deletions else partial(self._check_out_changes, paths)
        if self._disk_time_ns() >= next_ns:
            await write()
            await run_sync(self._backdate, paths, next_ns)
            return
        before = await run_sync(find_states, self.path, paths)
        await write()
        unnoticed = [
            path
            for path, now in (await run_sync(find_states, self.path, paths)).items()
            if not LINUX
            or (old := before.get(path)) is None
            or (old.st_mtime_ns // SECOND_NS >= second and now.st_size <= old.st_size)
        ]
        if unnoticed:
            await run_sync(delete_paths, self.path, unnoticed)
            await self._wait_past(next_ns)
            await self._check_out_changes(unnoticed)

    def _backdate(self, paths: Collection[str], earliest_ns: int) -> None:
        """Move the times of written files one second back, if one is large and none gets earlier than a limit.

        Git would hash a file from the second of its index at each ``git status``.
        """
        states = find_states(self.path, paths) if len(paths) <= _FEW_FILES else {}
        times_ns = {path: state.st_mtime_ns - SECOND_NS for path, state in states.items()}
        if (
            any(state.st_size >= LARGE_FILE_BYTES for state in states.values())
            and min(times_ns.values()) >= earliest_ns
        ):
            set_source_times(self.folder, times_ns, len(self.commit) // 2)

    def _disk_time_ns(self) -> int:
        """Return the time that a file gets now, which lags the system's clock by up to a tick."""
        os.utime(self.repository)
        return self.repository.stat().st_mtime_ns

    def now_ns(self) -> int:
        """Return a time after every write so far."""
        return max(time.time_ns(), self._disk_time_ns())

    async def _wait_past(self, then_ns: int) -> None:
        while (behind_ns := then_ns - self._disk_time_ns()) >= 0:
            if behind_ns > CLOCK_WAIT_NS_MAX:
                raise UnusableWorkspace("the clock was set back")
            await trio.sleep(behind_ns / SECOND_NS + 0.001)

    async def _delete_unignored(self, paths: list[str], sent: Collection[str], output: Collection[str]) -> list[str]:
        """Delete what the sent rules do not ignore, level by level, and return the files.

        ``git clean`` would obey the ``.gitignore`` files that the task made.
        """
        deleted: list[str] = []
        seen: list[str] = []
        for _ in range(UNIGNORED_DEPTH_MAX):
            paths = [path for path in paths if path not in self.in_place]
            if not paths:
                await run_sync(self._outdate_outputs, deleted, sent, output)
                await run_sync(delete_empty_folders, self.path, set(seen).difference(deleted))
                return deleted
            ignored = await self._ignored(paths)
            unignored = [path for path in paths if path not in ignored]
            await run_sync(self._drop, output, unignored)
            gone, paths = await run_sync(files.delete_or_list, self.path, unignored, self.keep)
            deleted += gone
            seen += unignored
        raise UnusableWorkspace("its folders are too deep")

    async def _ignored(self, paths: Iterable[str]) -> set[str]:
        git = self.git.for_folder(self.path, self.repository)
        return set(map(os.fsdecode, await find_ignored(git, self.path, list(map(os.fsencode, paths)))))


def _in_the_way(paths: Iterable[str], added: set[str]) -> list[str]:
    """Return the files that git would delete in order to write some new ones."""
    taken = added | folders_of(added)
    return [path for path in paths if path in taken or not added.isdisjoint(parents(path))]


def _has_name(paths: Iterable[str], name: str) -> bool:
    return any(os.path.basename(path).casefold() == name for path in paths)
