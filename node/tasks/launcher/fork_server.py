"""The node's connection to its fork server, the process that forks executors (``node.tasks.executor.fork_server``)."""

from __future__ import annotations

import array
import errno
import os
import select
import signal
import socket
import sys
from collections.abc import Sequence
from contextlib import suppress

from node.base.system.optional_calls import memory_file, spawn_detached
from node.base.system.processes import LINUX
from node.tasks.executor.fork_server import MARK_BYTES_MAX, READY, SOCKET_FD
from node.tasks.executor.main import MARK
from node.tasks.launcher.bundle import FORK_SERVER_CODE, bundled

ANSWER_S = 5.0
"""Longest wait for a fork; then the fork server is replaced, and the task does not start."""
ANSWER_BYTES_MAX = 64
CLONE_CALLS = {"x86_64": 56, "aarch64": 220}
"""Number of the system call ``clone`` by processor architecture; on others there is no fork server."""


class ForkServer:
    """Starts the fork server with the first task, and again if it ended. Until it is ready, and where there is none,
    executors are spawned.
    """

    def __init__(self) -> None:
        self._socket: socket.socket | None = None
        self._pid = 0
        self._ready = False

    def start(self) -> None:
        """Start the process if it does not run.

        Raises:
            OSError: It cannot be started.
        """
        clone = CLONE_CALLS.get(os.uname().machine)
        if self._socket is not None or not LINUX or clone is None:
            return
        code = memory_file(bundled(clone))
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        try:
            actions = [(os.POSIX_SPAWN_DUP2, code, 0), (os.POSIX_SPAWN_DUP2, theirs.fileno(), SOCKET_FD)]
            actions += [(os.POSIX_SPAWN_OPEN, fd, os.devnull, os.O_WRONLY, 0) for fd in (1, 2)]  # type: ignore[misc]
            env = {"LC_ALL": "C.UTF-8", MARK: "-" * MARK_BYTES_MAX}
            argv = [sys.executable, "-I", "-S", "-c", FORK_SERVER_CODE]
            self._pid = spawn_detached(argv, env, actions)
        except OSError:
            ours.close()
            raise
        finally:
            os.close(code)
            theirs.close()
        ours.settimeout(ANSWER_S)
        self._socket, self._ready = ours, False

    def fork(self, task: str, files: Sequence[int]) -> int:
        """Fork an executor.

        Args:
            task: Value of HIVEMESH_TASK in its environment.
            files: Its descriptors, in the order of ``PLACES``.

        Returns:
            Its pid, a child of this process; 0 if no fork server is ready or it cannot fork.

        Raises:
            OSError: The fork server did not answer, so it is unknown if it forked.
        """
        mark = task.encode()
        if self._socket is None or not 0 < len(mark) <= MARK_BYTES_MAX or not self._is_ready():
            return 0
        try:
            self._socket.sendmsg([mark], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", files))])
            answer = self._socket.recv(ANSWER_BYTES_MAX)
        except ConnectionError:  # It ended with the request unread; after reading it, the answer would be empty.
            self.close()
            return 0
        except OSError:
            self.close()
            raise
        if not answer:
            self.close()
            raise OSError(errno.EPIPE, "the fork server ended")
        # A negative number: the system does not allow this kind of fork.
        return max(0, int(answer))

    def _is_ready(self) -> bool:
        """Check whether the process has started; one that ended is forgotten."""
        assert self._socket is not None
        # Not select(), which fails for descriptors above 1023.
        readable = select.poll()
        readable.register(self._socket, select.POLLIN)
        if readable.poll(0):
            with suppress(OSError):
                self._ready = self._socket.recv(ANSWER_BYTES_MAX) == READY
            if not self._ready:
                self.close()
        return self._ready

    def close(self) -> None:
        """End the process; executors continue."""
        if self._socket is None:
            return
        self._socket.close()
        self._socket, self._ready = None, False
        with suppress(OSError):
            os.kill(self._pid, signal.SIGKILL)
            os.waitpid(self._pid, 0)
