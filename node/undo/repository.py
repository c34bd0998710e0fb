"""Reads a repository with git commands that never read a file of the work tree, and so start no filter, hook or
monitor.
"""

from __future__ import annotations

import hashlib
import os
import re
import stat
import subprocess
import sys
import unicodedata
from collections.abc import Iterable, Sequence
from typing import IO, NamedTuple

from node.base.projects.committed_files import ENVIRONMENT, git_command
from node.base.projects.work_tree import TreeFinder, WorkTree
from node.undo.folders import is_work_tree
from node.undo.loss import Deadline, GitError

PATHSPECS_MAX = 100
"""Paths that are passed to git; with more, it lists the whole tree."""
SUBMODULE = "160000"
_ENTRY = re.compile(
    r"(\d+) ([0-9a-f]+) (\d)\t([^\0]+)\0  (ctime: [\d:]+\n  mtime: [\d:]+)\n.*\n.*\n  size: (\d+)\tflags: ([0-9a-f]+)\n"
)
_ROW = re.compile(r"([^\0]++)\0  (.*\n.*)\n.*\n.*\n  size: (\d+).*\n")
_TIMES = "ctime: %d:%d\n  mtime: %d:%d"
_INTENT_TO_ADD, _SKIP_WORKTREE = 1 << 29, 1 << 30
_STASH = "refs/stash"


class Entry(NamedTuple):
    """An entry of the index; the times and the size are those of the file when git last read it, as git prints them."""

    mode: str
    object_id: str
    stage: int
    times: str
    size: str
    flags: str

    @property
    def is_intended(self) -> bool:
        """True after ``git add -N``."""
        return bool(int(self.flags, 16) & _INTENT_TO_ADD)

    @property
    def is_skipped(self) -> bool:
        """True outside a sparse checkout."""
        return bool(int(self.flags, 16) & _SKIP_WORKTREE)


class Ref(NamedTuple):
    """A ref, or an entry of the stash with its message."""

    name: str
    object_id: str
    message: str = ""


def tree_around(folder: str) -> WorkTree:
    """Return the work tree that holds a resolved folder, or else the folder itself."""
    return next((tree for tree in TreeFinder().around(folder) if is_work_tree(tree.top)), None) or WorkTree(folder)


def git_name(name: str) -> str:
    """Spell a file's name as git does, which composes accents on macOS."""
    return unicodedata.normalize("NFC", name) if sys.platform == "darwin" else name


class Repository:
    """One work tree's repository.

    Raises:
        GitError, NotSaved: From every method, if git fails or the time is over.
    """

    def __init__(self, tree: WorkTree, deadline: Deadline) -> None:
        self.tree, self._deadline = tree, deadline

    def run(self, *args: str, feed: str = "", into: IO[bytes] | None = None) -> bytes:
        """Run git and return its output, or write that to a file."""
        # The user's own settings apply, for their ignore rules.
        own = {name: os.environ[name] for name in ("HOME", "XDG_CONFIG_HOME") if name in os.environ}
        env = (
            {name: value for name, value in ENVIRONMENT.items() if name != "GIT_CONFIG_GLOBAL"}
            | own
            | {"GIT_LITERAL_PATHSPECS": "1"}
        )
        try:
            done = subprocess.run(
                [*git_command(self.tree), f"--work-tree={self.tree.top}", *args],
                input=os.fsencode(feed),
                stdout=into or subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                env=env,
                cwd=self.tree.top,
                timeout=self._deadline.left_s(),
                check=True,
            )
        except subprocess.TimeoutExpired:
            raise self._deadline.missed() from None
        except (OSError, ValueError, subprocess.CalledProcessError) as error:
            raise GitError(f"git cannot read the repository of {self.tree.top}") from error
        return done.stdout or b""

    def _lines(self, *args: str) -> list[str]:
        return os.fsdecode(self.run(*args)).split("\n")[:-1]

    def _names(self, *args: str) -> set[str]:
        return set(os.fsdecode(self.run(*args)).split("\0")[:-1])

    def head(self) -> str:
        """Return the commit that is checked out; empty before the first one."""
        return "".join(self._lines("rev-list", "--ignore-missing", "-n1", "HEAD", "--"))

    def index(self, names: Sequence[str]) -> dict[str, list[Entry]]:
        """Return the index at and below some names, or more of it; a name in conflict has several entries."""
        # ``status`` and ``diff-files`` would run filters, and overlook edits under ``--assume-unchanged``.
        output, entries = (
            os.fsdecode(self.run("ls-files", "--stage", "--debug", "-z", *_pathspecs(names))),
            dict[str, list[Entry]](),
        )
        found = _ENTRY.findall(output)
        if len(found) != output.count("\0"):
            raise GitError("this git lists its index in an unknown form")
        for mode, object_id, stage, name, times, size, flags in found:
            entries.setdefault(name, []).append(Entry(mode, object_id, int(stage), times, size, flags))
        return entries

    def index_rows(self, names: Sequence[str]) -> set[tuple[str, str, str]]:
        """Return each entry's line of ``ls-files --stage`` with its stamp, several times faster than :meth:`index`."""
        return set(_ROW.findall(os.fsdecode(self.run("ls-files", "--stage", "--debug", "-z", *_pathspecs(names)))))

    def index_written_ns(self) -> int:
        """Return when the index was written; a file that is not older may have changed unseen."""
        try:
            return os.stat(f"{self.tree.git_dir}/index").st_mtime_ns
        except OSError:
            return 0

    def staged(self, head: str, names: Sequence[str]) -> set[str]:
        """Return the names whose index entry differs from a commit."""
        return self._names(
            "diff-index",
            "--cached",
            "--name-only",
            "--no-renames",
            "--ignore-submodules=dirty",
            "-z",
            head,
            *_pathspecs(names),
        )

    def untracked(self, names: Sequence[str]) -> set[str]:
        """Return the files and nested repositories that are neither tracked nor ignored."""
        return {
            name.rstrip("/")
            for name in self._names("ls-files", "--others", "--exclude-standard", "-z", *_pathspecs(names))
        }

    def has_unpushed(self) -> bool:
        """Return whether a branch, a tag, the stash or HEAD has a commit that no remote branch has."""
        return bool(self.run("rev-list", "-n1", "--all", "--not", "--remotes", "--"))

    def refs(self) -> dict[str, str]:
        """Return the object of each ref but the stash."""
        found = dict(line.split(" ") for line in self._lines("for-each-ref", "--format=%(refname) %(objectname)"))
        return {name: object_id for name, object_id in found.items() if name != _STASH}

    def stash(self) -> list[Ref]:
        """Return the entries of the stash, newest first."""
        lines = self._lines(
            "log", "--ignore-missing", "--walk-reflogs", "--no-show-signature", "--format=%H %gs", _STASH, "--"
        )
        return [Ref(f"stash@{{{number}}}", *line.partition(" ")[::2]) for number, line in enumerate(lines)]

    def reaches_more(self, tips: Iterable[str], others: Iterable[str]) -> bool:
        """Return whether some commits have history that others lack."""
        return bool(self.run("rev-list", "-n1", "--stdin", feed=_revisions(tips, others)))

    def pack(self, tips: Iterable[str], others: Iterable[str], into: IO[bytes]) -> None:
        """Write a pack of some objects and of their history, without what other commits have."""
        self.run(
            "pack-objects",
            "--revs",
            "--stdout",
            "--quiet",
            "--window=0",
            "--compression=1",
            feed=_revisions(tips, others),
            into=into,
        )


def index_stamp(found: os.stat_result, index_written_ns: int) -> tuple[str, str]:
    """Return a file's times and size as the index has them; nothing if the file is too young for that to prove much."""
    if found.st_mtime_ns >= index_written_ns or found.st_ctime_ns >= index_written_ns:
        return "", ""
    return _TIMES % (divmod(found.st_ctime_ns, 10**9) + divmod(found.st_mtime_ns, 10**9)), str(
        found.st_size & 0xFFFFFFFF
    )


def matches(path: str, found: os.stat_result, entry: Entry, index_written_ns: int) -> bool:
    """Return whether a file has the content and the mode of its index entry; one that only a filter would make equal
    has not.
    """
    is_link = stat.S_ISLNK(found.st_mode)
    if entry.stage or entry.is_intended or not (is_link or stat.S_ISREG(found.st_mode)):
        return False
    if (entry.times, entry.size) == index_stamp(found, index_written_ns):
        return True
    mode = "120000" if is_link else "100755" if found.st_mode & 0o100 else "100644"
    if mode != entry.mode or entry.size not in ("0", str(found.st_size & 0xFFFFFFFF)):
        return False
    blob = hashlib.new(
        "sha1" if len(entry.object_id) == 40 else "sha256", b"blob %d\0" % found.st_size, usedforsecurity=False
    )
    try:
        if is_link:
            blob.update(os.fsencode(os.readlink(path)))
        else:
            with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
                hashlib.file_digest(file, lambda: blob)
    except OSError:
        return False
    return blob.hexdigest() == entry.object_id


def _pathspecs(names: Sequence[str]) -> list[str]:
    return ["--", *names] if len(names) <= PATHSPECS_MAX and "" not in names else ["--"]


def _revisions(tips: Iterable[str], others: Iterable[str]) -> str:
    return "".join([*(f"{tip}\n" for tip in tips), *(f"^{other}\n" for other in others)])
