"""``mail role``: shows, binds, lists and frees the names by which sessions are addressed."""

from __future__ import annotations

import argparse
import os
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, cast

from mesh.base.errors import Usage
from node.cli.console import Console, shown
from node.cli.lists import Listing
from node.cli.names.resolve import session_named
from node.cli.shared.sessions.fleet_table import STATUSES
from node.cli.table import Column, print_table

ANSWER_S = 60.0
"""Longest wait for the node, which may ask other machines."""
ROLES = Listing(
    "roles",
    (*STATUSES, "away"),
    lambda row: (address_of(row), row["name"], row["session"], row["agent"], row["cwd"]),
    states_of=lambda row: ("away" if row["stale"] else row["status"],),
)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the subcommands of ``role``."""
    parser.set_defaults(act=_show)
    commands = parser.add_subparsers()
    commands.add_parser("show").set_defaults(act=_show)
    bind = commands.add_parser("bind")
    bind.add_argument("role", metavar="NAME", help="such as impl or impl@shop")
    target = bind.add_mutually_exclusive_group()
    target.add_argument("--session", metavar="ID", help="a session or terminal on any of your machines")
    target.add_argument("--cwd", metavar="DIR", help="every session that starts in this folder or below it")
    bind.set_defaults(act=_bind)
    listing = commands.add_parser("list")
    ROLES.add_options(listing)
    listing.set_defaults(act=_list)
    free = commands.add_parser("free")
    free.add_argument("role", metavar="NAME", help="such as impl or impl@shop")
    free.add_argument("--session", metavar="ID", help="only the binding to the session with this whole id")
    free.set_defaults(act=_free)
    suggest = commands.add_parser("suggest")
    suggest.add_argument("--session", metavar="ID", help="for this session")
    suggest.set_defaults(act=_suggest)


def _call(console: Console, operation: str, **args: object) -> Any:
    """Call an operation; returns None after it has printed the result as JSON."""
    with suppress(OSError):
        args["cwd"] = os.getcwd()
    found = console.call(operation, args, timeout_s=ANSWER_S, on_event=console.show_event)
    if console.as_json:
        console.json(found)
        return None
    return found


def address_of(row: Mapping[str, Any]) -> str:
    """Write a row's role with its project."""
    return shown(f"{row['role']}@{row['project']}" if row["project"] else row["role"])


def _holder(row: Mapping[str, Any]) -> str:
    if row["by"] == "cwd":
        return f"the sessions in {shown(row['cwd'])} on {shown(row['name'])}"
    return (
        f"session {shown(row['session'][:8])} on {shown(row['name'])}"
        if row["session"]
        else f"the terminal's session on {shown(row['name'])}"
    )


def _show(arguments: argparse.Namespace, console: Console) -> int:
    if (found := _call(console, "role.show")) is None:
        return 0
    if found["role"]:
        console.line(address_of(found))
    elif found["kind"] == "task":
        console.text(f"this is task {shown(found['task'][:12])}; mail reaches it by its id")
    else:
        console.text(
            f"this {'folder' if found['kind'] == 'person' else 'session'} has no role; to give it one: "
            "hivemesh mail role bind NAME"
        )
    return 0


def _bind(arguments: argparse.Namespace, console: Console) -> int:
    if empty := next((name for name in ("session", "cwd") if getattr(arguments, name) == ""), None):
        raise Usage(f"role bind: --{empty} is empty", hint="hivemesh mail role bind --help")
    try:
        folder = arguments.cwd and os.path.abspath(os.path.expanduser(arguments.cwd))
    except FileNotFoundError:
        raise Usage("the current directory no longer exists", hint="change to another directory") from None
    # A role of a terminal goes on to its next process.
    session = arguments.session and session_named(console, arguments.session, or_terminal=True)
    if (found := _call(console, "mail.role.bind", role=arguments.role, session=session, folder=folder)) is not None:
        console.text(f"{address_of(found)} is bound to {_holder(found)}")
        for one in found["taken_from"]:
            console.text(f"before it was session {shown(one['session'][:8])} on {shown(one['name'])}")
    return 0


def _list(arguments: argparse.Namespace, console: Console) -> int:
    return ROLES.show(console, arguments, lambda: _fetch(console), _print_roles)


def _fetch(console: Console) -> tuple[Any, list[str]]:
    unheard: list[str] = []
    found: Any = console.call(
        "mail.role.list",
        timeout_s=ANSWER_S,
        on_event=lambda event: unheard.extend(cast("list[str]", event.get("unheard", []))),
    )
    return found, unheard


def _print_roles(console: Console, found: Any) -> None:
    heads = (
        Column("ROLE", least=16),
        Column("MACHINE", least=8),
        "SESSION",
        Column("AGENT", 1),
        "STATUS",
        Column("BOUND TO", least=12),
    )
    rows = [
        (
            address_of(row),
            row["name"],
            row["session"] and row["session"][:8],
            row["agent"],
            "away" if row["stale"] else row["status"],
            _bound_to(row),
        )
        for row in found
    ]
    print_table(console, heads, rows, empty="no role is bound; to bind one: hivemesh mail role bind NAME")


def _bound_to(row: Mapping[str, Any]) -> str:
    if row["by"] != "cwd":
        return "session" if row["session"] else "terminal"
    folder, home = row["cwd"] or "folder", os.path.expanduser("~")
    return "~" + folder.removeprefix(home) if f"{folder}/".startswith(f"{home}/") else folder


def _free(arguments: argparse.Namespace, console: Console) -> int:
    found = _call(console, "mail.role.free", role=arguments.role, session=arguments.session)
    for row in found["freed"] if found else ():
        console.text(f"{address_of(row)} is no longer bound to {_holder(row)}")
    return 0


def _suggest(arguments: argparse.Namespace, console: Console) -> int:
    session = arguments.session and session_named(console, arguments.session)
    if (found := _call(console, "mail.role.suggest", session=session)) is not None:
        print_table(
            console, ("ROLE", "WHY"), [(row["role"], row["why"]) for row in found], empty="the usual roles are taken"
        )
    return 0
