"""Process that runs one task's command and stores its output. It keeps running when the node stops.

It runs in a session of its own and reads its job from standard input, so that neither the command nor its environment
appears on a command line. All its modules arrive the same way (``node.tasks.launcher.bundle``).

It holds a lock on the file ``lock`` for all of its life. The node opens and locks that file and passes the descriptor
on, so a restarted node can tell for certain whether the executor still runs: unlike a pid file, a held lock cannot be
stale, forged or reused.

It communicates with the node through FIFOs in the task's folder, which work with any path length and need no socket
module: ``orders`` (the node writes ``c`` to cancel), ``news`` (``s``: started, ``+``: more output, ``.``: about to end,
end of file: ended) and ``input`` (``node.tasks.executor.command_input`` or ``pseudo_terminal``). A missed notification
does no harm, because the log and the file ``exit`` hold the state.

It imports little, because a user waits for its start. On Linux it is a subreaper: processes that the command leaves
behind, in any session or group, become its children and are found. On other systems it ends the command's process
group.
"""

from __future__ import annotations

import errno
import os
import time
from contextlib import suppress

from mesh.base.disk import sync_to_disk
from node.base.system.open_at import open_fifo, open_file
from node.base.system.optional_calls import lead_session
from node.base.system.processes import LINUX, send_signal, start_time
from node.tasks.executor.limits import ProcessLimits
from node.tasks.executor.needed_output import NeededOutput
from node.tasks.executor.output_log import STDERR, STDOUT, LogWriter
from node.tasks.executor.process_tree import ProcessTree, now_s
from node.tasks.executor.received_job import Received
from node.tasks.executor.sandbox_status import children_of
from node.tasks.executor.spawn import uses_bwrap

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from node.tasks.executor.command_input import CommandInput
    from node.tasks.executor.job import JobSpec, JobStep
    from node.tasks.executor.pane import Pane

MARK = "HIVEMESH_TASK"
"""Environment variable that marks all processes of a task, including its executor."""
LAST_WORD = b"."
"""Last notification of an executor, since macOS does not wake the reader of a named FIFO at its end."""
EXIT_BYTES = 4_096
EXIT_TRIES = 600
PANE_FD, LOCK_FD, NEWS_FD, FOLDER_FD = 1, 3, 4, 5
CLOSED_FDS_MAX = 1 << 16
"""Descriptors below this number are closed before a task starts, so that the task inherits no open file of the node."""
CANCELLED_AFTER_S = 30.0
"""Longest time to collect the result of a cancelled task; after it the collection is stopped and there is no result."""

_SIGKILL = 9
_PASSING = (errno.ENOSPC, errno.EDQUOT, errno.EIO)
_PR_SET_CHILD_SUBREAPER = 36


def become_subreaper() -> None:
    """Make this process the parent of its orphaned descendants, in place of init (Linux only)."""
    if not LINUX:
        return
    import ctypes

    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


class Executor:
    """Runs one task until its end.

    Args:
        folder: Descriptor of the task's folder, which contains ``orders``.
        job: The job.
        news: Writing end of the folder's ``news``.
        pane: Terminal of a job that runs in one.
    """

    def __init__(self, folder: int, job: JobSpec, news: int, pane: Pane | None = None) -> None:
        self._pane = pane
        self._folder = folder
        self._job = job
        needed = NeededOutput(folder, job.caller_lease_s)
        self._log = LogWriter(folder, job.output_bytes_max, needed_start=needed.start)
        self._write: Callable[[int, bytes], None] = self._log.append
        self._flush: Callable[[], None] = _flush_nothing
        if job.masked:
            from node.tasks.executor.mask import Masker

            masker = Masker(job.masked, self._log.append)
            self._write, self._flush = masker.take, masker.flush
        self._control = open_fifo(folder, "orders", os.O_RDWR)
        self._news = news
        self._input: CommandInput | None = None
        if job.takes_input:
            from node.tasks.executor.command_input import CommandInput

            self._input = CommandInput(folder)
        self._collector: ProcessTree | None = None
        self._result = -1
        self._exit = self._reserve_exit()
        self._limits = ProcessLimits(
            folder, job.memory_bytes_max, job.processes_max, job.disk_bytes_max, now_s(), job.short_disk_bytes
        )

    def _reserve_exit(self) -> int:
        """Reserve disk space for the exit status at the start, so that it can be written even if the task fills the
        disk.
        """
        fd = open_file(self._folder, "exit.new", os.O_RDWR | os.O_CREAT | os.O_EXCL)
        try:
            os.posix_fallocate(fd, 0, EXIT_BYTES)
        except (OSError, AttributeError):
            return fd
        return fd

    def run(self) -> None:
        """Run the task's commands, wait for their end, and record the outcome."""
        started_ms = time.time_ns() // 1_000_000
        due_s = now_s() + self._job.timeout_s
        tty = PANE_FD if self._job.in_pane else -1
        if self._job.notice:
            self._write(STDERR, self._job.notice)
        if self._job.before is not None:
            tree = self._process_tree(self._job.before)
            error = tree.start(tty=tty)
            if not error:
                tree.wait(due_s)
            if error or tree.status != 0 or tree.outcome != "exited":
                outcome = "unprepared" if tree.outcome == "exited" else tree.outcome
                self._finish(started_ms, outcome, error, tree, in_setup=True)
                return
            self._write_prepared()
        tree = self._process_tree(self._job)
        error = (
            self._start_on_terminal(tree, self._job.tty_size)
            if self._job.tty_size
            else tree.start(given=self._input, tty=tty)
        )
        if error:
            self._finish(started_ms, "unstarted", error, tree)
            return
        self._write_birth(tree.pid)
        self._notify(b"s")
        self._prepare_collector(tree)
        tree.wait(due_s)
        if self._pane is not None and tree.outcome == "exited" and self._pane.is_hung_up:
            tree.outcome = "hung_up"
        self._finish(started_ms, tree.outcome, 0, tree, self._collect(tree))

    def _process_tree(self, command: JobSpec | JobStep) -> ProcessTree:
        """Prepare a command. In a job with a terminal, all output of pipes counts as stderr, so that a viewer can tell
        it from the terminal's.
        """
        job = self._job
        write = (lambda stream, data: self._write(STDERR, data)) if job.tty_size else self._write
        tree = ProcessTree(
            command, job.limits, self._control, self._limits, job.term_s, job.grace_s, write, lambda: self._notify(b"+")
        )
        tree.pane = self._pane if self._pane is not None and self._pane.is_kept else None
        tree.has_room = self._log.has_room
        return tree

    def _start_on_terminal(self, tree: ProcessTree, size: tuple[int, int]) -> int:
        from node.tasks.executor.pseudo_terminal import PseudoTerminal

        def write(data: bytes) -> int:
            self._write(STDOUT, data)
            self._notify(b"+")
            return self._log.end

        try:
            tree.terminal = PseudoTerminal(self._folder, size, write)
        except OSError as error:
            return error.errno or 1
        return tree.start(tty=tree.terminal.device)

    def _prepare_collector(self, tree: ProcessTree) -> None:
        """Make the collector's sandbox while the command runs. Its script begins only in :meth:`_collect`."""
        after = self._job.after
        # Only the list of children shows that the collector is the last one.
        if after is not None and uses_bwrap(after) and uses_bwrap(self._job) and children_of(os.getpid()):
            self._collector = self._start_collector(self._control)
            tree.spared = self._collector.pid if self._collector else 0

    def _collect(self, tree: ProcessTree) -> bool:
        """Run the step that collects the result, however the command ended.

        The node repeats a cancel until the task has ended. So that this does not stop the collection, it ignores
        cancels, but it gets less time.

        Returns:
            True if there is a result.
        """
        cancelled, collector = tree.outcome == "cancelled", self._collector
        if tree.unkillable:
            return False
        if collector is not None and (cancelled or not tree.spared):
            collector.close_hold()
            collector = None
        try:
            collector = collector or self._start_collector(os.pipe()[0] if cancelled else self._control)
            if collector is None:
                return False
            collector.wait(now_s() + (min(self._job.after_s, CANCELLED_AFTER_S) if cancelled else self._job.after_s))
            if collector.status != 0 or collector.outcome != "exited":
                return False
            sync_to_disk(self._result)
            os.rename("result.new", "result", src_dir_fd=self._folder, dst_dir_fd=self._folder)
        except OSError:
            return False
        return True

    def _start_collector(self, control: int) -> ProcessTree | None:
        """Start the step that collects the result; None if there is no such step, or it cannot start."""
        job = self._job
        if job.after is None:
            return None
        # A command is ended some time after it exceeded the limit, and storing its changes takes up to their size twice
        # more.
        limits = ProcessLimits(
            self._folder, job.memory_bytes_max, job.processes_max, 4 * job.disk_bytes_max, now_s(), job.short_disk_bytes
        )
        collector = ProcessTree(
            job.after, job.limits, control, limits, job.term_s, 0, lambda stream, data: None, lambda: None
        )
        try:
            if self._result < 0:
                self._result = open_file(self._folder, "result.new", os.O_WRONLY | os.O_CREAT | os.O_EXCL)
            return None if collector.start(kept=self._result) else collector
        except OSError:
            return None

    def _write_prepared(self) -> None:
        """Record the end of the setup: the file's time tells the command's files from the setup's, and its content is
        the offset at which the command's output begins.
        """
        with suppress(OSError):
            fd = open_file(self._folder, "prepared", os.O_WRONLY | os.O_CREAT)
            try:
                os.write(fd, b"%d" % self._log.end)
            finally:
                os.close(fd)

    def _write_birth(self, main: int) -> None:
        """Record this process and the command's, for a node that finds this executor killed."""
        text = f"{os.getpid()} {start_time(os.getpid())} {main} {start_time(main)}\n"
        try:
            fd = open_file(self._folder, "birth", os.O_WRONLY | os.O_CREAT | os.O_EXCL)
        except OSError:
            return
        try:
            os.write(fd, text.encode())
        except OSError:
            os.ftruncate(fd, 0)
        finally:
            os.close(fd)

    def _notify(self, word: bytes) -> None:
        """Notify the node, unless it is not running or has not read earlier notifications."""
        try:
            os.write(self._news, word)
        except (BlockingIOError, BrokenPipeError):
            return

    def _finish(
        self,
        started_ms: int,
        outcome: str,
        error: int,
        tree: ProcessTree,
        collected: bool = False,
        *,
        in_setup: bool = False,
    ) -> None:
        """Write the output, then the exit status, durably to disk."""
        self._flush()
        if not LINUX and tree.pid:
            send_signal(-tree.pid, _SIGKILL)
        if self._pane is not None:
            self._pane.stop_focus_events()
        lines = {
            "outcome": outcome,
            "status": "" if tree.status is None else os.waitstatus_to_exitcode(tree.status),
            "errno": error,
            "started_ms": started_ms,
            "ended_ms": time.time_ns() // 1_000_000,
            "output_bytes": self._log.end,
            "lost_bytes": self._log.lost_bytes,
            "cut_bytes": self._log.cut_bytes,
            "leftovers": tree.leftovers,
            "unkillable": tree.unkillable,
            "collected": int(collected),
        }
        if in_setup:
            lines["in_setup"] = 1
        text = "".join(f"{name} {value}\n" for name, value in lines.items()).encode()
        for _ in range(EXIT_TRIES):
            if self._try_finish(text):
                break
            time.sleep(1)
        self._notify(LAST_WORD)

    def _try_finish(self, text: bytes) -> bool:
        """Write the complete exit file or nothing, and return True if trying again would not help.

        A file that the task put in its place is left there. Then the outcome stays unknown, which is the task's own
        fault.
        """
        try:
            self._log.sync()
            os.pwrite(self._exit, text, 0)
            os.ftruncate(self._exit, len(text))
            sync_to_disk(self._exit)
            os.rename("exit.new", "exit", src_dir_fd=self._folder, dst_dir_fd=self._folder)
            sync_to_disk(self._folder)
        except OSError as error:
            return error.errno not in _PASSING
        return True


def _flush_nothing() -> None:
    """Do nothing, in place of a masker's flush."""


def main(packed_job: list[dict[str, object]]) -> None:
    """Run the process of one task.

    Args:
        packed_job: A :class:`node.tasks.executor.job.JobSpec`, converted by ``packed``.

    Descriptor 2 receives a traceback. Descriptor 3 is the locked file ``lock``, held until this process ends and never
    read. Descriptor 4 is the writing end of ``news``. Descriptor 5 is the task's folder, since its path may later lead
    elsewhere.
    """
    job: JobSpec = Received(packed_job)  # type: ignore[assignment]
    pane = None
    if job.in_pane:
        from node.tasks.executor.pane import Pane

        pane = Pane(PANE_FD, keep=not any(step is not None and uses_bwrap(step) for step in (job.before, job)))
    else:
        lead_session()
    # Close all files that the node or one of its libraries left inheritable, so that no task gets them.
    os.closerange(FOLDER_FD + 1, CLOSED_FDS_MAX)
    for fd in (LOCK_FD, NEWS_FD, FOLDER_FD):
        os.set_inheritable(fd, False)
    os.set_blocking(NEWS_FD, False)
    os.umask(0o022)
    become_subreaper()
    Executor(FOLDER_FD, job, NEWS_FD, pane).run()
