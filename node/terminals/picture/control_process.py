"""Process of a tmux client in control mode, started and ended in the only ways that are safe for its server.

tmux 3.3a, like later versions, crashes with all its panes if such a client ends before it has identified itself, or if a
notification, such as that of another client's end, is sent during that moment (tmux pull requests 5004 and 4980). And if the
client's output breaks off, tmux waits for ever to send the rest, and meanwhile reads from no pane of its session.
"""

from __future__ import annotations

import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import trio

from node.terminals.tmux import CLIENT_ENVIRON, Pane, TmuxFailed

IDENTIFY_S = 5.0
"""Longest wait for a new client's first output before another may start or end."""
_TETHER = 'exec 3<&0; "$@" <&3 2>&1 & exec <&2 >/dev/null 2>&1 3<&-; read -r _ || sleep 1; kill -9 $!; wait'
"""Runs the client, and kills it at a line on stderr, or a second after the node has died."""


@asynccontextmanager
async def open_control_process(pane: Pane, turn: trio.Lock) -> AsyncIterator[trio.SocketStream]:
    """Attach a client to the session of a pane during the block, and yield its stream.

    Args:
        pane: The pane.
        turn: Held while any control client of that server starts or ends.

    Raises:
        TmuxFailed: The client cannot be started.
    """
    try:
        ours, theirs = socket.socketpair()
    except OSError as error:
        raise _not_started(error) from None
    with trio.socket.from_stdlib_socket(ours) as connection, theirs:
        async with turn:
            with trio.CancelScope(shield=True):
                process, tether = await _start(pane, theirs, connection.fileno())
                with trio.move_on_after(IDENTIFY_S):
                    await trio.lowlevel.wait_readable(connection)
        try:
            yield trio.SocketStream(connection)
        finally:
            with trio.CancelScope(shield=True), tether:
                async with turn:
                    with suppress(OSError):
                        tether.send(b"\n")
                    await process.wait()


async def _start(pane: Pane, theirs: socket.socket, ours: int) -> tuple[trio.Process, socket.socket]:
    """Start the shell with its client. It holds the node's end of the stream too, so that the stream outlasts a crash of the node."""
    words = ["/bin/sh", "-c", _TETHER, "tmux", *pane.tmux.words("-C", "attach-session", "-E", "-t", pane.session)]
    tether = None
    try:
        tether, watched = socket.socketpair()
        with watched, theirs:
            process = await trio.lowlevel.open_process(
                words, stdin=theirs.fileno(), stdout=theirs.fileno(), stderr=watched.fileno(), pass_fds=(ours,), env=CLIENT_ENVIRON, cwd="/", start_new_session=True
            )
    except OSError as error:
        if tether is not None:
            tether.close()
        raise _not_started(error) from None
    return process, tether


def _not_started(error: OSError) -> TmuxFailed:
    return TmuxFailed(f"tmux cannot be started: {error.strerror}")
