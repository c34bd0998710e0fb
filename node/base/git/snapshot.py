"""Snapshot of the work tree: records the code as it is now as one commit, without changing the user's repository.

Git works on a copy of the user's index and writes new objects to the task's own repository, which borrows the
user's objects. So the user's repository does not even get a loose object. Commands that the user's configuration or
a hostile checkout would run are switched off.

The tree contains only files, so that the worker has nothing to fetch: files of submodules as they are here, and the
content of Git LFS files instead of pointers if this machine has it (decisions/0031).
"""

from __future__ import annotations

import os
import re
import shutil
import tempfile
import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import accumulate
from pathlib import Path

import trio

from mesh.base.errors import Refused, write_fault
from mesh.base.printable import escaped_exactly, first_few
from node.base.git.bare import add_alternate, cut_history, link_large_objects, make_bare, object_id
from node.base.git.base_branches import BaseScope, choose_bases
from node.base.git.broken_links import BrokenLink, find_broken_links
from node.base.git.command import Git, GitFailed, last_line
from node.base.git.compression import NO_COMPRESSION, find_uncompressed
from node.base.git.empty_folders import find_empty_folders, find_ignored, folders_above
from node.base.git.history import History, estimate_history, find_boundary, fits, rest_fits
from node.base.git.index import CACHED, HIDDEN, INTENDED, IndexChanges, IndexEntry
from node.base.git.index_listing import IndexListing
from node.base.git.lfs import is_content_of, replace_lfs_pointers
from node.base.git.parallel import run_both
from node.base.git.record_state import SnapshotCommit, StagedCheckout, own_boundary, read_branch, record_state
from node.base.git.repository import BROKEN, NO_TREE, Repository, find_repository, remember
from node.base.git.restricted import SETTLED_NS, list_restricted
from node.base.git.split_files import split_files
from node.base.git.state_commit import write_commit
from node.base.git.store_large import store_large
from node.base.git.tree_check import case_clashes
from node.base.git.tree_refs import cut_tree_refs, storing_tree_refs
from node.base.git.untracked import (
    AS_CHOSEN,
    HALF_WRITTEN,
    UNTRACKED_LIMIT,
    Choice,
    FindReceived,
    Uncommitted,
    UntrackedFile,
    check_new_untracked,
    may_encrypt,
)
from node.base.messages.place import ENVIRONMENTS_MAX, PLACE_PATH_BYTES_MAX
from node.base.messages.tasks import SETUP_PATH
from node.base.operations.questions import NO_ANSWERS, Answers

SNAPSHOT_MESSAGE = b"the work tree as it was sent"
"""Message of the commit that holds uncommitted changes."""
NAMED_MAX = 5
"""Number of files that a note about an incomplete tree names; further ones are only counted."""
LISTED_BYTES_MAX = 256 << 20
"""Size of the list of objects that a tree needs; with a longer list the task is refused (`limit`)."""
SUBMODULES_MAX = 200
"""Number of submodules in one repository; with more the task is refused (`limit`)."""
SUBMODULE_DEPTH_MAX = 8
"""Number of levels of nested submodules; with more the task is refused (`limit`)."""
PATHSPECS_MAX = 100
"""Paths that one git command gets as arguments; for more, it searches the whole tree."""
# The copy of the index lives for a moment, so git 2.40 and later need not hash it at each write.
_STAGE_CONFIG = {"core.ignoreStat": "false", "index.skipHash": "true"}
_UNREADABLE = re.compile(rb"(?m)^warning: could not open directory '(.+)/': ")
_COMMITTED = re.compile(rb"^committer .* ([0-9]{1,15}) [+-][0-9]{4}$", re.MULTILINE)

_MISSING = re.compile(
    r"missing (blob|tree|commit|tag|object)\b|unable to (read|find|get size of|get type of) (tree |sha1 file |object "
    r")?[(0-9a-f]{7}"
    r"|could not (read|fetch) [0-9a-f]{7}|bad (tree )?object\b|invalid object [0-7]{6}|not a tree object|failed to "
    r"traverse",
    re.IGNORECASE,
)
"""Messages of git about objects that a repository does not have."""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """Snapshot of a tree that is sent.

    Attributes:
        commit: Id of the commit; HEAD or the requested commit itself if nothing differs from it.
        untracked: Untracked files in the tree.
        notes: Notes for the user, one line each.
        setup: Git's id of the setup script, as bytes; empty if there is none.
        boundary: Commits whose parents are not sent.
        git_state: Id of its state commit; empty if the changes arrive committed.
        empty_folders: Folders of the work tree that a checkout of the commit lacks.
        broken_links: Links that work in the work tree and not in a checkout.
        private: Its private files, as ``Choice`` names them.
        paths: Those of its files and folders that may be private.
        environments: The untracked virtual environments that were left out.
        ignored: The ignored files, and folders with a final slash; None if a commit was taken.
        dropped: The untracked files that were left out on request or by a choice, each with the reason.
        reverted: The same for the tracked files of which the committed version goes.
        withheld: The further files that stay here, or of which the committed version goes.
        indexes_ns: The ctimes of its indexes; the present time for one by which git could miss a write to a file.
        unsure: The files whose content or time may differ from that in another snapshot with the same indexes.
        has_other_branches: It has commits that the history of HEAD lacks.
        pieces: Id of its commit in pieces, which is sent in its place; empty if all files go whole.
    """

    repository: Repository
    commit: str
    untracked: tuple[UntrackedFile, ...]
    notes: tuple[str, ...]
    setup: bytes = b""
    boundary: tuple[bytes, ...] = ()
    git_state: str = ""
    empty_folders: tuple[bytes, ...] = ()
    broken_links: tuple[BrokenLink, ...] = ()
    private: tuple[str, ...] = ()
    paths: Collection[bytes] = ()
    environments: tuple[bytes, ...] = ()
    ignored: list[str] | None = None
    dropped: Mapping[str, str] = field(default_factory=dict)
    reverted: Mapping[str, str] = field(default_factory=dict)
    withheld: tuple[str, ...] = ()
    indexes_ns: tuple[int, ...] = ()
    unsure: Collection[bytes] = ()
    has_other_branches: bool = False
    pieces: str = ""


async def take_snapshot(
    git: Git,
    repository: Repository,
    sent: Path,
    *,
    yes: bool,
    ref: str = "",
    earlier: Path | None = None,
    history: History = "all",
    keep_dirty: bool = False,
    caller_index: Path | None = None,
    base_scope: BaseScope = "none",
    find_known: Callable[[], str] | None = None,
    find_received: FindReceived | None = None,
    with_layout: bool = False,
    in_pieces: bool = False,
    is_environment: Callable[[str], bool] | None = None,
    declined: Collection[str] = (),
    choose: Callable[[Uncommitted], Awaitable[Choice]] | None = None,
    answers: Answers = NO_ANSWERS,
) -> Snapshot:
    """Record the work tree (HEAD, changes, and untracked files that are not ignored), or take a given commit.

    Args:
        git: Runs git with the user's own configuration.
        repository: Repository found by :func:`node.base.git.repository.find_repository`.
        sent: Path of the bare repository to create for the new objects; it borrows the other ones from the user's
            repository.
        yes: Send untracked files without asking, whatever their number and size.
        ref: Commit to send instead of the work tree; empty sends the work tree.
        earlier: ``sent`` of an earlier snapshot of this repository; large objects in both are stored once.
        history: How much history is sent.
        keep_dirty: Also record the branch, HEAD and index; a ``ref`` has none.
        caller_index: The index that is recorded in place of the repository's own, which still decides what is sent.
        base_scope: The base branches that are recorded.
        find_known: Names a commit whose history the receiver has, or none; asked only if the whole is too large.
        find_received: Names the files that need no yes, because the receiver has their content.
        with_layout: Also find the empty folders and the broken links; a ``ref`` has none.
        in_pieces: Also write a commit in pieces, if large files are edited.
        is_environment: Tells by its absolute path whether an untracked folder is left out.
        declined: Untracked files and folders that are left out, and tracked files whose committed version goes.
        choose: Decides on the other files whose content is in no commit; without it, all go.
        answers: The caller's answers about many or large files.

    Returns:
        The snapshot.

    Raises:
        Refused: Untracked files need a yes, objects are missing, or ``ref`` names no commit.
        OurFault: The disk cannot be written.

    If cancelled: the user's repository is unchanged; a part of ``sent`` may exist.
    """
    commit = await _resolve(git, repository, ref) if ref else ""
    keep_dirty = keep_dirty and not ref
    with tempfile.TemporaryDirectory(prefix="snapshot-", dir=sent.parent) as folder:
        try:
            make_bare(sent, sha256=repository.sha256, alternates=[repository.objects])
            shared = link_large_objects(earlier, sent) if earlier else {}
            stage = _Stage(git, repository, sent, Path(folder), commit, in_pieces=in_pieces)
            shallow = (own_boundary(repository) or ()) if keep_dirty else ()
            cut_history(sent, shallow)
            parent, notes = await _choose_parent(
                git, repository, sent, commit or repository.head, history, shallow, find_known
            )
            async with storing_tree_refs(git, repository, parent, sent) as found_bases:
                await stage.prepare()
                await stage.read_caller_index(caller_index)
                environments = stage.leave_out(is_environment) if is_environment else ()
                dropped: dict[str, str] = {}
                reverted: dict[str, str] = {}
                untracked: tuple[UntrackedFile, ...] = ()
                choice = Choice()
                if not commit:
                    await _withhold(stage, dict.fromkeys(declined, AS_CHOSEN), dropped, reverted)
                    if choose is not None:
                        choice = await choose(await _list_uncommitted(stage))
                        await _withhold(stage, choice.withheld, dropped, reverted)
                    untracked = stage.list_untracked()
                if not yes:
                    await check_new_untracked(untracked, find_received, answers)
                await stage.add()
                write = partial(stage.commit, with_history=parent is not None)
                made, (checkouts, of_files) = await run_both(write, partial(stage.describe, keep_dirty=keep_dirty))
            taken, git_state = made.commit, ""
            boundary = await find_boundary(git, sent, parent, history) if parent and isinstance(history, int) else ()
            if parent and boundary:
                cut_history(sent, {*boundary, *shallow})
                notes += await cut_tree_refs(git, repository, parent, sent)
            if parent and shallow:
                boundary = tuple(sorted({*boundary, *shallow}))
            if shared:
                await _delete_unneeded(git, sent, taken, shared)
            split = await stage.split(made, earlier, keep_dirty=keep_dirty)
            bases = []
            if keep_dirty:
                bases = await choose_bases(git, sent, repository, parent, found_bases, base_scope, history)
                tips = [base.tip for base in bases]
                git_state, boundary, differences = await record_state(
                    git, sent, checkouts, split or made, boundary, history, tips
                )
                notes += differences
            setup = await setup_in(git, sent, taken) if stage.has(SETUP_PATH) else b""
            if not setup and (repository.top / SETUP_PATH).is_symlink() and stage.has(SETUP_PATH):
                notes = [*notes, f"{SETUP_PATH} does not run: it is a link to a file that is not sent"]
            notes = [*notes, *of_files]
            snapshot = Snapshot(
                repository, taken, untracked, tuple(notes), setup, boundary, git_state, private=choice.private
            )
            snapshot = replace(
                snapshot,
                withheld=tuple(choice.withheld),
                indexes_ns=tuple(stage.index_times()),
                unsure=stage.list_unsure(),
                has_other_branches=not all(base.is_merged for base in bases),
                pieces=split.commit if split else "",
            )
            if not with_layout or commit:
                notes += withheld_notes(dropped, reverted)
                return replace(snapshot, paths=stage.list_sent(), notes=tuple(notes))
            snapshot = replace(
                snapshot,
                environments=environments,
                ignored=await stage.list_ignored(),
                dropped=dropped,
                reverted=reverted,
            )
            empty_folders = await stage.list_empty_folders()
            broken_links = await stage.list_broken_links(empty_folders)
            paths = await stage.list_maybe_private() + empty_folders
            return replace(snapshot, empty_folders=tuple(empty_folders), paths=paths, broken_links=tuple(broken_links))
        except GitFailed as failed:
            raise explain(failed) from failed
        except OSError as error:
            raise write_fault("the snapshot of the work tree", error, hint="check the disk") from error


async def _list_uncommitted(stage: _Stage) -> Uncommitted:
    untracked = [file.path for file in stage.list_untracked()]
    unrecorded = list(map(os.fsdecode, await stage.list_unrecorded()))
    return Uncommitted(untracked, unrecorded, stage.list_edited, stage.list_ignored)


async def _withhold(
    stage: _Stage, reasons: Mapping[str, str], dropped: dict[str, str], reverted: dict[str, str]
) -> None:
    """Take some paths out of a stage, and add their files to ``dropped`` or ``reverted``, each with its reason."""
    for reason in dict.fromkeys(reasons.values()):
        paths = {os.fsencode(path) for path, why in reasons.items() if why == reason}
        dropped |= dict.fromkeys(map(os.fsdecode, stage.decline(paths)), reason)
        reverted |= dict.fromkeys(map(os.fsdecode, await stage.revert(paths)), reason)


def withheld_notes(dropped: Mapping[str, str], reverted: Mapping[str, str]) -> list[str]:
    """Name the files that a snapshot lacks, and those of which it has the committed version."""
    notes = []
    for fate, reasons in (("not sent", dropped), ("sent as committed", reverted)):
        for reason in dict.fromkeys(reasons.values()):
            paths = [os.fsencode(path) for path, why in reasons.items() if why == reason]
            notes.append(f"{fate}, {reason}: {_some(paths)}")
    return notes


async def _choose_parent(
    git: Git,
    repository: Repository,
    sent: Path,
    base: str | None,
    history: History,
    shallow: tuple[bytes, ...],
    find_known: Callable[[], str] | None,
) -> tuple[str | None, list[str]]:
    """Return the commit whose history goes with the tree, or None; and a note if the user did not ask for that."""
    if base is None or history == "none":
        return None, []
    if repository.shallow and not shallow:
        return None, ["this repository is a shallow clone, so the tree is sent without its history"]
    if history == "auto" and not fits(size := await estimate_history(git, sent, repository.top, base)):
        if find_known and (known := find_known()) and await rest_fits(git, sent, base, known):
            return base, []
        return None, [
            f"the history is too large to send (about {size >> 20} MiB), so the task gets no earlier commits and no "
            "tags, and a version taken from git will be wrong; --history N sends the last N commits"
        ]
    return base, []


async def _delete_unneeded(git: Git, sent: Path, commit: str, shared: dict[str, Path]) -> None:
    """Delete large objects of an earlier snapshot that this one does not contain."""
    listing = ["rev-list", "--objects", "--no-object-names", f"{commit}^{{tree}}"]
    needed = (await git.run(listing, git_dir=sent, stdout_bytes_max=LISTED_BYTES_MAX)).decode().split()
    for name in shared.keys() - set(needed):
        shared[name].unlink(missing_ok=True)


async def _resolve(git: Git, repository: Repository, ref: str) -> str:
    try:
        found = await git.run(
            ["rev-parse", "--verify", "--quiet", "--end-of-options", f"{ref}^{{commit}}"], cwd=repository.top
        )
    except GitFailed as failed:
        raise Refused(
            f"--ref {escaped_exactly(ref[:80])} names no commit in this repository",
            reason="ref",
            hint="see git log and git branch -a",
        ) from failed
    return found.decode().strip()


async def setup_in(git: Git, repository: Path, commit: str) -> bytes:
    """Return git's id of the setup script in a commit's tree, as bytes; empty if there is none.

    Raises:
        GitFailed: The commit is missing.
    """
    entry = await git.run(["ls-tree", "-z", commit, "--", SETUP_PATH], git_dir=repository)
    mode, _, rest = entry.partition(b" blob ")
    if mode == b"120000":  # A link counts as its target, so that a consent is for the code that runs.
        args = ["cat-file", "--batch-check=%(objecttype) %(objectname)", "--follow-symlinks"]
        found = (await git.run(args, git_dir=repository, feed=f"{commit}:{SETUP_PATH}\n".encode())).split()
        return bytes.fromhex(found[1].decode()) if found[0] == b"blob" else b""
    return bytes.fromhex(rest.partition(b"\t")[0].decode())


def explain(failed: GitFailed) -> Refused:
    """Convert a git error into a refusal that tells the user how to fix the repository."""
    if _MISSING.search(failed.text):
        return Refused(
            f"objects of the tree or its history are missing in this repository: {last_line(failed.text)}",
            reason="incomplete",
            hint=(
                "fetch what is missing (in a partial clone: git archive HEAD >/dev/null; in a shallow one: "
                "git fetch --unshallow), "
            )
            + NO_TREE,
        )
    return Refused(
        f"git cannot send this tree: {last_line(failed.text)}", reason="git", hint="see git status, " + NO_TREE
    )


class _Stage:
    """Stages a repository and its submodules for a snapshot, on copies of their indexes.

    Args:
        git: Runs git with the user's own configuration.
        repository: Repository to stage.
        sent: Repository that gets the new objects.
        folder: Directory for the copies of the indexes.
        commit: Commit to take instead of the work tree, or empty.
        depth: Number of repositories that contain this one.
        in_pieces: Its edited large files will be split.
    """

    def __init__(
        self,
        git: Git,
        repository: Repository,
        sent: Path,
        folder: Path,
        commit: str,
        depth: int = 0,
        *,
        in_pieces: bool = False,
    ) -> None:
        self._git = git
        self._repository = repository
        self._sent = sent
        self._folder = folder
        self._commit = commit
        self._depth = depth
        self._in_pieces = in_pieces
        index = Path(tempfile.mkdtemp(dir=folder)) / "index"
        self._env = {"GIT_INDEX_FILE": str(index), "GIT_OBJECT_DIRECTORY": str(sent / "objects")}
        self._paths: list[bytes] = []
        self._below: dict[bytes, _Stage] = {}
        self._absent: list[bytes] = []
        self._nested: list[bytes] = []
        self._warnings: list[bytes] = []
        self._others: list[bytes] = []
        self._ignored: set[bytes] = set()
        self._untracked_folders: list[bytes] = []
        self._untracked: list[bytes] = []
        self._local: list[bytes] = []
        self._reverted: set[bytes] = set()
        self._unfetched: list[bytes] = []
        self._pointers: list[bytes] = []
        self._in_lfs: list[bytes] = []
        self._unfiltered: list[bytes] = []
        self._listed = IndexListing()
        self._restaged: dict[bytes, list[bytes]] = {}
        self._index_ns = time.time_ns()  # No cache has this key.
        self._is_sparse = False
        self._changed: dict[bytes, bytes] = {}
        self._reread: Collection[bytes] = ()
        self._under_filter: Mapping[bytes, bytes] = {}

    async def _run(self, *args: str, feed: bytes = b"", config: Mapping[str, str] = {}) -> bytes:
        return await self._git.run(
            list(args),
            cwd=self._repository.top,
            env=self._env,
            config={**self._repository.filters, **_STAGE_CONFIG, **config},
            feed=feed,
            warnings=self._warnings,
        )

    async def _update_index(self, paths: Collection[bytes], *options: str, config: Mapping[str, str] = {}) -> None:
        if paths:
            await self._run("update-index", "-z", *options, "--stdin", feed=b"\0".join(paths) + b"\0", config=config)

    async def _store_files(self, paths: Collection[bytes], *options: str) -> None:
        """Stage files as they are on disk."""
        if not paths:
            return
        as_they_are = await trio.to_thread.run_sync(find_uncompressed, self._repository.top, paths)
        await self._update_index([path for path in paths if path not in as_they_are], *options)
        await self._update_index(as_they_are, *options, config=NO_COMPRESSION)

    async def prepare(self) -> None:
        """Copy the index, or fill one from the commit, and find the submodules."""
        repository, index = self._repository, self._env["GIT_INDEX_FILE"]
        if self._commit:
            await self._run("read-tree", self._commit)
            await self._list_files()
        else:
            if repository.index.exists():
                # Git reads files again that are as new as the index. So its time is taken first: if the index is
                # replaced meanwhile, a later time could hide an edit that kept a file's size.
                written_ns = repository.index.stat().st_mtime_ns
                shutil.copyfile(repository.index, index)
                os.utime(index, ns=(written_ns, written_ns))
                changed_ns = repository.index.stat().st_ctime_ns
                if repository.compares_ctime and self._index_ns - changed_ns > SETTLED_NS:
                    self._index_ns = changed_ns
            self._others, has_gaps = await run_both(self._list_others, self._stage_changes)
            # An entry that is gone now may have hidden what is in its place, and only now are sparse rules known.
            if has_gaps or self._is_sparse:
                self._others = await self._list_others()
        links = self._listed.submodules
        if len(links) > SUBMODULES_MAX or (links and self._depth >= SUBMODULE_DEPTH_MAX):
            raise Refused(
                f"the repository has too many submodules: {len(links)} at depth {self._depth + 1}",
                reason="limit",
                hint="run the task from another directory, " + NO_TREE,
            )
        for path, recorded in links.items():
            await self._add_submodule(path, recorded)

    async def read_caller_index(self, index: Path | None) -> None:
        """Note the heads of another index at the paths where it differs; call it after :meth:`prepare`."""
        if index is None:
            return
        copy = self._folder / "caller-index"
        with suppress(FileNotFoundError):  # The commit has ended, and the own index has taken its place.
            shutil.copyfile(index, copy)
            listing = ["ls-files", "-s", "-v", "-z"]
            env = {"GIT_INDEX_FILE": str(copy)}
            listed = IndexListing(await self._git.run(listing, cwd=self._repository.top, env=env))
            self._restaged = {path: listed.heads(path) for path in listed.differences(self._listed)}

    async def _list_files(self) -> IndexListing:
        self._listed = IndexListing(await self._run("ls-files", "-s", "-v", "-z"))
        self._paths = self._listed.files
        return self._listed

    async def _list_others(self) -> list[bytes]:
        """List untracked files and nested repositories, and note the untracked folders and the ignored paths.

        Only with ``--directory`` does git list empty folders, but then not the files in untracked ones.
        """
        beside = (await self._run("ls-files", "-z", "-o", "--directory")).split(b"\0")[:-1]
        if self._is_sparse:  # This pass over the tree also reads the rules that are not checked out.
            unignored = await self._run("ls-files", "-z", "-o", "--directory", "--exclude-standard")
            self._ignored = set(beside).difference(unignored.split(b"\0"))
        else:
            ignored = await find_ignored(self._git, self._repository.top, [path.removesuffix(b"/") for path in beside])
            self._ignored = {path for path in beside if path.removesuffix(b"/") in ignored}
        outermost = [path for path in beside if path not in self._ignored]
        self._untracked_folders = [path[:-1] for path in outermost if path.endswith(b"/")]
        others = {*await self._list_inside(), *(path for path in outermost if not path.endswith(b"/"))}
        return sorted(path for path in others if not HALF_WRITTEN.search(path))

    async def _list_inside(self, *options: str) -> list[bytes]:
        if not self._untracked_folders:
            return []
        pathspecs = []
        # With paths, git drops the rest of the index, and so the rules that are not checked out.
        if len(self._untracked_folders) <= PATHSPECS_MAX and not self._is_sparse:
            pathspecs = [f":(literal){os.fsdecode(folder)}" for folder in self._untracked_folders]
        listed = await self._run("ls-files", "-z", "-o", "--exclude-standard", *options, "--", *pathspecs)
        return listed.split(b"\0")[:-1]

    async def list_ignored(self) -> list[str]:
        """List the ignored paths of this repository and its submodules, without another pass over the tree."""
        ignored = list(map(os.fsdecode, self._ignored.union(await self._list_inside("--ignored", "--directory"))))
        for path, stage in self._below.items():
            ignored += [f"{os.fsdecode(path)}/{inner}" for inner in await stage.list_ignored()]
        return ignored

    async def _list_changes(self) -> dict[bytes, bytes]:
        """List the files that differ from the index, each with git's letter for the kind of change."""
        options = ("--name-status", "-z", "--no-renames", "--ignore-submodules=all", "--no-ext-diff")
        fields = (await self._run("diff-files", *options)).split(b"\0")
        return dict(zip(fields[1::2], fields[0::2], strict=False))

    async def _stage_changes(self) -> bool:
        """Stage tracked files as they are on disk, also those that git does not compare with the disk or would store
        converted by a filter. Returns whether entries may have left the index.
        """
        listed, changed = await run_both(self._list_files, self._list_changes)
        self._changed = changed
        absent = {
            path: listed.object_id(path)
            for path, tag in listed.marked.items()
            if tag in (b"S", b"s") and not self._on_disk(path)
        }
        self._is_sparse = any(os.path.basename(path) == b".gitignore" for path in absent)
        await self._leave_out_unfetched(absent)
        self._under_filter = await self._filtered(listed.files)
        unread = {
            path: listed.heads(path)[0]
            for path in sorted({*listed.marked, *self._under_filter})
            if path not in listed.conflicts and path not in absent
        }
        if unread:
            # An entry that is written anew has neither such a mark nor a file time, so git reads the file.
            await self._run(
                "update-index",
                "-z",
                "--index-info",
                feed=b"".join(head + b"\t" + path + b"\0" for path, head in unread.items()),
            )
            changed = self._reread = await self._list_changes()
        # Deletions first: git refuses a file in place of a directory, and the reverse, while the index lists the
        # earlier one.
        options = ("--index-version=4", "--add")  # It shortens the paths, so there is less to write and to read again.
        await self._update_index([path for path in changed if changed[path] == b"D"], *options, "--force-remove")
        edited = [
            path for path in changed if self._in_pieces and changed[path] == b"M" and path not in listed.conflicts
        ]
        stored = await store_large(self._git, self._run, self._repository, self._sent, edited)
        others = [path for path in changed if changed[path] != b"D" and path not in stored]
        await self._store_files(others, *options, "--remove")
        if unread:
            fresh = (entry.partition(b"\t")[::2] for entry in (await self._run("ls-files", "-s", "-z")).split(b"\0"))
            self._local = [path for head, path in fresh if unread.get(path, head) != head]
        self._local += [path for path in self._under_filter if path in listed.conflicts]
        return bool(self._unfetched or set(changed.values()) - {b"M"})

    async def _leave_out_unfetched(self, absent: dict[bytes, bytes]) -> None:
        """Leave out files that neither the sparse checkout nor the partial clone has on this machine.

        Args:
            absent: Object id of each file that the sparse checkout leaves out.
        """
        if not absent or not self._repository.shallow:
            return
        listed = await self._run("rev-list", "--objects", "--no-object-names", "--missing=print", "--indexed-objects")
        missing = {line[1:] for line in listed.split() if line.startswith(b"?")}
        self._unfetched = [path for path, one in absent.items() if one in missing]
        if self._unfetched:
            await self._update_index(self._unfetched, "--force-remove")
            gone = set(self._unfetched)
            self._paths = [path for path in self._paths if path not in gone]

    async def _filtered(self, paths: Collection[bytes]) -> dict[bytes, bytes]:
        """Return the filter of each file that one of the user's configuration converts; Git LFS is left out."""
        drivers = {name.split(".", 1)[1].rpartition(".")[0].encode() for name in self._repository.filters} - {b"lfs"}
        if not drivers or not paths:
            return {}
        fields = (await self._run("check-attr", "-z", "--stdin", "filter", feed=b"\0".join(paths) + b"\0")).split(b"\0")
        return {path: value for path, value in zip(fields[0::3], fields[2::3], strict=False) if value in drivers}

    def _on_disk(self, path: bytes) -> bool:
        return os.path.lexists(os.path.join(os.fsencode(self._repository.top), path))

    async def _add_submodule(self, path: bytes, recorded: str) -> None:
        """Add a submodule: its work tree, or with a commit the version that the commit records. A submodule without a
        checkout is left out.
        """
        place = self._repository.top / os.fsdecode(path)
        try:
            found = await find_repository(self._git, place) if place.is_dir() and not place.is_symlink() else None
        except Refused as refused:
            if refused.reason != BROKEN:
                raise
            found = None
        if found is None or found.top != place:
            self._absent.append(path)
            return
        add_alternate(self._sent, found.objects)
        stage = _Stage(self._git, found, self._sent, self._folder, recorded if self._commit else "", self._depth + 1)
        try:
            await stage.prepare()
        except GitFailed as failed:
            if not self._commit:
                raise
            name = escaped_exactly(os.fsdecode(path))
            hint = f"git submodule update --init {name}, {NO_TREE}"
            raise Refused(
                f"submodule {name} does not have the recorded commit {recorded[:12]} here",
                reason="submodule",
                hint=hint,
            ) from failed
        self._below[path] = stage

    def leave_out(self, is_environment: Callable[[str], bool]) -> tuple[bytes, ...]:
        """Drop the untracked folders that are virtual environments, and return them."""
        outermost = set(self._untracked_folders)
        untracked: set[bytes] = set()
        left_out: list[bytes] = []
        for folder in sorted(folders_above(self._others)):
            if folder not in outermost and os.path.dirname(folder) not in untracked:
                continue
            fits = len(left_out) < ENVIRONMENTS_MAX and len(folder) <= PLACE_PATH_BYTES_MAX
            if fits and is_environment(f"{self._repository.top}/{os.fsdecode(folder)}"):
                left_out.append(folder)
            else:
                untracked.add(folder)
        starts = tuple(folder + b"/" for folder in left_out)
        self._others = [path for path in self._others if not path.startswith(starts)]
        return tuple(left_out)

    def decline(self, paths: set[bytes], above: bytes = b"") -> list[bytes]:
        """Drop the untracked files at or below some paths, also in submodules, and return them."""

        def is_declined(path: bytes) -> bool:
            with_folders = accumulate((above + path).split(b"/"), lambda folder, name: folder + b"/" + name)
            return not paths.isdisjoint(with_folders)

        dropped = [above + path for path in self._others if is_declined(path)]
        self._others = [path for path in self._others if not is_declined(path)]
        for folder, stage in self._below.items():
            dropped += stage.decline(paths, above + folder + b"/")
        return dropped

    def list_untracked(self) -> tuple[UntrackedFile, ...]:
        """List files that are neither tracked nor ignored, with sizes. Repositories inside this one are listed as
        directories and not sent.
        """
        self._nested = [path for path in self._others if path.endswith(b"/")]
        self._untracked = [path for path in self._others if not path.endswith(b"/")]
        if len(self._untracked) > UNTRACKED_LIMIT:
            raise Refused(
                f"the work tree has too many untracked files: {len(self._untracked)}",
                reason="limit",
                hint="add them to .gitignore, " + NO_TREE,
            )
        found = [UntrackedFile(os.fsdecode(path), _size(self._repository.top, path)) for path in self._untracked]
        for path, stage in self._below.items():
            found += [
                UntrackedFile(f"{os.fsdecode(path)}/{one.path}", one.size_bytes) for one in stage.list_untracked()
            ]
        return tuple(found)

    async def list_unrecorded(self) -> list[bytes]:
        """List the files that git would not store as they are on disk; call it after :meth:`list_untracked`."""
        drivers = {**self._under_filter, **await self._filtered(self._untracked)}
        paths = []
        for path in (*self._local, *sorted(drivers.keys() & self._untracked)):
            if path in self._listed.marked or may_encrypt(os.fsdecode(path), os.fsdecode(drivers[path])):
                paths.append(path)
        for folder, stage in self._below.items():
            paths += [folder + b"/" + path for path in await stage.list_unrecorded()]
        return paths

    async def list_edited(self) -> list[str]:
        """List the tracked files of this repository and its submodules that differ from HEAD, or in the index."""
        paths = list(map(os.fsdecode, sorted({*await self._list_committed(), *self._changed, *self._restaged})))
        for folder, stage in self._below.items():
            paths += [f"{os.fsdecode(folder)}/{path}" for path in await stage.list_edited()]
        return paths

    async def _list_committed(self) -> dict[bytes, bytes]:
        """Return HEAD's mode and id of each file that is staged with other content; the mode of a new one is 0."""
        head = self._repository.head or object_id("tree", b"", sha256=self._repository.sha256)
        options = ("--cached", "--raw", "-z", "--no-renames", "--diff-filter=AMT", "--ignore-submodules=all")
        fields = (await self._run("diff-index", *options, head, "--")).split(b"\0")
        entries = {}
        for change, path in zip(fields[0::2], fields[1::2], strict=False):
            old_mode, _, old_id, *_ = change.removeprefix(b":").split()
            entries[path] = old_mode + b" " + old_id
        return entries

    async def revert(self, paths: set[bytes]) -> list[bytes]:
        """Stage the committed versions of the tracked files among some paths, and return those that differed."""
        own = paths.intersection(self._paths) if paths else set()
        reverted = []
        if own:
            committed = await self._list_committed()
            reverted = sorted(own.intersection(committed))
            feed = b"".join(committed[path] + b"\t" + path + b"\0" for path in reverted)
            await self._run("update-index", "-z", "--index-info", feed=feed)
            self._reverted |= own
            self._local = [path for path in self._local if path not in own]
            new = {path for path in reverted if committed[path].startswith(b"000000")}
            self._paths = [path for path in self._paths if path not in new]
        for folder, stage in self._below.items():
            inner = {path.removeprefix(folder + b"/") for path in paths if path.startswith(folder + b"/")}
            reverted += [folder + b"/" + path for path in await stage.revert(inner)]
        return reverted

    def list_sent(self) -> list[bytes]:
        """List the files of this repository and its submodules."""
        return self._all(lambda stage: [*stage._paths, *stage._untracked])

    def list_unsure(self) -> list[bytes]:
        """List the files of this repository and its submodules that are not taken from an index as they are."""
        return self._all(
            lambda s: [*s._changed, *s._reverted, *s._listed.marked, *s._under_filter, *s._in_lfs, *s._untracked]
        )

    def index_times(self) -> list[int]:
        """List the ctimes of the indexes of this repository and its submodules, as ``Snapshot`` has them."""
        return [self._index_ns, *(at_ns for stage in self._below.values() for at_ns in stage.index_times())]

    async def list_maybe_private(self) -> list[bytes]:
        """List the files and folders of this repository and its submodules whose modes need a look."""
        restricted = await list_restricted(self._git, self._repository, self._listed.files, self._index_ns)
        paths = [*restricted, *self._changed, *self._listed.marked, *self._untracked, *self._below]
        for path, stage in self._below.items():
            paths += [path + b"/" + inner for inner in await stage.list_maybe_private()]
        return paths

    async def list_empty_folders(self) -> list[bytes]:
        """List the folders of this repository and its submodules that have no file to send."""
        outermost = [*self._untracked_folders, *self._absent]
        folders = await find_empty_folders(
            self._git, self._repository.top, outermost, self._untracked, is_sparse=self._is_sparse
        )
        for path, stage in self._below.items():
            folders += [path + b"/" + folder for folder in await stage.list_empty_folders()]
        return folders

    async def list_broken_links(self, empty_folders: list[bytes]) -> list[BrokenLink]:
        """List the links that work here and lead to nothing that is sent."""
        # The index was listed before the changes were staged, and one of them may have made a link of a file.
        candidates = self._all(lambda stage: [*stage._listed.links, *stage._changed, *stage._untracked])
        if not candidates:
            return []
        sent = self.list_sent()
        return await trio.to_thread.run_sync(find_broken_links, self._repository.top, candidates, sent + empty_folders)

    async def add(self) -> None:
        """Add untracked files, LFS content and submodules to the copy of the index."""
        await self._store_files(self._untracked, "--add", "--remove")
        attributes = self._listed.named(b".gitattributes")
        self._in_lfs, self._pointers = await replace_lfs_pointers(
            self._run, self._repository, attributes, committed=bool(self._commit), reverted=self._reverted
        )
        await self._update_index([*self._below, *self._absent], "--force-remove")
        for path, stage in self._below.items():
            await stage.add()
            await self._run("read-tree", f"--prefix={os.fsdecode(path)}/", await stage.tree())

    async def tree(self) -> str:
        """Write the copy of the index as a tree and return its id."""
        return (await self._run("write-tree")).decode().strip()

    async def commit(self, *, with_history: bool) -> SnapshotCommit:
        """Write a commit of the tree, unless the base commit has the same tree and its history is sent.

        The commit gets the date of its parent, so that equal trees give equal commits and are not sent twice.
        """
        base = self._commit or self._repository.head
        if base is None:
            tree, known = await self.tree(), b""
        else:
            tree, known = await run_both(self.tree, partial(self._read_commit, base))
        dated = _COMMITTED.search(known)
        dated_s = int(dated[1]) if dated else 0
        if base is not None and with_history and known.startswith(b"tree " + tree.encode() + b"\n"):
            return SnapshotCommit(base, tree, dated_s, with_history)
        parents = [str(base)] if with_history else []
        when_s = dated_s if dated else int(time.time())
        made = write_commit(self._sent, tree, parents, SNAPSHOT_MESSAGE, when_s)
        return SnapshotCommit(made, tree, dated_s, with_history)

    async def split(self, made: SnapshotCommit, earlier: Path | None, *, keep_dirty: bool) -> SnapshotCommit | None:
        """Write the commit in pieces for the result of :meth:`commit`; None if no file needs it."""
        if self._commit or not self._in_pieces:
            return None
        return await split_files(
            self._git,
            self._repository,
            self._sent,
            made,
            earlier,
            sends_head=made.has_history or keep_dirty,
            submodules=self._below,
            converted=self._under_filter,
        )

    async def _read_commit(self, commit: str) -> bytes:
        last, content = self._git.heads.get(self._repository.top, ("", b""))
        if last != commit:
            content = await self._run("cat-file", "commit", commit)
            remember(self._git.heads, self._repository.top, (commit, content))
        return content

    async def describe(self, *, keep_dirty: bool) -> tuple[list[StagedCheckout], list[str]]:
        """Return :meth:`checkouts` if they are needed, and :meth:`notes`."""
        checkouts = await self.checkouts() if keep_dirty else []
        return checkouts, await trio.to_thread.run_sync(self.notes)

    async def checkouts(self, folder: bytes = b"") -> list[StagedCheckout]:
        """Describe this repository, which has a folder of the tree, and its submodules; call it after :meth:`add`."""
        branch, is_behind = await read_branch(self._git, self._repository)
        found = [StagedCheckout(folder, self._repository, await self._index_changes(), branch, is_behind)]
        for path, stage in self._below.items():
            found += await stage.checkouts(os.path.join(folder, path))
        return found

    async def _index_changes(self) -> IndexChanges:
        """List the entries of the caller's index at the paths that were staged differently for the snapshot."""
        in_lfs = set(self._in_lfs).difference(self._pointers, self._untracked)
        # Git here shows no change of these, but without the user's filters and marks it would there.
        unseen = {*in_lfs, *self._local, *self._unfetched, *(one for one in self._reread if not self._on_disk(one))}
        tags = dict.fromkeys(unseen, HIDDEN)
        tags |= dict.fromkeys((*self._changed, *self._listed.conflicts, *self._below, *self._absent), CACHED)
        for path in self._changed:
            if path in self._reverted or path in self._restaged:
                continue
            if path in in_lfs:
                file, pointer = self._repository.top / os.fsdecode(path), self._listed.object_id(path).decode()
                if await trio.to_thread.run_sync(is_content_of, file, pointer):
                    tags[path] = HIDDEN
                    continue
            if path in in_lfs or path in self._under_filter:
                self._unfiltered.append(path)
        tags |= dict.fromkeys(await self._list_intended(), INTENDED)
        tags |= {path: HIDDEN if path in unseen else CACHED for path in self._restaged}
        restaged = self._restaged | await self._heads_of_unsent()
        changes: IndexChanges = {path: [] for path in self._untracked}
        for path, tag in tags.items():
            if path in self._reverted:  # The user's index may have the changes that stay here.
                continue
            heads = restaged[path] if path in restaged else self._listed.heads(path)
            fields = (head.decode().split() for head in heads)
            changes[path] = [IndexEntry(tag, int(mode, 8), one, int(stage)) for mode, one, stage in fields]
        return changes

    async def _heads_of_unsent(self) -> dict[bytes, list[bytes]]:
        """Return the committed heads of the files that only the caller's index has, and that are not sent."""
        unsent = {path for path in self._restaged if not self._listed.heads(path)}.difference(self._untracked)
        heads: dict[bytes, list[bytes]] = {path: [] for path in unsent}
        if unsent and self._repository.head:
            for entry in (await self._run("ls-tree", "-r", "-z", self._repository.head)).split(b"\0"):
                head, _, path = entry.partition(b"\t")
                if path in unsent:
                    mode, _, committed = head.split()
                    heads[path] = [b"%s %s 0" % (mode, committed)]
        return heads

    async def _list_intended(self) -> set[bytes]:
        """List the entries that ``git add -N`` made. Once its file is deleted, one looks like a staged empty file."""
        repository = self._repository
        empty = object_id("blob", b"", sha256=repository.sha256).encode()
        deleted = {
            path for path, kind in self._changed.items() if kind == b"D" and self._listed.object_id(path) == empty
        }
        if deleted:
            nothing = object_id("tree", b"", sha256=repository.sha256)
            listing = ["diff-index", "--cached", "--ita-invisible-in-index", "--name-only", "-z", nothing]
            deleted.difference_update((await self._git.run(listing, cwd=repository.top)).split(b"\0"))
        return deleted | {path for path, kind in self._changed.items() if kind == b"A"}

    def has(self, path: str) -> bool:
        """Return whether the snapshot contains a file, tracked or not."""
        return path.encode() in self._paths or path.encode() in self._untracked

    def notes(self) -> list[str]:
        """List the differences between this machine's tree and the one that is sent, for the user."""
        notes = []
        if unfetched := self._all(lambda stage: stage._unfetched):
            notes.append(
                f"{len(unfetched)} files outside the sparse checkout are not sent, because this partial clone does "
                f"not have them: {_some(unfetched)}"
            )
        if pointers := self._all(lambda stage: stage._pointers):
            notes.append(
                f"{len(pointers)} Git LFS files are sent as pointers because their content is not on this machine: "
                f"{_some(pointers)}"
            )
        if unfiltered := self._all(lambda stage: stage._unfiltered):
            notes.append(f"git diff there shows these files without Git LFS or other filters: {_some(unfiltered)}")
        if absent := self._all(lambda stage: stage._absent):
            notes.append(
                f"submodules that are not checked out are not sent: {_some(absent)}; "
                "git submodule update --init checks them out"
            )
        if nested := self._all(lambda stage: stage._nested):
            notes.append(f"repositories inside this one are not sent: {_some(nested)}")
        if unreadable := self._all(lambda stage: sorted(set(_UNREADABLE.findall(b"".join(stage._warnings))))):
            notes.append(f"folders that cannot be read are not sent: {_some(unreadable)}")
        if clashes := case_clashes(
            [*self._all(lambda stage: stage._paths), *self._all(lambda stage: stage._untracked)]
        ):
            notes.append(
                f"file names that differ only by case: {_some(map(os.fsencode, clashes))}; "
                "a machine whose disk ignores case refuses them"
            )
        return notes

    def _all(self, which: Callable[[_Stage], list[bytes]]) -> list[bytes]:
        """Collect a list of paths from this repository and its submodules, relative to this repository."""
        found = list(which(self))
        for path, stage in self._below.items():
            found += [path + b"/" + one for one in stage._all(which)]
        return found


def _some(paths: Iterable[bytes]) -> str:
    names = [os.fsdecode(path).rstrip("/") for path in paths]
    return first_few(names, NAMED_MAX, escaped_exactly)


def _size(top: Path, path: bytes) -> int:
    try:
        return os.lstat(os.path.join(os.fsencode(top), path)).st_size
    except OSError:
        return 0
