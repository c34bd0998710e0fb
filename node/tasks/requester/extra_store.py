"""Stores the files of ``--with`` as a commit in a mirror of the requester, byte for byte.

The states of the files are remembered with the commit, so that the next task reads only those that changed. If none
has, it gets the same commit, and the times of the sources that were written since go into its offer.
"""

from __future__ import annotations

import json
import os
import stat
import tempfile
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.crypto import content_id
from mesh.base.errors import Refused
from mesh.base.printable import escaped_exactly
from node.base.git.bare import make_bare
from node.base.git.command import Git
from node.base.git.compression import LARGE_BYTES, NO_COMPRESSION, is_incompressible
from node.base.git.mirror import Mirror
from node.base.git.plain_folder import FIXED_DATES
from node.base.messages.extra_files import CHANGED_TIMES_BYTES_MAX, EMPTY_MARK, stored_path
from node.tasks.requester.extra_listing import Listing
from node.tasks.state.ignored_files import SETTLED_NS

_READ_BYTES = 1 << 20
_CONFIG = {"fastimport.unpackLimit": "0", "pack.compression": "1", "core.bigFileThreshold": "16m"}


def find_stored(mirror: Mirror, listing: Listing, names: Collection[str]) -> tuple[str, bytes] | None:
    """Return the last commit and the ``changed_times`` that complete it; None if a new one is needed. It blocks."""
    try:
        commit, digest, sources = json.loads(_record_of(mirror, "times", names).read_bytes())
    except (OSError, ValueError, TypeError):
        return None
    if listing.sources is None or not mirror.has_tree(commit) or digest != _digest(listing.files):
        return None
    new = set(listing.sources).difference(sources)
    outdated = set(sources).difference(listing.sources)
    changed_times = os.fsencode("".join(sorted(new)))
    # No line can say that a file is gone, and output of the same name must not get its time.
    if len(changed_times) > CHANGED_TIMES_BYTES_MAX or not _paths_of(outdated) <= _paths_of(new):
        return None
    os.utime(mirror.marks / commit)
    return commit, changed_times


def _paths_of(lines: Collection[str]) -> set[str]:
    return {line.split(" ", 2)[2] for line in lines}


def _digest(files: Mapping[str, os.stat_result]) -> str:
    states = "\0".join([_state(path, found) for path, found in files.items()])
    return content_id(os.fsencode(states), size=16).hex()


def _record_of(mirror: Mirror, kind: str, names: Collection[str]) -> Path:
    return mirror.folder / f"{kind}-{content_id(ascii(sorted(names)).encode(), size=16).hex()}"


async def store_files(git: Git, mirror: Mirror, listing: Listing, names: Collection[str], scratch: Path) -> str:
    """Store some files, and return their commit.

    Args:
        git: Git without any user's configuration.
        mirror: A held mirror.
        listing: The files, listed just now.
        names: The paths that the user named.
        scratch: Folder for temporary files, on the mirror's disk.

    Raises:
        Refused: A file changed meanwhile.
        OSError, GitFailed: A file cannot be read, or the disk failed.
    """
    listed, settled_ns = len(listing.files), time.time_ns() - SETTLED_NS
    commit = await _store_new(git, mirror, listing, _record_of(mirror, "states", names), scratch)
    is_settled = all(found.st_ctime_ns < settled_ns for found in listing.files.values())
    if listing.sources is not None and is_settled and len(listing.files) == listed:
        (scratch / "times").write_text(json.dumps([commit, _digest(listing.files), list(listing.sources)]))
        (scratch / "times").rename(_record_of(mirror, "times", names))
    return commit


async def _store_new(git: Git, mirror: Mirror, listing: Listing, record: Path, scratch: Path) -> str:
    times = await trio.to_thread.run_sync(listing.list_times)
    commit, count, known = await trio.to_thread.run_sync(_load, mirror, record)
    states = {path: _state(path, found) for path, found in listing.files.items()}
    states |= {path: content_id(piece, size=16).hex() + path for path, piece in times.items()}
    ids = {path: known[state] for path, state in states.items() if state in known}
    if len(ids) == len(states) == count:
        os.utime(mirror.marks / commit)
        return commit
    with tempfile.TemporaryDirectory(prefix="with-", dir=scratch) as folder:
        repo, settled_ns = Path(folder, "repo"), time.time_ns() - SETTLED_NS
        make_bare(repo, sha256=False, alternates=[mirror.objects])
        as_they_are = await trio.to_thread.run_sync(_find_incompressible, listing, ids)
        if as_they_are:
            ids |= await _import_files(git, repo, listing, {}, as_they_are, _CONFIG | NO_COMPRESSION)
        others = [path for path in states if path not in ids and path not in as_they_are]
        ids |= await _import_files(git, repo, listing, times, others, _CONFIG)
        commit = await _commit(git, repo, listing, times, ids)
        mirror.store_pack(repo, commit)
        known = {states[path]: ids[path] for path, found in listing.files.items() if found.st_ctime_ns < settled_ns}
        known |= {states[path]: ids[path] for path in times}
        (repo / "states").write_text(json.dumps([commit, len(listing.files) + len(times), known]))
        (repo / "states").rename(record)
    return commit


def _state(path: str, found: os.stat_result) -> str:
    return f"{found.st_mode} {found.st_size} {found.st_ino} {found.st_mtime_ns} {found.st_ctime_ns} {path}"


def _load(mirror: Mirror, record: Path) -> tuple[str, int, dict[str, str]]:
    """Return the last commit, its number of files and their ids by state, if the mirror still has it."""
    with suppress(OSError, ValueError, TypeError):
        commit, count, known = json.loads(record.read_bytes())
        if mirror.has_tree(commit):
            return commit, count, dict(known)
    return "", -1, {}


def _find_incompressible(listing: Listing, stored: Collection[str]) -> list[str]:
    large = (path for path, found in listing.files.items() if found.st_size >= LARGE_BYTES and path not in stored)
    return [path for path in large if is_incompressible(listing.top / path)]


async def _import_files(
    git: Git, repo: Path, listing: Listing, times: Mapping[str, bytes], paths: Sequence[str], config: Mapping[str, str]
) -> dict[str, str]:
    """Write files into one pack, which is later sent without being compressed again; returns their ids."""
    args = ["fast-import", "--quiet", "--depth=0", "--export-marks=marks"]
    async with git.open(args, git_dir=repo, config=config) as process:
        assert process.stdin is not None
        with suppress(trio.BrokenResourceError):  # Git's exit code reports the reason.
            await trio.to_thread.run_sync(_feed, process.stdin, listing, times, paths)
    marks = (line.split() for line in (repo / "marks").read_text().splitlines())
    return {paths[int(mark[1:]) - 1]: object_id for mark, object_id in marks}


def _feed(stream: trio.abc.SendStream, listing: Listing, times: Mapping[str, bytes], paths: Sequence[str]) -> None:
    waiting = bytearray()
    for number, path in enumerate(paths, 1):
        if piece := times.get(path):
            waiting += b"blob\nmark :%d\ndata %d\n%s" % (number, len(piece), piece)
            continue
        found, place = listing.files[path], os.fsencode(f"{listing.top}/{path}")
        if len(waiting) >= _READ_BYTES:
            trio.from_thread.run(stream.send_all, bytes(waiting))
            waiting.clear()
        if path in listing.optional or not stat.S_ISREG(found.st_mode):
            if (content := _read_whole(place, found)) is None:
                del listing.files[path]
            else:
                waiting += b"blob\nmark :%d\ndata %d\n%s" % (number, len(content), content)
            continue
        with open(os.open(place, os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
            left_bytes = found.st_size
            waiting += b"blob\nmark :%d\ndata %d\n" % (number, left_bytes)
            while piece := file.read(min(left_bytes, _READ_BYTES)):
                left_bytes -= len(piece)
                waiting += piece
                if len(waiting) >= _READ_BYTES:
                    trio.from_thread.run(stream.send_all, bytes(waiting))
                    waiting.clear()
            if left_bytes or os.fstat(file.fileno()).st_mtime_ns != found.st_mtime_ns:
                hint = "stop the program that writes it, then run the command again"
                raise Refused(f"{escaped_exactly(path)} changed while it was read", reason="moved", hint=hint)
    trio.from_thread.run(stream.send_all, bytes(waiting))


def _read_whole(place: bytes, found: os.stat_result) -> bytes | None:
    """Read a link, or a file as it was when it was searched for secrets; None if that has changed since."""
    if not stat.S_ISREG(found.st_mode):
        return os.readlink(place) if stat.S_ISLNK(found.st_mode) else b""
    with suppress(OSError), open(os.open(place, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW), "rb") as file:
        content = file.read(found.st_size)
        if _state("", os.fstat(file.fileno())) == _state("", found):
            return content
    return None


async def _commit(git: Git, repo: Path, listing: Listing, times: Collection[str], ids: dict[str, str]) -> str:
    async def run(*args: str, feed: str = "") -> str:
        env = {"GIT_DIR": str(repo), **FIXED_DATES}
        return (await git.run(list(args), cwd=repo, env=env, feed=os.fsencode(feed))).decode().strip()

    entries = [f"100644 {ids[path]}\t{path.removeprefix('/')}\0" for path in sorted(times)]
    entries += [_entry(path, listing.files[path].st_mode, ids[path]) for path in sorted(listing.files)]
    await run("update-index", "-z", "--index-info", feed="".join(entries))
    commit = await run("commit-tree", await run("write-tree"), "-m", "the files of --with")
    # A mirror takes only packs.
    await run("pack-objects", "-q", "--revs", "--incremental", "--non-empty", "objects/pack/pack", feed=f"{commit}\n")
    return commit


def _entry(path: str, mode: int, object_id: str) -> str:
    if stat.S_ISDIR(mode):
        return f"100644 {object_id}\t{stored_path(path)}/{EMPTY_MARK}\0"
    if stat.S_ISLNK(mode):
        return f"120000 {object_id}\t{stored_path(path)}\0"
    return f"{'100755' if mode & stat.S_IXUSR else '100644'} {object_id}\t{stored_path(path)}\0"
