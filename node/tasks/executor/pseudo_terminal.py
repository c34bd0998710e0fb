"""Terminal of a command that was started with ``run -t``: its output goes to the log, and its keys come from the FIFO
``input``.

Keys are never delivered late: they are dropped when they are 2 s old, also if they wait unread in the terminal, and
when their viewer's screen was 2 s behind. The file ``taken`` has the number of such losses and the reason of the last.
"""

from __future__ import annotations

import fcntl
import os
import re
import select
import struct
import termios
from collections import deque
from collections.abc import Callable

from node.base.system.late_keys import INTERRUPT, LATE_MS, KeyJudge, Stamp, steady_ms
from node.base.system.open_at import open_fifo, open_file, read_file
from node.base.system.processes import LINUX
from node.base.system.tty_frames import REASONS, WINDOW_BYTES, TtyFrame, split_frames_untrusted

READ_BYTES = 64 * 1024
UNREAD_BYTES_MAX = 3072 if LINUX else 768
"""Unread bytes at which keys wait: three quarters of what the kernel holds."""
QUEUED_MAX = 2048
"""Frames of keys that wait for room in the terminal; then all are dropped."""
AWAY_MS = 5000
"""Time without a frame after which the viewer counts as away, and the command no longer waits for it."""
LOOK_MS = 50
ANSWERS_MAX = 8
"""Queries in one piece of output that are answered."""
_STATE = struct.Struct("!I8s")
_QUERY = re.compile(rb"(?:\x1b\[([0-9]{1,5});([0-9]{1,5})[Hf])?\x1b\[(0?c|[56]n)")
_LINE_END = re.compile(rb"[\r\n\x04]")
_IUTF8 = getattr(termios, "IUTF8", 0x4000)


def read_losses(at: int) -> tuple[int, str] | None:
    """Read how often keys were dropped, and why the last time; None until the command has its terminal.

    Args:
        at: Descriptor of the task's folder.
    """
    found = read_file(at, "taken", _STATE.size)
    if len(found) < _STATE.size:
        return None
    drops, word = _STATE.unpack(found)
    reason = word.rstrip(b"\0").decode(errors="replace")
    return drops, reason if reason in REASONS else ""


def answer(query: re.Match[bytes], cols: int, rows: int) -> bytes:
    """Answer a query without which programs hang, since none reaches the viewer.

    No picture is kept here. So the cursor is said to be where it was just sent, or else at the start of the last row.
    """
    if query[3] != b"6n":
        return b"\x1b[0n" if query[3] == b"5n" else b"\x1b[?62;22c"
    return b"\x1b[%d;%dR" % (max(1, min(int(query[1] or rows), rows)), max(1, min(int(query[2] or 1), cols)))


class PseudoTerminal:
    """The terminal of one command.

    Attributes:
        device: Descriptor of the command's end.

    Args:
        folder: Descriptor of the task's folder.
        size: Columns and rows.
        write: Stores a piece of output, and returns the offset of the log's end.
        clock: Reads the steady clock.
    """

    def __init__(
        self, folder: int, size: tuple[int, int], write: Callable[[bytes], int], clock: Callable[[], int] = steady_ms
    ) -> None:
        self._master, self.device = os.openpty()
        os.set_blocking(self._master, False)
        modes = termios.tcgetattr(self.device)
        modes[0] |= _IUTF8
        termios.tcsetattr(self.device, termios.TCSANOW, modes)
        self._write, self._clock = write, clock
        self._size = (0, 0)
        self._resize(size)
        self._fifo = open_fifo(folder, "input", os.O_RDWR)
        self._state = open_file(folder, "taken", os.O_WRONLY | os.O_CREAT | os.O_EXCL)
        self._judge = KeyJudge()
        self._rest = self._tail = b""
        self._queued: deque[TtyFrame] = deque()
        self._written = 0
        self._unread: deque[tuple[int, int]] = deque()  # When keys were typed, and the count of input up to their end.
        self._recent: deque[tuple[int, int]] = deque()  # When output was written, and the offset of its end.
        self._end = self._shown = self._overdue = 0
        self._heard_ms = clock()
        self._publish("")

    def prepare(self, poll: select.poll, *, is_held: bool = False) -> int:
        """Deliver or drop the keys that are due, and register with a poll; returns the milliseconds until the next
        call. With ``is_held``, no output is read.
        """
        now_ms = self._clock()
        self._flush_unread(now_ms)
        self._deliver(now_ms)
        waits = self._end - self._shown > WINDOW_BYTES and now_ms - self._heard_ms < AWAY_MS
        poll.register(self._fifo, select.POLLIN)
        poll.register(self._master, 0 if waits or is_held else select.POLLIN)
        return 1 if self._queued else LOOK_MS if self._unread or waits else AWAY_MS

    def handle(self, fd: int) -> bool:
        """Handle an event of the poll; returns False if the descriptor belongs to something else."""
        if fd == self._master:
            self._read_output()
        elif fd == self._fifo:
            frames, self._rest = split_frames_untrusted(self._rest + os.read(self._fifo, READ_BYTES))
            for frame in frames:
                self._take(frame)
        return fd in (self._master, self._fifo)

    def close(self) -> None:
        """Store the rest of the output, when all processes have ended."""
        for _ in range(WINDOW_BYTES // 1024):
            if not self._read_output():
                break
        for fd in (self._master, self.device, self._fifo, self._state):
            os.close(fd)

    def _read_output(self) -> bool:
        try:
            data = os.read(self._master, READ_BYTES)
        except OSError:
            return False
        now_ms, self._end = self._clock(), self._write(data)
        if self._recent and now_ms - self._recent[-1][0] < LOOK_MS:
            now_ms = self._recent.pop()[0]
        self._recent.append((now_ms, self._end))
        self._age_output(now_ms)
        queries = [query for query in _QUERY.finditer(self._tail + data) if query.end() > len(self._tail)]
        self._tail = (self._tail + data[-24:])[-24:]
        if queries and self._waiting() < UNREAD_BYTES_MAX:
            self._type(b"".join(answer(query, *self._size) for query in queries[:ANSWERS_MAX]))
        return bool(data)

    def _age_output(self, now_ms: int) -> None:
        while self._recent and now_ms - self._recent[0][0] > LATE_MS:
            self._overdue = self._recent.popleft()[1]

    def _take(self, frame: TtyFrame) -> None:
        now_ms = self._heard_ms = self._clock()
        self._shown = frame.shown
        self._resize((frame.cols, frame.rows))
        self._age_output(now_ms)
        if not frame.keys or not self._passes(frame, now_ms):
            return
        if frame.keys == INTERRUPT:
            self._queued.clear()
        elif frame.shown < self._overdue:
            return self._drop("unseen")
        elif len(self._queued) >= QUEUED_MAX:
            return self._drop("unread")
        self._queued.append(frame)
        return self._deliver(now_ms)

    def _passes(self, frame: TtyFrame, now_ms: int) -> bool:
        reason = self._judge.judge(Stamp(frame.typed_ms, 0, frame.drops), now_ms)
        if reason == "late":
            self._publish(reason)
        return not reason

    def _deliver(self, now_ms: int) -> None:
        """Write the waiting keys for which the terminal has room; the kernel acts on Ctrl-C only while it
        is not full.
        """
        while self._queued and (
            self._queued[0].keys == INTERRUPT or self._waiting() + len(self._queued[0].keys) <= UNREAD_BYTES_MAX
        ):
            frame = self._queued.popleft()
            if not self._passes(frame, now_ms):
                continue
            count = self._type(frame.keys)
            # A line that is being edited cannot be read yet.
            if count and (_LINE_END.search(frame.keys) or not self._reads_lines()):
                self._unread.append((frame.typed_ms, self._written))
            if count < len(frame.keys):
                self._queued.appendleft(frame._replace(keys=frame.keys[count:]))
                break
        if self._queued and now_ms - self._queued[0].typed_ms > LATE_MS:
            self._drop("unread")

    def _flush_unread(self, now_ms: int) -> None:
        """Discard the terminal's input if the program has left keys unread until they are late.

        The kernel counts input only some time after it was written. So late keys stay suspect until nothing is unread.
        """
        unread = self._unread
        while len(unread) > 1 and now_ms - unread[1][0] > LATE_MS:
            unread.popleft()
        if not unread or now_ms - unread[0][0] <= LATE_MS:
            return
        select.select([self.device], [], [], 0)  # If nothing is counted, this waits until the count is right.
        waiting = self._waiting()
        if not waiting:
            unread.clear()
        elif waiting > self._written - unread[0][1] or (len(unread) == 1 and self._reads_lines()):
            termios.tcflush(self.device, termios.TCIFLUSH)
            unread.clear()
            self._drop("unread")

    def _type(self, data: bytes) -> int:
        try:
            count = os.write(self._master, data)
        except OSError:
            count = 0
        self._written += count
        return count

    def _waiting(self) -> int:
        """Return the number of bytes that the program could read."""
        try:
            return int(struct.unpack("i", fcntl.ioctl(self.device, termios.FIONREAD, bytes(4)))[0])
        except OSError:
            return 0

    def _reads_lines(self) -> bool:
        try:
            return bool(termios.tcgetattr(self.device)[3] & termios.ICANON)
        except termios.error:
            return False

    def _drop(self, reason: str) -> None:
        self._queued.clear()
        self._publish(self._judge.drop(reason))

    def _publish(self, reason: str) -> None:
        try:
            os.pwrite(self._state, _STATE.pack(self._judge.drops, reason.encode()), 0)
        except OSError:
            return

    def _resize(self, size: tuple[int, int]) -> None:
        if size != self._size:
            self._size = size
            termios.tcsetwinsize(self._master, size[::-1])
