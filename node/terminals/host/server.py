"""The private tmux server of a home, with one session for each terminal.

It starts with the first terminal and ends with the last. It has no key bindings and reads none of the user's settings.
Tried with tmux 3.3a: a pane's process may give up its controlling terminal, as it does for a sandbox, and the pane
still closes when that process ends.
"""

from __future__ import annotations

import os
import socket
import sys
from array import array
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import trio

from mesh.base.errors import OurFault, Refused
from node.base.home.lock import choose_control_address, write_note
from node.base.home.paths import Home, read_note
from node.base.messages.tasks import TtySpec
from node.base.operations.protocol import peer_of
from node.base.system.processes import LINUX
from node.tasks.launcher.bundle import PANE_CODE
from node.terminals.tmux import COMMAND_S, Pane, Tmux, TmuxFailed, find_tmux, install_hint
from node.terminals.user_tmux import listener_of

CELLS_MAX = 1000
"""Columns or rows with which a terminal starts; a larger window is used only in part."""
STARTS_MAX = 3
"""Tries to start a session, since the server may be ending with its last one just then."""
SETTINGS = """\
set -g prefix None
set -g prefix2 None
unbind -q -a
unbind -q -a -T root
set -g status off
set -g mouse off
set -g assume-paste-time 0
set -g update-environment ""
set -g automatic-rename off
set -g allow-rename off
set -g window-size latest
set -g remain-on-exit on
set -gq remain-on-exit-format ""
set -gq allow-passthrough off
set -gq fill-character " "
set -s set-clipboard off
set -s escape-time 0
set -s focus-events on
set -s extended-keys on
"""
_PANE_FORMAT = "#{session_id} #{pane_id} #{pane_tty}"


def socket_note(home: Home) -> str:
    """Return the file with the server's address, which may be outside the home and must be found by every
    later node.
    """
    return os.path.join(home.data_dir, "run", "tmux.at")


class TmuxServer:
    """This home's tmux server.

    Args:
        home: The node's folders.
        environ: The node's environment, in which tmux is looked for.
    """

    def __init__(self, home: Home, environ: Mapping[str, str]) -> None:
        self._home = home
        self._environ = environ
        self._changing = trio.Lock()
        self._panes: dict[str, Pane] = {}

    def check(self, machine: str) -> str:
        """Return the path of tmux, or raise Refused with the way to get it."""
        if (program := find_tmux(self._environ)) is None:
            raise Refused(f"terminals need tmux, and {machine} has none; there, {install_hint()}", reason="no_tmux")
        return program

    def _running(self) -> Tmux | None:
        """Return the client of the running server. On Linux that is the server's own file, which still matches it after
        an upgrade.
        """
        address = read_note(socket_note(self._home))
        pid = listener_of(address)
        program = f"/proc/{pid}/exe" if LINUX and os.access(f"/proc/{pid}/exe", os.X_OK) else find_tmux(self._environ)
        return Tmux(program, address) if pid and program else None

    def _beside_control(self, letter: str, name: str) -> str:
        folder, control = os.path.split(choose_control_address(self._home, self._environ))
        return os.path.join(folder, name if control == "control.sock" else letter + control)

    async def pane(self, id_: str) -> Pane:
        """Return the pane of a terminal; that of an ended one keeps its last picture.

        Raises:
            TmuxFailed: The server or the pane is gone.
        """
        tmux = self._running()
        if tmux is None:
            raise TmuxFailed(
                "the picture of that terminal is gone with its tmux server",
                hint=f"hivemesh terminal restart {id_[:12]}",
            )
        if id_ not in self._panes or self._panes[id_].tmux != tmux:
            self._panes[id_] = _parse_pane(tmux, await tmux.run("list-panes", "-t", f"={id_}:", "-F", _PANE_FORMAT))
        return self._panes[id_]

    def known_tty(self, id_: str) -> str:
        """Return the device of a terminal whose pane was asked for; else an empty text."""
        return self._panes[id_].tty if id_ in self._panes else ""

    async def start(
        self, id_: str, size: TtySpec, scrollback: int, marks: Mapping[str, str], files: Sequence[int]
    ) -> None:
        """Make a terminal's session anew, and hand an executor's descriptors to the process in its pane.

        Args:
            id_: Id of the terminal.
            size: First size of the pane.
            scrollback: Lines that it keeps above its screen.
            marks: Environment of that process.
            files: The descriptors.

        Raises:
            Refused, OurFault, OSError: It did not start.
        """
        async with self._changing:
            address = self._beside_control("p", "pane.sock")
            Path(address).unlink(missing_ok=True)  # noqa: ASYNC240 - a local folder
            with trio.socket.socket(socket.AF_UNIX) as listener:
                await listener.bind(address)
                listener.listen(1)
                cells = ("-x", str(min(size.cols, CELLS_MAX)), "-y", str(min(size.rows, CELLS_MAX)))
                variables = [word for name, value in marks.items() for word in ("-e", f"{name}={value}")]
                command = (sys.executable, "-I", "-S", "-c", PANE_CODE, address)
                # With viewers on other sessions, tmux 3.3 gives a new one their size.
                resize = ("resize-window", "-t", f"={id_}:", *cells, ";", "set", "-wu", "-t", f"={id_}:", "window-size")
                await self._remove(id_)
                words = [
                    "set",
                    "-g",
                    "history-limit",
                    str(scrollback),
                    ";",
                    "new-session",
                    "-d",
                    "-s",
                    id_,
                    *cells,
                    *variables,
                ]
                pid, pane = await self._new_session(
                    [*words, "-P", "-F", "#{pane_pid} " + _PANE_FORMAT, "--", *command, ";", *resize]
                )
                await _hand_over(listener, pid, files)
                self._panes[id_] = pane

    async def _new_session(self, words: list[str]) -> tuple[int, Pane]:
        for tries_left in reversed(range(STARTS_MAX)):
            tmux = self._running() or self._prepare()
            try:
                pid, _, rest = (await tmux.run("-f", str(self._home.run_dir / "tmux.conf"), *words)).partition(b" ")
            except TmuxFailed:
                if not tries_left:
                    raise
            else:
                break
        return int(pid), _parse_pane(self._running() or replace(tmux, may_start=False), rest)

    def _prepare(self) -> Tmux:
        """Write the files of a new server, and return a client that starts it."""
        address = self._beside_control("t", "tmux.sock")
        write_note(socket_note(self._home), address)
        write_note(str(self._home.run_dir / "tmux.conf"), SETTINGS)
        return Tmux(self.check("this machine"), address, may_start=True)

    async def remove(self, id_: str) -> None:
        """Close a terminal's session, if it has one."""
        async with self._changing:
            await self._remove(id_)

    async def stop(self) -> None:
        """End the server, which the pictures of ended terminals keep running."""
        if (tmux := self._running()) is not None:
            with suppress(TmuxFailed):
                await tmux.run("kill-server")

    async def _remove(self, id_: str) -> None:
        self._panes.pop(id_, None)
        if (tmux := self._running()) is not None:
            with suppress(TmuxFailed):
                # The reset switches off focus events if the executor could not; they crash tmux 3.3 and 3.4.
                await tmux.run("send-keys", "-R", "-t", f"={id_}:", ";", "kill-session", "-t", f"={id_}")


def _parse_pane(tmux: Tmux, line: bytes) -> Pane:
    session, pane, tty, *_ = (*line.decode(errors="replace").split(), "", "", "")
    if not pane:
        raise TmuxFailed("tmux does not name the terminal's pane")
    return Pane(tmux, session, pane, tty, own=True)


async def _hand_over(listener: trio.socket.SocketType, pid: int, files: Sequence[int]) -> None:
    """Send descriptors to one process when it connects. Should the node die before, that process finds no socket and
    ends.
    """
    with trio.move_on_after(COMMAND_S):
        while True:
            connection, _ = await listener.accept()
            with connection:
                if peer_of(connection)[1] == pid:  # type: ignore[arg-type]
                    await connection.sendmsg([b"f"], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array("i", files))])
                    return
    raise OurFault("tmux did not start the terminal's process", hint="hivemesh doctor")
