"""The node's connection to an executor: starts it, finds it again after a restart, receives its notifications and
cancels it.

The lock that an executor holds shows whether it runs (see ``executor.main``); a pid would only be a guess. The node
opens the lock and both FIFOs before the executor exists, so that a crash of the node at any moment leaves no executor
unnoticed.
"""

from __future__ import annotations

import errno
import fcntl
import marshal
import os
import sys
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.errors import EXIT_OF_RUN_FAULT, OurFault
from node.base.system.disk import Descriptor
from node.base.system.files import opened_folder
from node.base.system.open_at import open_fifo, open_file, open_folder, read_file
from node.base.system.optional_calls import spawn_detached
from node.tasks.executor.job import JobSpec, packed
from node.tasks.executor.main import LAST_WORD, MARK
from node.tasks.executor.pipes import widen
from node.tasks.launcher.bundle import CODE, bundled
from node.tasks.launcher.fork_server import ForkServer

EXIT_BYTES_MAX = 4_096
"""Bytes read of a task's exit file; the rest is ignored. A file without all its fields counts as missing, and the task
as `lost`.
"""
NEWS_BYTES = 4_096
LOOK_S, FIRST_LOOK_S = 1.0, 0.001
"""Pause between two reads of a silent executor's ``news``, and the first one after its last word."""
START_S = 5.0
"""Longest time for a new executor to read its job."""
FIRST_FREE_FD = 16
OWN_FOLDERS = ("home", "tmp", "run", "shm", "tree", "kept", "guest", "double", "with")
"""Folders that every task gets. In a sandbox ``run`` and ``shm`` are its ``/run`` and ``/dev/shm``. ``kept`` is for the
setup script only, and so are ``guest`` and ``double``, which replace an agent task's home and repository while the
script runs. ``with`` holds the files of ``--with`` that are not in the tree.
"""
_ENOENT, _ENOTDIR = 2, 20


@dataclass(frozen=True, slots=True)
class ExitStatus:
    """Outcome of a command, as recorded by its executor.

    Attributes:
        outcome: ``exited``, ``timed_out``, ``cancelled``, ``unstarted``, ``unprepared`` (the step before the command
            failed), ``hung_up`` (its pane was closed), or ``over_memory``, ``over_processes``, ``over_disk``.
        status: Exit code, or the negative number of a signal; None if the command never started or could not be killed.
        errno: Error number that explains why it could not start, or 0.
        lost_bytes: Output that was lost because the disk was full.
        cut_bytes: Output that was cut from the middle because the log reached its size limit.
        leftovers: Processes that still ran when the command had ended, and were ended.
        unkillable: Processes that could not be ended.
        collected: 1 if there is a ``result``.
        in_setup: It ended during the step before the command.
    """

    outcome: str
    status: int | None
    errno: int
    started_ms: int
    ended_ms: int
    output_bytes: int
    lost_bytes: int
    cut_bytes: int
    leftovers: int
    unkillable: int
    collected: int = 0
    in_setup: bool = False

    @property
    def code(self) -> int:
        """Exit code as a shell would report it."""
        if self.outcome == "unprepared":
            return EXIT_OF_RUN_FAULT
        if self.outcome == "unstarted":
            return 127 if self.errno in (_ENOENT, _ENOTDIR) else 126
        if self.outcome in ("timed_out", "cancelled"):
            return 124 if self.outcome == "timed_out" else 130
        status = 137 if self.status is None or self.outcome.startswith("over_") else self.status
        return status if status >= 0 else 128 - status

    @property
    def signalled(self) -> bool:
        """True if a signal ended the command."""
        return self.outcome == "exited" and (self.status is None or self.status < 0)


class ExecutorHandle:
    """Connection to a running executor.

    Args:
        at: Descriptor of the task's folder, closed with the handle.
        news: Reading end of the executor's ``news``.
        pid: Pid of the executor if it is a child of this process, else 0.
    """

    def __init__(self, at: int, news: int, pid: int = 0) -> None:
        self._at = at
        self.pid = pid
        self._news = trio.lowlevel.FdStream(news)
        self._look_s = LOOK_S

    async def wait_notification(self) -> bytes | None:
        """Wait for a notification from the executor.

        On macOS the end of a named FIFO is no event, and only a read finds it (xnu: ``filt_vnode_common``,
        ``fifo_read``). So the read is repeated: soon after the last word, and regularly for an executor that is killed
        or of a version without that word. The word itself proves nothing, since a task can write it too.

        Returns:
            Words of ``news``, or None when the executor has ended.
        """
        while True:
            with trio.move_on_after(self._look_s) as look:
                news = bytes(await self._news.receive_some(NEWS_BYTES))
            if look.cancelled_caught:
                self._look_s = min(LOOK_S, 2 * self._look_s)
                continue
            if LAST_WORD in news:
                self._look_s = FIRST_LOOK_S
            if news != LAST_WORD:
                return news or None

    def cancel(self) -> None:
        """Tell the executor to end all processes; further calls change nothing."""
        if self._at >= 0:
            _send_order(self._at, b"c")

    async def reap(self) -> None:
        """Collect the ended process, so that no zombie remains."""
        if self.pid:
            await trio.to_thread.run_sync(_reap, self.pid)

    async def aclose(self) -> None:
        """Close the connection; the executor keeps running."""
        if self._at >= 0:
            os.close(self._at)
            self._at = -1
        await self._news.aclose()


def _reap(pid: int) -> None:
    try:
        os.waitpid(pid, 0)
    except ChildProcessError:
        return


def _send_order(at: int, word: bytes) -> None:
    """Write to ``orders`` if the executor reads it."""
    with suppress(OSError), Descriptor(open_fifo(at, "orders", os.O_WRONLY)) as fd:
        os.write(fd, word)


def prepare_folder(folder: Path) -> None:
    """Make a task's folder with its home, its FIFOs and its other folders.

    Raises:
        OurFault: The folder exists or cannot be made.
    """
    try:
        folder.mkdir(mode=0o700)
        for name in OWN_FOLDERS:
            (folder / name).mkdir(mode=0o700)
        for name in ("orders", "news", "input"):
            os.mkfifo(folder / name, 0o600)
    except OSError as error:
        raise OurFault(
            f"the task's folder {folder} cannot be made: {error.strerror}",
            hint="check the disk and the folder's permissions",
        ) from error


def has_started(folder: Path, inode: int = 0) -> bool:
    """Check whether the executor has recorded that the command runs."""
    return bool(_read(folder, inode, "birth", EXIT_BYTES_MAX))


def _read(folder: Path, inode: int, name: str, bytes_max: int) -> bytes:
    """Read a file in a task's folder; empty if the file or the folder is missing or was replaced."""
    with suppress(OSError), opened_folder(folder, inode) as at:
        return read_file(at, name, bytes_max)
    return b""


def _lock(at: int, flags: int) -> int | None:
    """Take the lock of a task's folder; None while an executor holds it.

    Raises:
        OSError: The lock file does not exist.
    """
    fd = open_file(at, "lock", os.O_RDWR | flags)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(fd)
        return None
    return fd


def has_executor(folder: Path, inode: int = 0) -> bool:
    """Check whether an executor runs for this folder; a file that a task put in place of the lock does not count."""
    try:
        with opened_folder(folder, inode) as at:
            fd = _lock(at, 0)
    except OSError:
        return False
    if fd is None:
        return True
    os.close(fd)
    return False


async def launch(folder: Path, job: JobSpec, inode: int = 0, fork_server: ForkServer | None = None) -> ExecutorHandle:
    """Start an executor in a prepared folder.

    It is spawned without a process object, because it may outlive this process; its end is detected by the end of its
    notifications.

    Args:
        folder: Folder from :func:`prepare_folder`, not used before.
        job: The job to run.
        inode: Inode of the folder when it was made; 0 accepts any.
        fork_server: Forks the executor if it is ready, which is faster than a new interpreter.

    Returns:
        The connection to the executor.

    Raises:
        OurFault: The process could not be started, or the folder was changed since it was prepared.

    If cancelled: either no executor was started, or it received its whole job and runs. Only if it takes more than
    START_S to read the job, or this node is killed meanwhile, does it receive a part; then it ends without running
    anything.
    """
    opened: list[int] = []
    try:
        at, news, writing, pid, forked = _start(folder, inode, job, opened, fork_server)
    except OSError as error:
        for fd in opened:
            os.close(fd)
        raise OurFault(f"the process that runs the task could not be started: {error.strerror or error}") from error
    await _send_job(writing, marshal.dumps(packed(job)) if forked else bundled(packed(job)))
    return ExecutorHandle(at, news, pid)


async def launch_in_pane(
    folder: Path, job: JobSpec, inode: int, hand_over: Callable[[Sequence[int]], Awaitable[None]]
) -> ExecutorHandle:
    """Start an executor whose process another program creates; otherwise like :func:`launch`.

    Args:
        folder: The task's folder.
        job: The job to run.
        inode: Inode of the folder.
        hand_over: Has a process with :data:`node.tasks.launcher.bundle.PANE_CODE` started, and sends it the executor's
            descriptors.
    """
    opened: list[int] = []
    try:
        at, news, writing, files = _open_files(folder, inode, opened)
        await hand_over(files)
        opened = files[:-1]
    except OSError as error:
        raise OurFault(f"the process that runs the terminal could not be started: {error.strerror or error}") from error
    finally:
        for fd in opened:
            os.close(fd)
    await _send_job(writing, bundled(packed(job)))
    return ExecutorHandle(at, news)


async def _send_job(writing: int, data: bytes) -> None:
    # Send the whole job even if the node is stopping, because the start of the task is already recorded.
    with trio.move_on_after(START_S, shield=True):
        async with trio.lowlevel.FdStream(writing) as stream:
            # An executor that died at once is detected by the end of its notifications.
            with suppress(trio.BrokenResourceError):
                await stream.send_all(data)


def _start(
    folder: Path, inode: int, job: JobSpec, opened: list[int], fork_server: ForkServer | None
) -> tuple[int, int, int, int, bool]:
    """Open all files, spawn the executor, and close the files that only it needs.

    Args:
        folder: The task's folder.
        inode: Inode of the folder.
        job: The job to run.
        opened: Receives all descriptors, so that the caller can close them after an error.
        fork_server: Forks the executor if it is ready.

    Returns:
        Descriptors of the folder, of the reading end of the notifications and of the writing end for the job, the pid,
        and True if the executor was forked and so has all its modules.
    """
    at, news, writing, files = _open_files(folder, inode, opened)
    task = job.env.get(MARK, "")
    forked = fork_server.fork(task, files) if fork_server else 0
    pid = forked or _spawn(folder, task, files)
    for fd in files[:-1]:
        os.close(fd)
    if fork_server:
        with suppress(OSError):
            fork_server.start()
    return at, news, writing, pid, forked > 0


def _open_files(folder: Path, inode: int, opened: list[int]) -> tuple[int, int, int, list[int]]:
    """Return the node's descriptors as :func:`_start` does, and the executor's, of which the last is the
    folder's too.
    """

    def kept(fd: int) -> int:
        opened.append(fd)
        return fd

    at = kept(open_folder(folder, inode))
    lock = _lock(at, os.O_CREAT)
    if lock is None:
        raise OSError(errno.EBUSY, "an executor already runs for this task")
    kept(lock)
    news = kept(open_fifo(at, "news", os.O_RDONLY))
    words = kept(open_fifo(at, "news", os.O_WRONLY))
    trouble = kept(open_file(at, "trouble", os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_APPEND))
    reading, writing = map(kept, os.pipe())
    widen(writing)
    return at, news, writing, [reading, trouble, lock, words, at]


def _spawn(folder: Path, task: str, fds: list[int]) -> int:
    """Spawn the executor in a session of its own, with five descriptors as its 0, 2, 3, 4 and 5.

    The executor carries the task's mark itself: so a command that removes the mark from its environment is still a
    descendant of a marked process.
    """
    high = [fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, FIRST_FREE_FD) for fd in fds]
    actions: list[tuple[int, ...] | tuple[int, int, str, int, int]] = [
        (os.POSIX_SPAWN_DUP2, fd, place) for fd, place in zip(high, (0, 2, 3, 4, 5), strict=True)
    ]
    actions.append((os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0))
    env = {"LC_ALL": "C.UTF-8", MARK: task}
    argv = [sys.executable, "-I", "-S", "-c", CODE, str(folder)]
    try:
        return spawn_detached(argv, env, actions)
    finally:
        for fd in high:
            os.close(fd)


def reattach(folder: Path, inode: int = 0) -> ExecutorHandle | None:
    """Connect to an executor that an earlier run of the node started; None if there is none or it cannot be reached."""
    if not has_executor(folder, inode):
        return None
    at = -1
    try:
        at = open_folder(folder, inode)
        return ExecutorHandle(at, open_fifo(at, "news", os.O_RDONLY))
    except OSError:
        if at >= 0:
            os.close(at)
        return None


def read_exit(folder: Path, inode: int = 0) -> ExitStatus | None:
    """Read the outcome of a command; None if no executor has recorded it."""
    text = _read(folder, inode, "exit", EXIT_BYTES_MAX).decode("ascii", "replace")
    fields = dict(line.partition(" ")[::2] for line in text.splitlines())
    try:
        status, numbers = (
            int(fields["status"]) if fields["status"] else None,
            {name: int(fields[name]) for name in _NUMBERS},
        )
        found = ExitStatus(fields["outcome"], status, **numbers, in_setup="in_setup" in fields)
    except (KeyError, ValueError):
        return None
    return found if -128 < (status or 0) < 256 and all(number in _VALID for number in numbers.values()) else None


_VALID = range(1 << 47)
_NUMBERS = (
    "errno",
    "started_ms",
    "ended_ms",
    "output_bytes",
    "lost_bytes",
    "cut_bytes",
    "leftovers",
    "unkillable",
    "collected",
)


def read_executor_process(folder: Path, inode: int = 0) -> tuple[int, int]:
    """Read the pid and start time of the executor, which it records with the command's; (0, 0) if they are missing."""
    return _read_process(folder, inode, 0)


def read_main_process(folder: Path, inode: int = 0) -> tuple[int, int]:
    """Read the pid and start time of the command, as recorded by its executor; (0, 0) if they are missing."""
    return _read_process(folder, inode, 2)


def _read_process(folder: Path, inode: int, at: int) -> tuple[int, int]:
    try:
        pid, started = map(int, _read(folder, inode, "birth", EXIT_BYTES_MAX).split()[at : at + 2])
    except ValueError:
        return 0, 0
    return pid, started
