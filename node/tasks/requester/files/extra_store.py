"""Stores the files of ``--with`` as a commit in a mirror of the requester, byte for byte; large ones in pieces.

The states of the files are remembered with the commit, so that the next task reads only those that changed. If none
has, it gets the same commit, and the times of the sources that were written since go into its offer.
"""

from __future__ import annotations

import json
import os
import stat
import tempfile
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.crypto import content_id
from mesh.base.errors import Refused
from mesh.base.printable import escaped_exactly
from node.base.git.bare import make_bare, object_id
from node.base.git.command import Git
from node.base.git.compression import LARGE_BYTES, is_incompressible
from node.base.git.mirror import Mirror
from node.base.git.plain_folder import FIXED_DATES
from node.base.git.stored_files import blob_hash, import_blobs, piece_path
from node.base.messages.extra_files import CHANGED_TIMES_BYTES_MAX, EMPTY_MARK, stored_path
from node.base.pieces import LARGE_FILE_BYTES, cut
from node.tasks.requester.files.extra_listing import Listing
from node.tasks.state.ignored_files import SETTLED_NS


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
        stored = {piece_id for entry in known.values() for piece_id in entry.split()[1:]}
        as_they_are = await trio.to_thread.run_sync(_find_incompressible, listing, ids)
        if as_they_are:
            await import_blobs(git, repo, _blobs(listing, times, as_they_are, ids, stored), compress=False)
        others = [path for path in states if path not in ids and path not in as_they_are]
        await import_blobs(git, repo, _blobs(listing, times, others, ids, stored), compress=True)
        commit = await _commit(git, repo, listing, times, ids)
        mirror.store_pack(repo, commit)
        known = {states[path]: ids[path] for path, found in listing.files.items() if found.st_ctime_ns < settled_ns}
        known |= {states[path]: ids[path] for path in times}
        # A file that is written again and again never settles, but most of its pieces stay.
        known |= {f"pieces of {path}": ids[path] for path in ids if " " in ids[path] and states[path] not in known}
        (repo / "states").write_text(json.dumps([commit, len(listing.files) + len(times), known]))
        (repo / "states").rename(record)
    return commit


def _state(path: str, found: os.stat_result) -> str:
    return f"{found.st_mode} {found.st_size} {found.st_ino} {found.st_mtime_ns} {found.st_ctime_ns} {path}"


def _load(mirror: Mirror, record: Path) -> tuple[str, int, dict[str, str]]:
    """Return the last commit, its number of files and their ids by state, if the mirror still has it.

    The id of a large file is followed by those of its pieces.
    """
    with suppress(OSError, ValueError, TypeError):
        commit, count, known = json.loads(record.read_bytes())
        if mirror.has_tree(commit):
            return commit, count, dict(known)
    return "", -1, {}


def _find_incompressible(listing: Listing, stored: Collection[str]) -> list[str]:
    large = (path for path, found in listing.files.items() if found.st_size >= LARGE_BYTES and path not in stored)
    return [path for path in large if is_incompressible(listing.top / path)]


def _blobs(
    listing: Listing, times: Mapping[str, bytes], paths: Sequence[str], ids: dict[str, str], stored: Collection[str]
) -> Iterator[bytes]:
    """Yield the contents of some files, without the pieces that are stored, and add their ids to ``ids``."""
    for path in paths:
        try:
            found, blob_ids = listing.files.get(path), []
            whole = None
            if found and stat.S_ISREG(found.st_mode) and found.st_size >= LARGE_FILE_BYTES:
                whole = blob_hash(found.st_size)
            for blob in [times[path]] if path in times else _read(listing, path):
                blob_ids.append(object_id("blob", blob, sha256=False))
                if whole:
                    whole.update(blob)
                if blob_ids[-1] not in stored:
                    yield blob
            ids[path] = " ".join([whole.hexdigest(), *blob_ids] if whole else blob_ids)
        except (OSError, Refused):
            if path not in listing.optional:
                raise
            del listing.files[path]


def _read(listing: Listing, path: str) -> Iterator[bytes]:
    """Read a link or a file, a large one in pieces; raises Refused if it is not as it was listed and searched."""
    found, place = listing.files[path], f"{listing.top}/{path}"
    if not stat.S_ISREG(found.st_mode):
        yield os.readlink(os.fsencode(place)) if stat.S_ISLNK(found.st_mode) else b""
        return
    is_optional = path in listing.optional
    flags = os.O_NONBLOCK | os.O_NOFOLLOW if is_optional else os.O_NONBLOCK
    with open(os.open(place, os.O_RDONLY | flags), "rb") as file:
        read_bytes = 0
        for blob in cut(file) if found.st_size >= LARGE_FILE_BYTES else [file.read(found.st_size)]:
            read_bytes += len(blob)
            if read_bytes > found.st_size:
                break
            yield blob
        now = os.fstat(file.fileno())
    is_same = _state("", now) == _state("", found) if is_optional else now.st_mtime_ns == found.st_mtime_ns
    if read_bytes != found.st_size or not is_same:
        hint = "stop the program that writes it, then run the command again"
        raise Refused(f"{escaped_exactly(path)} changed while it was read", reason="moved", hint=hint)


async def _commit(git: Git, repo: Path, listing: Listing, times: Collection[str], ids: dict[str, str]) -> str:
    async def run(*args: str, feed: str = "") -> str:
        env = {"GIT_DIR": str(repo), **FIXED_DATES}
        return (await git.run(list(args), cwd=repo, env=env, feed=os.fsencode(feed))).decode().strip()

    entries = [f"100644 {ids[path]}\t{path.removeprefix('/')}\0" for path in sorted(times)]
    entries += [_entries(path, listing.files[path].st_mode, ids[path]) for path in sorted(listing.files)]
    await run("update-index", "-z", "--index-info", feed="".join(entries))
    commit = await run("commit-tree", await run("write-tree"), "-m", "the files of --with")
    # A mirror takes only packs.
    await run("pack-objects", "-q", "--revs", "--incremental", "--non-empty", "objects/pack/pack", feed=f"{commit}\n")
    return commit


def _entries(path: str, mode: int, ids: str) -> str:
    file_id, *piece_ids = ids.split()
    name = stored_path(path)
    if stat.S_ISDIR(mode):
        return f"100644 {file_id}\t{name}/{EMPTY_MARK}\0"
    if stat.S_ISLNK(mode):
        return f"120000 {file_id}\t{name}\0"
    git_mode = "100755" if mode & stat.S_IXUSR else "100644"
    if not piece_ids:
        return f"{git_mode} {file_id}\t{name}\0"
    return "".join(f"{git_mode} {id_}\t{piece_path(name, file_id, number)}\0" for number, id_ in enumerate(piece_ids))
