"""``config claude-token``: stores the token with which Claude Code logs in for tasks.

On macOS its own login is in the keychain, and a service gets no variables of a terminal. The token is never an
argument, which other users and the shell's history would see.
"""

from __future__ import annotations

import os
import select
import sys
import termios
from pathlib import Path

from mesh.base.errors import OurFault, Usage
from node.base.agents.claude.login import subscription_token
from node.base.home.lock import make_home
from node.base.operations.caller import refuse_agents_here
from node.base.system.disk import replace_file
from node.cli.console import Console
from node.cli.hidden_input import hidden_input

INPUT_BYTES_MAX = 4096
"""Bytes read of the input; a token has about 110."""
PASTE_S = 0.2
"""Pause after a line that ends a paste. A token that was copied from a narrow window has several lines."""


def change_token(console: Console, *, remove: bool) -> int:
    """Store or delete the token; a running node reads it for each task.

    Raises:
        Refused: An agent or a task calls this.
        Usage: The input is no such token.
        OurFault: The file cannot be changed.
    """
    refuse_agents_here("config claude-token", console.home, creates=False)
    file = Path(console.home.agent_token_file)
    try:
        if remove:
            file.unlink(missing_ok=True)
        else:
            _store(console, file, _read_token())
    except OSError as error:
        raise OurFault(
            f"{file} cannot be changed: {error.strerror}", hint="check the folder's permissions and the disk"
        ) from None
    return console.show_line(
        {"stored": not remove},
        "no token is stored" if remove else "stored; Claude Code logs in with it in tasks that start from now on",
    )


def _store(console: Console, file: Path, token: str) -> None:
    refuse_agents_here("config claude-token", console.home)  # Records who makes a new home.
    make_home(console.home)
    replace_file(file, f"{token}\n".encode(), durable=True)


def _read_token() -> str:
    token = subscription_token(
        _read_hidden(sys.stdin.fileno()) if sys.stdin.isatty() else sys.stdin.buffer.read(INPUT_BYTES_MAX)
    )
    if not token:
        raise Usage(
            "the input is not a token that begins with sk-ant-oat; nothing was stored",
            hint="get one with `claude setup-token`, and paste only the token",
        )
    return token


def _read_hidden(terminal: int) -> bytes:
    """Read a paste without echo. ``getpass`` would stop at its first line."""
    with hidden_input("Paste the token of `claude setup-token` (hidden), then Enter: "):
        data = os.read(terminal, INPUT_BYTES_MAX)
        # A terminal shows an unfinished last line only when it no longer waits for whole lines.
        modes = termios.tcgetattr(terminal)
        modes[3] &= ~termios.ICANON
        modes[6][termios.VMIN], modes[6][termios.VTIME] = 1, 0
        termios.tcsetattr(terminal, termios.TCSANOW, modes)
        while (
            len(data) < INPUT_BYTES_MAX
            and select.select([terminal], [], [], PASTE_S if data.endswith(b"\n") or not data else None)[0]
        ):
            if not (piece := os.read(terminal, INPUT_BYTES_MAX)):
                break
            data += piece
        return data
