"""State commit: carries a git state, and the objects that it names, in the pack of a snapshot.

It has the snapshot's tree, so it is sent, checked and cached in the snapshot's place. Its message is the state. Its
parents are the HEADs, the snapshot, the base branches, and a commit with the staged files. No result descends from it,
so it never enters the user's repository.
"""

from __future__ import annotations

import base64
import binascii
import re
import subprocess
from collections.abc import Container, Iterable
from dataclasses import replace
from pathlib import Path

from mesh.base.codec import decode_untrusted, encode
from node.base.git.bare import write_object
from node.base.git.command import Git, feed_all
from node.base.git.index import (
    CACHED,
    HIDDEN,
    SUBMODULE_MODE,
    IndexChanges,
    IndexEntry,
    format_entries,
    parse_entries_untrusted,
)
from node.base.git.tree_check import BadTree, check_path
from node.base.messages.git_state import STATE_BYTES_MAX, GitState

_OUTPUT_BYTES_MAX = 2 * STATE_BYTES_MAX
_SIGNED = b"HiveMesh snapshot <snapshot@hivemesh.invalid> %d +0000"
_COMMIT = re.compile(rb"[0-9a-f]+ commit ([0-9]{1,12})\ntree ([0-9a-f]+)\n")
_NOT_IN_REF = re.compile(rb"[\x00-\x20\x7f~^:?*\[\\]|\.\.")


def write_commit(repository: Path, tree: str, parents: Iterable[str], message: bytes, dated_s: int) -> str:
    """Write a commit without running git, and return its id, which depends only on the arguments."""
    head = f"tree {tree}\n" + "".join(f"parent {one}\n" for one in dict.fromkeys(parents))
    signed = _SIGNED % dated_s
    text = b"%sauthor %s\ncommitter %s\n\n%s\n" % (head.encode(), signed, signed, message)
    return write_object(repository, "commit", text, sha256=len(tree) == 64)


def write_state_commit(sent: Path, state: GitState, snapshot: str, tree: str, dated_s: int) -> str:
    """Write the state commit of a snapshot, and return its id.

    Args:
        sent: Repository of the snapshot.
        state: The state.
        snapshot: Commit of the snapshot.
        tree: Its tree.
        dated_s: Its date, by which git orders a walk of the history.

    Raises:
        PeerFault: The state exceeds a limit, so that a worker would refuse it.
    """
    encoded = encode(state)
    parse_state_untrusted(encoded, id_chars=len(snapshot))
    # HEAD comes first: by the first parent, the sender of a pack sees that the worker has the history.
    parents = [*(one.head for one in state.checkouts if one.head), snapshot]
    parents += [ref.commit.hex() for ref in state.checkouts[0].refs]
    blobs = {
        entry.object_id
        for checkout in state.checkouts
        for stages in parse_entries_untrusted(checkout.entries, id_chars=len(snapshot)).values()
        for entry in stages
        if entry.mode != SUBMODULE_MODE
    }
    if blobs:
        listed = b"".join(b"100644 %s\0%s" % (one.encode(), bytes.fromhex(one)) for one in sorted(blobs))
        staged = write_object(sent, "tree", listed, sha256=len(snapshot) == 64)
        parents.append(write_commit(sent, staged, (), b"the staged files", dated_s))
    return write_commit(sent, tree, parents, base64.b64encode(encoded), dated_s)


def parse_state_untrusted(data: bytes, *, id_chars: int) -> GitState:
    """Decode a state, and check every path, id and name in it.

    Raises:
        PeerFault: It is not valid.
    """
    state = decode_untrusted(GitState, data, bytes_max=STATE_BYTES_MAX)
    paths = [one.path for one in state.checkouts]
    if paths[:1] != [b""] or len(set(paths)) < len(paths):
        raise BadTree("the git state does not list each repository once")
    for path in paths[1:]:
        check_path(path)
    for one in state.checkouts:
        parse_entries_untrusted(one.entries, id_chars=id_chars)
        branch = one.branch
        if (
            any(map(_NOT_IN_REF.search, (branch.ref, branch.upstream, branch.remote, branch.remote_ref)))
            or (branch.ref and not branch.ref.startswith(b"refs/heads/"))
            or (one.head and not re.fullmatch(f"[0-9a-f]{{{id_chars}}}", one.head))
            or not (one.head or branch.ref)
            or any(2 * len(ref.commit) != id_chars for ref in one.refs)
        ):
            raise BadTree("the git state names no valid branch or commit")
    return state


async def read_state_commit(git: Git, repository: Path, commit: str, snapshot: str) -> GitState:
    """Read a state commit, and check that it has the snapshot's tree: a worker checks no other.

    Raises:
        PeerFault: It is not a valid state commit of that snapshot.
        GitFailed: The repository cannot be read.
    """
    both = await read_bounded(git, repository, ["cat-file", "--batch"], f"{commit}\n{snapshot}\n".encode())
    if (first := _COMMIT.match(both)) is None:
        raise BadTree("the git state is not a commit")
    end = both.index(b"\n") + int(first[1]) + 2
    second = _COMMIT.match(both, end)
    head, _, message = both[:end].partition(b"\n\n")
    if second is None or second[2] != first[2] or f"\nparent {snapshot}\n".encode() not in head:
        raise BadTree("the git state belongs to another tree")
    try:
        return parse_state_untrusted(base64.b64decode(message), id_chars=len(snapshot))
    except binascii.Error as error:
        raise BadTree("the git state cannot be decoded") from error


async def continue_state(
    git: Git, sent: Path, commit: str, snapshot: str, tip: str, *, is_committed: bool, pieces: str = ""
) -> str:
    """Write the state commit for an agent's next turn: HEAD is its last commit, and its other changes are unstaged.

    Args:
        git: Git without any user's configuration.
        sent: Repository with the earlier snapshot and the result.
        commit: The earlier state commit.
        snapshot: The earlier snapshot.
        tip: The result, which is the next snapshot.
        is_committed: The agent made that commit; otherwise its last parent is the agent's commit or the snapshot.
        pieces: The commit in pieces that was sent in the snapshot's place, or empty.

    Raises:
        PeerFault: The state exceeds a limit.
        GitFailed: Objects are missing.
    """
    state = await read_state_commit(git, sent, commit, pieces or snapshot)
    shown = await read_bounded(git, sent, ["log", "-1", "--date=unix", "--format=%T 0%cd %P", tip])
    tree, dated_s, *parents = shown.decode().split()
    changes = {one.path: parse_entries_untrusted(one.entries, id_chars=len(tip)) for one in state.checkouts}
    for path, as_sent in (await _entries_that_differ(git, sent, snapshot, tip)).items():
        folder, inner = split_at_checkout(path, changes)
        stages = changes[folder].get(inner, as_sent)
        changes[folder][inner] = [one._replace(tag=CACHED) if one.tag == HIDDEN else one for one in stages]
    top, *submodules = state.checkouts
    head = tip if is_committed else parents[-1]
    if head != snapshot:
        before = top.head or write_object(sent, "tree", b"", sha256=len(tip) == 64)
        changes[b""] |= await _entries_that_differ(git, sent, head, before)
        top = replace(top, head=head)
    checkouts = tuple(replace(one, entries=format_entries(changes[one.path])) for one in (top, *submodules))
    return write_state_commit(sent, GitState(checkouts), tip, tree, int(dated_s))


def split_at_checkout(path: bytes, folders: Container[bytes]) -> tuple[bytes, bytes]:
    """Split a path of the tree into the folder of the innermost repository that contains it, and the rest."""
    folder = path
    while folder := folder.rpartition(b"/")[0]:
        if folder in folders:
            return folder, path[len(folder) + 1 :]
    return b"", path


async def _entries_that_differ(git: Git, repository: Path, commit: str, other: str) -> IndexChanges:
    """List the entries of a commit at the paths where another one differs."""
    listed = await read_bounded(git, repository, ["diff-tree", "-r", "-z", "--ignore-submodules=none", commit, other])
    fields = listed.split(b"\0")
    found: IndexChanges = {}
    for head, path in zip(fields[::2], fields[1::2], strict=False):
        mode, _, object_id, _, kind = head[1:].decode().split()
        found[path] = [] if kind == "A" else [IndexEntry(CACHED, int(mode, 8), object_id, 0)]
    return found


async def read_bounded(git: Git, repository: Path, args: list[str], feed: bytes = b"") -> bytes:
    """Run git and end it at the limit, since a few received objects can give any amount of output."""
    output = bytearray()
    async with git.open(args, git_dir=repository, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        async with process.stdout:
            await feed_all(process, feed)
            async for data in process.stdout:
                output += data
                if len(output) > _OUTPUT_BYTES_MAX:
                    raise BadTree("the git state is too large")
    return bytes(output)
