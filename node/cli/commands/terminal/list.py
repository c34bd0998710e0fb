"""``terminal list``: the terminals on all of the user's machines."""

from __future__ import annotations

import argparse
from typing import Any

from node.base import replies
from node.cli.console import Console
from node.cli.lists import Listing, fields
from node.cli.shared.sessions.fleet_table import STATES, addresses, in_order, on_screen, states_of, status_of, title_of
from node.cli.table import Column, machine, print_table
from node.cli.unheard import empty_note

HEADS = (
    Column("TERMINAL"),
    Column("STATE"),
    Column("MACHINE"),
    Column("PROJECT", 2, 10),
    Column("PROGRAM", 1),
    Column("TITLE", 3, 16),
)
TERMINALS = Listing(
    "terminals",
    STATES,
    fields("terminal", "terminal_name", "name", "project", "agent", "title", "cwd", "branch"),
    states_of=states_of,
    hidden="ended ones",
    has_labels=True,
)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``terminal list``."""
    TERMINALS.add_options(parser)
    parser.set_defaults(act=_list)


def _list(arguments: argparse.Namespace, console: Console) -> int:
    names: dict[str | None, str] = {}

    def fetch() -> tuple[Any, list[str]]:
        found = console.call(replies.FLEET, {"all": True, "own": True, "without_git": True})
        rows = in_order([row for row in found if row.get("terminal")])
        # Before the filters, since a name that is printed must also differ from those that are not.
        names.update(zip((row["terminal"] for row in rows), addresses(rows), strict=True))
        return [row for row in rows if arguments.all or arguments.state or row["status"] != "ended"], []

    return TERMINALS.show(console, arguments, fetch, lambda _, rows: _print_terminals(console, rows, names))


def _print_terminals(console: Console, found: list[replies.Session], names: dict[str | None, str]) -> None:
    rows = [
        (
            names[row["terminal"]],
            "stale" if row["stale"] else status_of(on_screen(row) if console.on_terminal else row),
            machine(row),
            row["project"],
            row["agent"],
            title_of(row, names[row["terminal"]]),
        )
        for row in found
    ]
    advice = "--all includes ended ones" if names else "open one: hivemesh terminal new"
    empty = "" if rows else empty_note(console, "terminals", f"no terminal runs; {advice}")
    print_table(console, HEADS, rows, empty=empty)
