"""Git objects from another machine in a repository that borrows the user's: checks where they come from, and copies
them to the user's.
"""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from contextlib import aclosing, suppress
from functools import partial
from pathlib import Path

import trio

from node.base.git.command import Git, feed_all
from node.base.git.parallel import run_both
from node.base.git.unpack import TAKE_CONFIG, read_chunks
from node.tasks.state.result import BadResult

LOOSE_MAX = 100
"""Number of objects from which on they are added to the repository as a pack and not as loose objects, as ``git fetch``
does.
"""
LISTED_BYTES_MAX = 256 << 20
"""Size of the object list that is compared during an import. A result with a longer list is not imported and stays in
the task's directory.
"""


async def _list(git: Git, back: Path, *tops: str) -> bytes:
    """List the objects that the given ones reach."""
    args = ["rev-list", "--objects", "--no-object-names", *tops]
    return await git.run(args, git_dir=back, stdout_bytes_max=LISTED_BYTES_MAX)


async def _list_changed(git: Git, back: Path, *revisions: str) -> bytes:
    """List commits and the objects by which each differs from its first parent, without reading unchanged folders.

    That includes all that :func:`_list` finds. A folder that occurs many times is read each time.
    """
    args = ["log", "--format=%H%n%T", "--raw", "-t", "--no-abbrev", "--no-renames", "--diff-merges=first-parent"]
    log = await git.run([*args, *revisions], git_dir=back, stdout_bytes_max=LISTED_BYTES_MAX)
    ids = []
    for line in log.split(b"\n"):
        if line.startswith(b":"):
            _, _, _, new, kind = line.partition(b"\t")[0].split()
            if kind != b"D":
                ids.append(new)
        elif line:
            ids.append(line)
    return b"".join(one + b"\n" for one in dict.fromkeys(ids))


async def check_origin(
    git: Git, back: Path, sent: str, tops: Sequence[str], pack_bytes: int, *, is_measured: bool = False
) -> None:
    """Check that a result consists only of received objects and of the tree that was sent.

    Commit ids are widely known. A result that named another commit or file of the user's repository by its id
    would make the next sent tree carry that content to the worker.

    Args:
        git: Runs git without anybody's configuration.
        back: Repository whose only pack is the received one.
        sent: Commit that the other machine was sent.
        tops: The objects that it returned.
        pack_bytes: Size of the received pack; git appends the borrowed base objects behind it.
        is_measured: It returned only commits, and the tree of every new one is known to be within the limits.

    Raises:
        BadResult: The result refers to other objects of the user's repository.
    """
    listing = _list_changed if is_measured else _list
    offsets, fresh = await run_both(
        partial(_pack_offsets, git, back, sha256=len(sent) == 64), partial(listing, git, back, *tops, "--not", sent)
    )
    came = {name for name, at in offsets if at < pack_bytes - len(sent) // 2}
    packed = {name for name, _ in offsets}
    not_received = {*fresh.split(), *packed} - came
    # The worker leaves out objects that it had from older commits, for example a file that is as it once was again.
    for source in (f"{sent}^{{tree}}", sent):
        if not_received:
            not_received.difference_update((await _list(git, back, source)).split())
    if not_received:
        raise BadResult("the result refers to objects of your repository that were not sent to the worker")


async def _pack_offsets(git: Git, back: Path, *, sha256: bool) -> list[tuple[bytes, int]]:
    """List the objects of a repository's only pack, each with its position there."""
    index = b"".join(path.read_bytes() for path in (back / "objects" / "pack").glob("*.idx"))
    form = f"--object-format={'sha256' if sha256 else 'sha1'}"
    listed = await git.run(["show-index", form], feed=index) if index else b""
    return [(name, int(at)) for at, name, *_ in map(bytes.split, listed.splitlines())]


async def copy_missing(git: Git, own_git: Git, back: Path, top: Path, revisions: Sequence[str]) -> None:
    """Copy the objects that the user's repository lacks, those of submodules included, which are stored elsewhere.

    Args:
        git: Runs git without anybody's configuration.
        own_git: Runs git with the user's configuration.
        back: Repository that has the objects.
        top: Top of the user's work tree.
        revisions: The commits, as arguments of ``git rev-list``.
    """
    ids = await _list(git, back, *revisions)
    known = await own_git.run(
        ["cat-file", "--buffer", "--batch-check"], cwd=top, feed=ids, stdout_bytes_max=2 * LISTED_BYTES_MAX
    )
    missing = [line.split(b" ")[0] for line in known.splitlines() if line.endswith(b" missing")]
    if not missing:
        return
    with tempfile.TemporaryFile(dir=back.parent) as pack:
        args = ["pack-objects", "--stdout", "--window=0", "--delta-base-offset", "-q"]
        async with git.open(args, git_dir=back, config=TAKE_CONFIG, stdout=pack.fileno()) as process:
            await feed_all(process, b"".join(one + b"\n" for one in missing))
        into = ["unpack-objects", "-q"] if len(missing) < LOOSE_MAX else ["index-pack", "--stdin"]
        async with own_git.open(into, cwd=top, config=TAKE_CONFIG) as process:
            assert process.stdin is not None
            # If git ended early, its exit code reports the reason.
            with suppress(trio.BrokenResourceError):
                async with aclosing(read_chunks(pack.fileno(), 0)) as chunks:
                    async for chunk in chunks:
                        await process.stdin.send_all(chunk)
