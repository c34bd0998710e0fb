"""Gives a task's saved repository or bundle the objects that it has only borrowed, so that it outlasts every cache.

The task's folder is untrusted: no link in it is followed, and git never runs there.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from contextlib import aclosing, suppress
from functools import partial
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.errors import MeshError
from node.base.git.bare import make_bare, read_alternates
from node.base.git.command import Git
from node.base.git.join_files import join_from
from node.base.git.unpack import TAKE_CONFIG, index_pack, read_chunks
from node.base.system.cache import measure
from node.base.system.files import inner_place, opened_folder, read_inner, read_plain
from node.base.system.open_at import open_file
from node.tasks.state.artifact_folder import unpack_artifacts
from node.tasks.worker.left_work import BUNDLE, PATCH, bundle_start, untaken_result

HISTORY_BYTES_MAX = 20_000_000
"""Size of the person's repository up to which each bundle of a result repeats its history."""
_LIST_BYTES_MAX = 1 << 20
_ALTERNATES = "objects/info/alternates"


def borrowed_mirrors(folder: Path, mirrors_dir: Path) -> list[Path]:
    """List the mirrors whose objects the repository in a folder reads; raises OSError."""
    with opened_folder(folder.parent.resolve() / folder.name) as top:
        borrowed = read_inner(top, f"repo/{_ALTERNATES}".encode(), _LIST_BYTES_MAX) or b""
    # The task may have written any path there, so only one of the node's mirrors is followed.
    named = {os.path.realpath(line.strip(b'"')) for line in borrowed.split(b"\n") if line and b"\0" not in line}
    return [mirror for mirror in mirrors_dir.glob("*/*.git") if bytes((mirror / "objects").resolve()) in named]


def detach_repository(folder: Path, mirrors_dir: Path) -> list[str]:
    """Link the objects of its mirror into the repository in a folder, and let the tree find it at any place.

    No task may run there afterwards, since it could write to the mirror through those links.

    Returns:
        The files that were added, relative to the folder.

    Raises:
        OSError: The disk failed.
    """
    with opened_folder(folder.parent.resolve() / folder.name) as top:
        borrowed = read_inner(top, f"repo/{_ALTERNATES}".encode(), _LIST_BYTES_MAX) or b""
        added = []
        for mirror in borrowed_mirrors(folder, mirrors_dir):
            with suppress(NotADirectoryError):  # The task has broken its repository.
                added += _link_objects(mirror / "objects", top)
        for place, folders, _ in os.walk(folder / "tree") if added else ():
            alternates = os.path.relpath(f"{place}/.git/{_ALTERNATES}", folder)
            if ".git" in folders and read_inner(top, os.fsencode(alternates), _LIST_BYTES_MAX) == borrowed:
                _replace(top, alternates, os.path.relpath(folder / "repo/objects", f"{place}/.git/objects") + "\n")
        if added:
            _replace(top, f"repo/{_ALTERNATES}", "")
        if read_inner(top, b"tree/.git", 1) and read_inner(top, b"repo/HEAD", 1):
            _replace(top, "tree/.git", "gitdir: ../repo\n")
            with suppress(FileExistsError):
                (folder / "repo/refs").mkdir()  # Git needs it, and a copy has no empty folders.
    return added


def _link_objects(objects: Path, top: int) -> list[str]:
    seen: set[Path] = set()
    added = []
    # A repack writes its pack before it deletes the old ones, so the next listing has it.
    while new := {*objects.glob("pack/pack-*"), *objects.glob("??/*")} - seen:
        seen |= new
        for path in new:
            name = f"repo/objects/{path.relative_to(objects)}"
            with suppress(FileNotFoundError), inner_place(top, os.fsencode(name), make=True) as (at, _):
                try:
                    os.link(path, path.name, dst_dir_fd=at)
                except OSError:  # It is there already, or the disk has no links.
                    with path.open("rb") as source, open(_create(at, path.name), "wb") as target:
                        shutil.copyfileobj(source, target)
                added.append(name)
    return added


def _create(at: int, name: str) -> int:
    """Open a new file in place of an old one, which may be a hard link to an original."""
    with suppress(FileNotFoundError):
        os.unlink(name, dir_fd=at)
    return open_file(at, name, os.O_WRONLY | os.O_CREAT | os.O_EXCL)


def _replace(top: int, path: str, text: str) -> None:
    with inner_place(top, os.fsencode(path)) as (at, name), open(_create(at, os.fsdecode(name)), "w") as file:
        file.write(text)


async def bundle_result(git: Git, folder: Path, mirrors_dir: Path, base: str | None, inode: int = 0) -> None:
    """Turn an untaken result into BUNDLE. If that lacks some history, also write its changes since ``base`` to PATCH.

    The artifacts become plain files too.

    Raises:
        OSError: The disk failed; the result stays.
    """
    await run_sync(unpack_artifacts, folder)
    if (head := untaken_result(folder, inode)) is None:
        return
    refs = {f"refs/heads/{name}": commit for name, commit in (("result", head.tip), ("left", head.unmerged)) if commit}
    if head.artifacts and not (refs and (folder / "artifacts").exists()):
        refs["refs/tags/artifacts"] = head.artifacts
    if not refs:
        return
    with opened_folder(folder) as top, os.fdopen(open_file(top, "result"), "rb") as result:
        for lender in await run_sync(_lenders, folder, mirrors_dir):
            with tempfile.TemporaryDirectory(prefix="bundle-", dir=folder) as scratch:
                repo = Path(scratch, "repo")
                alternates = [lender / "objects", folder / "back/objects"]
                make_bare(repo, sha256=len(max(refs.values())) == 64, alternates=alternates)
                (repo / "shallow").write_bytes(read_plain(lender / "shallow", _LIST_BYTES_MAX) or b"")
                await join_from(git, repo, lender, base)
                with suppress(MeshError):  # ``back`` may still have enough for a patch.
                    async with aclosing(read_chunks(result.fileno(), head.size)) as chunks:
                        await index_pack(git, repo, chunks)
                if not await _write_bundle(git, repo, refs, lender) and base and head.tip:
                    with suppress(MeshError):
                        args = ["diff-tree", "--binary", f"--output={PATCH}", base, head.tip]
                        await git.run(args, git_dir=repo)
                        os.rename(repo / PATCH, PATCH, dst_dir_fd=top)
                if (repo / BUNDLE).exists():
                    os.rename(repo / BUNDLE, BUNDLE, dst_dir_fd=top)
                    return
        # Its base is no longer here. As it is, any repository that has the sent tree can read it.
        with os.fdopen(_create(top, BUNDLE), "wb") as bundle:
            bundle.write(bundle_start(refs))
            result.seek(head.size)
            await run_sync(shutil.copyfileobj, result, bundle)


def _lenders(folder: Path, mirrors_dir: Path) -> list[Path]:
    """List the repositories that may have a result's base; no record tells, since the database may be damaged."""
    return [folder / "sent"] if (folder / "sent").exists() else list(mirrors_dir.glob("*/*.git"))


async def _write_bundle(git: Git, repo: Path, refs: dict[str, str], lender: Path) -> bool:
    """Write BUNDLE into a repository, unless objects are missing; returns whether it has the whole history."""
    run = partial(git.run, git_dir=repo, config=TAKE_CONFIG)
    try:
        for name, commit in refs.items():
            await run(["update-ref", name, commit])
        left_out = await _large_history(git, lender)
        await run(["bundle", "create", "-q", BUNDLE, "--stdin", *refs], feed=left_out)
    except MeshError:
        return False
    return not left_out and not (repo / "shallow").stat().st_size


async def _large_history(git: Git, sent: Path) -> bytes:
    """If a snapshot is of a large repository, list as ``^COMMIT`` what that has pushed, or else its branches."""
    with suppress(OSError, IndexError, MeshError):
        objects = read_alternates(sent / "objects")[0]
        if (await run_sync(measure, objects)).size_bytes > HISTORY_BYTES_MAX:
            run = partial(git.run, git_dir=objects.parent)
            return await run(["rev-parse", "--not", "--remotes"]) or await run(["rev-parse", "--not", "--branches"])
    return b""
