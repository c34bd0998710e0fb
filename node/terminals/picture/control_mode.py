"""Connection to a tmux server in control mode (tmux(1), CONTROL MODE), which reports that a pane has changed and runs commands.

The program's output itself is not needed. The first ``%output`` pauses the reports until the next picture is read, so a flood
costs no more than a trickle, and never waits for this connection.
"""

from __future__ import annotations

import re
import secrets
from collections import deque
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import trio

from node.messages.screen import PICTURE_BYTES_MAX
from node.terminals.picture.capture import (
    GONE,
    Capture,
    capture_commands,
    capture_untrusted,
    client_failure,
)
from node.terminals.picture.control_process import open_control_process
from node.terminals.tmux import COMMAND_S, Pane, TmuxFailed

RECEIVE_BYTES = 64 * 1024
_OUTPUT = re.compile(rb"%output (%[0-9]{1,10}) ")
_BEGIN = re.compile(rb"%begin ([0-9]+ [0-9]+ 1)")
"""Start of the output of one of this connection's commands; that of a hook ends in 0."""


class ControlReader:
    """Splits the stream of a connection into replies and notifications.

    A program can print what looks like the end of a command's output, so each request is followed by one that prints a secret.

    Attributes:
        last_words: The last line that belongs to neither, such as the error of a client that cannot connect.
    """

    def __init__(self, secret: bytes) -> None:
        self.last_words = b""
        self._secret = secret
        self._open = bytearray()
        self._reply: list[bytes] = []
        self._reply_bytes = 0

    def take_untrusted(self, piece: bytes) -> tuple[list[list[bytes]], list[bytes]]:
        """Return the replies that the next piece completes, each as all of its lines, and its notifications.

        Raises:
            TmuxFailed: A reply has more than PICTURE_BYTES_MAX.
        """
        replies, notifications = [], []
        self._open += piece
        if self._reply_bytes + len(self._open) > PICTURE_BYTES_MAX:
            raise TmuxFailed("the terminal's picture is too large to be shown")
        whole, found, rest = self._open.rpartition(b"\n") if b"\n" in piece else (b"", b"", self._open)
        self._open = rest
        for line in bytes(whole).split(b"\n") if found else ():
            if line == self._secret:
                replies.append(self._reply[:-1])
                self._reply, self._reply_bytes = [], 0
            elif self._reply or _BEGIN.fullmatch(line):
                self._reply.append(line)
                self._reply_bytes += len(line) + 1
            elif line.startswith(b"%"):
                notifications.append(line)
            else:
                self.last_words = line[:200]
        return replies, notifications


def split_reply_untrusted(reply: Sequence[bytes], commands: int) -> tuple[list[bytes] | None, list[bytes]]:
    """Return the output of a request's commands, or None if one has failed, and the notifications between them.

    Only the output of the last command may be a program's text; it reaches to the last line that could end it.
    """
    output: list[bytes] = []
    others: list[bytes] = []
    at = done = 0
    while at < len(reply):
        begin = _BEGIN.fullmatch(reply[at]) if done < commands else None
        if begin is None:
            others.append(reply[at])
            at += 1
            continue
        ends = (b"%end " + begin[1], b"%error " + begin[1])
        candidates = range(at + 1, len(reply))
        end = next((index for index in (reversed(candidates) if done == commands - 1 else candidates) if reply[index] in ends), None)
        if end is None or reply[end] == ends[1]:
            return None, others
        output += reply[at + 1 : end]
        at, done = end + 1, done + 1
    return output if done == commands else None, others


@dataclass(slots=True)
class _Request:
    commands: int
    output: list[bytes] | None = None
    done: trio.Event = field(default_factory=trio.Event)


class ControlConnection:
    """A connection that is attached to the session of one pane; made by :func:`open_control`.

    Attributes:
        on_change: Called when the pane's picture may have changed.
    """

    def __init__(self, pane: Pane, stream: trio.abc.Stream) -> None:
        self.pane = pane
        self.on_change: Callable[[], None] = lambda: None
        self._stream = stream
        self._secret = secrets.token_hex(16)
        self._sending = trio.StrictFIFOLock()
        self._requests: deque[_Request] = deque()
        self._paused: set[str] = set()
        self._to_pause: list[str] = []
        self._pause_wanted = trio.Event()
        self._attached = trio.Event()

    async def run(self, *commands: str) -> list[bytes]:
        """Run commands in tmux's syntax with nothing between them, and return their output.

        Raises:
            TmuxFailed: One has failed, or tmux does not answer.
        """
        request = _Request(len(commands))
        with trio.move_on_after(COMMAND_S):
            async with self._sending:
                self._requests.append(request)
                try:
                    await self._stream.send_all(f"{' ; '.join(commands)}\ndisplay-message -p {self._secret}\n".encode())
                except trio.BrokenResourceError:
                    raise TmuxFailed(GONE) from None
            await request.done.wait()
            if request.output is None:
                raise TmuxFailed(GONE)
            return request.output
        raise TmuxFailed("tmux does not answer")

    async def capture(self) -> Capture:
        """Read the picture; ``on_change`` is called for any later output."""
        self._to_pause = [one for one in self._to_pause if one != self.pane.id]
        self._paused.discard(self.pane.id)
        commands = [" ".join(f"'{word}'" for word in command) for command in capture_commands(self.pane)]
        output = await self.run(f"refresh-client -A '{self.pane.id}:continue'", *commands)
        if output and output[0].startswith(b"%continue"):  # Some versions of tmux put this notification into the command's output.
            del output[0]
        return capture_untrusted(self.pane.id, output)

    async def serve(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Read the connection until it ends, which raises TmuxFailed; has started when it is attached."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._read)
            with trio.move_on_after(COMMAND_S):
                await self._attached.wait()
            if not self._attached.is_set():
                raise TmuxFailed("tmux does not answer")
            task_status.started()
            await self._pause()

    async def _receive(self) -> bytes:
        try:
            return bytes(await self._stream.receive_some(RECEIVE_BYTES))
        except trio.BrokenResourceError:
            return b""

    async def _read(self) -> None:
        reader = ControlReader(self._secret.encode())
        while piece := await self._receive():
            replies, notifications = reader.take_untrusted(piece)
            for reply in replies[: len(self._requests)]:
                request = self._requests.popleft()
                request.output, between = split_reply_untrusted(reply, request.commands)
                request.done.set()
                notifications += between
            for line in notifications:
                self._notified(line)
        raise client_failure(reader.last_words)

    def _notified(self, line: bytes) -> None:
        if output := _OUTPUT.match(line):
            pane_id = output[1].decode()
            if pane_id not in self._paused:
                self._paused.add(pane_id)
                self._to_pause.append(pane_id)
                self._pause_wanted.set()
            if pane_id == self.pane.id:
                self.on_change()
        elif line.startswith(b"%session-changed"):
            self._attached.set()
        elif line.startswith(b"%layout-change"):
            self.on_change()
        elif line.startswith(b"%exit"):
            raise TmuxFailed(GONE)

    async def _pause(self) -> None:
        """Pause the reports of each pane that has written; those of the session's other panes stay paused."""
        while True:
            await self._pause_wanted.wait()
            self._pause_wanted, panes, self._to_pause = trio.Event(), self._to_pause, []
            if panes:
                await self.run("refresh-client" + "".join(f" -A '{one}:pause'" for one in panes))


@asynccontextmanager
async def open_control(pane: Pane, turn: trio.Lock) -> AsyncIterator[ControlConnection]:
    """Attach to the session of a pane during the block, without changing its size, options or environment.

    Args:
        pane: The pane.
        turn: The same lock for all connections to one server.

    Raises:
        TmuxFailed: The session or its server has ended; as part of an exception group.
    """
    async with open_control_process(pane, turn) as stream, trio.open_nursery() as nursery:
        connection = ControlConnection(pane, stream)
        await nursery.start(connection.serve)
        yield connection
        nursery.cancel_scope.cancel()
