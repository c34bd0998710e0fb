"""Starts nodes by forking a process that has imported them: the import is two thirds of a start, and the tests start hundreds.

A node so started is a process of its own, with the given arguments, variables, folder and streams. Only ``/proc`` shows the
command line and environment of the fork server. With ``--soak`` every node starts in a new interpreter.
"""

from __future__ import annotations

import atexit
import functools
import json
import os
import select
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import BinaryIO

is_on = False
"""Set by ``tests/conftest.py``."""
READ_AT_START = ("PYTHON", "LANG", "LC_", "LD_", "MALLOC_", "CLAUDECODE", "AI_AGENT", "CODEX_SANDBOX", "CODEX_THREAD", "HIVEMESH_TASK")
"""Beginnings of variables that take effect when an interpreter starts, or are read from ``/proc``; each set of them has its server."""


class Forked:
    """A forked node, with the part of ``subprocess.Popen`` that tests use."""

    stdin = stderr = None

    def __init__(self, words: Sequence[str], environ: Mapping[str, str], cwd: os.PathLike[str], stderr: BinaryIO) -> None:
        self.args, self.returncode = words, None
        self._reports, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        reading, writing = os.pipe()
        self.stdout = os.fdopen(reading, "rb")
        server = _server(tuple(sorted(item for item in environ.items() if item[0].startswith(READ_AT_START))))
        request = json.dumps([list(words), dict(environ), os.fspath(cwd)]).encode()
        socket.send_fds(server, [request], [theirs.fileno(), writing, stderr.fileno()])
        theirs.close()
        os.close(writing)
        self.pid = int(self._reports.recv(32))

    def _ended(self, timeout: float | None) -> bool:
        if self.returncode is None:
            waiting = select.poll()
            waiting.register(self._reports, select.POLLIN)
            if waiting.poll(None if timeout is None else 1000 * timeout):
                with self._reports:
                    self.returncode = int(self._reports.recv(32))
        return self.returncode is not None

    def poll(self) -> int | None:
        self._ended(0)
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        if not self._ended(timeout):
            raise subprocess.TimeoutExpired(self.args, timeout)
        return self.returncode

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)


@functools.cache
def _server(variables: tuple[tuple[str, str], ...]) -> socket.socket:
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with theirs:
        server = subprocess.Popen([sys.executable, "-P", __file__], env=dict(variables), stdin=theirs, stdout=subprocess.DEVNULL)
    atexit.register(server.wait)
    atexit.register(ours.close)
    return ours


def _fork_on_request() -> tuple[list[str], dict[str, str], str]:
    """Serve until the tests end; returns in each new node. A process in between reports its pid and its exit code."""
    with socket.socket(fileno=os.dup(0)) as requests:
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)
        while True:
            request, descriptors, _, _ = socket.recv_fds(requests, 1 << 18, 3)
            if not request:
                os._exit(0)
            if os.fork() == 0:
                break
            for descriptor in descriptors:
                os.close(descriptor)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    reports, *streams = descriptors
    pid = os.fork()
    for number, descriptor in enumerate([os.open(os.devnull, os.O_RDONLY), *streams]):
        if pid == 0:
            os.dup2(descriptor, number)
        os.close(descriptor)
    if pid == 0:
        os.close(reports)
        return json.loads(request)
    with suppress(OSError):
        os.write(reports, b"%d" % pid)
        os.write(reports, b"%d" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
    os._exit(0)


def _main() -> int:
    import gc

    gc.disable()
    import node.app
    import node.cli.entry
    import node.cli.node.up

    gc.freeze()
    gc.enable()
    words, environ, cwd = _fork_on_request()
    sys.argv = ["hivemesh", *words]
    sys.stdout, sys.stderr = os.fdopen(1, "w", closefd=False), os.fdopen(2, "w", buffering=1, closefd=False)
    os.environ.clear()
    os.environ.update(environ)
    time.tzset()
    os.chdir(cwd)
    return node.cli.entry.main()


if __name__ == "__main__":
    sys.exit(_main())
