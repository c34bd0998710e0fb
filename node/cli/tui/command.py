"""``tui``: shows the whole fleet on one screen."""

from __future__ import annotations

import argparse
import gc
import os
import sys
from contextlib import suppress
from functools import partial

from mesh.base.errors import Usage
from node.cli.console import Console
from node.cli.limits.report import show_on_return

_SAVE_TITLE, _RESTORE_TITLE = b"\x1b[22;2t", b"\x1b[23;2t"


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``tui``, which has none."""
    parser.set_defaults(act=lambda _, console: run_tui(console))


def run_tui(console: Console) -> int:
    """Show the screen until the user leaves it.

    Raises:
        Usage: There is no terminal, or the settings are invalid.
        NotRunning: No node runs on this home.
    """
    if not (console.on_terminal and sys.stdin.isatty() and sys.stderr.isatty()) or console.environ.get("TERM") == "dumb":
        raise Usage("the full-screen view needs a terminal", hint="for scripts: hivemesh fleet --watch --json")
    from node.cli.tui.options import read_options
    from node.cli.tui.state import read_state

    options = partial(read_options, console.home.config_file, console.environ)
    options()
    if show_on_return(console):
        console.line("Press Enter for the full screen.")
        console.flush()
        sys.stdin.buffer.readline()
    state = read_state(console.home)
    # Collections during the imports find nothing and delay the first picture; later ones need not look at the modules.
    gc.disable()
    from node.cli.tui.app import FleetApp
    from node.cli.tui.client import NodeClient
    from node.cli.tui.input_parser import use_input_parser

    use_input_parser()
    app = FleetApp(NodeClient(console.home), state, options, _current_folder())
    gc.freeze()
    gc.enable()
    os.write(2, _SAVE_TITLE)
    try:
        app.run()
    finally:
        with suppress(OSError):
            os.write(2, _RESTORE_TITLE)
    return app.return_code or 0


def _current_folder() -> str:
    try:
        return os.getcwd()
    except OSError:
        return os.path.expanduser("~")
