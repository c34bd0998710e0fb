"""Mirrors: bare repositories in which a worker keeps received trees, one for each owner and repository, so that only
new objects are sent.

No task can write to a mirror, and git never runs there with access to a task's folder. Each task has a temporary
repository that reads the mirror as an alternate. A pack is received there first, and moved into the mirror once it was
checked. Owners never share a mirror, and only an owner's own machines learn what it contains
(docs/internals/threats.md, "How a tree comes in").

A mirror is only a cache: if it is missing or damaged, all objects are sent again.
"""

from __future__ import annotations

import logging
import os
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator, Set
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.crypto import content_id
from mesh.base.errors import Refused
from mesh.base.names import OwnerId, base32
from node.base.git.bare import cut_history, list_loose, make_bare
from node.base.git.command import Git, GitFailed
from node.base.git.compression import NO_COMPRESSION
from node.base.git.tree_check import is_commit_id
from node.base.messages.tasks import TaskSpec
from node.base.messages.transfer import KNOWN_COMMITS_MAX
from node.base.system.cache import InUse, set_aside

TREES_MAX = 32
"""Trees of one mirror that are protected from deletion, the newest first; trees of unfinished tasks are protected too.
"""
PACKS_MAX = 50
"""Packs that one mirror can hold; with more, they are combined into one."""
SMALL_PACK_BYTES = 64 << 10
"""After a pack up to this size, the mirror's history is not listed again; at worst, its objects are sent once more."""
VERSIONS_KEPT = 2
"""Versions of the files of ``--with`` that stay when older ones are dropped; that happens at twice as many."""
OLD_BYTES_MIN = 1 << 20
"""Size of a mirror's smaller packs below which its old versions stay."""
LARGE_OLD_BYTES = 16 << 20
"""Size of those packs from which each further version drops the oldest."""
PRUNE_D = 30
"""Days after which old versions of files are deleted from the private repository of a folder without git."""
_EXTRA, _PLAIN = ".with.git", ".plain.git"
_DAMAGED = "damaged"
_HISTORY = "history"
"""File with the last listing of the mirror's commits."""
_PACKS = "checked-packs"
"""File with the state of the mirror's packs when it last had every object that they refer to."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Mirror:
    """One bare repository.

    Attributes:
        folder: Its folder; it exists while the mirror is held.
        boundary: Commits whose parents it lacks.
    """

    folder: Path
    boundary: tuple[bytes, ...] = ()

    @property
    def name(self) -> str:
        """Name of its repository, which is the same for every boundary."""
        return self.folder.name.partition(".")[0]

    @property
    def objects(self) -> Path:
        """Folder of its objects, which temporary repositories read."""
        return self.folder / "objects"

    def has_tree(self, commit: str) -> bool:
        """Check whether a commit was received completely before and passed all checks."""
        return self._mark(commit).exists()

    async def commits(self, git: Git, commit: str) -> tuple[bytes, ...]:
        """List commits that are here together with all objects they reach.

        Args:
            git: Git without any user's configuration.
            commit: The wanted commit; if it is here, it is the only one returned.

        Returns:
            The last received commits, then the newest of their ancestors, at most KNOWN_COMMITS_MAX in all; none if the
            mirror is damaged.
        """
        if self.has_tree(commit):
            os.utime(self._mark(commit))
            return (bytes.fromhex(commit),)
        if not (marks := self.newest_marks()[:TREES_MAX]):
            return ()
        try:
            # A requester that no longer has the snapshots still knows their ancestors.
            listed = dict.fromkeys([*(mark.name for mark in marks), *await self._history(git)])
        except GitFailed as failed:
            _log.warning("the mirror %s is damaged and will be made again: %s", self.folder, failed.message)
            self.mark_damaged()
            return ()
        return tuple(map(bytes.fromhex, filter(is_commit_id, listed)))[:KNOWN_COMMITS_MAX]

    async def _history(self, git: Git) -> list[str]:
        file, listed = self.folder / _HISTORY, b""
        with suppress(OSError):
            listed = file.read_bytes()
        if not listed.endswith(b"\n"):
            args = ["rev-list", "--all", f"--max-count={KNOWN_COMMITS_MAX}"]
            listed = await git.run(args, git_dir=self.folder)
            with suppress(OSError):
                file.write_bytes(listed)
        return listed.decode("ascii", "replace").split()

    def newest_marks(self) -> list[Path]:
        """List the references of the received commits, the last used one first."""
        return sorted(self.marks.iterdir(), key=lambda mark: mark.stat().st_mtime, reverse=True)

    def is_intact(self) -> bool:
        """Check that no file was lost, cut or added since the mirror had every object that its packs refer to."""
        try:
            return self._pack_states() == (self.folder / _PACKS).read_bytes()
        except OSError:
            return False

    def mark_intact(self) -> None:
        """Record that the mirror has every object that its packs refer to; raises OSError."""
        (self.folder / _PACKS).write_bytes(self._pack_states())

    def _pack_states(self) -> bytes:
        files = [*(self.objects / "pack").iterdir(), *list_loose(self.folder).values()]
        # Without their times, which git sets whenever a task stores an object that is here.
        states = sorted((file.name, file.stat().st_ino, file.stat().st_size) for file in files)
        return content_id(ascii(states).encode(), size=16)

    def store_pack(self, repo: Path, commit: str) -> None:
        """Move a task's received objects into the mirror, and record the commit.

        They are moved and not linked, because a task must not be able to write to files that later tasks read.

        Args:
            repo: Temporary repository that received them.
            commit: A commit that is complete and passed all checks.

        Raises:
            OSError: The disk failed; objects that were already moved do no harm.
        """
        packs, was_intact = repo / "objects" / "pack", self.is_intact()
        for path in list_loose(repo).values():
            os.renames(path, self.folder / path.relative_to(repo))
        # Move the index last: git ignores a pack without one.
        for path in sorted(packs.iterdir(), key=lambda path: path.suffix == ".idx"):
            if path.stat().st_size > SMALL_PACK_BYTES:
                (self.folder / _HISTORY).unlink(missing_ok=True)
            path.rename(self.objects / "pack" / path.name)
        if was_intact:
            self.mark_intact()
        self._mark(commit).write_text(f"{commit}\n")

    def mark_damaged(self) -> None:
        """Record that the mirror cannot be read; it is made again as soon as nobody uses it."""
        with suppress(FileNotFoundError):
            (self.folder / _DAMAGED).touch()

    @property
    def damaged(self) -> bool:
        """True if the mirror was marked as damaged."""
        return (self.folder / _DAMAGED).exists()

    @property
    def marks(self) -> Path:
        """Folder with one reference for each received commit, named by its id; the file's time is that of
        the last use.
        """
        return self.folder / "refs" / "trees"

    def _mark(self, commit: str) -> Path:
        return self.marks / commit


class Mirrors:
    """All mirrors of this machine.

    Args:
        folder: Folder ``repos``.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._held: Counter[Path] = Counter()
        self._arriving: list[Path] = []
        self._submissions = 0
        self._packing: dict[Path, tuple[trio.CancelScope, trio.Event]] = {}
        # Mirrors whose old versions have lost their marks, but still fill the packs.
        self._unswept: set[Path] = set()

    def mirror(self, owner: OwnerId, spec: TaskSpec) -> Mirror:
        """Return the mirror for a task's tree, which may not exist yet.

        Args:
            owner: Owner of the requesting machine.
            spec: Spec of a task with a tree. A repository with incomplete history has no id, so its project identifies
                it.
        """
        assert spec.tree is not None, "only a task with a tree has a mirror"
        whole = self.named(
            owner, spec.repository or content_id(spec.cache_name.encode() + b"\0%d" % len(spec.tree), size=16)
        )
        if not (spec.boundary or spec.denials_id):
            return whole
        # A commit that a mirror lists stands for all its ancestors, so histories that end elsewhere cannot share it.
        # And a task reads all of its mirror, where other tasks may have left a file that it must not read.
        cut = base32(content_id(b"".join(spec.boundary) + spec.denials_id, size=16))
        return Mirror(whole.folder.with_suffix(f".{cut}.git"), spec.boundary)

    def named(self, owner: OwnerId, name: bytes) -> Mirror:
        """Return an owner's mirror of the repository with an id, which may not exist yet."""
        return Mirror(self.folder / base32(owner) / f"{base32(name)}.git")

    def for_extra_files(self, owner: OwnerId, sender: bytes, source: bytes) -> Mirror:
        """Return the mirror for the files of ``--with`` from one work tree. No task's repository reads it.

        Args:
            owner: Owner of the requesting machine.
            sender: That machine; empty for the mirror from which this one sends.
            source: Stands for the work tree.
        """
        return Mirror(self.named(owner, content_id(sender + source, size=16)).folder.with_suffix(_EXTRA))

    def for_plain_folder(self, owner: OwnerId, source: bytes) -> Path:
        """Return the place for the private repository of a folder without git."""
        return self.named(owner, source).folder.with_suffix(_PLAIN)

    @asynccontextmanager
    async def holding(
        self, mirror: Mirror, in_use: Callable[[], InUse], *, sha256: bool
    ) -> AsyncIterator[Mirror | None]:
        """Protect a mirror from changes other than additions during a block; make the mirror if there is none.

        Args:
            mirror: Mirror from :meth:`mirror`.
            sha256: True if its object ids are SHA-256, else SHA-1.
            in_use: Returns the mirrors that tasks read.

        Yields:
            The mirror, or None if it is damaged and still in use.

        Raises:
            Refused: The mirror cannot be made.
        """
        folder = mirror.folder
        with self.keeping(folder):
            while folder in self._packing:
                scope, over = self._packing[folder]
                if folder not in self._unswept:  # Or quick runs would pile up their old versions.
                    scope.cancel()
                await over.wait()
            yield self._usable(mirror, sha256, in_use())

    def _usable(self, mirror: Mirror, sha256: bool, in_use: InUse) -> Mirror | None:
        folder = mirror.folder
        try:
            unused = folder not in in_use and self._held[folder] == 1
            if folder.is_dir() and unused and (mirror.damaged or not mirror.marks.is_dir()):
                set_aside(folder)
            if not folder.is_dir():
                make_bare(folder, sha256=sha256)
                cut_history(folder, mirror.boundary)
                mirror.marks.mkdir()
                mirror.mark_intact()
            os.utime(folder)
        except OSError as error:
            raise Refused(
                f"the machine that runs the task cannot store the tree on its disk: {error.strerror}",
                reason="disk_full",
            ) from error
        return None if mirror.damaged else mirror

    @contextmanager
    def keeping(self, folder: Path) -> Iterator[None]:
        """Protect a folder from deletion during a block."""
        self._held[folder] += 1
        try:
            yield
        finally:
            self._held[folder] -= 1
            if not self._held[folder]:
                del self._held[folder]

    @contextmanager
    def arriving(self, *mirrors: Mirror | None) -> Iterator[None]:
        """Protect a task's mirrors from its offer until it is recorded, after which they count as in use."""
        folders = [mirror.folder for mirror in mirrors if mirror]
        self._arriving += folders
        try:
            yield
        finally:
            for folder in folders:
                self._arriving.remove(folder)

    @contextmanager
    def submitting(self) -> Iterator[None]:
        """Do the same for all mirrors from which this machine may send, while it makes a task."""
        self._submissions += 1
        try:
            yield
        finally:
            self._submissions -= 1

    def holds(self, folder: Path) -> bool:
        """Check whether a folder is protected from deletion."""
        may_be_sent = self._submissions > 0 and folder.name.endswith((_EXTRA, _PLAIN))
        return folder in self._held or folder in self._arriving or may_be_sent

    def folders(self, ending: str = "") -> list[Path]:
        """List the folders of mirrors (``.git``), setup caches (``.env``) and workspaces (``.ws``)."""
        found = [Path(entry.path) for owner in _folders(self.folder) for entry in _folders(owner.path)]
        return [folder for folder in found if folder.suffix in ((ending,) if ending else (".git", ".env", ".ws"))]

    def drop(self, folder: Path, in_use: InUse, *, is_urgent: bool = False) -> None:
        """Delete a folder, unless it is in use or has results for a folder without git.

        An urgent deletion does not wait for the tasks that are being made, which may then be refused.
        """
        if has_results(folder):
            return
        is_held = folder in self._held if is_urgent else self.holds(folder)
        if folder not in in_use and not is_held and folder not in self._packing:
            set_aside(folder)

    async def clean_up(self, git: Git, in_use: Callable[[], InUse]) -> None:
        """Forget old trees, and combine small packs. An arriving tree interrupts the combining.

        Args:
            git: Git without any user's configuration.
            in_use: Returns the mirrors that tasks read.

        If cancelled: the mirrors are complete.
        """
        for folder in self.folders(".git"):
            if folder.name.endswith(_PLAIN) and folder not in self._held and folder not in in_use():
                with suppress(GitFailed, Refused):
                    await git.run(["prune", f"--expire={PRUNE_D}.days.ago"], git_dir=folder)
            if folder in self._held or folder in self._packing or not Mirror(folder).marks.is_dir():
                continue
            needed = in_use().get(folder, frozenset())
            for mark in Mirror(folder).newest_marks()[TREES_MAX:]:
                if mark.name not in needed:
                    mark.unlink()
            if len(list((folder / "objects" / "pack").glob("*.pack"))) > PACKS_MAX:
                await self._repack(git, folder)

    def with_old_versions(self) -> list[Path]:
        """List the mirrors of ``--with`` that old versions fill to a good part.

        Raises:
            OSError: One was deleted meanwhile.
        """
        filled = []
        for folder in self.folders(".git"):
            marks = Mirror(folder).marks
            if not (folder.name.endswith(_EXTRA) and marks.is_dir()):
                continue
            if folder in self._unswept or _is_filled(folder, len(os.listdir(marks))):
                filled.append(folder)
        return filled

    async def drop_old_versions(self, git: Git, folder: Path, needed: Set[str]) -> None:
        """Delete all commits of such a mirror but the newest and the ``needed`` ones, unless it is in use."""
        if self.holds(folder) or folder in self._packing:
            return
        old = [mark for mark in Mirror(folder).newest_marks()[VERSIONS_KEPT:] if mark.name not in needed]
        for mark in old:
            mark.unlink()
        if old:
            self._unswept.add(folder)
        if folder in self._unswept:
            await self._repack(git, folder)

    async def _repack(self, git: Git, folder: Path) -> None:
        over = trio.Event()
        with trio.CancelScope() as scope:
            self._packing[folder] = scope, over
            try:
                # It may name commits that are deleted now.
                (folder / _HISTORY).unlink(missing_ok=True)
                for torn in (folder / "objects" / "pack").glob("*tmp*"):
                    torn.unlink()
                args = ["repack", "-a", "-d", "-q"]
                if folder in self._unswept:  # A task may wait for it, so the objects are only copied.
                    await git.run([*args, "--window=0"], git_dir=folder, config=NO_COMPRESSION)
                else:
                    async with git.open(args, git_dir=folder, config={"pack.threads": "1"}, wrap=("nice",)):
                        pass
                self._unswept.discard(folder)
                for unreachable in list_loose(folder).values():
                    unreachable.unlink()
                Mirror(folder).mark_intact()
            except (GitFailed, Refused, OSError) as fault:
                self._unswept.discard(folder)
                _log.warning(
                    "the packs of the mirror %s cannot be combined, so it will be made again: %s", folder, fault
                )
                Mirror(folder).mark_damaged()
            finally:
                del self._packing[folder]
                over.set()


def _is_filled(folder: Path, versions: int) -> bool:
    if versions <= VERSIONS_KEPT:
        return False
    *smaller, largest = sorted([0, *(pack.stat().st_size for pack in folder.glob("objects/pack/*.pack"))])
    if versions <= 2 * VERSIONS_KEPT and sum(smaller) < LARGE_OLD_BYTES:
        return False
    return sum(smaller) >= max(OLD_BYTES_MIN, largest // 3)


def has_results(folder: Path) -> bool:
    """Check whether a folder is the private repository of a folder without git, and has the results of tasks."""
    return folder.name.endswith(_PLAIN) and any(folder.glob("refs/hivemesh/*"))


def _folders(folder: str | Path) -> list[os.DirEntry[str]]:
    try:
        with os.scandir(folder) as entries:
            return [entry for entry in entries if entry.is_dir(follow_symlinks=False)]
    except FileNotFoundError:
        return []
