"""Git work trees for terminals: makes, lists and removes them, without running anything that a repository names.

Filters, submodules, the hook and the setup script run later, in the terminal (:mod:`node.terminals.checkouts.prepare`).
A symbolic link in the node's folder records each work tree; no other one is ever removed.
"""

from __future__ import annotations

import itertools
import os
import re
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.disk import sync_to_disk
from mesh.base.errors import MeshError, OurFault, Refused, Usage
from node.base.config.run_settings import DISK_BYTES_MAX, RunSettings
from node.base.git.command import GitFailed, last_line
from node.base.messages.tasks import SETUP_PATH
from node.base.projects.identity import identify
from node.base.projects.work_tree import TreeFinder, WorkTree, resolved
from node.base.storage.checksummed import digest
from node.base.system.disk import read_start
from node.base.system.files import opened_folder
from node.tasks.state.context import TaskContext
from node.tasks.state.ref_store import open_store
from node.tasks.state.set_aside import keep_only_copies
from node.tasks.worker.carry import carry_files
from node.terminals.checkouts.branch import choose_branch
from node.terminals.checkouts.exclude import exclude
from node.terminals.checkouts.include import INCLUDE_FILE, copy_included
from node.terminals.checkouts.prepare import PENDING, STEPS, prepare_prefix
from node.terminals.checkouts.private_repository import INFO_BYTES_MAX, CheckoutGit, PrivateRepository
from node.terminals.checkouts.uncommitted import Uncommitted, commit_uncommitted, find_uncommitted, is_plain_copy
from node.undo.loss import Loss
from node.undo.store import Copy

WORKTREES_MAX = 256
"""Work trees that one machine has made and not removed; a further one is refused."""
COMMAND_S = 600.0
"""Seconds for one git command that makes or removes a work tree."""
KEPT_REFS = "refs/hivemesh/kept"


@dataclass(frozen=True, slots=True)
class Worktree:
    """A new work tree.

    Attributes:
        prefix: Words to put before the command of its terminal; see :meth:`Worktrees.prefix`.
        notes: What was done and what is left, for the user.
    """

    path: Path
    branch: str
    prefix: tuple[str, ...]
    notes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Removal:
    """The saved work of a removed work tree.

    Attributes:
        kept: The ref with its uncommitted work; None if it had none.
        copy: Its files that exist nowhere else, also ignored ones.
    """

    kept: str | None = None
    copy: Copy | None = None


@dataclass(frozen=True, slots=True)
class Summary:
    """The state of a work tree; None stands for what git cannot tell.

    Attributes:
        changed: Files with uncommitted work.
        merged: The main work tree's HEAD, or the default branch of ``origin``, contains its commit.
        used_ms: Last change of its index, HEAD or top folder.
    """

    branch: str | None
    project: str | None
    changed: int | None
    merged: bool | None
    used_ms: int | None


class Worktrees:
    """The work trees that this node has made.

    Args:
        folder: The node's folder for checkouts, beside the store of set-aside work.
        caches: Folder for the caches of setup scripts.
        environ: The node's environment.
        root: Returns the folder for new work trees.
        settings: Returns the settings of tasks.
        session_in: Returns the id of a session that runs in a folder but in none of the node's terminals, or None.
    """

    def __init__(
        self,
        folder: Path,
        caches: Path,
        environ: Mapping[str, str],
        root: Callable[[], Path],
        settings: Callable[[], RunSettings],
        session_in: Callable[[Path], str | None],
        tasks: TaskContext,
    ) -> None:
        self._tasks = tasks
        self.session_in = session_in
        self._folder = folder
        self._caches = caches
        self._git = CheckoutGit(folder, environ, COMMAND_S)
        self._root = root
        self._settings = settings
        self._changing = trio.Lock()

    async def add(self, cwd: Path, branch: str, start: str = "", *, setup: bool = True) -> Worktree:
        """Check a branch out into a new work tree of the repository around a folder; one that no remote has either
        begins at ``start`` or HEAD. Without ``setup``, its setup script is not run.

        Raises:
            Usage: There is no repository, or the branch's name or the start is invalid.
            Refused: The branch is checked out elsewhere, or git fails.
            OurFault: The disk failed.

        If cancelled: there is no work tree; the branch may exist.
        """
        source = TreeFinder().nearest(resolved(str(cwd)))
        if not source.git_dir:
            raise Usage(f"--worktree needs a git repository, and {cwd} is in none", hint="change to a checkout first")
        project = source.project() or "project"
        try:
            async with self._changing:
                chosen = await choose_branch(self._git, source, branch, start)
                path, is_whole = await trio.to_thread.run_sync(self._reserve, project, chosen.name), False
                try:
                    await self._git.run(source.top, "worktree", "add", "--no-checkout", str(path), *chosen.words)
                    left = await self._fill(WorkTree(str(path)), source, project, setup)
                    is_whole = True
                finally:
                    if not is_whole:
                        await self._undo(source, path)
        except GitFailed as failed:
            raise Refused(f"git cannot make the work tree: {last_line(failed.text)}", reason="git") from failed
        except OSError as error:
            hint = "choose another folder: hivemesh config set terminals.worktrees FOLDER"
            raise OurFault(f"the work tree cannot be made in {self._root()}: {error.strerror}", hint=hint) from error
        return Worktree(path, chosen.name, self.prefix(path), (chosen.done, f"its work tree is {path}", *left))

    def _reserve(self, project: str, branch: str) -> Path:
        if len(self.paths()) >= WORKTREES_MAX:
            raise Refused(
                f"this machine has {WORKTREES_MAX} work trees",
                reason="limit",
                hint="see hivemesh terminal worktrees --merged",
            )
        above, name = self._root() / project, re.sub(r"[^\w.-]", "-", branch)
        above.mkdir(parents=True, exist_ok=True)
        names = itertools.chain([name], (f"{name}-{number}" for number in itertools.count(2)))
        path = above.resolve() / next(one for one in names if not os.path.lexists(above / one))
        self._folder.mkdir(mode=0o700, exist_ok=True)
        self._link(path).unlink(missing_ok=True)
        self._link(path).symlink_to(path)
        with opened_folder(self._folder) as at:
            sync_to_disk(at)
        return path

    def _link(self, path: Path) -> Path:
        return self._folder / f"tree-{digest(os.fsencode(path))}"

    async def _fill(self, tree: WorkTree, source: WorkTree, project: str, setup: bool) -> list[str]:
        """Check the files out, copy the carried and the included ones, and store the steps that are left to the
        terminal; returns notes on what is still missing.
        """
        async with self._git.open_private(tree) as private:
            steps = ["filters"] if private.has_filters else []
            index = {"GIT_INDEX_FILE": f"{tree.git_dir}/index"}
            try:
                await private.run("read-tree", "--reset", "-u", "--no-recurse-submodules", "HEAD", env=index)
            except GitFailed:
                if not private.is_partial:
                    raise
                steps = ["fetch"]
            settings = self._settings()
            identity = await trio.to_thread.run_sync(identify, source) if settings.carry else ""
            with opened_folder(Path(tree.top)) as at:
                carried, withheld = await trio.to_thread.run_sync(carry_files, settings, project, identity, at)
            included, include_notes = await copy_included(self._git, source, Path(tree.top))
            if copied := set(map(os.fsencode, (*carried, *included))):
                # The private index is that from before the checkout, so this listing has the tracked files too.
                unignored = await private.paths("ls-files", "-o", "-z", "--exclude-standard")
                exclude(tree, copied.intersection(unignored))
        # The node's own setting, which turns hooks off, is among these.
        hooks = (await self._git.ask(tree.top, "config", "--type=path", "--get-all", "core.hooksPath")).split("\n")
        notes = await trio.to_thread.run_sync(_store_steps, tree, source, steps, hooks, setup)
        return [*include_notes, *notes, *filter(None, [withheld])]

    async def _undo(self, source: WorkTree, path: Path) -> None:
        with trio.CancelScope(shield=True), suppress(MeshError, OSError):
            await self._git.ask(source.top, "worktree", "remove", "--force", "--force", str(path))
            self._link(path).unlink()

    def prefix(self, path: Path) -> tuple[str, ...]:
        """Return the words that, before a command without a sandbox, finish a work tree once; empty if nothing is left
        to do.
        """
        tree, settings = WorkTree(str(path)), self._settings()
        if not self._link(path).is_symlink() or read_start(f"{tree.git_dir}/{PENDING}", 0) is None:
            return ()
        return prepare_prefix(tree, self._caches, settings.keep, (settings.disk_bytes_max or DISK_BYTES_MAX) // 4)

    def paths(self) -> list[Path]:
        """List the work trees that exist."""
        found = (link.readlink() for link in self._folder.glob("tree-*") if link.is_symlink())
        return sorted(path for path in found if os.path.isfile(path / ".git"))

    def find(self, text: str) -> Path | None:
        """Find a work tree by its absolute path or its branch.

        Raises:
            Usage: Several have that branch.
        """
        found = [path for path in self.paths() if resolved(text) == str(path) or text == WorkTree(str(path)).branch()]
        if len(found) > 1:
            raise Usage(
                f"several work trees have the branch {text}: {', '.join(map(str, found))}", hint="name one by its path"
            )
        return found[0] if found else None

    async def summary(self, path: Path) -> Summary:
        """Read the state of a work tree."""
        tree, branch, changed, merged, times = WorkTree(str(path)), None, None, None, []
        with suppress(MeshError):
            branch = await self._git.branch(tree)
            async with self._git.open_private(tree) as private:
                changed = (await find_uncommitted(private)).count
            others = ("--not", "HEAD", "refs/remotes/origin/HEAD", "--")
            merged = bool(private.head) and not await self._git.run(
                tree.common_dir, "rev-list", "-1", "--ignore-missing", private.head, *others
            )
        for place in (tree.top, f"{tree.git_dir}/index", f"{tree.git_dir}/HEAD"):
            with suppress(OSError, ValueError):
                times.append(os.stat(place).st_mtime_ns // 1_000_000)
        return Summary(branch, tree.project(), changed, merged, max(times, default=None))

    async def check_removal(self, path: Path, *, force: bool) -> None:
        """Raise what :meth:`remove` would refuse, without changing anything."""
        if os.path.lexists(path):  # noqa: ASYNC240
            async with self._git.open_private(self._own(path)) as private:
                await self._work_to_keep(private, force)

    async def remove(self, path: Path, *, force: bool) -> Removal:
        """Remove a work tree, after setting aside its files that exist nowhere else; the branch stays.

        Raises:
            Refused: It has uncommitted work or a running session and ``force`` is not given, is locked, holds another
                repository, or has files that cannot be set aside.
            OurFault: The work cannot be stored; the tree stays.
        """
        kept = copy = None
        async with self._changing:
            if os.path.lexists(path):  # noqa: ASYNC240
                tree = self._own(path)
                async with self._git.open_private(tree) as private:
                    if work := await self._work_to_keep(private, force):
                        commit = await commit_uncommitted(private, work)
                        ref = f"{KEPT_REFS}/{path.name}-{time.strftime('%Y%m%d', time.gmtime())}-{commit[:8]}"
                        store = await open_store(self._tasks, Path(tree.top))
                        await store.change([f"update {ref} {commit}"])
                        kept = store.address(ref)
                copy = await keep_only_copies(
                    self._folder.with_name("undo"),
                    Loss(paths=[tree.top]),
                    "hivemesh terminal remove --worktree",
                    link=True,
                )
                with trio.CancelScope(shield=True):
                    # Without --force, git would run its own status there, with the repository's filters.
                    await self._git.run(tree.common_dir, "worktree", "remove", "--force", tree.top)
            with suppress(OSError):
                if copy is None:  # Else ``undo`` may bring the tree back, which is then listed again.
                    self._link(path).unlink()
                self._forget_oldest_removed()
                path.parent.rmdir()
        return Removal(kept, copy)

    def _forget_oldest_removed(self) -> None:
        removed = sorted(
            (link for link in self._folder.glob("tree-*") if not link.exists()),
            key=lambda link: link.lstat().st_mtime_ns,
        )
        for link in removed[:-WORKTREES_MAX]:
            link.unlink()

    def _own(self, path: Path) -> WorkTree:
        tree = WorkTree(str(path))
        if not self._link(path).is_symlink() or path.is_symlink():
            raise Refused(
                f"{path} is no work tree that hivemesh made",
                reason="no_worktree",
                hint="see hivemesh terminal worktrees",
            )
        if not tree.linked:
            hint = f"if that was moved, run in it: git worktree repair {path}; else delete the folder yourself"
            raise Refused(f"{path} has lost its repository", reason="broken_repository", hint=hint)
        if os.path.lexists(f"{tree.git_dir}/locked"):
            raise Refused(f"the work tree {path} is locked", reason="locked", hint=f"git worktree unlock {path}")
        return tree

    async def _work_to_keep(self, private: PrivateRepository, force: bool) -> Uncommitted | None:
        top, work = private.tree.top, await find_uncommitted(private)
        if not force and (session := self.session_in(Path(top))):
            raise Refused(
                f"the session {session[:8]} runs in {top}", reason="in_use", hint="end it first, or use --force"
            )
        if nested := [name for name in work.nested if not await is_plain_copy(self._git, private.tree, name)]:
            message = f"{top} holds another repository, whose work cannot be kept: {os.fsdecode(nested[0])!r}"
            raise Refused(
                message,
                reason="nested",
                hint="move it away; in a submodule, commit and push the work, or drop it: git submodule deinit -f PATH",
            )
        if has_autostash(private.tree):
            raise Refused(
                f"a stopped rebase or merge in {top} has put uncommitted work aside",
                reason="uncommitted",
                hint="finish or abort it first",
            )
        loose = private.head and await self._git.run(
            top, "rev-list", "-1", private.head, "--not", "--branches", "--tags", "--remotes", "--"
        )
        if not work.count and not loose:
            return None
        if not force:
            what = (
                f"uncommitted work in {work.count} file{'s' * (work.count > 1)}"
                if work.count
                else "commits that are on no branch"
            )
            raise Refused(
                f"{top} has {what}", reason="uncommitted", hint="--force removes it and keeps a copy of the work"
            )
        return work


def _store_steps(tree: WorkTree, source: WorkTree, first: list[str], hooks: list[str], setup: bool) -> list[str]:
    """Write the file :data:`PENDING` if a step is left, and return the notes on what the work tree lacks."""
    top, is_empty = Path(tree.top), "fetch" in first
    has = {
        "submodules": (top / ".gitmodules").is_file(),
        "hook": any(os.access(top / one / "post-checkout", os.X_OK) for one in (f"{tree.common_dir}/hooks", *hooks)),
        "setup": setup and (top / SETUP_PATH).is_file(),
    }
    steps = [*first, *(step for step, is_there in has.items() if is_there or (is_empty and step != "setup"))]
    if steps:
        with open(f"{tree.git_dir}/{PENDING}", "xb") as file:
            file.write(os.fsencode(f"{' '.join([*steps, *['no-setup'] * (not setup)])}\n{source.git_dir}"))
    shown = [*["fetch"] * is_empty, *(step for step, is_there in has.items() if is_there)]
    notes = []
    if not is_empty and b"filter=lfs" in (read_start(f"{top}/.gitattributes", INFO_BYTES_MAX) or b""):
        if "filters" in first:
            shown.insert(0, "filters")
        else:
            notes.append("its files of Git LFS are only pointers; to get them, there: git lfs install && git lfs pull")
    if shown:
        notes.append(f"the terminal first {', then '.join(STEPS[step] for step in shown)}")
    if not is_empty and os.path.isfile(f"{source.top}/.env") and not os.path.lexists(top / ".env"):
        notes.append(f".env is not copied; if every work tree needs it, list it in {INCLUDE_FILE}")
    return notes


def has_autostash(tree: WorkTree) -> bool:
    """Tell whether a stopped rebase or merge has put uncommitted work aside."""
    return any(
        os.path.lexists(f"{tree.git_dir}/{name}")
        for name in ("rebase-merge/autostash", "rebase-apply/autostash", "MERGE_AUTOSTASH")
    )
