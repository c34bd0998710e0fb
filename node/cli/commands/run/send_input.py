"""Sends standard input to a running command (``run -i``), in a thread beside the one that prints its output.

It keeps what the worker has not confirmed, at most KEPT_BYTES_MAX, and sends that again after a lost connection or a
restart of a node.
"""

from __future__ import annotations

import json
import os
import select
import signal
import threading
import time
from contextlib import closing, suppress
from queue import Empty, SimpleQueue

from mesh.base.errors import MeshError
from node.base import replies
from node.base.operations.protocol import DATA_BYTES_MAX
from node.cli.client import connect, request_line
from node.cli.console import Console

TYPE_CHECKING = False
if TYPE_CHECKING:
    import _socket

KEPT_BYTES_MAX = 4 << 20
"""Bytes of input that are read ahead of the worker's confirmation; with more, stdin is not read."""
PIECE_BYTES = 56 * 1024
"""Size of a piece that fills one message to the worker; a larger one would need two."""
PAUSE_S = 0.2


class InputSender(threading.Thread):
    """Sends standard input to one task.

    Attributes:
        over: The command has all of its input, or needs no more.
        interrupted: The user pressed Ctrl-C; the end of the input is then never sent.

    Args:
        console: The console.
        task: Id of the task.
    """

    def __init__(self, console: Console, task: str) -> None:
        super().__init__(daemon=True)
        self.over = self.interrupted = False
        self._signals_handled = SimpleQueue[int]()
        signal.signal(signal.SIGURG, lambda number, frame: self._signals_handled.put(number))
        self._console = console
        self._task = task
        self._start = 0
        self._kept = bytearray()
        self._at_end = False
        self._sent = -1
        self._said_end = False
        self._unsent = b""
        self._answers = b""

    def run(self) -> None:
        """Send everything, through as many connections as it takes. Input that cannot be read cancels the task, because
        it must not look complete.
        """
        signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGINT, signal.SIGALRM))
        while not self.over:
            try:
                with closing(connect(self._console.home)) as connection:
                    self._send(connection)
            except _Unreadable as error:
                self._console.warn(f"hivemesh: standard input cannot be read ({error}); cancelling the task")
                self._console.call(replies.CANCEL, {"task": self._task})
                return
            except (MeshError, OSError, ValueError):
                # The other thread reports a node that is gone, and ends the process.
                pass
            if not self.over:
                time.sleep(PAUSE_S)

    def _send(self, connection: _socket.socket) -> None:
        """Send input over one connection until the node ends it."""
        connection.sendall(request_line("input", {"task": self._task, "offset": self._start}, has_data=True))
        connection.setblocking(False)
        self._sent, self._said_end, self._unsent, self._answers = -1, False, b"", b""
        while True:
            self._next_piece()
            node, wants_input = connection.fileno(), not self._at_end and len(self._kept) < KEPT_BYTES_MAX
            # Not poll(), which on macOS misses the end of a named FIFO.
            readable, writable, _ = select.select(
                [node, 0] if wants_input else [node], [node] if self._unsent else [], []
            )
            if 0 in readable:
                self._read()
            if writable:
                self._unsent = self._unsent[connection.send(self._unsent) :]
            if node in readable and not self._read_answers(connection.recv(DATA_BYTES_MAX)):
                return

    def _next_piece(self) -> None:
        """Prepare the next piece, once the node has stated the offset at which to begin."""
        if self._unsent or self._sent < 0 or self._said_end:
            return
        at = self._sent - self._start
        piece = bytes(self._kept[at : at + PIECE_BYTES])
        if piece or (self._at_end and not self.interrupted):
            self._unsent, self._said_end = len(piece).to_bytes(4, "big") + piece, not piece
            self._sent += len(piece)

    def _read_answers(self, data: bytes) -> bool:
        """Forget what the worker has; returns False at the end of the connection."""
        *lines, self._answers = (self._answers + data).split(b"\n")
        for event in (json.loads(line).get("event") for line in lines):
            if event is None:
                return False
            del self._kept[: event["offset"] - self._start]
            self._start = event["offset"]
            self._sent = max(self._sent, self._start)
            self.over = self.over or event["over"]
        return bool(data)

    def _read(self) -> None:
        try:
            data = os.read(0, 4 * PIECE_BYTES)
        except OSError as error:
            raise _Unreadable(error.strerror) from None
        self._kept += data
        self._at_end = not data
        if self._at_end:
            self._wait_for_signals()

    def _wait_for_signals(self) -> None:
        """Wait until the main thread has handled a pending Ctrl-C, by sending it a signal that Python handles after
        that one.

        Ctrl-C also ends the program that writes into the pipe, which looks just like the end of its output.
        """
        main = threading.main_thread().ident
        assert main is not None
        while True:
            # Repeated: a signal that arrives just before a blocking call does not interrupt it.
            signal.pthread_kill(main, signal.SIGURG)
            with suppress(Empty):
                self._signals_handled.get(timeout=PAUSE_S)
                return


class _Unreadable(Exception):
    """Standard input cannot be read."""
