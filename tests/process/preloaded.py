"""Starts nodes and commands by forking a process that has imported them: the import is most of a start, and the tests
start thousands.

A process so started has the given arguments, variables, folder and streams. Only ``/proc`` shows the command line and
environment of the fork server, and its parent is not the test.
"""

from __future__ import annotations

import atexit
import functools
import io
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
from typing import BinaryIO, NoReturn

is_on = False
"""Set by ``tests/conftest.py``, so that the benchmarks measure new interpreters."""
READ_AT_START = (
    "PYTHON",
    "LANG",
    "LC_",
    "LD_",
    "MALLOC_",
    "CLAUDECODE",
    "AI_AGENT",
    "CODEX_SANDBOX",
    "CODEX_THREAD",
    "GEMINI_CLI",
    "OPENCODE",
    "COPILOT_CLI",
    "PI_CODING_AGENT",
    "CURSOR_AGENT",
    "QWEN_CODE",
    "HIVEMESH_TASK",
    "HIVEMESH_TERMINAL",
    "HIVEMESH_NOTICE",
)
"""Beginnings of variables that take effect when an interpreter starts, or are read from ``/proc``; each set of them has
its server.
"""
NOT_PRELOADED = (".tui.",)
"""Commands whose libraries are large, which would slow down every fork."""


def start_variables(environ: Mapping[str, str]) -> tuple[tuple[str, str], ...]:
    """Select the variables that a forked process must inherit from its server."""
    return tuple(sorted(item for item in environ.items() if item[0].startswith(READ_AT_START)))


class Forked:
    """A forked ``hivemesh``, with the part of ``subprocess.Popen`` that tests use.

    With a file as ``stderr`` it has no input; without, all three streams are pipes. A ``script`` runs in place of
    ``hivemesh``, and finds the node's modules loaded.
    """

    def __init__(
        self,
        words: Sequence[str],
        environ: Mapping[str, str],
        cwd: os.PathLike[str],
        stderr: BinaryIO | None = None,
        namespace: str = "",
        script: str = "",
    ) -> None:
        self.args, self.returncode = words, None
        self.stdin = self.stderr = None
        self._reports, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        reading, output = os.pipe()
        self.stdout = os.fdopen(reading, "rb")
        if stderr is None:
            (source, writing), (reading, errors) = os.pipe(), os.pipe()
            self.stdin, self.stderr = os.fdopen(writing, "wb", buffering=0), os.fdopen(reading, "rb")
        else:
            source, errors = os.open(os.devnull, os.O_RDONLY), os.dup(stderr.fileno())
        self._received = {stream: bytearray() for stream in (self.stdout, self.stderr) if stream}
        descriptors = [theirs.detach(), source, output, errors]
        request = json.dumps([list(words), dict(environ), os.path.abspath(cwd), namespace, script]).encode()
        socket.send_fds(_server(start_variables(environ)), [request], descriptors)
        for descriptor in descriptors:
            os.close(descriptor)
        self.pid = int(self._reports.recv(32))

    def communicate(self, stdin: bytes = b"", timeout: float | None = None) -> tuple[bytes, bytes]:
        """Write the input, read both outputs to their ends and wait; after a timeout it can be called again."""
        end_s = None if timeout is None else time.monotonic() + timeout
        while streams := {stream.fileno(): stream for stream in (self.stdin, *self._received) if not stream.closed}:
            waiting = select.poll()
            for descriptor, stream in streams.items():
                waiting.register(descriptor, select.POLLOUT if stream is self.stdin else select.POLLIN)
            ready = waiting.poll(None if end_s is None else 1000 * max(0, end_s - time.monotonic()))
            if end_s is not None and time.monotonic() > end_s:
                raise subprocess.TimeoutExpired(self.args, timeout)
            for descriptor, _ in ready:
                if (stream := streams[descriptor]) is self.stdin:
                    try:
                        stdin = stdin[os.write(descriptor, stdin[: select.PIPE_BUF]) :]
                    except BrokenPipeError:
                        stdin = b""
                    more = stdin
                else:
                    self._received[stream] += (more := os.read(descriptor, 1 << 16))
                if not more:
                    stream.close()
        self.wait(None if end_s is None else max(0, end_s - time.monotonic()))
        return bytes(self._received[self.stdout]), bytes(self._received[self.stderr])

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
        server = subprocess.Popen(
            [sys.executable, "-P", __file__], env=dict(variables), stdin=theirs, stdout=subprocess.DEVNULL
        )
    atexit.register(server.wait)
    atexit.register(ours.close)
    return ours


def _fork_on_request() -> tuple[list[str], dict[str, str], str, str, str]:
    """Serve until the tests end; returns in each new process. A process in between reports its pid and its
    exit code.
    """
    with socket.socket(fileno=os.dup(0)) as requests:
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)
        while True:
            request, descriptors, _, _ = socket.recv_fds(requests, 1 << 20, 4)
            if not request:
                os._exit(0)
            if os.fork() == 0:
                break
            for descriptor in descriptors:
                os.close(descriptor)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    reports, *streams = descriptors
    pid = os.fork()
    for number, descriptor in enumerate(streams):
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


def _preload() -> None:
    import gc
    import importlib

    gc.disable()
    from node.cli.commands import COMMANDS

    for module in sorted({module for module in COMMANDS.values() if not module.startswith(NOT_PRELOADED)}):
        importlib.import_module(f".{module.partition(':')[0]}", "node.cli.commands")
    _prepare_nodes()
    gc.freeze()
    gc.enable()


def _prepare_nodes() -> None:
    """Do once what is the same in each node: load the features that open late, and fill the caches of its start."""
    from pkgutil import resolve_name

    from node.app import FEATURES
    from node.tasks.agent.task_gate import collect_hook_modules
    from node.tasks.launcher.system_links import linked_binds

    for feature in FEATURES:
        for one in (feature, *feature.needs):
            if isinstance(one.open, str):
                resolve_name(one.open)
    collect_hook_modules()
    linked_binds()


def _enter(namespace: str) -> None:
    """Enter a network namespace with its own files of ``/etc``, as ``ip netns exec`` does."""
    import ctypes

    libc = ctypes.CDLL(None)
    clone_newns, ms_bind, ms_rec, ms_slave = 0x20000, 0x1000, 0x4000, 0x80000
    with open(f"/run/netns/{namespace}") as there:
        assert libc.setns(there.fileno(), 0) == 0
    assert libc.unshare(clone_newns) == 0
    assert libc.mount(b"", b"/", None, ms_rec | ms_slave, None) == 0
    for file in os.scandir(f"/etc/netns/{namespace}".encode()):
        assert libc.mount(file.path, b"/etc/" + file.name, None, ms_bind, None) == 0


def _exit(code: int) -> NoReturn:
    """End as an interpreter does, but free no modules: that would copy every page of the server, and cost more than
    most commands.
    """
    import threading

    threading._shutdown()
    atexit._run_exitfuncs()
    for stream in (sys.stdout, sys.stderr):
        if stream is not None and not stream.closed:
            stream.flush()
    os._exit(code)


def _main() -> NoReturn:
    _preload()
    from node.cli.entry import main

    words, environ, cwd, namespace, script = _fork_on_request()
    if namespace:
        _enter(namespace)
    sys.argv, sys.orig_argv = ["hivemesh", *words], [sys.executable, "-m", "node.cli.entry", *words]
    # The server's streams remember what kind of file they had, such as whether it can seek.
    sys.stdin, sys.stdout, sys.stderr = (_reopened(stream) for stream in (sys.stdin, sys.stdout, sys.stderr))
    os.environ.clear()
    os.environ.update(environ)
    time.tzset()
    os.chdir(cwd)
    _exit(_run_script(script) if script else main())


def _run_script(script: str) -> int:
    import runpy

    try:
        runpy.run_path(script, run_name="__main__")
    except SystemExit as leaving:
        return leaving.code or 0
    return 0


def _reopened(stream: io.TextIOWrapper) -> io.TextIOWrapper:
    binary = open(  # noqa: SIM115
        stream.fileno(),
        f"{stream.mode}b",
        buffering=0 if stream.write_through and stream.mode == "w" else -1,
        closefd=False,
    )
    return io.TextIOWrapper(binary, stream.encoding, stream.errors, "\n", stream.line_buffering, stream.write_through)


if __name__ == "__main__":
    _main()
