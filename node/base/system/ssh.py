"""Runs shell scripts on another machine with the user's own ``ssh``, over one connection, so that a password is asked
for once.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from shlex import quote
from typing import IO, NamedTuple

from mesh.base.errors import OurFault, Unreachable, Usage

REPLY = "hivemesh-reply "
"""Begin of the lines of a script's output that are replies; a login shell may print other lines."""
PIPE_OPEN = f"{REPLY}pipe open\n".encode()
"""The last output of ``hivemesh pipe`` before it carries a link."""
SCHEME = "ssh://"
OPTIONS = (
    *("-T", "-a", "-x"),
    "-oRemoteCommand=none",
    "-oPermitLocalCommand=no",
    "-oClearAllForwardings=yes",
    "-oServerAliveInterval=15",
)
"""Options of every login. They undo what the user's configuration has for interactive use: a terminal, commands, and
the forwarding of the agent, X11, ports and tunnels."""
ADD_LOGIN_PATH = (
    "command -v hivemesh >/dev/null || { paths=$(mktemp); "
    '"$SHELL" -lic "echo; printenv PATH" </dev/null >"$paths"; '
    'more=$(tail -n 1 "$paths"); rm -f "$paths"; PATH=$PATH${more:+:$more}; }'
)
"""Line of sh that adds the login shell's PATH if ``hivemesh`` is not found, since a command that ssh runs reads no
profile. The output goes through a file, because a profile may start programs that keep a pipe open."""
_OVERRIDES = {
    "sessiontype none": "-oSessionType=default",
    "sessiontype subsystem": "-oSessionType=default",
    "stdinnull yes": "-oStdinNull=no",
}
SOCKET_BYTES_MAX = 80
"""Bytes of the path of ssh's control socket; with a longer one the socket is in /tmp. A Unix socket's path may have 103
bytes on macOS, and ssh appends 17 while it creates the socket."""
IDLE = "10m"
"""Time after which the connection ends if this process could not end it."""
LINES_MAX = 40
"""Lines of other output that are kept for an error message."""
CLOSE_S = 5.0
"""Longest wait for an ``ssh`` that makes no connection of its own."""
# No character has a meaning to a shell, since ssh puts user and host into the line of a ProxyCommand.
_TARGET = re.compile(
    r"(?P<user>\w[\w.+@-]{0,99}@)?"
    r"(?:(?P<host>\w[\w.+-]{0,252}|\[[0-9A-Fa-f:.]{2,45}\])(?::(?P<port>[0-9]{1,5}))?|(?P<ipv6>(?=.*:.*:)[0-9A-Fa-f:]{2,39}))/?"
)

OnReply = Callable[[str, str], bytes | None]
"""Takes name and value of a reply; what it returns is further input for the script."""


class SshTarget(NamedTuple):
    """Where to log in; as text it is ``ssh://[USER@]HOST[:PORT]``.

    Attributes:
        login: ``[USER@]HOST``, where the host may be an alias of the user's configuration.
        port: None leaves it to that configuration.
    """

    login: str
    port: int | None = None

    @property
    def options(self) -> list[str]:
        """The options of ``ssh`` that it needs."""
        return ["-p", str(self.port)] if self.port else []

    @property
    def command(self) -> str:
        """The command by which a person logs in."""
        return " ".join(["ssh", *self.options, self.login])

    def __str__(self) -> str:
        user, at, host = self.login.rpartition("@")
        return f"{SCHEME}{user}{at}{f'[{host}]' if ':' in host else host}{f':{self.port}' if self.port else ''}"


def parse_target(text: str) -> SshTarget:
    """Parse ``[ssh://][USER@]HOST[:PORT]``.

    Raises:
        Usage: The text is something else; it is not repeated, since it may hold a password.
    """
    found = _TARGET.fullmatch(text.removeprefix(SCHEME))
    if found is None or not 0 < int(found["port"] or 22) < 65_536:
        raise Usage(
            "that is not a machine for ssh", hint="write ssh://[USER@]HOST[:PORT]; HOST may be one of ~/.ssh/config"
        )
    host = found["ipv6"] or found["host"].strip("[]")
    return SshTarget((found["user"] or "") + host, int(found["port"]) if found["port"] else None)


def overrides_for(configuration: str) -> list[str]:
    """Return the options that undo the settings in the output of ``ssh -G`` which keep a command from running.

    They are not among OPTIONS, because an older ssh refuses them.
    """
    return [_OVERRIDES[line] for line in configuration.splitlines() if line in _OVERRIDES]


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
        self._ssh = ["ssh", *OPTIONS, *(["-oBatchMode=yes"] if batch else [])]
        self._configuration = self._query("-G") or ""
        self._ssh += overrides_for(self._configuration)
        # The user's own master connection has passed a second factor already.
        self._is_shared = self._query("-O", "check") is not None
        if not self._is_shared:
            self._ssh += ["-S", socket.replace("%", "%%"), "-oControlMaster=auto", f"-oControlPersist={IDLE}"]
        self._connected = False

    def run(
        self,
        script: str,
        words: Sequence[str],
        stdin: bytes = b"",
        on_reply: OnReply = lambda name, value: None,
        *,
        answers: bool = False,
    ) -> Output:
        """Run a POSIX shell script.

        Neither the script nor its input is in the command line of a process, here or there.

        Args:
            script: The script.
            words: Its arguments.
            stdin: Its input, which begins after the script.
            on_reply: Called for each reply as it arrives.
            answers: The input stays open for the answers of ``on_reply``.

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
                self._exchange(process, text + stdin, found, on_reply, answers=answers)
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
        self, process: subprocess.Popen[bytes], stdin: bytes, found: Output, on_reply: OnReply, *, answers: bool
    ) -> None:
        """Send the input and read the output until its end."""
        assert process.stdin is not None
        assert process.stdout is not None
        _write(process.stdin, stdin)
        if not answers:
            process.stdin.close()
        for line in process.stdout:
            text = line.decode(errors="replace").rstrip("\r\n")
            if text.startswith(REPLY):
                name, _, value = text.removeprefix(REPLY).partition(" ")
                found.replies[name] = value
                _write(process.stdin, on_reply(name, value) or b"")
            elif text.strip():
                found.lines.append(text)

    def host_name(self) -> str:
        """Return the name or address that the user's configuration has for the destination; empty if ssh fails."""
        found = re.search(r"^hostname (\S+)$", self._configuration, re.MULTILINE)
        return found[1] if found else ""

    def close(self) -> None:
        """End the connection, unless it is the user's own."""
        if not self._is_shared:
            self._query("-O", "exit")

    def _query(self, *options: str) -> str | None:
        """Return the output of an ``ssh`` that does not log in; None if it fails."""
        try:
            return subprocess.run(
                [*self._ssh, *options, "--", self.destination],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                errors="replace",
                timeout=CLOSE_S,
                check=True,
            ).stdout
        except (OSError, subprocess.SubprocessError):
            return None


def _write(stdin: IO[bytes], data: bytes) -> None:
    """Write past the buffer, which could not be closed after a script that ended before it had read everything."""
    with suppress(BrokenPipeError):
        while data:
            data = data[os.write(stdin.fileno(), data) :]


@contextmanager
def open_ssh(destination: str, *, batch: bool) -> Iterator[SshConnection]:
    """Prepare a connection, which the first script opens; at the end it is closed.

    The user's configuration, keys, agent, jump hosts and known hosts are used as in every call of ``ssh``.

    Args:
        destination: The machine, as ``ssh`` takes it: a host or alias, ``user@host`` or ``ssh://user@host:port``.
            The last needs no ``ssh://``.
        batch: Never ask for a password, or if the key of an unknown host is right.

    Raises:
        Usage: The destination is empty or an option of ``ssh``.
    """
    if not destination.strip() or destination.startswith("-"):
        raise Usage(
            f"{destination[:80]!r} is not a machine for ssh", hint="write USER@HOST, or a host from ~/.ssh/config"
        )
    if (found := _TARGET.fullmatch(destination)) and found["port"]:
        destination = str(parse_target(destination))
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
