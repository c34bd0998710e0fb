"""Pool of parser processes. A parser that crashes or hangs costs one file, and a build uses several cores."""

from __future__ import annotations

import json
import os
import queue
import signal
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from mesh.base.errors import OurFault
from query.indexing.ledger import Screened
from query.search.spans import Span

PARSE_CPU_S_MAX = 20.0
"""Processor time for one file, in seconds; a file that needs more is left out."""
PROCESSES_MAX = 4
"""Parser processes of one run."""
AHEAD = 64
"""Files that are handed to the parsers before the first result is taken; also the files that justify one more process.
"""

AHEAD_BYTES = 64 << 20
"""Bytes of those files from which no further one is read."""
_CODE = (
    "import sys; sys.path[:] = sys.argv[2:]; from query.indexing import parser_process as p; "
    "p.serve(float(sys.argv[1]))"
)
_HINT = "install HiveMesh again; an existing index stays in use"

_Reply = queue.SimpleQueue[Screened | OurFault]


class ParserPool:
    """Parser processes, each fed by a thread. The first starts at once, and loads while the caller lists the files."""

    def __init__(self) -> None:
        self._requests: queue.SimpleQueue[tuple[str, bytes, _Reply] | None] = queue.SimpleQueue()
        self._parsers = [_Parser(self._requests)]

    def screen_all(self, files: Iterable[tuple[str, bytes]]) -> Iterator[tuple[str, bytes, Screened]]:
        """Start to screen files at once; the iterator yields each path and blob with its result, in the given order.

        Raises:
            OurFault: A parser cannot be started or is not installed.
        """
        requests = self._submit(files)
        waiting: deque[tuple[str, bytes, _Reply]] = deque()

        def fill() -> None:
            while len(waiting) < AHEAD and sum(len(blob) for _, blob, _ in waiting) < AHEAD_BYTES:
                if (request := next(requests, None)) is None:
                    return
                waiting.append(request)

        def results() -> Iterator[tuple[str, bytes, Screened]]:
            while waiting:
                yield _result(*waiting.popleft())
                fill()

        fill()
        return results()

    def _submit(self, files: Iterable[tuple[str, bytes]]) -> Iterator[tuple[str, bytes, _Reply]]:
        for count, (path, blob) in enumerate(files, 1):
            if count % AHEAD == 0 and len(self._parsers) < min(PROCESSES_MAX, os.cpu_count() or 1):
                self._parsers.append(_Parser(self._requests))
            request = (path, blob, _Reply())
            self._requests.put(request)
            yield request

    def close(self) -> None:
        """End the processes, also in the middle of a file."""
        for parser in self._parsers:
            parser.cancel()
            self._requests.put(None)
        for parser in self._parsers:
            parser.thread.join()


def _result(path: str, blob: bytes, reply: _Reply) -> tuple[str, bytes, Screened]:
    found = reply.get()
    if isinstance(found, OurFault):
        raise found
    return path, blob, found


class _Parser:
    """One parser process, which is replaced after a crash, and the thread that feeds it."""

    def __init__(self, requests: queue.SimpleQueue[tuple[str, bytes, _Reply] | None]) -> None:
        self._requests, self._is_cancelled = requests, False
        self._start()
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def cancel(self) -> None:
        self._is_cancelled = True
        self._process.kill()

    def _start(self) -> None:
        paths = [str(Path(__file__).parents[2]), *filter(None, sys.path)]
        words = [sys.executable, "-I", "-S", "-c", _CODE, str(PARSE_CPU_S_MAX), *paths]
        try:
            self._process = subprocess.Popen(
                words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
            )
        except OSError as error:
            raise OurFault(f"the parser cannot be started: {error.strerror}") from None
        assert self._process.stdin
        assert self._process.stdout
        self._input, self._output, self._is_ready = self._process.stdin, self._process.stdout, False

    def _stop(self) -> int:
        self._process.kill()
        with suppress(BrokenPipeError):
            self._input.close()
        self._output.close()
        return self._process.wait()

    def _run(self) -> None:
        while (request := self._requests.get()) and not self._is_cancelled:
            path, blob, reply = request
            try:
                reply.put(self._screen(path, blob))
            except OurFault as error:
                reply.put(error)
        self._stop()

    def _screen(self, path: str, blob: bytes) -> Screened:
        if self._output.closed:
            self._start()
        self._is_ready = self._is_ready or bool(self._output.readline())
        if not self._is_ready:
            raise OurFault("the parser cannot be started", hint=_HINT)
        try:
            self._input.write(json.dumps([path, len(blob)]).encode() + b"\n" + blob)
            self._input.flush()
            found = json.loads(self._output.readline())
            if isinstance(found, str):
                raise OurFault(f"a parser is not installed: {found}", hint=_HINT)
            for name in ("spans", "secret_spans"):
                found[name] = [Span(kind, heading, tuple(trail), *rest) for kind, heading, trail, *rest in found[name]]
            return Screened(**found)
        except (OSError, ValueError, TypeError, KeyError):
            return Screened("parser_timeout" if self._stop() == -signal.SIGPROF else "parser_crashed")
