"""Runs one command of a task until its end, and watches its output, its time, its limits and all processes that it
starts.

An executor imports this module at its start, so it imports little.
"""

from __future__ import annotations

import os
import select
import time

from node.base.system.optional_calls import open_pidfd
from node.base.system.processes import LINUX, descendants, parents, send_signal
from node.tasks.executor.limits import CHECK_S, ProcessLimits
from node.tasks.executor.pipes import widen
from node.tasks.executor.sandbox_status import children_of, open_command, read_status
from node.tasks.executor.spawn import spawn, uses_bwrap

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from node.tasks.executor.command_input import CommandInput
    from node.tasks.executor.job import JobSpec, JobStep
    from node.tasks.executor.pane import Pane
    from node.tasks.executor.pseudo_terminal import PseudoTerminal

READ_BYTES = 240 * 1024
CLOSE_LOOK_MS = 20
LEFTOVER_TERM_S = 1.0
"""Processes that a command left running get SIGTERM, and are killed after this long."""
UNKILLABLE_S = 30.0
"""Longest wait for killed processes to disappear; after it they are counted as unkillable and the task ends."""
HANG_UP_S = 2.0
"""Time between SIGHUP and SIGTERM for the processes on a terminal."""

_SIGHUP, _SIGTERM, _SIGKILL, _SIGSTOP = 1, 15, 9, 19 if LINUX else 17
_SIGCONT = 18 if LINUX else 19
_CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)

RUNNING, LINGERING, HANGING_UP, ENDING, KILLING = range(5)


def now_s() -> float:
    """Read a clock that also advances while the machine sleeps, in seconds."""
    return time.clock_gettime(_CLOCK)


class ProcessTree:
    """One command and all processes that it starts.

    Attributes:
        pid: Process of the command, once started.
        status: Wait status of the command; None while it runs, if it never started or could not be killed.
        outcome: ``exited``, ``timed_out``, ``cancelled``, or ``over_`` and the limit that was exceeded.
        leftovers: Processes that still ran when the command had ended, and were ended.
        unkillable: Processes that could not be ended.
        terminal: Terminal of the command that is served while it runs, and closed at its end; or None.
        pane: Controlling terminal of the executor, in whose foreground the command runs; or None.
        spared: Another child of the executor, which is neither waited for nor signalled, and nor are its descendants; 0
            for none, and once it has ended.
        has_room: Tells whether more output may be read; if not, the command waits at its next write.

    Args:
        command: The command.
        limits: Kernel limits of each process, by name.
        control: Descriptor of the FIFO on which ``c`` cancels the command.
        task_limits: Limits of the whole task.
        term_s: Time between SIGTERM and SIGKILL.
        grace_s: Time for other processes to end after the command has ended.
        on_output: Receives the number of a stream and a piece of its output.
        on_progress: Called after each round that brought output.
    """

    def __init__(
        self,
        command: JobSpec | JobStep,
        limits: Mapping[str, int],
        control: int,
        task_limits: ProcessLimits,
        term_s: float,
        grace_s: float,
        on_output: Callable[[int, bytes], None],
        on_progress: Callable[[], None],
    ) -> None:
        self.pid = self.spared = self._proxy = self._init = 0
        self.status: int | None = None
        self.outcome = "exited"
        self.leftovers = self.unkillable = 0
        self.terminal: PseudoTerminal | None = None
        self.pane: Pane | None = None
        self.has_room: Callable[[], bool] = lambda: True
        self._command = command
        self._in_bwrap = uses_bwrap(command)
        self._limits = limits
        self._control = control
        self._task_limits = task_limits
        self._term_s = term_s
        self._grace_s = grace_s
        self._on_output = on_output
        self._on_progress = on_progress
        self._poll = select.poll()
        self._streams: dict[int, int] = {}
        self._pidfd = self._sandboxed = self._hold = -1
        self._stage = RUNNING
        self._look_ms = 1.0
        self._due = self._check_s = 0.0
        self._childless_s: float | None = None
        self._give_up_s = 0.0
        self._input: CommandInput | None = None
        self._on_tty = False

    def start(self, kept: int = -1, given: CommandInput | None = None, tty: int = -1) -> int:
        """Start the command. With ``bwrap`` this only makes its sandbox, and it begins in :meth:`wait`.

        Args:
            kept: Descriptor of a file for its standard output, in place of ``on_output``; -1 for none.
            given: Its standard input; None for the one in the job, or none.
            tty: Terminal of the executor's session or of none, for all three streams and as its controlling terminal;
                -1 for none.

        Returns:
            0, or the error number that explains why it did not start.
        """
        self._input, self._on_tty = given, tty >= 0
        if self._on_tty:
            stdin, out, err = os.dup(tty), os.dup(tty), os.dup(tty)
        else:
            out, err = self._pipe(1) if kept < 0 else os.dup(kept), self._pipe(2)
            stdin = -1 if given is None else given.open(self._poll)
        hold = self._open_hold() if self._in_bwrap else -1
        self.pid, self._proxy, error = spawn(
            self._command, self._limits, out, err, stdin, on_tty=self._on_tty, hold=hold
        )
        for fd in (out, err, stdin, hold):
            if fd >= 0:
                os.close(fd)
        if error:
            for fd in list(self._streams):
                self._close_stream(fd)
        else:
            self._watch_main_process()
        return error

    def _pipe(self, stream: int) -> int:
        """Open a pipe for a stream, watch its reading end and return the writing end."""
        reading, writing = os.pipe()
        os.set_blocking(reading, False)
        widen(reading)
        self._streams[reading] = stream
        self._poll.register(reading, select.POLLIN)
        return writing

    def _open_hold(self) -> int:
        """Open the socket at which a command waits in its sandbox, watch one end and return the other."""
        import _socket

        self._hold, other = (end.detach() for end in _socket.socketpair())
        self._poll.register(self._hold, select.POLLIN)
        return other

    def _release(self) -> None:
        """Open the pidfd of the command that waits in its sandbox, and let it begin unless it is being ended."""
        try:
            if os.read(self._hold, 1) and self._stage == RUNNING:
                self._sandboxed = open_command(self.pid)
                os.write(self._hold, b"\n")
        except ConnectionError:
            return
        finally:
            self.close_hold()

    def close_hold(self) -> None:
        """Close that socket; a command that still waits there ends without having begun."""
        self._poll.unregister(self._hold)
        os.close(self._hold)
        self._hold = -1

    def _watch_main_process(self) -> None:
        """Wake the poll when the command's process ends, where the system supports it."""
        try:
            self._pidfd = open_pidfd(self.pid)
        except OSError:
            return
        self._poll.register(self._pidfd, select.POLLIN)

    def wait(self, due_s: float) -> None:
        """Wait until all processes of the command have ended.

        Args:
            due_s: Time at which the command is ended, on the clock of :func:`now_s`.
        """
        self._due, self._check_s = due_s, now_s() + CHECK_S
        self._poll.register(self._control, select.POLLIN)
        while not self._is_over():
            self._round()
        for fd in list(self._streams):
            self._close_stream(fd)
        if self._input is not None:
            self._input.close()
        if self.terminal is not None:
            self.terminal.close()

    def _round(self) -> None:
        """Wait for the next event and handle it."""
        grew, pause_ms, terminal = False, self._pause_ms(), self.terminal
        # The later stages are on a clock, and would end a waiting process before it has written all.
        is_held = self._stage == RUNNING and not self.has_room()
        for fd in self._streams:
            self._poll.register(fd, 0 if is_held else select.POLLIN)
        if is_held:
            pause_ms = min(pause_ms, CLOSE_LOOK_MS)
        if terminal is not None:
            pause_ms = min(pause_ms, terminal.prepare(self._poll, is_held=is_held))
        for fd, events in self._poll.poll(pause_ms):
            if fd in self._streams:
                grew = self._read_stream(fd) or grew
            elif fd == self._hold:
                self._release()
            elif (self._input is not None and self._input.handle(fd, events)) or (
                terminal is not None and terminal.handle(fd)
            ):
                continue
            elif fd == self._control and b"c" in os.read(fd, 64) and self._stage == RUNNING:
                self._end("cancelled")
        if grew:
            self._on_progress()
        self._continue_bwrap()
        self._reap()
        if self.pane is not None and self.status is None:
            self.pane.pass_on_hang_up(self.pid)
        if self._stage == RUNNING and now_s() >= self._check_s:
            self._check_limits()
        if now_s() >= self._due:
            self._next_stage()

    def _check_limits(self) -> None:
        """Kill the task if it exceeds a limit, without SIGTERM first: in that time it could take still more."""
        self._check_s = now_s() + CHECK_S
        over = self._task_limits.exceeded(os.getpid(), now_s(), now_s)
        if over:
            self.outcome = f"over_{over}"
            self._stage, self._give_up_s = KILLING, now_s() + UNKILLABLE_S
            self._kill_all()

    def _pause_ms(self) -> int:
        if self._stage != RUNNING:
            # Short at first: the last processes usually end right after the command.
            self._look_ms = min(CLOSE_LOOK_MS, 1.1 * self._look_ms)
            return int(self._look_ms)
        left_ms = max(0, int((min(self._due, self._check_s) - now_s()) * 1000) + 1)
        return left_ms if self._pidfd >= 0 else min(left_ms, CLOSE_LOOK_MS)

    def _read_stream(self, fd: int) -> bool:
        """Pass on one read of a pipe, and return True if there was data."""
        try:
            payload = os.read(fd, READ_BYTES)
        except BlockingIOError:
            return False
        if not payload:
            self._close_stream(fd)
            return False
        self._on_output(self._streams[fd], payload)
        return True

    def _close_stream(self, fd: int) -> None:
        self._poll.unregister(fd)
        del self._streams[fd]
        os.close(fd)

    def _reap(self) -> None:
        """Collect all ended children; the end of the main one starts the grace period for the others."""
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG | (os.WUNTRACED if self.pane else 0))
            except ChildProcessError:
                break
            if pid == 0:
                if self.spared and self.status is not None and children_of(os.getpid()) == [self.spared]:
                    break
                return
            if pid == self.spared:
                self.spared = 0
            elif pid == self.pid and self.pane is not None and os.WIFSTOPPED(status):
                self.pane.on_stopped(pid, os.WSTOPSIG(status))
            elif pid == self.pid:
                self._on_main_ended(status)
        if self._childless_s is None:
            self._childless_s = now_s()

    def _on_main_ended(self, status: int) -> None:
        own = read_status(self._sandboxed) if self._sandboxed >= 0 else None
        self.status, self._init = status if own is None else own, 0
        if self.pane is not None:
            self.pane.on_ended()
        if self._proxy:
            send_signal(self._proxy, _SIGKILL)
        if self._pidfd >= 0:
            self._poll.unregister(self._pidfd)
            os.close(self._pidfd)
        if self._stage == RUNNING:
            self._stage, self._due = LINGERING, now_s() + self._grace_s

    def _is_over(self) -> bool:
        """Check whether all processes have ended and the output is complete, or is held open by another process for too
        long.
        """
        if self._childless_s is None:
            return self.unkillable > 0
        return not self._streams or now_s() >= self._childless_s + self._grace_s

    def _end(self, outcome: str) -> None:
        """Start to end all processes."""
        self.outcome = outcome
        self._stage, self._due = (HANGING_UP, now_s() + HANG_UP_S) if self._on_tty else (ENDING, now_s() + self._term_s)
        if self._sandboxed >= 0 and (inits := children_of(self.pid)):
            # bwrap would kill the sandbox at the command's end, while others still clean up: make deletes its
            # half-written target. So it is stopped until the sandbox's init has no child left.
            self._init = inits[0]
            send_signal(self.pid, _SIGSTOP)
        self._signal_all(_SIGHUP if self._on_tty else _SIGTERM)

    def _continue_bwrap(self) -> None:
        """Let a stopped ``bwrap`` go on once its sandbox is empty."""
        if self._init and not children_of(self._init):
            self._init = 0
            send_signal(self.pid, _SIGCONT)

    def _next_stage(self) -> None:
        """Move on to the next stage of ending the processes."""
        if self._stage == RUNNING:
            self._end("timed_out")
        elif self._stage == LINGERING:
            self.leftovers = self._signal_all(_SIGTERM)
            self._stage, self._due = ENDING, now_s() + min(LEFTOVER_TERM_S, self._term_s)
        elif self._stage == HANGING_UP:
            self._stage, self._due = ENDING, now_s() + self._term_s - HANG_UP_S
            self._signal_all(_SIGTERM)
        elif self._stage == ENDING:
            self.leftovers = self.leftovers or self._count_leftovers()
            self._stage, self._give_up_s = KILLING, now_s() + UNKILLABLE_S
        if self._stage == KILLING:
            self._kill_all()

    def _count_leftovers(self) -> int:
        """Count the processes that outlive the command; 0 while it runs."""
        if not self._init:
            return 0 if self.status is None else self._signal_all(0)
        has_ended, _, _ = select.select([self._sandboxed], [], [], 0)
        return len(descendants(self._init)) if has_ended else 0

    def _signal_all(self, number: int) -> int:
        """Send a signal to all descendants and the command's process group, and return the number of descendants."""
        found = descendants(os.getpid())
        if self.spared:
            others = {self.spared, *descendants(self.spared)}
            found = [pid for pid in found if pid not in others]
        if not self._in_bwrap and self.status is None and number in (_SIGHUP, _SIGTERM):
            found = [pid for pid in found if pid != self._proxy]
        if self._in_bwrap and number in (_SIGHUP, _SIGTERM):
            # Spare the two processes of bwrap, since their end kills the whole sandbox at once, and the egress proxy.
            holders = {self.pid, self._proxy, *(pid for pid, parent in parents().items() if parent == self.pid)}
            found = [pid for pid in found if pid not in holders]
        elif self.status is None or not LINUX:
            send_signal(-self.pid, number)
        for pid in found:
            send_signal(pid, number)
        return len(found)

    def _kill_all(self) -> None:
        """Stop all descendants before killing any, so that none can start another one meanwhile."""
        self._signal_all(_SIGSTOP)
        self._signal_all(_SIGSTOP)
        left = self._signal_all(_SIGKILL)
        if now_s() >= self._give_up_s:
            self.unkillable = left
