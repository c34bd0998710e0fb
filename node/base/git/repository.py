"""Finds the repository around the user's current folder, and reads its properties that delegated runs need."""

from __future__ import annotations

import os
import pwd
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TypeVar

from mesh.base.crypto import content_id
from mesh.base.errors import Refused
from mesh.base.names import project_from
from mesh.base.recent import put_newest
from node.base.git.command import Git, GitFailed, last_line
from node.base.git.parallel import run_both

T = TypeVar("T")

REMEMBERED_MAX = 64
"""Repositories for which facts about the history are cached; with more, the oldest entry is dropped and that history is
walked again.
"""
_READ = (
    r"^(remote\..*\.promisor|extensions\.partialclone|hivemesh\.project|user\.(name|email)|filter\..*\.(clean|smudge|"
    r"process|required)|core\.(trustctime|checkstat))$"
)
BROKEN = "broken_repository"
"""Reason of a refusal because there is a ``.git`` that git cannot use."""
NO_TREE = "or run without the tree: --no-tree"


@dataclass(frozen=True, slots=True)
class Repository:
    """A repository of the user, found from a folder in it.

    Attributes:
        top: Top folder of its work tree.
        git_dir: Its ``.git``.
        objects: Folder of its objects.
        index: Its index file; may not exist.
        head: Commit id of HEAD, or None before the first commit.
        shallow: True if the history is incomplete or fetched on demand, so that only a snapshot without parents can be
            sent.
        sha256: True if its object ids are SHA-256, else SHA-1.
        project: Name of the project.
        repository_id: 16 bytes, hashed from the root commits, or None if they are unknown.
        filters: Git settings that would run a program when files are added or checked out, each with the value that
            disables it.
        user_name: Name for commits; empty if git's settings have none.
        user_email: Address for commits.
        compares_ctime: Git takes a file with a new ctime for changed, as it does by default.
    """

    top: Path
    git_dir: Path
    objects: Path
    index: Path
    head: str | None
    shallow: bool
    sha256: bool
    project: str
    repository_id: bytes | None
    filters: Mapping[str, str]
    user_name: str
    user_email: str
    compares_ctime: bool = False


async def find_repository(git: Git, cwd: Path) -> Repository | None:
    """Find the repository that contains a folder.

    Args:
        git: Git with the user's own configuration.
        cwd: An absolute folder.

    Returns:
        The repository, or None if there is none.

    Raises:
        Refused: The repository belongs to another user, is bare, broken, or has its work tree elsewhere.
    """
    if cwd not in git.private_repositories and not _may_be_inside(cwd):
        return None
    await git.check_version()
    try:
        (lines, head), stated = await run_both(partial(_locate, git, cwd), partial(read_config, git, cwd, _READ))
    except GitFailed as failed:
        _refuse_unless_absent(failed, cwd)
        return None
    shallow, kind, *found = lines
    if len(found) != 5:
        raise Refused("this repository's path contains a line break", reason="path", hint="move it, " + NO_TREE)
    top, git_dir, common, objects, index = (_path(cwd, line) for line in found)
    if not _is_inside(cwd, top):
        raise Refused(
            f"the work tree of this repository is in another folder: {top}",
            reason="work_tree",
            hint="change to that folder, " + NO_TREE,
        )
    last = dict(stated)
    filters = {name: "false" if name.endswith(".required") else "" for name, _ in stated if name.startswith("filter.")}
    cut = shallow == "true" or any(name.startswith(("remote.", "extensions.")) for name, _ in stated)
    roots = b"" if cut or head is None else await _roots(git, top, common, head)
    main_tree = common.parent if common.name == ".git" else top
    return Repository(
        top=top,
        git_dir=git_dir,
        objects=objects,
        index=index,
        head=head,
        shallow=cut,
        sha256=kind == "sha256",
        project=project_from(last.get("hivemesh.project", main_tree.name)),
        repository_id=content_id(b"\n".join(sorted(roots.split())), size=16) if roots else None,
        filters=filters,
        user_name=last.get("user.name", ""),
        user_email=last.get("user.email", ""),
        compares_ctime="core.trustctime" not in last and "core.checkstat" not in last,
    )


def _may_be_inside(cwd: Path) -> bool:
    """Look for ``.git``, or the ``HEAD`` of a bare repository, in a folder and above it. Without either, git need not
    be started.
    """
    try:
        here = cwd.resolve(strict=True)
    except OSError:
        return True
    return any(os.path.lexists(folder / name) for folder in (here, *here.parents) for name in (".git", "HEAD"))


async def _roots(git: Git, top: Path, common: Path, head: str) -> bytes:
    """List the root commits of a history. If it was walked before, only new commits are searched, since a long history
    takes a while.
    """
    known, roots = git.roots.get(common, ("", b""))
    if known != head:
        listing = ["rev-list", "--max-parents=0", head]
        # If the known history has one root and the new commits add none, the root is the same.
        if roots.count(b"\n") != 1 or not await _joins(git, top, [*listing, f"^{known}"]):
            roots = await git.run(listing, cwd=top)
        remember(git.roots, common, (head, roots))
    return roots


def remember(cache: dict[Path, T], repository: Path, value: T) -> None:
    """Cache a value for a repository, and drop the oldest entry if there are too many."""
    put_newest(cache, repository, value, REMEMBERED_MAX)


async def _joins(git: Git, top: Path, listing: list[str]) -> bool:
    try:
        return not await git.run(listing, cwd=top)
    except GitFailed:
        return False


def _refuse_unless_absent(failed: GitFailed, cwd: Path) -> None:
    """Distinguish "not a repository" from "access refused", for which git returns the same exit code."""
    if "dubious ownership" in failed.text or "safe.directory" in failed.text:
        owner = _owner_name(cwd)
        raise Refused(
            f"git does not trust this repository: it belongs to {owner} and hivemesh runs as "
            f"{_user_name(os.geteuid())}",
            reason="ownership",
            hint="if you trust it, run yourself: git config --global --add safe.directory FOLDER; " + NO_TREE,
        )
    if "must be run in a work tree" in failed.text:
        raise Refused(
            "this folder is a bare repository or inside .git", reason="bare", hint="change to a work tree, " + NO_TREE
        )
    if "not a git repository" in failed.text:
        if (broken := _broken(cwd)) is None:
            return
        target = _target(broken)
        raise Refused(
            f"{broken} does not lead to a repository" + (f": {target} is missing or damaged" if target else ""),
            reason=BROKEN,
            hint="if the repository was moved, run in it: git worktree repair DIRECTORY; " + NO_TREE,
        )
    if "unknown repository extension" in failed.text:
        raise Refused(
            "this repository needs a newer git than the one with which HiveMesh was started",
            reason="git",
            hint="in a shell where git status works: hivemesh down && hivemesh up -d",
        )
    raise Refused(
        f"git cannot read this repository: {last_line(failed.text)}", reason="git", hint="see git status, " + NO_TREE
    )


def _broken(cwd: Path) -> Path | None:
    """Return the nearest ``.git`` on the file system of a folder; git could not use it. An empty one is no
    repository.
    """
    device = cwd.stat().st_dev
    for folder in (cwd, *cwd.parents):
        if folder.stat().st_dev != device:
            return None
        found = folder / ".git"
        with suppress(OSError):
            if found.is_symlink() or (any(found.iterdir()) if found.is_dir() else found.stat().st_size):
                return found
    return None


def _target(found: Path) -> str:
    """Return the path that a ``.git`` file names; empty if it is a directory."""
    with suppress(OSError):
        return os.fsdecode(found.read_bytes()[:4096]).removeprefix("gitdir:").strip()
    return ""


def _path(cwd: Path, line: str) -> Path:
    return Path(os.path.normpath(cwd / line))


def _is_inside(cwd: Path, top: Path) -> bool:
    return cwd.resolve().is_relative_to(top.resolve())


def _owner_name(cwd: Path) -> str:
    for folder in (cwd, *cwd.parents):
        if (folder / ".git").exists():
            return _user_name(folder.stat().st_uid)
    return _user_name(cwd.stat().st_uid)


def _user_name(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return f"user {uid}"


async def _locate(git: Git, cwd: Path) -> tuple[list[str], str | None]:
    """Return a repository's kind and paths, one a line, and the commit of its HEAD if there is one."""
    kind = ["--is-shallow-repository", "--show-object-format"]
    folders = ["--show-toplevel", "--absolute-git-dir", "--git-common-dir", "--git-path", "objects"]
    args = ["rev-parse", *kind, *folders, "--git-path", "index", "--verify", "--quiet", "HEAD^{commit}"]
    try:
        *lines, head = os.fsdecode(await git.run(args, cwd=cwd)).split("\n")[:-1]
    except GitFailed as failed:
        if failed.code == 1:
            return os.fsdecode(failed.output).split("\n")[:-1], None
        raise
    return lines, head


async def are_clones(git: Git, first: Repository, second: Repository) -> bool:
    """Check that two repositories have the same ``origin``, or that one is the other's.

    Root commits cannot tell, since all projects that began as a copy of one template share them.
    """
    return not (await _addresses(git, first)).isdisjoint(await _addresses(git, second))


async def _addresses(git: Git, repository: Repository) -> set[str]:
    """Return the folders of a repository, and its ``origin`` without scheme and user."""
    places = [str(repository.top), str(repository.objects.parent)]
    places += [url for _, url in await read_config(git, repository.top, r"^remote\.origin\.url$")]
    return {_address(repository.top, place) for place in places}


def _address(top: Path, url: str) -> str:
    place = re.sub(r"^([\w+]+://)?([^/@]*@)?", "", url)
    is_local = place.startswith("/") or ":" not in url
    address = os.path.realpath(top / place) if is_local else place.replace(":", "/")
    return address.rstrip("/").removesuffix(".git").rstrip("/")


async def read_config(git: Git, top: Path, pattern: str) -> list[tuple[str, str]]:
    """Read the git settings whose names match a pattern; an empty list if there are none."""
    try:
        text = await git.run(["config", "-z", "--includes", "--get-regexp", pattern], cwd=top)
    except GitFailed as failed:
        if failed.code == 1:
            return []
        raise
    pairs = [os.fsdecode(item).partition("\n") for item in text.split(b"\0") if item]
    return [(name, value) for name, _, value in pairs]
