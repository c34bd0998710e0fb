"""Receives the tree of a session: a new repository where it arrives first, and the merge of ``apply`` where it has been
before.

The pack is checked in a separate repository, as those of tasks are. In a checkout of the user only files change,
and commits go on a new branch. HEAD and the index follow the source only in a repository that a move has made.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

import trio

from mesh.base.errors import PeerFault, Refused
from mesh.base.names import project_from
from node.base.git.bare import IDENTITY, make_bare
from node.base.git.command import Git, GitFailed
from node.base.git.repository import Repository, find_repository
from node.base.git.tree_check import is_commit_id, refuse_clashes
from node.base.git.unpack import TAKE_CONFIG, count_tree, index_pack, is_case_sensitive, read_chunks
from node.base.messages.move import Expect, Offer, Tree
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.base.system.remove import removed_on_failure
from node.tasks.apply.change import TreeChange, plan_change, write_change
from node.tasks.apply.merge import TreeMerge
from node.tasks.apply.new_branch import build_commits, held_back, own_branch
from node.tasks.apply.objects import GITLINK
from node.tasks.apply.plan import MergePlan, check_plan
from node.tasks.requester.received_objects import check_origin, copy_missing
from node.tasks.state.context import TaskContext
from node.tasks.worker.tree_refs import create_tree_refs
from node.terminals.checkouts.copied_from import record_source
from node.terminals.move.context import MoveContext, Tell
from node.terminals.move.records import Record
from node.terminals.move.remote import agreed_answers, refusal
from node.terminals.move.snapshots import extended, keep, list_kept

HEAD_LISTED_BYTES_MAX = 256 << 20
"""Size of the list of the files in an arriving HEAD; with a longer one the tree is refused."""
_NAMES_A_LINE = 8
_NO_FILTER = (b"unspecified", b"unset")


def check_tree_untrusted(tree: Tree) -> None:
    """Check the description of a tree before any of its texts reaches git or a path.

    Raises:
        PeerFault: It is invalid.
    """
    commits = (*tree.snapshots, *filter(None, [tree.head]))
    if not tree.snapshots or not all(is_commit_id(one) and len(one) == len(commits[0]) for one in commits):
        raise PeerFault("the offer names no valid commit")
    if not tree.branch.isprintable() or tree.branch.startswith("-") or tree.branch in ("HEAD", "@"):
        raise PeerFault("the offer names no valid branch")
    if tree.folder and (
        b"\0" in tree.folder or any(part.lower() in (b"", b".", b"..", b".git") for part in tree.folder.split(b"/"))
    ):
        raise PeerFault("the offer names a folder outside its tree")


def _is_folder(path: bytes) -> bool:
    """Tell whether a path leads to a folder without a symbolic link, which a received tree could aim anywhere."""
    return os.path.isdir(path) and os.path.realpath(path) == path


async def _list_seen(git: Git, top: Path) -> set[bytes]:
    """List the files that are tracked or not ignored."""
    return set((await git.run(["ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=top)).split(b"\0"))


def _by_path(listed: bytes) -> dict[bytes, list[bytes]]:
    """Read the output of ``git ls-tree -z`` or ``git ls-files -s -z``."""
    rows = (row.partition(b"\t") for row in listed.split(b"\0")[:-1])
    return {path: head.split() for head, _, path in rows}


def _listed(paths: Iterable[bytes]) -> bytes:
    return b"".join(path + b"\0" for path in paths)


async def _update_index(git: Git, top: Path, paths: Iterable[bytes], *options: str) -> None:
    await git.run(["update-index", *options, "-z", "--stdin"], cwd=top, feed=_listed(paths))


@dataclass(frozen=True, slots=True)
class Base:
    """The work tree in which a returning session was before, and the newest snapshot from which both sides descend."""

    repository: Repository
    commit: str


async def find_base(tasks: TaskContext, record: Record, tree: Tree | None) -> Base | None:
    """Find where a tree is merged; None if it is new here, or its earlier folder is gone."""
    top = Path(os.fsdecode(record.top))
    if (
        tree is None
        or not _is_folder(record.top)
        or (repository := await find_repository(tasks.own_git, top)) is None
        or repository.top != top
    ):
        return None
    common = await list_kept(tasks, top, record.session) & set(record.snapshots)
    return next((Base(repository, one) for one in reversed(tree.snapshots) if one in common), None)


async def list_known(git: Git, base: Base | None) -> tuple[str, ...]:
    """List the commits that the source need not send."""
    if base is None:
        return ()
    return tuple(
        (await git.run(["rev-list", "--parents", "--max-count=1", base.commit], cwd=base.repository.top))
        .decode()
        .split()[:2]
    )


@dataclass(frozen=True, slots=True)
class TreeReceiver:
    """One arrival of a tree.

    Attributes:
        folder: Private folder of the transfer, with the file ``pack``.
    """

    context: MoveContext
    expect: Expect
    offer: Offer
    folder: Path
    tell: Tell

    async def receive(self, record: Record, base: Base | None) -> Record:
        """Put the tree on the disk, and return the record with its place.

        Raises:
            Refused: The merge has conflicts or needs consent, or the tree cannot be checked out.
            PeerFault, GitFailed: The pack is invalid.
            OSError: The disk failed.
        """
        tree = self.offer.tree
        if tree is None:
            folder = Path(os.fsdecode(record.folder)) if record.folder else self._new_place(record)
            folder.mkdir(parents=True, exist_ok=True)
            return replace(record, folder=os.fsencode(folder.resolve()))
        await self._unpack(tree, base)
        if base is not None:
            await self._merge(record, tree, base)
            record = replace(record, snapshots=extended(record.snapshots, tree.snapshots))
            if _is_folder(record.folder):
                return record
        else:
            if record.top:
                await self.tell(
                    f"the session's earlier checkout {os.fsdecode(record.top)} is gone or unrelated, "
                    "so it gets a new one"
                )
            record = replace(
                record, top=os.fsencode(await self._check_out(record, tree)), made=True, snapshots=tree.snapshots
            )
        inner = os.path.join(record.top, tree.folder).rstrip(b"/")
        return replace(record, folder=inner if _is_folder(inner) else record.top)

    def _new_place(self, record: Record) -> Path:
        """Choose a path that no folder has had, since an agent remembers its trust by the path."""
        name = f"{record.session[:8]}-{self.context.tasks.entropy(3).hex()}"
        return self.context.checkouts().resolve() / "moved" / name / project_from(self.offer.project)

    async def _run(self, *args: str) -> str:
        repo = self.folder / "repo"
        return (await self.context.tasks.isolated_git.run(list(args), git_dir=repo)).decode().strip()

    async def _unpack(self, tree: Tree, base: Base | None) -> None:
        git, repo, commit = self.context.tasks.isolated_git, self.folder / "repo", tree.snapshots[-1]
        await git.check_version()
        make_bare(repo, sha256=len(commit) == 64, alternates=[base.repository.objects] if base else [])
        with (self.folder / "pack").open("rb") as pack:
            await index_pack(git, repo, read_chunks(pack.fileno(), 0))
            if base is not None:
                await check_origin(git, repo, base.commit, [commit], os.fstat(pack.fileno()).st_size)
        totals = await count_tree(git, repo, commit)
        refuse_clashes(totals, case_sensitive=is_case_sensitive(self.folder))
        check_space(self.context, totals.file_bytes)
        if tree.head not in ("", commit):
            if (await self._run("rev-list", "--parents", "--max-count=1", commit)).split()[1:] != [tree.head]:
                raise PeerFault("the tree is not based on the commit that the offer names")
            # HEAD may have submodules, so it is not measured as a snapshot is; a listing with a bound finds one that
            # would fill the index.
            with (self.folder / "head").open("wb") as listing:
                bounded = ("sh", "-c", f'ulimit -f {HEAD_LISTED_BYTES_MAX // 512}; exec "$@"', "sh")
                async with git.open(
                    ["ls-tree", "-r", "-t", tree.head], git_dir=repo, stdout=listing.fileno(), wrap=bounded
                ):
                    pass
        if tree.branch:
            await self._run("check-ref-format", f"refs/heads/{tree.branch}")

    async def _check_out(self, record: Record, tree: Tree) -> Path:
        """Make a repository of its own, with the source's history, branch and uncommitted work."""
        git, commit, top = self.context.checkout_git, tree.snapshots[-1], self._new_place(record)
        create_tree_refs(self.folder / "repo", tree.refs, commit)
        top.mkdir(parents=True)
        async with removed_on_failure(top.parent):
            await trio.to_thread.run_sync(shutil.move, self.folder / "repo", top / ".git")
            record_source(top / ".git", tree.identity)
            settings = {"core.bare": "false", "core.logAllRefUpdates": "true", "include.path": IDENTITY}
            for name, value in settings.items():
                await git.run(["config", "--file", ".git/config", name, value], cwd=top)
            await git.run(["read-tree", "-u", "--reset", commit], cwd=top, config=TAKE_CONFIG)
            await self._set_head(top, tree)
            await keep(self.context.tasks, top, record.session, commit, ())
        return top

    async def _set_head(self, top: Path, tree: Tree) -> None:
        """Give a repository the source's HEAD, so that the rest of the tree is uncommitted here too."""
        git, branch = self.context.tasks.own_git, f"refs/heads/{tree.branch or 'main'}"
        if tree.branch or not tree.head:
            await git.run(["symbolic-ref", "HEAD", branch], cwd=top)
        if tree.head:
            await git.run(
                ["update-ref", "--no-deref", "-m", "hivemesh move", branch if tree.branch else "HEAD", tree.head],
                cwd=top,
            )
        await git.run(["read-tree", tree.head or "--empty"], cwd=top, config=TAKE_CONFIG)
        files = _by_path(await git.run(["ls-tree", "-r", "-z", tree.snapshots[-1]], cwd=top))
        committed = _by_path(await git.run(["ls-files", "-s", "-z"], cwd=top))
        # A submodule's files get a repository of their own, so that no commit here takes them for the project's.
        links = [path for path, fields in committed.items() if fields[0] == GITLINK.encode()]
        for link in links:
            inside = [path for path in files if path.startswith(link + b"/")]
            if inside and _is_folder(os.path.join(os.fsencode(top), link)):
                folder, kind = top / os.fsdecode(link), "sha256" if len(tree.head) == 64 else "sha1"
                await git.run(["init", "-q", "--template=", f"--object-format={kind}"], cwd=folder)
                await _update_index(git, folder, [path[len(link) + 1 :] for path in inside], "--add", "--remove")
                files = {path: fields for path, fields in files.items() if not path.startswith(link + b"/")}
        # Without the source's filters, git here would commit these files as they are on disk: decrypted.
        changed = [path for path, fields in files.items() if path in committed and committed[path][1] != fields[2]]
        filters = await git.run(["check-attr", "-z", "--stdin", "filter"], cwd=top, feed=_listed(changed))
        values = filters.split(b"\0")[2::3]
        filtered = [path for path, value in zip(changed, values, strict=True) if value not in _NO_FILTER]
        await _update_index(git, top, [*links, *filtered], "--assume-unchanged")
        # Files that git ignores here are staged: else the next snapshot would lack them, as if they were deleted.
        await _update_index(git, top, files.keys() - await _list_seen(git, top), "--add", "--remove", "--replace")

    async def _merge(self, record: Record, tree: Tree, base: Base) -> None:
        tasks, repository, commit = self.context.tasks, base.repository, tree.snapshots[-1]
        await copy_missing(
            tasks.isolated_git, tasks.own_git, self.folder / "repo", repository.top, [commit, "--not", base.commit]
        )
        await keep(tasks, repository.top, record.session, commit, record.snapshots)
        merge = TreeMerge(tasks.own_git, tasks.isolated_git, self.folder / "repo", repository)
        change = await plan_change(merge, repository, await merge.tree_of(base.commit), await merge.tree_of(commit))
        self._check_consent(change.plan, base, commit, is_own_copy=record.made)
        with trio.CancelScope(shield=True):
            sentences = await self._write_merge(change, record.session)
            follows = record.made and await self._can_follow(tree, base, change.plan)
            if follows:
                await self._set_head(repository.top, tree)
        for sentence in sentences:
            await self.tell(sentence)
        if tree.head and not follows:
            try:
                await self._put_on_branch(record, tree, base)
            except (Refused, GitFailed) as fault:  # The files have arrived, and the source keeps the commits.
                await self.tell(f"the session's commits arrive as uncommitted work only: {fault.message}")

    async def _write_merge(self, change: TreeChange, session: str) -> list[str]:
        """Change the files, and return the sentences that name those which were deleted, kept or set aside."""
        written, top = (
            await write_change(change, self.folder, self.context.tasks.undo_dir, f"move {session[:8]}"),
            change.repository.top,
        )
        if written.stopped_at:
            raise Refused(
                f"{os.fsdecode(written.stopped_at)} was changed during the merge and is left as it is",
                reason="changed",
                hint="run the command again",
            )
        lists = {f"deleted in {top}": written.deleted, "not deleted, because git now ignores them": written.now_ignored}
        sentences = [
            f"{start}: {', '.join(names[at : at + _NAMES_A_LINE])}"
            for start, names in lists.items()
            for at in range(0, len(names), _NAMES_A_LINE)
        ]
        if written.copy is not None:
            here = self.context.tasks.directory.me.name
            sentences.append(
                f"the uncommitted files that this replaced are saved; to bring them back, on {here}: "
                f"hivemesh undo {written.copy.id}"
            )
        return sentences

    def _check_consent(self, plan: MergePlan, base: Base, commit: str, *, is_own_copy: bool) -> None:
        # A checkout that a move has made got all its files without this question.
        reasons = ["runs_later"] if self.expect.yes_executes or is_own_copy else []
        try:
            check_plan(plan, "", agreed_answers(self.expect.agreed, reasons), yes=self.expect.yes)
        except Refused as refused:
            top, old = base.repository.top, base.commit[:12]
            hints = {
                "conflict": f"in {top}, save your versions of these files and run: git restore --source {old} FILE",
                "runs_later": f"check them first (in {top}: git diff {old} {commit[:12]}), then add --yes-executes",
            }
            message = refused.message.replace("the result", "the session's tree").replace(
                "it was sent", "the session left it"
            )
            raise refusal(message, refused.reason, hints.get(refused.reason, refused.hint), refused.facts) from None

    async def _can_follow(self, tree: Tree, base: Base, plan: MergePlan) -> bool:
        """Tell whether HEAD can be set without losing anything that was done here since the session left."""
        git, repository = self.context.tasks.own_git, base.repository
        if plan.merged or repository.head not in (None, *await list_known(git, base)):
            return False
        found = (
            await git.run(["for-each-ref", "--format=%(objectname)", f"refs/heads/{tree.branch}"], cwd=repository.top)
            if tree.branch
            else b""
        )
        return found.decode().strip() in ("", repository.head)

    async def _put_on_branch(self, record: Record, tree: Tree, base: Base) -> None:
        """Put the session's commits on a new branch; their changes are in the work tree already."""
        tasks, repository = self.context.tasks, base.repository
        if not await self._run("rev-list", "--max-count=1", tree.head, "--not", base.commit):
            return
        built = await build_commits(tasks, repository, self.folder / "repo", base.commit, tree.head)
        if built.tip != built.base:
            name = await own_branch(tasks.own_git, repository, record.session[:8], built.tip)
            await self.tell(
                f"the session's commits are on the new branch {name}, and their changes are uncommitted in "
                f"{repository.top}"
            )
            if built.base == (repository.head or ""):
                await self.tell(f"to make them the next commits of your branch: git reset {name}")
        if built.held:
            await self.tell(f"{held_back(built.held)}; they are in the work tree")


def check_space(context: MoveContext, size_bytes: int) -> None:
    """Refuse what would fill the disk."""
    if context.tasks.free_bytes(context.scratch) < size_bytes + DISK_FREE_BYTES_MIN:
        raise Refused("the disk is too full for the session", reason="disk_full", hint="free some disk space")
