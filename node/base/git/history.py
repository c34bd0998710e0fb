"""How much history goes with a tree: its size, and the boundary of a shortened one.

All functions read the repository of a snapshot, which borrows the user's objects.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Literal

import trio

from mesh.base.errors import Refused, Usage
from node.base.git.bare import read_alternates
from node.base.git.command import Git, GitFailed
from node.base.git.repository import remember
from node.base.messages.transfer import BOUNDARY_MAX, PACK_BYTES_MAX

History = int | Literal["none", "all", "auto"]
"""A number is a depth, as in ``git clone --depth``; ``auto`` is ``all`` if that fits into a pack, else ``none``."""


def checked_history(text: str | None) -> History:
    """Read the value of ``--history``.

    Raises:
        Usage: It is not valid.
    """
    if text is None:
        return "auto"
    if text == "all":
        return "all"
    if text == "none":
        return "none"
    if not re.fullmatch(r"[0-9]{1,9}", text):
        raise Usage("--history takes none, all or a number of commits", hint="for example --history 50")
    return int(text) or "none"


def fits(pack_bytes: int) -> bool:
    """Return whether a pack of this size can be sent."""
    return pack_bytes <= PACK_BYTES_MAX


async def estimate_pack(git: Git, sent: Path, revisions: Sequence[str], env: Mapping[str, str] = {}) -> int:
    """Estimate the bytes of a pack by the space that its objects take on this disk.

    If all stored objects fit into a pack, their size is returned, which saves a walk of the history.

    Raises:
        GitFailed: Objects are missing.
    """
    stored = await trio.to_thread.run_sync(_stored_bytes, sent / "objects", set[Path]())
    return stored if fits(stored) else await _disk_usage(git, sent, revisions, env)


async def estimate_history(git: Git, sent: Path, top: Path, commit: str) -> int:
    """Estimate the pack of a commit's whole history; after the first time for a work tree, only what differs is walked.

    Raises:
        GitFailed: Objects are missing.
    """
    known, before = git.history_bytes.get(top, ("", 0))
    if not fits(before) and fits(await trio.to_thread.run_sync(_stored_bytes, sent / "objects", set[Path]())):
        known = ""  # "git gc" has made it smaller.
    if known == commit:
        return before
    size = 0
    if known:
        with suppress(GitFailed):
            added = await _disk_usage(git, sent, [commit, f"^{known}"])
            size = before + added - await _disk_usage(git, sent, [known, f"^{commit}"])
    # Such sums drift, so they never change the decision.
    if size <= 0 or fits(size) != fits(before):
        size = await estimate_pack(git, sent, [commit])
    remember(git.history_bytes, top, (commit, size))
    return size


async def rest_fits(git: Git, sent: Path, commit: str, known: str) -> bool:
    """Return whether a commit's history fits into a pack for a receiver that has the history of ``known``."""
    try:
        return fits(await _disk_usage(git, sent, [commit, f"^{known}"]))
    except GitFailed:  # That commit is no longer here.
        return False


async def branches_fit(git: Git, sent: Path, top: Path, commit: str, tips: Sequence[str]) -> bool:
    """Return whether the commits of some branches fit into a pack beside a commit's history; raises GitFailed."""
    revisions = [*tips, f"^{commit}"]
    known, size = git.history_bytes.get(top / ".git", ("", 0))
    if known != " ".join(revisions):
        size = await _disk_usage(git, sent, revisions)
        remember(git.history_bytes, top / ".git", (" ".join(revisions), size))
    return fits(size + await estimate_history(git, sent, top, commit))


async def _disk_usage(git: Git, sent: Path, revisions: Sequence[str], env: Mapping[str, str] = {}) -> int:
    args = ["rev-list", "--disk-usage", "--objects-edge-aggressive", *revisions, "--"]
    return int((await git.run(args, git_dir=sent, env=env)).split()[-1])


def _stored_bytes(objects: Path, seen: set[Path]) -> int:
    """Add up the files of an object folder and of its alternates."""
    objects = Path(os.path.realpath(objects))
    if objects in seen:
        return 0
    seen.add(objects)
    total = 0
    for folder, _, names in os.walk(objects):
        for name in names:
            with suppress(OSError):
                total += os.path.getsize(f"{folder}/{name}")
    with suppress(OSError):
        total += sum(_stored_bytes(objects / path, seen) for path in read_alternates(objects))
    return total


async def find_boundary(git: Git, sent: Path, commit: str, depth: int) -> tuple[bytes, ...]:
    """List the commits whose parents a history of this depth leaves out; none if the history is shorter.

    Raises:
        Refused: There are more than BOUNDARY_MAX.
        GitFailed: Objects are missing.
    """
    # Only upload-pack computes this: it is the first exchange of a shallow fetch (gitprotocol-pack).
    request = "".join(f"{len(line) + 4:04x}{line}" for line in (f"want {commit}\n", f"deepen {depth}\n")) + "0000"
    reply = await git.run(
        ["upload-pack", "--stateless-rpc", "--strict", "."],
        cwd=sent,
        config={"uploadpack.allowAnySHA1InWant": "true"},
        feed=request.encode(),
    )
    found = sorted(set(re.findall(f"shallow ([0-9a-f]{{{len(commit)}}})", reply.decode())))
    if len(found) > BOUNDARY_MAX:
        raise Refused(
            f"--history {depth} cuts through {len(found)} merged branches, and the limit is {BOUNDARY_MAX}",
            reason="limit",
            hint="choose a smaller number, or --history none",
        )
    return tuple(map(bytes.fromhex, found))
