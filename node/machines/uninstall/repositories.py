"""Finds, saves and removes what HiveMesh has put into the user's git repositories."""

from __future__ import annotations

import os
import re
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import OurFault
from node.base.git.command import Git, GitFailed, last_line
from node.base.projects.work_tree import WorkTree
from node.base.system.disk import replace_file
from node.base.system.files import read_plain
from node.base.system.remove import remove_parts
from node.tasks.state.ref_store import LINK, default_name
from node.tasks.state.result import REFS
from node.terminals.checkouts.exclude import HEADING
from node.terminals.checkouts.worktrees import COMMAND_S, has_autostash

SEARCH_DEPTH_MAX = 5
"""Levels below the user's home folder in which ``self uninstall`` looks for repositories."""
SEARCH_FOLDERS_MAX = 50_000
"""Folders that it lists for that, the nearest first."""
_NOT_SEARCHED = ("node_modules", "site-packages", "Library")
_FILE_BYTES_MAX = 1 << 20


@dataclass(frozen=True, slots=True)
class Traces:
    """HiveMesh's part of one repository.

    Attributes:
        git_dir: The git folder that all its work trees share.
        refs: Commits by the names of HiveMesh's refs.
        work_trees: The linked work trees that HiveMesh made.
        has_settings: Its ``config`` or ``info/exclude`` has lines to remove.
        has_link: It has a file to remove that names its ref store.
    """

    git_dir: Path
    refs: dict[str, str]
    work_trees: list[Path]
    has_settings: bool
    has_link: bool

    @property
    def top(self) -> Path:
        """The folder by which the user knows the repository."""
        return self.git_dir.parent if self.git_dir.name == ".git" else self.git_dir


def search_repositories(start: Path, skipped: str) -> Iterator[Path]:
    """Find repositories below a folder, but not in hidden folders and those whose name begins with ``skipped``."""
    queue = deque([(start, 0)])
    for _ in range(SEARCH_FOLDERS_MAX):
        if not queue:
            return
        folder, depth = queue.popleft()
        with suppress(OSError), os.scandir(folder) as entries:
            for entry in entries:
                is_searched = not entry.name.startswith((".", skipped)) and entry.name not in _NOT_SEARCHED
                if entry.name == ".git":
                    yield folder
                elif depth < SEARCH_DEPTH_MAX and is_searched and entry.is_dir(follow_symlinks=False):
                    queue.append((Path(entry.path), depth + 1))


def find_traces(
    git_dir: Path, made_trees: Collection[Path], is_own: Callable[[str], bool], *, with_settings: bool
) -> Traces | None:
    """Read HiveMesh's part of a repository; None if it has none.

    Raises:
        OurFault, Refused: Git cannot read the repository.
    """
    rows = (row.split(" ") for row in _git(git_dir, "for-each-ref", "--format=%(refname) %(objectname)", REFS))
    refs = {ref: commit for ref, commit in rows if is_own(ref)}
    listed = _git(git_dir, "worktree", "list", "--porcelain") if made_trees else []
    trees = [path for path in made_trees if f"worktree {path}" in listed and _is_removable(path, git_dir)]
    has_settings = with_settings and (_has_section(git_dir) or HEADING in _read(git_dir / "info/exclude"))
    # Another home needs the link only if the clone was moved.
    has_link = (git_dir / LINK).exists() and (with_settings or _read(git_dir / LINK) == default_name(git_dir))
    has_folder = with_settings and (git_dir / REFS).is_dir()
    if refs or trees or has_settings or has_link or has_folder:
        return Traces(git_dir, refs, trees, has_settings, has_link)
    return None


def _is_removable(path: Path, git_dir: Path) -> bool:
    """Tell whether a work tree can go: its own git folder may hold a lock, submodules' commits or a rebase's stash."""
    if not os.path.lexists(path):
        return False  # It may have been moved, or be on a disk that is away. Else `git gc` drops its entry.
    tree = WorkTree(str(path))
    is_linked = bool(tree.linked) and tree.common_dir == str(git_dir) and not path.is_symlink()
    is_held = any(os.path.lexists(f"{tree.git_dir}/{name}") for name in ("locked", "modules"))
    return is_linked and not is_held and not has_autostash(tree)


def unmerged_refs(traces: Traces) -> list[str]:
    """List the refs whose commit is in no branch and no tag."""
    others = ("--not", "--branches", "--tags", "--remotes")
    commits = set(_git(traces.git_dir, "rev-list", "--stdin", *others, feed=traces.refs.values()))
    return [ref for ref, commit in traces.refs.items() if commit in commits]


def write_bundle(git_dir: Path, refs: Iterable[str], file: Path) -> None:
    """Write refs into a bundle, with all unpushed history: local branches may be rewritten before it is read."""
    _git(git_dir, "bundle", "create", "-q", str(file), "--stdin", "--not", "--remotes", feed=refs)


def remove_traces(traces: Traces) -> None:
    """Remove work trees, refs and settings. Branches stay, and unreachable objects are left to ``git gc``."""
    git_dir = traces.git_dir
    for path in traces.work_trees:
        # Its file .git goes last, so that a run which was killed finds the work tree again.
        trio.run(remove_parts, path, [one.name for one in path.glob("*") if one.name != ".git"])
        _git(git_dir, "worktree", "remove", "--force", str(path))
    if traces.refs:
        orders = [f"delete {ref} {commit}" for ref, commit in traces.refs.items()]
        _git(git_dir, "update-ref", "--no-deref", "--stdin", feed=orders)
    for top in (git_dir / REFS, git_dir / "logs" / REFS):
        for folder, _, _ in os.walk(top, topdown=False):
            with suppress(OSError):
                os.rmdir(folder)
    if traces.has_link:
        (git_dir / LINK).unlink(missing_ok=True)
    if traces.has_settings:
        if _has_section(git_dir):
            _git(git_dir, "config", "--local", "--remove-section", "hivemesh")
        text = _read(file := git_dir / "info/exclude")
        if HEADING in text and len(text) < _FILE_BYTES_MAX:
            replace_file(file, _without_excludes(text, traces.top), durable=True, mode=None)


def _without_excludes(text: bytes, top: Path) -> bytes:
    """Take HiveMesh's blocks out of ``info/exclude``. A line that hides a file stays: the user may have appended it."""

    def still_needed(block: re.Match[bytes]) -> bytes:
        lines = [line for line in block[1].splitlines(True) if os.path.lexists(bytes(top) + line.rstrip(b"\n"))]
        return b"".join([b"\n", *lines]) if lines or block.end() < len(text) else b""

    return re.sub(rb"%s((?:/[^*?[\n]+\n)*)" % re.escape(HEADING), still_needed, text)


def _has_section(git_dir: Path) -> bool:
    return b"[hivemesh]" in _read(git_dir / "config").splitlines()


def _read(file: Path) -> bytes:
    return read_plain(file, _FILE_BYTES_MAX) or b""


def _git(git_dir: Path, *words: str, feed: Iterable[str] = ()) -> list[str]:
    """Run git in a git folder; input and output are lines."""
    run = partial(
        Git(os.environ, time_limit_s=COMMAND_S, trusted_home=True).run,
        cwd=git_dir,
        env={"GIT_CEILING_DIRECTORIES": str(git_dir.parent)},
        config={"safe.bareRepository": "all"},
        feed=os.fsencode("".join(f"{line}\n" for line in feed)),
    )
    try:
        return [os.fsdecode(line) for line in trio.run(run, list(words)).splitlines()]
    except GitFailed as failed:
        raise OurFault(
            f"git {words[0]} failed in {git_dir}: {last_line(failed.text)}", hint="fix that, then repeat this command"
        ) from None
