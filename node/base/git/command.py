"""Runs git for tasks, with a time limit and an output limit, in the environment of :mod:`mesh.base.git_environment`.

Where git reads the user's own repository, their global configuration applies, since their ignore rules must count.
Where git unpacks objects from another machine, it does not.
"""

from __future__ import annotations

import copy
import os
import re
import signal
import subprocess
import tempfile
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

import trio

from mesh.base.errors import OurFault, Refused
from mesh.base.git_environment import git_environment
from node.base.git.tree_check import TreeTotals
from node.base.messages.large_files import SplitFile
from node.base.messages.transfer import TreeRef
from node.base.system.packages import install_advice

OLDEST = (2, 31)
STDERR_BYTES_MAX = 64 * 1024
"""Bytes read of git's error messages; the rest is ignored."""
STDOUT_BYTES_MAX = 64 << 20
"""Largest output of a git command; the run is refused if git prints more."""
_SIGNATURE = {
    "GIT_AUTHOR_NAME": "HiveMesh snapshot",
    "GIT_AUTHOR_EMAIL": "snapshot@hivemesh.invalid",
    "GIT_COMMITTER_NAME": "HiveMesh snapshot",
    "GIT_COMMITTER_EMAIL": "snapshot@hivemesh.invalid",
}


class GitFailed(OurFault):
    """Git ended with an error; the caller explains it to the user.

    Args:
        code: Exit code, or the negative number of a signal.
        text: Its standard error, in English.

    Attributes:
        output: Its standard output, as far as :meth:`Git.run` read it.
    """

    kind = "git_failed"

    def __init__(self, code: int, text: str) -> None:
        super().__init__(f"git failed: {last_line(text)}")
        self.code = code
        self.text = text
        self.output = b""


def last_line(text: str) -> str:
    """Return the most informative line of git's error output, shortened for users."""
    lines = [line.strip() for line in text.splitlines() if line.strip()]
    fatal = [line for line in lines if line.startswith(("fatal:", "error:"))]
    return (fatal or lines or ["git gave no reason"])[-1][:200]


class Git:
    """Runs git with a fixed environment.

    Args:
        own: The node's environment; only PATH is used, and HOME and XDG_CONFIG_HOME for the user's own repositories.
        time_limit_s: Time limit of one command.
        trusted_home: True if the user's global configuration applies.
        user_files: True if it writes files of the user although their configuration does not apply.

    Attributes:
        roots: Cache of ``repository``: for each folder, a commit and its root commits.
        refs: Cache of ``tree_refs``: for each work tree, a hash of its commit and refs, and the refs to send.
        history_bytes: Cache of ``history``: for each work tree, a commit and the estimated size of its history.
        restricted: Cache of ``restricted``: for each work tree, the time of its index, and paths that may be private.
        heads: Cache of ``snapshot``: for each work tree, a commit and its content.
        piece_starts: Cache of ``split_files``: for committed large files, the positions of their pieces.
        joined: Cache of ``join_files``: for each path, the parts of the version that was joined last.
        measured: Cache of ``unpack``: the totals of valid trees, by their ids.
        private_repositories: The repository of each folder from :meth:`for_folder`.
    """

    def __init__(
        self, own: Mapping[str, str], *, time_limit_s: float, trusted_home: bool, user_files: bool = False
    ) -> None:
        self._time_limit_s = time_limit_s
        self._checked = False
        # Files in the user's repository get the usual permissions, although the daemon's own files are private.
        self._umask = 0o022 if trusted_home or user_files else -1
        self.roots: dict[Path, tuple[str, bytes]] = {}
        self.refs: dict[Path, tuple[bytes, list[TreeRef]]] = {}
        self.history_bytes: dict[Path, tuple[str, int]] = {}
        self.restricted: dict[Path, tuple[int, list[bytes]]] = {}
        self.heads: dict[Path, tuple[str, bytes]] = {}
        self.piece_starts: dict[str, dict[str, int]] = {}
        self.joined: dict[bytes, SplitFile] = {}
        self.measured: dict[bytes, TreeTotals] = {}
        self._own = own
        self._trusted_home = trusted_home
        self.private_repositories: dict[Path, Path] = {}

    def for_folder(self, top: Path, git_dir: Path) -> Git:
        """Return a git whose commands in a folder without ``.git`` use a repository elsewhere."""
        git = copy.copy(self)
        git.private_repositories = {top: git_dir}
        return git

    def for_checkout(self, mask: int = 0) -> Git:
        """Return a git whose files get the usual permissions, less a mask; a folder above must keep them private."""
        git = copy.copy(self)
        git._umask = 0o022 | mask
        return git

    async def check_version(self) -> None:
        """Refuse a missing git, or one that is too old.

        Raises:
            Refused: With the reason ``no_git`` or ``old_git``.
        """
        if self._checked:
            return
        text = (await self.run(["--version"])).decode("utf-8", "replace")
        found = re.search(r"(\d+)\.(\d+)", text)
        if not found or (int(found[1]), int(found[2])) < OLDEST:
            raise Refused(
                f"git on this machine is too old: {text.strip()[:80]}",
                reason="old_git",
                hint="install git 2.31 or newer, or use --no-tree",
            )
        self._checked = True

    async def run(
        self,
        args: list[str],
        *,
        cwd: Path | None = None,
        git_dir: Path | None = None,
        env: Mapping[str, str] | None = None,
        config: Mapping[str, str] | None = None,
        feed: bytes = b"",
        stdout_bytes_max: int = STDOUT_BYTES_MAX,
        warnings: list[bytes] | None = None,
    ) -> bytes:
        """Run one git command to its end.

        Args:
            args: Arguments without ``git``.
            cwd: Working folder; one that no task can write to, or the user's own.
            git_dir: A repository to name to git and to work in, in place of ``cwd``.
            env: Additional variables.
            config: Additional configuration, applied after the fixed overrides.
            feed: Standard input.
            stdout_bytes_max: Largest output; more is refused.
            warnings: Gets the standard error of a command that succeeds.

        Returns:
            Standard output.

        Raises:
            GitFailed: Git ended with an error.
            Refused: Git is missing, took too long, or printed too much.

        If cancelled: git and its children are killed.
        """
        with tempfile.TemporaryFile() as out:
            try:
                async with self.open(
                    args, cwd=cwd, git_dir=git_dir, env=env, config=config, stdout=out.fileno(), warnings=warnings
                ) as process:
                    await feed_all(process, feed)
            except GitFailed as failed:
                out.seek(0)
                failed.output = out.read(stdout_bytes_max)
                raise
            size = out.seek(0, os.SEEK_END)
            if size > stdout_bytes_max:
                raise Refused(f"git {args[0]} wrote over {stdout_bytes_max} bytes", reason="limit")
            out.seek(0)
            return out.read()

    @asynccontextmanager
    async def open(
        self,
        args: list[str],
        *,
        cwd: Path | None = None,
        git_dir: Path | None = None,
        env: Mapping[str, str] | None = None,
        config: Mapping[str, str] | None = None,
        stdout: int = subprocess.DEVNULL,
        wrap: tuple[str, ...] = (),
        time_limit_s: float | None = None,
        warnings: list[bytes] | None = None,
    ) -> AsyncIterator[trio.Process]:
        """Run a git command while the caller writes to its standard input.

        Its output goes to files, so it cannot block while nobody reads.

        Args:
            args: Arguments without ``git``.
            cwd: Working folder.
            git_dir: As for :meth:`run`.
            env: Additional variables.
            config: Additional configuration.
            stdout: DEVNULL, a descriptor, or PIPE if the caller reads it.
            wrap: Command that sets limits and then executes git.
            time_limit_s: Time limit, if the input may take longer than a usual command.
            warnings: As for :meth:`run`.

        Yields:
            The process, with an open standard input.

        Raises:
            GitFailed: Git ended with an error.
            Refused: Git is missing, or took too long.

        If cancelled: git and its children are killed.
        """
        limit_s = time_limit_s or self._time_limit_s
        if git_dir is not None:
            cwd, env = git_dir, {"GIT_DIR": str(git_dir), **(env or {})}
        if cwd in self.private_repositories:
            env = {"GIT_DIR": str(self.private_repositories[cwd]), "GIT_WORK_TREE": str(cwd), **(env or {})}
        with tempfile.TemporaryFile() as errors:
            with trio.move_on_after(limit_s) as limit:
                command = [*wrap, "git", "--no-pager", *args]
                process = await self._start(
                    command, cwd, {**self.environment(config), **(env or {})}, stdout, errors.fileno()
                )
                try:
                    yield process
                    if process.stdin is not None:
                        await process.stdin.aclose()
                    await process.wait()
                finally:
                    await _end(process)
            if limit.cancelled_caught:
                raise Refused(f"git {args[0]} took over {limit_s:.0f} s", reason="timeout")
            if process.returncode != 0:
                errors.seek(0)
                raise GitFailed(
                    process.returncode or 0, errors.read(STDERR_BYTES_MAX).decode("utf-8", "replace").strip()
                )
            if warnings is not None:
                errors.seek(0)
                warnings.append(errors.read(STDERR_BYTES_MAX))

    async def _start(
        self, command: list[str], cwd: Path | None, env: dict[str, str], stdout: int, stderr: int
    ) -> trio.Process:
        try:
            return await trio.lowlevel.open_process(
                command,
                stdin=subprocess.PIPE,
                stdout=stdout,
                stderr=stderr,
                cwd=cwd,
                env=env,
                start_new_session=True,
                umask=self._umask,
            )
        except FileNotFoundError:
            raise _missing(cwd) from None
        except OSError as error:
            raise OurFault(f"git could not be started: {error.strerror}") from error

    def environment(self, config: Mapping[str, str] | None = None) -> dict[str, str]:
        """Build the environment of a command, with additional git configuration."""
        return {**git_environment(self._own, config or {}, with_user_config=self._trusted_home), **_SIGNATURE}


def _missing(cwd: Path | None) -> Refused:
    """Distinguish a missing folder from a missing git."""
    if cwd is not None and not cwd.is_dir():
        return Refused(f"{cwd} is not a folder", reason="no_folder")
    return Refused("git is not installed", reason="no_git", hint=install_advice("git") + "; or use --no-tree")


async def feed_all(process: trio.Process, data: bytes) -> None:
    """Write to a process's standard input and close it. A process that stopped reading reports the reason by its exit
    code.
    """
    assert process.stdin is not None
    try:
        if data:
            await process.stdin.send_all(data)
    except trio.BrokenResourceError:
        return
    finally:
        await process.stdin.aclose()


async def _end(process: trio.Process) -> None:
    """Kill the process and all remaining processes of its session, and collect it."""
    with trio.CancelScope(shield=True):
        if process.returncode is None:
            try:
                os.killpg(process.pid, signal.SIGKILL)
            except (ProcessLookupError, PermissionError):  # macOS gives the latter for a process that is ending.
                process.kill()
            await process.wait()
        if process.stdin is not None:
            await process.stdin.aclose()


def split_paths(listed: bytes) -> list[str]:
    """Split a list in which a NUL ends each entry, as git prints it with ``-z``."""
    return os.fsdecode(listed).split("\0")[:-1]
