"""One ssh login that runs ``hivemesh pipe``, as a stream to the other machine's node."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import Unreachable
from node.base.system.disk import replace_file
from node.base.system.ssh import ADD_LOGIN_PATH, CLOSE_S, OPTIONS, PIPE_OPEN, SshTarget, overrides_for
from node.machines.ssh.failures import ASKED, explain_login_untrusted

LOGIN_S = 45.0
"""Time limit for a login, with its jump hosts and the start files of the shell."""
PRINTED_BYTES_MAX = 8192
"""Bytes that are kept of the end of ssh's messages."""
# Without a master of its own, the login uses the user's if one runs, and leaves no process behind.
_UNATTENDED = ("-oBatchMode=yes", "-oControlMaster=no", "-oConnectTimeout=15", "-oLogLevel=INFO")
# A command that ssh runs gets a short PATH. The login shell may be fish or csh, which read this line as sh does.
_COMMAND = (
    "exec /bin/sh -c '"
    "PATH=$HOME/.local/bin:$PATH:/usr/local/bin:/opt/homebrew/bin:$HOME/.local/lib/hivemesh/bin; "
    f"{ADD_LOGIN_PATH}; exec hivemesh pipe'"
)
# BatchMode does not reach the ssh for a jump host, which would send empty passwords until the account is locked.
_ASKPASS = f"""#!/bin/sh
[ "$SSH_ASKPASS_PROMPT" = none ] && exit
printf '{ASKED}%s\\n' "$1" >&2
kill "$PPID"
"""


async def run_login(
    target: SshTarget, agent: str, run_dir: Path, *, task_status: trio.TaskStatus[trio.SocketStream]
) -> None:
    """Log in, and keep the login until cancelled.

    Args:
        target: The login.
        agent: Socket of the user's ssh agent, which a service does not inherit; if it is gone, the node's own is used.
        run_dir: A private folder.
        task_status: Started with the stream, once the other node listens to it.

    Raises:
        Unreachable: The login failed; not raised after the start.
    """
    agent = next(filter(_is_mine, (agent, os.environ.get("SSH_AUTH_SOCK", ""))), "")
    ours, theirs = socket.socketpair()
    with ours, theirs:
        process = await _start(target, agent, run_dir / "askpass", theirs)
        stream = trio.SocketStream(trio.socket.from_stdlib_socket(ours))
        printed = bytearray()
        assert process.stderr is not None
        try:
            theirs.close()
            async with trio.open_nursery() as nursery:
                nursery.cancel_scope.relative_deadline = LOGIN_S
                nursery.start_soon(_keep_end, process.stderr, printed)
                if await _wait_open(stream):
                    nursery.cancel_scope.relative_deadline = float("inf")
                    task_status.started(stream)
                    await trio.sleep_forever()
                await process.wait()
                nursery.cancel_scope.relative_deadline = 1  # A ProxyCommand's daemon may keep stderr open.
            raise explain_login_untrusted(bytes(printed), process.returncode, target, has_agent=bool(agent))
        finally:
            stream.socket.close()
            if process.returncode is None:
                with suppress(ProcessLookupError, PermissionError):
                    os.killpg(process.pid, signal.SIGKILL)
            with trio.CancelScope(shield=True):
                await process.stderr.aclose()
                await process.wait()


def _is_mine(path: str) -> bool:
    """Check the owner of an agent's socket: after a restart, another user can create that path in /tmp."""
    try:
        return os.stat(path).st_uid == os.getuid()
    except (OSError, ValueError):
        return False


async def _read_overrides(target: SshTarget) -> list[str]:
    with trio.move_on_after(CLOSE_S):
        words = ["ssh", *OPTIONS, "-G", *target.options, "--", target.login]
        done = await trio.run_process(words, capture_stdout=True, stderr=subprocess.DEVNULL, check=False)
        return overrides_for(done.stdout.decode(errors="replace"))
    return []


async def _start(target: SshTarget, agent: str, askpass: Path, stdio: socket.socket) -> trio.Process:
    try:
        await trio.to_thread.run_sync(lambda: replace_file(askpass, _ASKPASS.encode(), durable=False, mode=0o700))
        return await trio.lowlevel.open_process(
            [
                "ssh",
                *OPTIONS,
                *_UNATTENDED,
                "-oServerAliveCountMax=30",  # The link decides when a gap is too long.
                *await _read_overrides(target),
                *target.options,
                "--",
                target.login,
                _COMMAND,
            ],
            stdin=stdio,
            stdout=stdio,
            stderr=subprocess.PIPE,
            env={**os.environ, "SSH_AUTH_SOCK": agent, "SSH_ASKPASS": str(askpass), "SSH_ASKPASS_REQUIRE": "force"},
            start_new_session=True,
        )
    except OSError as error:
        raise Unreachable(
            f"{target}: ssh cannot be started: {error.strerror}", hint="check that the OpenSSH client is installed"
        ) from None


async def _keep_end(stderr: trio.abc.ReceiveStream, printed: bytearray) -> None:
    async for piece in stderr:
        printed += piece
        del printed[:-PRINTED_BYTES_MAX]


async def _wait_open(stream: trio.SocketStream) -> bool:
    """Skip what the start files of the shell print; False if the stream ends before the pipe is open."""
    seen = b""
    with suppress(trio.BrokenResourceError):
        async for piece in stream:
            seen = seen[-len(PIPE_OPEN) :] + piece
            if PIPE_OPEN in seen:
                return True
    return False
