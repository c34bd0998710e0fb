"""Runs shell scripts on another machine with the user's own ``ssh``, over one connection, so that a password is asked
for once.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from shlex import quote
from typing import NamedTuple

from mesh.base.errors import OurFault, Unreachable, Usage

REPLY = "hivemesh-reply "
"""Begin of the lines of a script's output that are replies; a login shell may print other lines."""
SOCKET_BYTES_MAX = 80
"""Bytes of the path of ssh's control socket; with a longer one the socket is in /tmp. A Unix socket's path may have 103
bytes on macOS, and ssh appends 17 while it creates the socket."""
IDLE = "10m"
"""Time after which the connection ends if this process could not end it."""
LINES_MAX = 40
"""Lines of other output that are kept for an error message."""
CLOSE_S = 5.0
"""Longest wait for the end of the connection."""


class Output(NamedTuple):
    """Output of a script.

    Attributes:
        replies: Value of each reply, by its first word.
        lines: The last other lines.
    """

    replies: dict[str, str]
    lines: deque[str]


class SshConnection:
    """A connection to one machine; see :func:`open_ssh`."""

    def __init__(self, destination: str, socket: str, *, batch: bool) -> None:
        self.destination = destination
        # The user's configuration may name a command, a terminal or port forwardings for interactive use.
        options = [
            "ControlMaster=auto",
            f"ControlPersist={IDLE}",
            "RemoteCommand=none",
            "ClearAllForwardings=yes",
            "ServerAliveInterval=15",
        ]
        options += ["BatchMode=yes"] if batch else []
        self._ssh = [
            "ssh",
            "-T",
            "-S",
            socket.replace("%", "%%"),
            *(word for option in options for word in ("-o", option)),
        ]
        self._connected = False

    def run(
        self, script: str, words: Sequence[str], stdin: bytes = b"", on_reply: Callable[[str], None] = lambda name: None
    ) -> Output:
        """Run a POSIX shell script.

        Neither the script nor its input is in the command line of a process, here or there.

        Args:
            script: The script.
            words: Its arguments.
            stdin: Its input, which begins after the script.
            on_reply: Called with the name of each reply as it arrives.

        Raises:
            OurFault: ``ssh`` is not installed here, or the other machine did not run the script.
            Unreachable: ``ssh`` did not connect; it has printed the reason.
        """
        text = f"set -- {' '.join(map(quote, words))}\n{script}".encode()
        # The login shell may be fish or csh, so this line has only what all shells read alike. dd reads no byte too
        # many.
        command = f"exec /bin/sh -c 'eval \"$(dd bs=1 count={len(text)} 2>/dev/null)\"'"
        found = Output({}, deque(maxlen=LINES_MAX))
        # The first call may ask for a password and report errors; later ones would only repeat the warnings of a login
        # shell.
        stderr = subprocess.DEVNULL if self._connected else None
        try:
            process = subprocess.Popen(
                [*self._ssh, "--", self.destination, command],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=stderr,
            )
        except FileNotFoundError:
            raise OurFault("ssh is not installed on this machine", hint="install the OpenSSH client") from None
        with process:
            try:
                self._exchange(process, text + stdin, found, on_reply)
            except BaseException:
                # Not killed: at a password prompt it must first turn the terminal's echo on again.
                process.terminate()
                raise
        if not found.replies and process.returncode == 255:
            state = "was lost" if self._connected else "failed"
            raise Unreachable(
                f"the ssh connection to {self.destination} {state}", hint=f"check it: ssh {quote(self.destination)}"
            )
        self._connected = True
        return found

    def _exchange(
        self, process: subprocess.Popen[bytes], stdin: bytes, found: Output, on_reply: Callable[[str], None]
    ) -> None:
        """Send the input and read the output until its end."""
        assert process.stdin is not None
        assert process.stdout is not None
        # The script may end before it has read everything.
        with suppress(BrokenPipeError):
            process.stdin.write(stdin)
            process.stdin.flush()
        with suppress(BrokenPipeError):
            process.stdin.close()
        for line in process.stdout:
            text = line.decode(errors="replace").rstrip("\r\n")
            if text.startswith(REPLY):
                name, _, value = text.removeprefix(REPLY).partition(" ")
                found.replies[name] = value
                on_reply(name)
            elif text.strip():
                found.lines.append(text)

    def close(self) -> None:
        """End the connection."""
        with suppress(OSError, subprocess.TimeoutExpired):
            subprocess.run(
                [*self._ssh, "-O", "exit", "--", self.destination],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=CLOSE_S,
                check=False,
            )


@contextmanager
def open_ssh(destination: str, *, batch: bool) -> Iterator[SshConnection]:
    """Prepare a connection, which the first script opens; at the end it is closed.

    The user's configuration, keys, agent, jump hosts and known hosts are used as in every call of ``ssh``.

    Args:
        destination: The machine, as ``ssh`` takes it: a host or alias, ``user@host`` or ``ssh://user@host:port``.
        batch: Never ask for a password, or if the key of an unknown host is right.

    Raises:
        Usage: The destination is empty or an option of ``ssh``.
    """
    if not destination.strip() or destination.startswith("-"):
        raise Usage(
            f"{destination[:80]!r} is not a machine for ssh", hint="write USER@HOST, or a host from ~/.ssh/config"
        )
    folder = tempfile.mkdtemp(prefix="hivemesh-")
    if len(os.fsencode(folder)) + 2 > SOCKET_BYTES_MAX:
        os.rmdir(folder)
        folder = tempfile.mkdtemp(prefix="hivemesh-", dir="/tmp")
    connection = SshConnection(destination, f"{folder}/s", batch=batch)
    try:
        yield connection
    finally:
        connection.close()
        shutil.rmtree(folder, ignore_errors=True)
