"""``open``: go to a terminal, session, task or job by the shortest way, or bring one of its ports here."""

from __future__ import annotations

import argparse
import sys

from mesh.base.errors import Refused, Usage
from node.cli.client import NodeError, stream
from node.cli.console import Console, shown
from node.cli.names.resolve import EXIT_USAGE, NAME_HELP, misfit, resolve, run_instead

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

    from node.cli.names.targets import Target

_NAMES = ("node", "name", "terminal", "session")


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this command."""
    parser.add_argument("terminal", metavar="NAME", help=NAME_HELP)
    parser.add_argument(
        "--port",
        metavar="N",
        type=port_number,
        help="bring the server on this port there to localhost here, until Ctrl-C",
    )
    parser.add_argument(
        "--local-port",
        metavar="N",
        type=port_number,
        help="port to use here; default: the same, or a free one if it is taken",
    )
    parser.set_defaults(act=_open)


def port_number(text: str) -> int:
    """Read the value of an option that names a port."""
    if not (text.isascii() and text.isdecimal() and len(text) <= 5 and 0 < int(text) < 65536):
        raise argparse.ArgumentTypeError("a port is a number from 1 to 65535")
    return int(text)


def _open(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.port:
        return _forward(
            console, {"terminal": arguments.terminal, "port": arguments.port, "local_port": arguments.local_port}
        )
    if arguments.local_port:
        raise Usage("--local-port needs --port", hint=f"hivemesh open NAME --port {arguments.local_port}")
    try:
        way: Any = console.call("open", {"terminal": arguments.terminal})
    except NodeError as error:
        if error.exit_code != EXIT_USAGE or not (target := resolve(console, arguments.terminal, machines=True)):
            raise
        if target.kind not in ("terminal", "session"):
            return _open_other(arguments, console, target)
        way = console.call("open", {"terminal": target.id})
    window = _focus(way["pids"], console)
    if not window and way["enter"] and console.on_terminal and sys.stdin.isatty():
        from node.cli.commands.terminal.attach import attach

        return attach(console, way["enter"])
    if not window and not way["words"]:
        raise Refused(way["why"], reason="no_pane", hint=f"hivemesh session show {way['session']}")
    command = None if window else _command(way["words"], console)
    if console.as_json:
        console.json(
            {
                **{name: way[name] for name in _NAMES},
                "focused": window or None,
                "can_attach": bool(way["enter"]),
                "command": command,
            }
        )
    elif command:
        console.note(f"{shown(way['why']) or 'to enter it, type on a terminal'}:")
        console.line(command)
    return 0


def _open_other(arguments: argparse.Namespace, console: Console, target: Target) -> int:
    """Follow a task, or show a job on the full screen."""
    if target.kind == "task":
        return run_instead(arguments, console, ("logs", "--follow"), target.id)
    if target.kind == "job" and console.on_terminal and sys.stdin.isatty():
        return run_instead(arguments, console, ("fleet", "tui"), target.whole_name)
    if target.kind == "machine":
        raise misfit(
            target, "has no screen of its own", f"for a terminal on it: hivemesh terminal new {shown(target.id)}"
        )
    return run_instead(arguments, console, ("show",), target.whole_name)


def _focus(pids: list[int], console: Console) -> str:
    """Focus the first of some processes that has a window on this screen, and return the name of its program."""
    if not pids:
        return ""
    import trio

    from node.terminals.reach.focus import focus

    return next(filter(None, (trio.run(focus, pid, console.environ) for pid in pids)), "")


def _command(words: list[str], console: Console) -> str:
    from node.terminals.reach.commands import command_text

    if words[0] != "hivemesh":
        return command_text(words)
    return f"{console.advice(command_text(words[:2]))} {command_text(words[2:])}"


def _forward(console: Console, args: dict[str, object]) -> int:
    with stream(console.home, "open.port", args) as conversation:
        for event, _ in conversation.events():
            if event.get("kind") != "port":
                console.show_event(event)
                continue
            if not args["local_port"] and event["local_port"] != event["port"]:
                console.note(f"port {shown(event['port'])} is taken here")
            _print_address(console, event)
            console.note(f"forwarding to port {shown(event['port'])} on {shown(event['name'])}; Ctrl-C ends it")
    result: Any = conversation.result
    console.note("it runs on this machine, so there is nothing to forward")
    _print_address(console, result)
    return 0


def _print_address(console: Console, facts: Mapping[str, object]) -> None:
    url = f"http://localhost:{facts['local_port']}"
    if console.as_json:
        console.json({**{name: facts[name] for name in (*_NAMES, "port", "local_port")}, "url": url})
    else:
        console.line(url)
        console.flush()
