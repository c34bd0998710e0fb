"""Reads commits with git's plumbing, so that nothing which the repository configures is started."""

from __future__ import annotations

import contextlib
import functools
import os
import select
import signal
import subprocess
import time
from collections.abc import Sequence

from node.base.projects.git_programs import git_programs
from node.base.system.processes import descendants, stat_fields

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Protocol

    class WorkTree(Protocol):
        """The part of :class:`node.base.projects.work_tree.WorkTree` that is needed here; that module uses this one."""

        top: str
        git_dir: str
        common_dir: str

        def git_notes(self) -> list[str]:
            """List the files that name further git programs."""

        def extensions(self) -> str:
            """Return the extensions of the repository's format."""


ASLEEP_S = 0.1
"""Seconds that git may sleep on Linux, as it does on a named pipe; waiting for the processor or the disk does not
count.
"""
REF_S = 2.0
"""Seconds that git has to open a repository, or to name one ref."""
_LOOK_S = 0.02
_LIST_BYTES_MAX = 1 << 20
_UNREADABLE = "git cannot read the repository; it is damaged, or needs a newer git"
_SETTINGS = ("core.fsmonitor=", "core.hooksPath=/dev/null", "core.useReplaceRefs=false", "core.warnAmbiguousRefs=false")
ENVIRONMENT = {
    "PATH": "/usr/bin:/bin",
    "GIT_CONFIG_NOSYSTEM": "1",
    "GIT_CONFIG_GLOBAL": "/dev/null",
    "GIT_NO_REPLACE_OBJECTS": "1",
    "GIT_NO_LAZY_FETCH": "1",
    "GIT_ALLOW_PROTOCOL": "",  # stops the lazy fetch of a git that does not know the variable above
    "GIT_ALLOC_LIMIT": "512m",
    "GIT_OPTIONAL_LOCKS": "0",
}


def read_committed(tree: WorkTree, names: Sequence[str], bytes_max: int, timeout_s: float) -> dict[str, bytes | None]:
    """Read files of HEAD.

    Returns:
        The content of each that exists; None for a folder or a link that leads to no file of the commit.

    Raises:
        OSError: Git is missing, failed or took too long, or the files are too large; the message is the cause.
    """
    _check_start(tree, timeout_s)
    argv = [*git_command(tree), "cat-file", "--batch", "--follow-symlinks"]
    asked = [*names, *map(os.path.dirname, names)]
    output = _run(argv, "".join(f"HEAD:{name}\n" for name in asked).encode(), len(names) * (bytes_max + 200), timeout_s)
    files: dict[str, bytes | None] = {}
    folders: dict[str, bytes] = {}
    for name in asked:
        header, _, output = output.partition(b"\n")
        kind, _, size = header.rpartition(b" ")
        if size.isdigit():
            content, output = output[: int(size)], output[int(size) + 1 :]
            if name not in names:
                folders[name] = content
            elif kind != b"notdir":
                files[name] = content if kind.endswith(b" blob") else None
    # Git says "missing" both for a file that the commit lacks and for one whose content this clone lacks.
    if any(
        name not in files and f" {os.path.basename(name)}\0".encode() in folders.get(os.path.dirname(name), b"")
        for name in names
    ):
        raise OSError("this clone lacks the file's content; fetch or check it out")
    return files


def root_commits(tree: WorkTree, timeout_s: float) -> dict[bytes, bytes]:
    """Return the tree of each commit of HEAD's history that has no parent; raises as :func:`read_committed` does,
    TimeoutError for the time.
    """
    _check_start(tree, timeout_s)
    words = _run(
        [*git_command(tree), "rev-list", "--max-parents=0", "--format=%T", "HEAD", "--"],
        b"",
        _LIST_BYTES_MAX,
        timeout_s,
    ).split()
    return dict(zip(words[1::3], words[2::3], strict=False))


def are_merged(tree: WorkTree, refs: Sequence[str], into: str, timeout_s: float) -> bool:
    """Check that each file which some refs changed since they left ``into`` is the same there, as after a merge, a
    squash or a rebase; raises as :func:`read_committed` does, also for a missing ref.
    """
    until = time.monotonic() + timeout_s

    def git(*words: str) -> bytes:
        _check_start(tree, until - time.monotonic())
        return _run([*git_command(tree), *words], b"", _LIST_BYTES_MAX, until - time.monotonic())

    def changed(old: str, new: str) -> set[bytes]:
        return set(git("diff-tree", "-r", "-z", "--name-only", "--no-renames", old, new, "--").split(b"\0")[:-1])

    for ref in refs:
        own = changed(os.fsdecode(git("merge-base", ref, into).strip()), ref)
        if own and own & changed(into, ref):
            return False
    return True


def read_ref(tree: WorkTree, name: str, version: str) -> str:
    """Return what the file of a ref would hold: ``ref: TARGET``, an id, or nothing, also for a detached HEAD.

    The answer is kept for a version of the repository's refs. Raises as :func:`read_committed` does.
    """
    _check_start(tree, REF_S)
    return _ask_ref(tuple(git_command(tree)), name, version)


@functools.lru_cache(256)
def _ask_ref(command: tuple[str, ...], name: str, _version: str) -> str:
    def git(*words: str) -> str:
        return os.fsdecode(_run([*command, *words], b"", _LIST_BYTES_MAX, REF_S)).strip()

    if name == "HEAD":
        branch = git("branch", "--show-current")
        return branch and f"ref: refs/heads/{branch}"
    form = "--format=%(refname) %(if)%(symref)%(then)ref: %(symref)%(else)%(objectname)%(end)"
    found, _, value = git("for-each-ref", "--count=1", form, name).partition(" ")
    return value if found == name else ""


def _check_start(tree: WorkTree, timeout_s: float) -> None:
    config = f"{tree.common_dir}/config"
    if timeout_s <= 0 or (os.path.exists(config) and not os.path.isfile(config)):
        raise TimeoutError("git does not answer")


def git_command(tree: WorkTree) -> list[str]:
    """Return the start of a git command that runs no hook or monitor of a repository; run it with ``ENVIRONMENT``.

    Raises:
        OSError: Git is not installed.
    """
    return _command(_find_git(tree), tree.git_dir)


def _command(program: str, git_dir: str) -> list[str]:
    settings = [word for setting in _SETTINGS for word in ("-c", setting)]
    return [program, "--no-pager", f"--git-dir={git_dir}", *settings]


def _find_git(tree: WorkTree) -> str:
    """Find the first git that knows a repository's format."""
    programs = git_programs(tree.top, tree.git_notes())
    if not programs:
        raise OSError("git is not installed")
    if len(programs) == 1 or not (extensions := tree.extensions()):
        return programs[0]
    return _first_that_opens(tree.git_dir, extensions, tuple(programs))


@functools.lru_cache(64)
def _first_that_opens(git_dir: str, _extensions: str, programs: tuple[str, ...]) -> str:
    for program in programs:
        try:
            _run([*_command(program, git_dir), "rev-parse", "--git-dir"], b"", _LIST_BYTES_MAX, REF_S)
        except OSError:
            continue
        return program
    raise OSError(_UNREADABLE)


def _is_asleep(pid: int) -> bool:
    return stat_fields(pid)[:1] == [b"S"] and all(stat_fields(child)[:1] == [b"S"] for child in descendants(pid))


def _run(argv: list[str], request: bytes, bytes_max: int, timeout_s: float) -> bytes:
    pipe, output = subprocess.PIPE, b""
    with subprocess.Popen(
        argv, 0, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL, env=ENVIRONMENT, cwd="/", process_group=0
    ) as git:
        assert git.stdin is not None
        assert git.stdout is not None
        until, poller = time.monotonic() + timeout_s, select.poll()
        poller.register(git.stdout, select.POLLIN)
        try:
            with contextlib.suppress(BrokenPipeError), git.stdin:
                git.stdin.write(request)
            while len(output) <= bytes_max:
                asleep_s = 0.0
                while not poller.poll(1000 * _LOOK_S):
                    asleep_s = asleep_s + _LOOK_S if _is_asleep(git.pid) else 0.0
                    if asleep_s >= ASLEEP_S or time.monotonic() > until:
                        raise TimeoutError("git does not answer")
                if not (piece := git.stdout.read(65_536)):
                    if git.wait(timeout_s):
                        raise OSError(_UNREADABLE)
                    return output
                output += piece
            raise OSError("the file is too large")
        except subprocess.TimeoutExpired:
            raise TimeoutError("git does not answer") from None
        finally:
            if git.returncode is None:
                with contextlib.suppress(ProcessLookupError, PermissionError):  # It may be ending already.
                    os.killpg(git.pid, signal.SIGKILL)
