"""``terminal screen``: prints what a terminal shows."""

from __future__ import annotations

import argparse

from mesh.base.errors import Usage
from node.cli.console import Console
from node.cli.names.any_name import with_any_name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

LINES_MAX = 100_000
"""Largest value of ``--lines``, the most scrollback that a terminal can have."""
ANSWER_S = 60.0
"""Longest wait for the node, which first waits for a link and for the other machine."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``screen``."""
    parser.add_argument(
        "id", metavar="ID", help="name or id of a terminal, also as MACHINE:NAME, or the id of a session in tmux"
    )
    parser.add_argument("--lines", metavar="N", type=int, help="print the last N lines, from the scrollback too")
    parser.add_argument("--ansi", action="store_true", help="keep the colours")
    parser.set_defaults(act=_screen)


def _screen(arguments: argparse.Namespace, console: Console) -> int:
    count = arguments.lines
    if count is not None and not 1 <= count <= LINES_MAX:
        raise Usage(f"--lines must be a number from 1 to {LINES_MAX}")
    args = {"history": count, "ansi": arguments.ansi}
    found: Any = with_any_name(
        console,
        "terminal screen",
        arguments.id,
        lambda id_: console.call("terminal.screen", args | {"terminal": id_}, timeout_s=ANSWER_S),
    )
    lines = found["lines"]
    if count or not console.as_json:
        while lines and not lines[-1]:
            lines.pop()
    if count:
        del lines[:-count]
    if console.as_json:
        console.json(found)
    elif lines:
        console.line("\n".join(lines))
    return 0
