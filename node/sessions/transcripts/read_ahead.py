"""Read-ahead for a long scan: a second process parses the next pass's new transcripts while the node stores this pass.

Parsing holds Python's global lock, so a thread would gain nothing. The results are only a cache: the node itself reads
whatever the process has not reached, could not read, or lost by ending. All calls block and run in a worker thread.
"""

from __future__ import annotations

import functools
import gc
import logging
import pickle
import select
import socket
import subprocess
import sys
import weakref
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Any

import msgspec

from node.sessions.transcripts.reader import ReadOutcome, TranscriptFile
from node.sessions.transcripts.transcript_state import VERSION
from node.sessions.transcripts.workspace import read_place

START_BYTES_MIN = 16 << 20
"""Bytes of the next pass from which a process is worth its start."""
FILE_BYTES_MAX = 8 << 20
"""Bytes of a transcript that is read ahead, since the node waits for the one in progress."""
ANSWER_S = 10.0
"""Seconds that the process has to answer; then it is ended, and the scan goes on without it."""

_CODE = f"import sys; sys.path[:] = sys.argv[1:]; from {__name__} import serve; serve({VERSION})"
_RESULT = msgspec.msgpack.Decoder(tuple[TranscriptFile, ReadOutcome])  # Several times as fast as pickle.
_log = logging.getLogger(__name__)


class ReadAhead:
    """The node's end; the process runs only during a long scan, and ends with the node."""

    def __init__(self) -> None:
        self._socket: socket.socket | None = None
        self._failed = False
        self._opened = ExitStack()
        weakref.finalize(self, self._opened.close)

    def exchange(
        self, files: Sequence[TranscriptFile], read: Callable[..., ReadOutcome | None]
    ) -> dict[TranscriptFile, ReadOutcome]:
        """Name the files of the next pass, and return those of the last call that have been read since.

        Args:
            files: Transcripts that were never read.
            read: Reads one from its start, given the file and ``place_of``; it is pickled.
        """
        files = [found for found in files if found.inode and found.size <= FILE_BYTES_MAX]
        try:
            if self._socket is None and not self._failed and sum(found.size for found in files) >= START_BYTES_MIN:
                self._socket = self._start()
                self._socket.sendall(pickle.dumps((files, read)))  # No answer: the node works while the process starts.
            elif self._socket is not None:
                self._socket.sendall(pickle.dumps((files, read)))
                return dict(map(_RESULT.decode, _receive(self._socket)))
        except* Exception as group:  # Whatever failed, the node can read them itself.
            _log.warning("transcripts are read without a second process: %r", group.exceptions[0])
            self._failed = True
            self.close()
        return {}

    def close(self) -> None:
        """End the process, if it runs."""
        self._socket = None
        self._opened.close()

    def _start(self) -> socket.socket:
        ours, theirs = socket.socketpair()
        self._opened.enter_context(ours).settimeout(ANSWER_S)
        with theirs:
            argv = [sys.executable, "-I", "-S", "-c", _CODE, *filter(None, sys.path)]
            process = subprocess.Popen(
                argv, stdin=theirs.fileno(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
            )
        self._opened.callback(self._opened.enter_context(process).kill)
        return ours


def _receive(connection: socket.socket) -> Any:
    """Read one message; both ends are this program, and the process sends only when asked."""
    with connection.makefile("rb") as file:
        return pickle.load(file)


def serve(version: int) -> None:
    """Answer each request but the first with the results so far, then read its files until the next one arrives; the
    process's main function.
    """
    done: list[bytes] | None = None
    gc.freeze()
    place_of = functools.lru_cache(500)(read_place)
    with (
        socket.socket(fileno=0) as connection,
        connection.makefile("rb", buffering=1) as requests,
        suppress(EOFError, OSError),
    ):
        while version == VERSION:  # They differ if the program was updated under a running node.
            files, read = pickle.load(requests)  # Nothing is buffered, so select sees the next one.
            if done is not None:
                connection.sendall(pickle.dumps(done))
            done = []
            for found in files:
                if select.select([connection], [], [], 0)[0]:
                    break
                with suppress(Exception):  # The node reads this one itself, and reports the error.
                    if outcome := read(found, place_of=place_of):
                        done.append(msgspec.msgpack.encode((found, outcome)))
