"""``session move`` and ``terminal new --fork``: take a session, with its conversation and work tree, to another
machine.
"""

from __future__ import annotations

import argparse
from shlex import quote
from typing import Any

from node.cli.console import Console, shown
from node.cli.names.any_name import with_any_name
from node.cli.questions import call_and_ask

MAY_ASK = "the agent may first ask whether to trust the folder; see hivemesh inbox"


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of the command."""
    parser.add_argument("session", metavar="SESSION", help="the start of its id, or the name of its terminal")
    parser.add_argument("node", metavar="MACHINE", nargs="?", help="machine on which it continues")
    parser.add_argument("--back", action="store_true", help="move it to the machine where it began")
    parser.add_argument("--here", action="store_true", help="after a broken move: let this machine's copy continue")
    parser.add_argument(
        "--yes-executes",
        action="store_true",
        help="also change files that run or configure programs, such as hooks, CI and build files",
    )
    parser.set_defaults(act=_move)


def _ask_by_name(console: Console, operation: str, name: str, args: dict[str, object]) -> Any:
    def call(session: str) -> Any:
        return call_and_ask(console, operation, args | {"session": session, "yes": console.yes}, despite_yes=True)

    return with_any_name(console, "session move", name, call)


def _move(arguments: argparse.Namespace, console: Console) -> int:
    args = {name: getattr(arguments, name) for name in ("node", "back", "here", "yes_executes")}
    found = _ask_by_name(console, "session.move", arguments.session, args)
    return console.show(found, _print_moved, arguments)


def _print_moved(console: Console, found: Any, arguments: argparse.Namespace) -> None:
    session, machine = shown(found["session"]), shown(found["name"])
    how = f"goes on here, on {machine}" if arguments.here else f"moved from {shown(found['from'])} to {machine}"
    console.text(f"{shown(found['agent'])} session {session[:13]} {how}, in {shown(found['folder'])}")
    console.flush()
    if arguments.here:
        console.note(f"to resume it: hivemesh terminal new --resume {session}")
    else:
        console.note(f"to enter it: hivemesh terminal attach {quote(machine + ':' + shown(found['title']))}")
        console.note(MAY_ASK)


def fork(console: Console, session: str, node: str | None, name: str) -> dict[str, Any]:
    """Open a copy of a session in a new terminal; returns the fields of ``new``."""
    return dict(_ask_by_name(console, "terminal.new.fork", session, {"node": node, "name": name}))
