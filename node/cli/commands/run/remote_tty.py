"""``run -t``: lends this terminal to a command on another machine.

The output is followed like that of any run, so it survives a lost link and a restart of a node. Keys are never kept for
later.
"""

from __future__ import annotations

import json
import os
import signal
import threading
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Any

from mesh.base.errors import MeshError, Usage
from node.base import replies
from node.base.operations.protocol import DATA_BYTES_MAX
from node.base.system.late_keys import BEAT_S, LATE_MS, KeySender, Stamp, steady_ms
from node.base.system.tty_frames import CELLS_MAX, KEYS_BYTES_MAX, REASONS, WINDOW_BYTES, TtyFrame
from node.cli.client import Conversation, NodeGone, connect, request_line, stream
from node.cli.commands.run.follow import Detached, print_event, resume, with_missing_output
from node.cli.commands.run.install_output import InstallOutput
from node.cli.commands.terminal.local_terminal import LocalTerminal, open_local_terminal
from node.cli.console import Console, shown
from node.cli.shared.tasks.status_line import LiveLine, status_text

if TYPE_CHECKING:
    import _socket

ESCAPE = b"\r~."
"""Keys that cancel the command, as in ssh; they work without a connection."""
SILENT_MS = 3000
"""Time without news from the worker after which keys are refused."""
RETRY_MS = 250
"""Pause before another connection for the keys."""
UNSENT_BYTES_MAX = 1 << 20
"""Bytes of frames that wait for the node; further keys are refused."""


def check_terminal(console: Console) -> replies.TaskArgs:
    """Return size and type of this terminal as arguments of ``run_with_tty``; raises Usage without one."""
    if console.as_json or not (os.isatty(0) and os.isatty(1)):
        raise Usage(
            "-t needs a terminal on stdin and stdout, and does not go with --json",
            hint="to send a pipe or file, use -i instead",
        )
    cols, rows = os.get_terminal_size(1)
    return {"cols": min(cols, CELLS_MAX), "rows": min(rows, CELLS_MAX), "term": console.environ.get("TERM", "")[:48]}


def follow_tty(console: Console, args: Mapping[str, object]) -> replies.Task:
    """Start a command on a terminal and return its task when it has ended. If this process leaves earlier, the task is
    cancelled.
    """
    viewer = _Viewer(console)
    try:
        with ExitStack() as stack:
            stack.callback(viewer.close)
            conversation = stack.enter_context(stream(console.home, replies.RUN_WITH_TTY, args))
            while True:
                try:
                    return viewer.read(conversation)
                except NodeGone as gone:
                    if not viewer.known:
                        raise
                    conversation = stack.enter_context(
                        resume(console, viewer.known["task"], viewer.at, True, False, gone, is_starter=True, quiet=True)
                    )
    except (KeyboardInterrupt, SystemExit):
        if viewer.known:
            with suppress(MeshError):
                console.call(replies.CANCEL, {"task": viewer.known["task"]})
        if viewer.escaped:
            raise Detached("left the command; it is cancelled as soon as its machine can be reached") from None
        raise


class _Viewer:
    """Shows the events of a task: as lines until its command runs, then on the raw terminal.

    Attributes:
        at: Offset up to which the output was shown.
    """

    def __init__(self, console: Console) -> None:
        self.known: dict[str, str] = {}
        self.at = 0
        self._missing_bytes = 0
        self._console = console
        self._line = LiveLine(console)
        self._installs = InstallOutput(console)
        self._stack = ExitStack()
        self._keys: _Keys | None = None

    @property
    def escaped(self) -> bool:
        return self._keys is not None and self._keys.escaped

    def read(self, conversation: Conversation[replies.Task]) -> replies.Task:
        for event, data in conversation.events():
            kind = event.get("kind")
            if kind == "task":
                task: replies.Task = event["task"]
                self.known = {name: str(task[name]) for name in ("task", "name")}
            if self._keys is None:
                self._line.clear()
                if event.get("stream") == "stdout" or (kind, event.get("state")) == ("state", "running"):
                    self._take_terminal()
            if kind == "gap":
                self._missing_bytes += event["to"] - event["from"]
            if kind in ("output", "gap"):
                self._show(event, data)
            elif kind == "install":
                self._installs.extend_to(int(str(event["until"])))
            elif self._keys is None and kind == "progress":
                self._line.show(status_text(event, self.known.get("name", ""), self._installs.last_line))
            elif self._keys is None:
                print_event(self._console, event, self.known)
        ended = conversation.result
        if self._keys is None:
            self._line.clear()
            self._console.output("stderr", self._installs.finish(ended))
        return with_missing_output(ended, self._missing_bytes)

    def _take_terminal(self) -> None:
        terminal = self._stack.enter_context(open_local_terminal())
        terminal.filter.machine = self.known["name"]
        self._keys = _Keys(self._console, terminal, self.known["task"], self.known["name"], self.at)
        self._keys.start()
        self._stack.callback(self._keys.stop)

    def _show(self, event: Mapping[str, Any], data: bytes) -> None:
        """Show output; that of the setup script is on stderr, and was written for no terminal."""
        self.at = event["offset"] + len(data) if data else event.get("to", self.at)
        data = self._installs.take(self.at - len(data), data)
        if self._keys is None:
            self._console.output("stderr", data)
            self._line.wrote(data[-1:].decode(errors="replace"))
        else:
            self._keys.show(data if event.get("stream") == "stdout" else data.replace(b"\n", b"\r\n"), self.at)

    def close(self) -> None:
        self._line.clear()
        self._stack.close()
        if self._keys is not None:
            with suppress(OSError):  # A row of spaces wraps only if the last line is unfinished.
                os.write(1, b" " * os.get_terminal_size(1).columns + b"\r\x1b[K")


class _Keys(threading.Thread):
    """Sends the keys, the size of the window and the offset of the shown output, over as many connections
    as it takes.
    """

    def __init__(self, console: Console, terminal: LocalTerminal, task: str, machine: str, shown_offset: int) -> None:
        super().__init__(daemon=True)
        self.escaped = False
        self._console, self._terminal, self._task, self._machine = console, terminal, task, machine
        self._drawing = threading.Lock()
        self._woken, self._wake = os.pipe()
        os.set_blocking(self._wake, False)
        self._stopped = False
        self._sender = KeySender()
        self._connection: _socket.socket | None = None
        self._unsent = self._answers = b""
        self._early: list[tuple[bytes, int]] | None = []
        self._last_keys = ESCAPE[:1]
        self._shown = self._stated_offset = shown_offset
        self._stated_size = (0, 0)
        self._drops = self._sent_ms = self._tried_ms = 0
        self._heard_ms = steady_ms()

    def show(self, output: bytes, end: int) -> None:
        """Draw output, in the main thread."""
        with self._drawing:
            self._terminal.show(output)
        self._shown = end
        if end - self._stated_offset > WINDOW_BYTES // 8:
            with suppress(BlockingIOError):
                os.write(self._wake, b"x")

    def stop(self) -> None:
        """End the thread."""
        self._stopped = True
        os.close(self._wake)
        self.join(BEAT_S)

    def run(self) -> None:
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        try:
            while not (self._stopped or self.escaped):
                self._round()
        finally:
            self._disconnect()
            if not self._stopped:
                os.kill(os.getpid(), signal.SIGHUP)

    def _round(self) -> None:
        if self._connection is None and steady_ms() - self._tried_ms > RETRY_MS:
            self._connect()
        fds = [self._connection.fileno()] if self._connection else []
        seen = self._shown
        keys, ready = self._terminal.wait([self._woken, *fds], BEAT_S, writing=fds if self._unsent else ())
        if self._woken in ready:
            os.read(self._woken, 4096)
        if fds and fds[0] in ready:
            self._receive()
        if self._terminal.stale:
            self._sender.lost(steady_ms())
            self._notice(REASONS["late"])
        if keys:
            self.escaped = (self._last_keys + keys).endswith(ESCAPE) and len(keys) <= len(ESCAPE)
            self._last_keys = (self._last_keys + keys)[-2:]
            self._type(keys, self._terminal.typed_ms, seen)
        if (
            self._terminal.size_within(CELLS_MAX) != self._stated_size
            or self._shown - self._stated_offset > WINDOW_BYTES // 8
            or steady_ms() - self._sent_ms > 1000 * BEAT_S
        ):
            self._queue(self._sender.current(steady_ms()), b"", self._shown)
        self._send()

    def _type(self, keys: bytes, typed_ms: int, seen: int) -> None:
        now_ms = steady_ms()
        if self._early is not None and now_ms - self._heard_ms < LATE_MS:
            self._early.append((keys, typed_ms))
        elif (
            self._early is not None
            or self._connection is None
            or now_ms - self._heard_ms > SILENT_MS
            or len(self._unsent) > UNSENT_BYTES_MAX
        ):
            self._early = self._early and []
            self._sender.lost(now_ms)
            self._notice(f"no connection to {self._machine}; Enter ~ . leaves")
        elif stamp := self._sender.stamp(keys, now_ms):
            stamp = stamp._replace(typed_ms=max(0, stamp.typed_ms - (now_ms - typed_ms)))
            for at in range(0, len(keys), KEYS_BYTES_MAX):
                self._queue(stamp, keys[at : at + KEYS_BYTES_MAX], seen)
        else:
            self._notice("keys before them were lost; pause for a second")

    def _queue(self, stamp: Stamp, keys: bytes, seen: int) -> None:
        self._stated_size, self._stated_offset, self._sent_ms = self._terminal.size_within(CELLS_MAX), seen, steady_ms()
        if self._connection is not None and (keys or len(self._unsent) < UNSENT_BYTES_MAX):
            frame = TtyFrame(stamp.typed_ms, seen, stamp.drops, *self._stated_size, keys).encode()
            self._unsent += len(frame).to_bytes(4, "big") + frame

    def _notice(self, why: str) -> None:
        with self._drawing:
            self._terminal.notice(f"keys were dropped: {shown(why)}")

    def _connect(self) -> None:
        self._tried_ms = steady_ms()
        with suppress(MeshError):
            self._connection = connect(self._console.home)
            self._connection.setblocking(False)
            self._unsent = request_line("input", {"task": self._task, "offset": 0}, has_data=True)
            self._stated_size = (0, 0)

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()
        self._connection, self._unsent, self._answers = None, b"", b""

    def _send(self) -> None:
        try:
            if self._connection is not None and self._unsent:
                self._unsent = self._unsent[self._connection.send(self._unsent) :]
        except BlockingIOError:
            return
        except OSError:
            self._disconnect()

    def _receive(self) -> None:
        data = b""
        with suppress(OSError):
            data = self._connection.recv(DATA_BYTES_MAX) if self._connection else b""
        *lines, self._answers = (self._answers + data).split(b"\n")
        events = [json.loads(line).get("event") for line in lines]
        for event in filter(None, events):
            self._hear(event)
        if not data or None in events:
            self._disconnect()

    def _hear(self, event: Mapping[str, Any]) -> None:
        self._heard_ms = now_ms = steady_ms()
        self._sender.heard(event["at_ms"], now_ms)
        if event["drops"] != self._drops:
            self._drops = event["drops"]
            self._sender.dropped(self._drops, now_ms)
            self._notice(REASONS.get(event["reason"], ""))
        early, self._early = self._early or [], None
        for keys, typed_ms in early:
            self._type(keys, typed_ms, self._shown)
