"""``terminal rename|restart|kill|remove``: orders for a terminal on any machine."""

from __future__ import annotations

import argparse
import os
import re
from typing import Any

from node.cli.client import NodeError
from node.cli.console import Console, shown
from node.cli.names.any_name import with_any_name
from node.cli.set_aside import print_set_aside
from node.cli.shared.tasks.task_report import cancel_code, cancel_text

ID_HELP = "name or id of a terminal, also as MACHINE:NAME"


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``terminal rename|restart|kill|remove``."""
    inner = parser.add_subparsers(required=True)
    for name, act in (("rename", _rename), ("restart", _restart), ("kill", _kill)):
        one = inner.add_parser(name)
        one.add_argument("id", metavar="ID", help=ID_HELP + ("; or the id of a task" if name == "kill" else ""))
        if name == "rename":
            one.add_argument("name", metavar="NAME", help="the new name")
        one.set_defaults(act=act)
    remove = inner.add_parser("remove")
    remove.add_argument(
        "ids", metavar="ID", nargs="+", help=f"{ID_HELP}; with --worktree also the branch or path of a work tree"
    )
    remove.add_argument("--worktree", action="store_true", help="remove its work tree too; the branch stays")
    remove.add_argument("--force", action="store_true", help="also if in use; uncommitted work is saved for undo")
    remove.set_defaults(act=_remove)


def _order(console: Console, act: str, terminal: str, **more: object) -> Any:
    def send(id_: str) -> object:
        args = {"terminal": id_, **more}
        return console.call(f"terminal.{act}", args, timeout_s=None, on_event=console.show_event)

    return with_any_name(console, f"terminal {act}", terminal, send)


def _rename(arguments: argparse.Namespace, console: Console) -> int:
    found = _order(console, "rename", arguments.id, name=arguments.name)
    return console.show_line(found, shown(f"renamed to {arguments.name} on {found['name']}"))


def _restart(arguments: argparse.Namespace, console: Console) -> int:
    try:
        found = _order(console, "restart", arguments.id, yes=console.yes)
    except NodeError as refusal:
        if (
            refusal.reason != "running"
            or not console.may_ask()
            or not console.ask(f"{shown(refusal.message)}. End it and resume?")
        ):
            raise
        found = _order(console, "restart", arguments.id, yes=True)
    return console.show_line(found, shown(f"restarted {found['title']} on {found['name']}"))


def _kill(arguments: argparse.Namespace, console: Console) -> int:
    found = _order(console, "kill", arguments.id)
    if "terminal" in found:
        return console.show_line(found, shown(f"ended {found['title']} on {found['name']}"))
    console.show_line(found, shown(f"{found['task']} {cancel_text(found)}"))
    return cancel_code(found)


def _remove(arguments: argparse.Namespace, console: Console) -> int:
    removed = []
    is_relative = re.compile(r"\.\.?(/|$)").match
    for id_ in dict.fromkeys(
        os.path.abspath(one) if arguments.worktree and is_relative(one) else one for one in arguments.ids
    ):
        try:
            removed.append(found := _order(console, "remove", id_, worktree=arguments.worktree, force=arguments.force))
        except NodeError as error:
            if removed and console.as_json:
                error.message += f" (removed before it: {', '.join(one['title'] for one in removed)})"
            raise
        if not console.as_json:
            console.line(
                shown(
                    f"removed {found['title']}"
                    + (f"; to get its changes: git fetch {found['kept']}" if found["kept"] else "")
                )
            )
            console.flush()
            if copy := found.get("set_aside"):
                command = " ".join(filter(None, ("hivemesh self disk", found.get("name"), "--free", copy["id"])))
                console.note(f"its saved work takes space for 14 days, or until: {shown(command)}")
            print_set_aside(console, found, found.get("name", ""))
    if console.as_json:
        console.json(removed)
    return 0


def confirm_terminals(console: Console, question: str) -> bool:
    """Name this machine's running terminals and ask a question; True if there are none, or the user agrees."""
    try:
        running: Any = console.call("terminal.close_all", {"plan": True})
    except NodeError as error:
        if error.reason != "version":
            raise
        running = []  # `down` also stops a node of the first release, which has none.
    names = ", ".join(shown(one["title"]) for one in running)
    return not running or console.ask(f"Terminals run here: {names}. {question}")
