"""Ref stores: for each clone, a repository in the data folder with the refs of results, jobs and waiting tasks.

In the clone, ``git push --mirror`` would publish those refs, and with them untracked and decrypted files. A store
borrows nothing from its clone, so a rebase and ``git gc`` there take nothing away. It begins with hard links to the
clone's objects, or empty if the clone is on another mount, and then gets only those that it lacks.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.crypto import content_id
from mesh.base.errors import OurFault, Refused
from node.base.git.bare import make_bare, quoted, read_alternates
from node.base.git.command import Git, GitFailed
from node.base.git.unpack import TAKE_CONFIG
from node.base.projects.work_tree import WorkTree
from node.base.system.disk import replace_file
from node.base.system.files import read_plain
from node.base.system.remove import remove_folder
from node.tasks.state.context import TaskContext
from node.tasks.state.result import REFS
from node.tasks.state.task import Task
from node.undo.store import list_copies

STORES = "results"
"""Folder of the stores in the data folder. Each is ``NAME/.git``, so that it can be treated like any repository."""
LINK = "hivemesh-store"
"""File in a clone's git folder with the name of its store, which thus follows a clone that is moved."""
CLONE = "clone"
"""File in a store with the path of the clone that used it last."""
WAITING = "refs/waiting/"
"""Prefix of the refs that keep the trees of tasks that had to wait, each named after its task's folder."""
_TIDIED = "tidied"
"""File in a store with a hash of the refs that it had at its last ``git gc``."""
LISTED_BYTES_MAX = 256 << 20
_NAME = re.compile(rb"[0-9a-f]{16}")
_CONFIG = {"core.fsync": "loose-object,reference", "core.filesRefLockTimeout": "5000", "core.packedRefsTimeout": "5000"}


async def read_refs(git: Git, git_dir: Path, start: str) -> dict[str, str]:
    """Return the commits of the ref with a full name, or of all refs below it."""
    listed = await git.run(["for-each-ref", "--format=%(refname) %(objectname)", start], git_dir=git_dir)
    return dict(row.split(" ") for row in os.fsdecode(listed).split("\n") if row)


async def change_refs(git: Git, git_dir: Path, orders: Iterable[str], why: str = "hivemesh") -> None:
    """Carry out orders of ``git update-ref --stdin``, all or none; ``why`` goes into the reflog."""
    feed = os.fsencode("".join(f"{order}\n" for order in ("start", *orders, "commit")))
    await git.run(["update-ref", "--no-deref", "-m", why, "--stdin"], git_dir=git_dir, config=_CONFIG, feed=feed)


def list_stores(data_dir: Path) -> list[Path]:
    """List the git folders of all stores of a home."""
    return sorted(data_dir.glob(f"{STORES}/*/.git"))


def find_by_hand(context: TaskContext, task: Task) -> str:
    """Return the hint for a result whose task's folder is gone."""
    with suppress(Refused):
        store = locate_store(context, Path(os.fsdecode(task.origin)), context.own_git_of(task))
        return f"git -C {shlex.quote(str(store.git_dir))} for-each-ref '{REFS}{task.text_id[:12]}*'"
    return "hivemesh self disk"


def default_name(clone: Path) -> bytes:
    """Return the name of the store of a clone that names none."""
    return content_id(bytes(clone), size=8).hex().encode()


def store_of(clone: Path, data_dir: Path) -> Path:
    """Return the git folder of a clone's store, given that of the clone."""
    name = read_plain(clone / LINK, 64) or b""
    if not _NAME.fullmatch(name):
        name = default_name(clone)
    return data_dir / STORES / name.decode() / ".git"


def clone_of(git_dir: Path) -> Path:
    """Return the clone that used a store last."""
    return Path(os.fsdecode(read_plain(git_dir / CLONE, 4096) or bytes(git_dir)))


@dataclass(frozen=True, slots=True)
class RefStore:
    """The store of one clone; its methods raise as :meth:`Git.run` does.

    Attributes:
        clone: The git folder that all work trees of the clone share.
        git_dir: The git folder of the store, which the first change makes.
    """

    context: TaskContext
    clone: Path
    git_dir: Path

    async def read(self, start: str) -> dict[str, str]:
        """Return the commits of the ref with a full name, or of all refs below it."""
        return await read_refs(self.context.isolated_git, self.git_dir, start) if self.git_dir.exists() else {}

    async def change(self, orders: Iterable[str], source: Path | None = None) -> None:
        """Carry out orders as :func:`change_refs` does, after copying their commits from the clone or a ``source``."""
        orders = list(orders)
        git = self.context.isolated_git
        async with self.context.stores.locks[self.git_dir]:
            try:
                if commits := [order.split(" ")[2] for order in orders if order.startswith("update ")]:
                    await self._prepare()
                    if source:
                        await self._cut_like(source)
                    await _copy(git, source or self.clone, self.git_dir, commits)
                if self.git_dir.exists():
                    await change_refs(git, self.git_dir, orders)
            except OSError as error:
                raise OurFault(f"{self.git_dir} cannot be written: {error}", hint="check the disk") from None

    async def lend(self, commits: Collection[str]) -> None:
        """Copy commits into the clone, unless it has them. They get no ref, so ``git gc`` may delete them again."""
        git = self.context.own_git
        if absent := await _find_missing(git, self.clone, "".join(f"{one}\n" for one in commits).encode()):
            await _copy(git, self.git_dir, self.clone, absent)

    def address(self, ref: str) -> str:
        """Return the arguments with which ``git fetch`` gets a ref."""
        return shlex.join([str(self.git_dir), ref])

    async def _prepare(self) -> None:
        if self.git_dir == self.clone:
            return
        git = self.context.own_git
        if not self.git_dir.exists():
            form = await git.run(["rev-parse", "--show-object-format"], git_dir=self.clone)
            head = await git.run(["rev-list", "--max-count=1", "--ignore-missing", "HEAD"], git_dir=self.clone)
            await trio.to_thread.run_sync(self._create, form.strip() == b"sha256", head)
        await trio.to_thread.run_sync(self._follow_clone)

    def _create(self, sha256: bool, head: bytes) -> None:
        """Make the store under another name first, so that nobody sees a part of it."""
        fresh, objects = self.git_dir.with_name("new"), self.clone / "objects"
        fresh.parent.parent.mkdir(mode=0o700, exist_ok=True)
        shutil.rmtree(fresh, ignore_errors=True)
        lenders = []
        with suppress(FileNotFoundError):
            lenders = [objects / path for path in read_alternates(objects)]
        try:
            make_bare(fresh, sha256=sha256, alternates=lenders)
            try:
                _link_objects(objects, fresh / "objects")
            except OSError:
                # Copies would bring all branches, and could fill the disk.
                shutil.rmtree(fresh)
                make_bare(fresh, sha256=sha256, alternates=lenders)
                head = b""
            project = WorkTree(str(self._top())).project() or ""
            config = (fresh / "config").read_bytes() + f"[hivemesh]\n\tproject = {project}\n".encode()
            replace_file(fresh / "config", config, durable=True)
            # Git copies nothing again that this commit reaches.
            replace_file(fresh / "HEAD", head or (fresh / "HEAD").read_bytes(), durable=True)
            fresh.rename(self.git_dir)
        finally:
            shutil.rmtree(fresh, ignore_errors=True)

    async def _cut_like(self, source: Path) -> None:
        """End the history of a store that began empty where a task's ``--history`` ended.

        A commit that the store has already keeps its parents, which another ref may need.
        """
        boundary = read_plain(source / "shallow", LISTED_BYTES_MAX)
        if not boundary or self.git_dir == self.clone:
            return
        began_empty = (self.git_dir / "HEAD").read_bytes().startswith(b"ref:")
        if began_empty:
            absent = await _find_missing(self.context.isolated_git, self.git_dir, boundary)
            await trio.to_thread.run_sync(self._add_cuts, as_lines(absent))

    def _add_cuts(self, commits: bytes) -> None:
        known = read_plain(self.git_dir / "shallow", LISTED_BYTES_MAX) or b""
        if lines := set((known + commits).splitlines(keepends=True)):
            _write_if_changed(self.git_dir / "shallow", b"".join(sorted(lines)))

    def _top(self) -> Path:
        return self.clone.parent if self.clone.name == ".git" else self.clone

    def _follow_clone(self) -> None:
        """Note the clone's place and where its history is cut, and tell the clone the store's name."""
        _write_if_changed(self.git_dir / CLONE, bytes(self._top()))
        self._add_cuts(read_plain(self.clone / "shallow", LISTED_BYTES_MAX) or b"")
        with suppress(OSError):  # A read-only clone is still found by its path.
            _write_if_changed(self.clone / LINK, self.git_dir.parent.name.encode())


def locate_store(context: TaskContext, top: Path, git: Git | None = None) -> RefStore:
    """Find the store of a work tree.

    Args:
        context: Shared dependencies of the task code.
        top: The top of the work tree.
        git: Its git, if it may be a folder without a repository.
    """
    private = git.private_repositories.get(top) if git else None
    clone, data_dir = Path(private or WorkTree(str(top)).common_dir), context.folder.parent
    if private or clone.is_relative_to(data_dir.resolve() / "jobs"):  # Nobody pushes from our own repositories.
        return RefStore(context, clone, clone)
    return RefStore(context, clone, store_of(clone, data_dir))


async def open_store(context: TaskContext, top: Path, git: Git | None = None) -> RefStore:
    """Find a store as :func:`locate_store` does, and move the refs into it that are still in the clone."""
    store = locate_store(context, top, git)
    take_over = context.stores.take_over
    if take_over is not None and store.git_dir != store.clone and not await take_over(store):
        return RefStore(context, store.clone, store.clone)
    return store


async def tidy_stores(context: TaskContext) -> None:
    """Delete the stores without refs, unless a set-aside job needs one to come back, and the others' unused objects."""
    needed = {copy.path for copy in await trio.to_thread.run_sync(list_copies, str(context.undo_dir))}
    for git_dir in list_stores(context.folder.parent):
        async with context.stores.locks[git_dir]:
            with suppress(GitFailed):  # The store of a partial clone cannot be packed.
                await _tidy(context, git_dir, is_needed=str(git_dir.parent.resolve()) in needed)


async def _tidy(context: TaskContext, git_dir: Path, *, is_needed: bool) -> None:
    git = context.isolated_git
    waiting = await read_refs(git, git_dir, WAITING)
    if gone := [ref for ref in waiting if not (context.folder / ref.removeprefix(WAITING) / "sent").exists()]:
        await change_refs(git, git_dir, [f"delete {ref}" for ref in gone])
    refs = await read_refs(git, git_dir, "refs/")
    if not refs and not is_needed:
        await remove_folder(git_dir.parent)
        return
    state = content_id(as_lines(refs.values()), size=16)
    if not is_needed and read_plain(git_dir / _TIDIED, 16) != state:
        await git.run(["gc", "--quiet", "--prune=now"], git_dir=git_dir, config={"repack.writeBitmaps": "false"})
        (git_dir / _TIDIED).write_bytes(state)


async def _copy(git: Git, source: Path, into: Path, commits: Iterable[str]) -> None:
    """Give a repository the objects of some commits that it lacks, as one pack."""
    borrowed = {"GIT_ALTERNATE_OBJECT_DIRECTORIES": os.fsdecode(quoted(source / "objects"))}
    listing = ["rev-list", "--objects", "--no-object-names", "--missing=allow-any", "--stdin", "--not", "--all"]
    ids = await git.run(listing, git_dir=into, env=borrowed, feed=as_lines(commits), stdout_bytes_max=LISTED_BYTES_MAX)
    if missing := await _find_missing(git, into, ids):
        # Existing deltas are kept. A search for new ones has no file names to go by, and takes most of the time.
        packing = ["pack-objects", "--window=0", "--delta-base-offset", "-q", str(into / "objects" / "pack" / "pack")]
        await git.run(packing, git_dir=into, env=borrowed, config=TAKE_CONFIG, feed=as_lines(missing))


async def _find_missing(git: Git, git_dir: Path, ids: bytes) -> list[str]:
    if not ids:
        return []
    asking = ["cat-file", "--buffer", "--batch-check"]
    known = await git.run(asking, git_dir=git_dir, feed=ids, stdout_bytes_max=2 * LISTED_BYTES_MAX)
    return [line.split(" ")[0] for line in known.decode().splitlines() if line.endswith(" missing")]


def as_lines(words: Iterable[str]) -> bytes:
    """Write the input of a git command that reads one name a line."""
    return os.fsencode("".join(f"{word}\n" for word in words))


def _write_if_changed(file: Path, content: bytes) -> None:
    if read_plain(file, len(content) + 1) != content:
        replace_file(file, content, durable=True)


def _link_objects(objects: Path, into: Path) -> None:
    """Hard-link all objects. Packs come last, since git moves loose objects into them."""
    for file in objects.glob("[0-9a-f][0-9a-f]/[0-9a-f]*"):
        (into / file.parent.name).mkdir(exist_ok=True)
        with suppress(FileNotFoundError):
            os.link(file, into / file.parent.name / file.name)
    for file in objects.glob("pack/[!.]*"):
        if file.suffix in (".pack", ".idx"):
            os.link(file, into / "pack" / file.name)
            # Packing the history again would take long, and end the sharing.
            (into / "pack" / file.name).with_suffix(".keep").touch()
