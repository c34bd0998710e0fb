"""A ``tmux attach`` on a pseudo-terminal of the node."""

from __future__ import annotations

import fcntl
import os
import select
import signal
import subprocess
import termios
import tty
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from pathlib import Path

import trio

from node.base.messages.attach import PIECE_BYTES_MAX, Colours, Enter
from node.terminals.attach import terminfo
from node.terminals.tmux import CLIENT_ENVIRON, COMMAND_S, Pane, TmuxFailed

FEATURES = "256,bpaste,focus,cstyle,strikethrough,extkeys"
LINKS_SINCE = COLOURS_SINCE = (3, 4)
"""From this version on, tmux keeps links, and takes the default colours from its clients."""
CLIPBOARD_SINCE = (3, 4)
"""Before this version, a tmux with a recent ncurses crashes when it writes a client's clipboard."""
FALLBACK_TERM = "xterm-256color"
"""Used where ncurses ignores ``TERMINFO``, as some builds do for root; such a viewer has no scrollback."""


def attach_words(pane: Pane, *, types: bool) -> list[str]:
    """Return the commands that show a pane.

    A window of the user's tmux is linked into a session that ends with the client. So the viewer gets neither the
    user's key bindings nor other windows, and no option of the server or of the user's session changes.
    """
    if pane.own:
        return ["resize-window", "-t", pane.id, ";", "attach-session", "-E", "-t", pane.session]
    name = f"hivemesh-{os.urandom(4).hex()}"
    options = {
        "destroy-unattached": "on",
        "detach-on-destroy": "on",
        "status": "off",
        "mouse": "off",
        "prefix": "None",
        "prefix2": "None",
        "key-table": name,
    }
    words = [
        "new-session",
        "-E",
        "-s",
        name,
        "-f",
        "active-pane" if types else "active-pane,ignore-size",
        "sleep",
        "60",
    ]
    for option, value in options.items():
        words += [";", "set-option", "-t", f"={name}:", option, value]
    return [
        *words,
        ";",
        "link-window",
        "-k",
        "-s",
        pane.id,
        "-t",
        f"={name}:^",
        ";",
        "select-pane",
        "-Z",
        "-t",
        f"={name}:.{pane.id}",
    ]


def colour_replies(colours: Colours) -> bytes:
    """Return a terminal's replies to the queries for its default colours; tmux before COLOURS_SINCE would type them."""
    return b"".join(
        b"\x1b]%d;rgb:%02x/%02x/%02x\x1b\\" % (number, *colour.to_bytes(3))
        for number, colour in ((10, colours.foreground), (11, colours.background))
    )


class TmuxClient:
    """The running client.

    Attributes:
        device: Path of its terminal, by which tmux names it.
        version: Version of its server.
        in_place: It draws as :mod:`node.terminals.attach.terminfo` describes.
    """

    def __init__(
        self, pane: Pane, process: trio.Process, master: int, device: str, version: tuple[int, int], *, in_place: bool
    ) -> None:
        self.device, self.version, self.in_place = device, version, in_place
        self._pane, self._process, self._master = pane, process, master
        self._writing = trio.Lock()

    async def wait_output(self) -> None:
        """Wait until there is output, or the client has ended."""
        await trio.lowlevel.wait_readable(self._master)

    def read_nowait(self) -> tuple[bytes, bool]:
        """Return output, and whether that was all; raises EOFError after the end of the client."""
        data = b""
        while len(data) < PIECE_BYTES_MAX:
            try:
                piece = os.read(self._master, PIECE_BYTES_MAX - len(data))
            except BlockingIOError:
                return data, True
            except OSError:
                piece = b""
            if not piece:
                raise EOFError
            data += piece
        return data, False

    async def write(self, keys: bytes) -> None:
        """Type keys; they are lost if the client has ended."""
        async with self._writing:
            while keys:
                try:
                    keys = keys[os.write(self._master, keys) :]
                except BlockingIOError:
                    await trio.lowlevel.wait_writable(self._master)
                except OSError:
                    return

    def has_unread_keys(self, *, discard: bool) -> bool:
        """Return True if a busy or stopped tmux has not read all keys, and on request discard those."""
        with suppress(OSError, termios.error), ExitStack() as stack:
            fd = os.open(self.device, os.O_RDONLY | os.O_NOCTTY | os.O_NONBLOCK)
            stack.callback(os.close, fd)
            if any(fcntl.ioctl(fd, termios.FIONREAD, bytes(4))):
                if discard:
                    termios.tcflush(fd, termios.TCIFLUSH)
                return True
        return False

    def resize(self, cols: int, rows: int) -> None:
        """Set the client's size; tmux sends all modes and the whole picture again."""
        with suppress(termios.error):
            termios.tcsetwinsize(self._master, (rows, cols))
        self._process.send_signal(signal.SIGWINCH)

    async def redraw(self) -> None:
        """Have the picture sent again, without counting as the activity by which the user's tmux chooses a window's
        size.
        """
        await self._pane.tmux.run("refresh-client", "-t", self.device)


@asynccontextmanager
async def open_tmux_client(pane: Pane, request: Enter, terminfo_dir: Path, *, types: bool) -> AsyncIterator[TmuxClient]:
    """Attach to a pane during the block, which begins when the first output is there.

    Raises:
        TmuxFailed: tmux cannot attach.
    """
    if not pane.own and (await pane.tmux.run("show-options", "-gwv", "window-size")).strip() == b"manual":
        raise TmuxFailed(
            "that tmux has window-size manual, with which a new session crashes it",
            hint="there: tmux set -g window-size latest",
        )
    version = await pane.tmux.version()
    wanted = {
        "RGB": request.truecolor,
        "clipboard": request.clipboard and not pane.own and version >= CLIPBOARD_SINCE,
        "hyperlinks": version >= LINKS_SINCE,
    }
    features = ",".join([FEATURES, *(name for name in wanted if wanted[name])])
    words = pane.tmux.words("-T", features, *attach_words(pane, types=types))
    for term in (terminfo.NAME, FALLBACK_TERM):
        async with AsyncExitStack() as stack:
            try:
                terminfo.install(terminfo_dir)
                master, slave = os.openpty()
                stack.callback(os.close, master)
                process, device = await _start(
                    words, slave, request, {**CLIENT_ENVIRON, "TERM": term, "TERMINFO": str(terminfo_dir)}
                )
            except (OSError, termios.error) as error:
                raise TmuxFailed(f"tmux cannot be started on a terminal: {error.args[-1]}") from None
            assert process.stderr is not None
            stack.push_async_callback(process.stderr.aclose)
            stack.push_async_callback(_end, process)
            os.set_blocking(master, False)
            complaint = await _wait_start(process.stderr, master)
            if not complaint:
                yield TmuxClient(pane, process, master, device, version, in_place=term == terminfo.NAME)
                return
        if "terminal" not in complaint and "terminfo" not in complaint:
            break
    raise TmuxFailed(f"tmux cannot attach: {complaint}")


async def _start(words: list[str], slave: int, request: Enter, environ: dict[str, str]) -> tuple[trio.Process, str]:
    """Start the client on a terminal, which is closed here; returns it with the terminal's path."""
    try:
        device = os.ttyname(slave)
        tty.setraw(slave)
        termios.tcsetwinsize(slave, (request.rows, request.cols))
        return await trio.lowlevel.open_process(
            words, stdin=slave, stdout=slave, stderr=subprocess.PIPE, env=environ, cwd="/", start_new_session=True
        ), device
    finally:
        os.close(slave)


async def _end(process: trio.Process) -> None:
    with trio.CancelScope(shield=True):
        process.kill()
        await process.wait()


async def _wait_start(errors: trio.abc.ReceiveStream, master: int) -> str:
    """Wait for the client's first output; returns its error message instead, if it has one."""
    with trio.move_on_after(COMMAND_S):
        await trio.lowlevel.wait_readable(master)
        if not _has_hung_up(master):
            return ""
        return " ".join(bytes(await errors.receive_some(200)).decode(errors="replace").split()) or "it has ended"
    return "it does not answer"


def _has_hung_up(master: int) -> bool:
    poll = select.poll()
    poll.register(master, select.POLLIN)
    return any(events & select.POLLHUP for _, events in poll.poll(0))
