"""The options that all lists share: ``--machine --project --state --search --limit --all --watch``."""

from __future__ import annotations

import argparse
import os
import sys
import time

from node.cli.console import Console
from node.cli.names.labels import clone_names, labelled

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence
    from typing import Any, NoReturn

    Values = Callable[[Any], Iterable[object]]
    Fetch = Callable[[], tuple[Any, Sequence[str]]]
    Draw = Callable[[Console, Any], None]

FILTERS = ("machine", "project", "state", "search")
HERE = "here"
"""Stands for this machine, in some tables and so in their ``--machine``."""
WATCH_S = 2.0
"""Time between two readings of a watched list whose changes the node does not send."""
_OTHER_LINES = 8
"""Lines of the screen that a watched list leaves to its heads and notes."""


def fields(*names: str) -> Values:
    """Return a function that reads some fields of a row."""
    return lambda row: [row.get(name) for name in names]


_STATE, _NODE = fields("state"), fields("node")


class Listing:
    """One kind of list: declares its options, selects its rows and prints them.

    Args:
        noun: Its rows, in the plural; also their key in the JSON lines of ``--watch``.
        states: Every word that it prints as a state.
        texts_of: Reads the texts in which ``--search`` looks.
        states_of: Reads the words of ``states`` that hold for a row.
        machines_of: Reads the ids or names of a row's machines.
        without: Options that it lacks, or declares itself.
        by_node: Filters that its operation has already applied.
        hidden: The rows that only ``--all`` includes.
        has_labels: A terminal shows its machines and projects by their labels.
    """

    def __init__(
        self,
        noun: str,
        states: Sequence[str],
        texts_of: Values,
        *,
        states_of: Values = _STATE,
        machines_of: Values = _NODE,
        without: Sequence[str] = (),
        by_node: Sequence[str] = (),
        hidden: str = "",
        has_labels: bool = False,
    ) -> None:
        self.has_labels = has_labels
        self.noun, self.states, self.hidden, self.without, self.by_node = noun, states, hidden, without, by_node
        self.texts_of, self.states_of, self.machines_of = texts_of, states_of, machines_of

    def add_options(self, parser: argparse.ArgumentParser) -> None:
        """Declare the options."""
        states = f"only those in this state: {', '.join(self.states)}"
        options: Mapping[str, Mapping[str, Any]] = {
            "machine": {"metavar": "MACHINE", "help": "only those of this machine"},
            "project": {"metavar": "PROJECT", "help": "only those of this project"},
            "state": {"metavar": "STATE", "type": str.lower, "choices": self.states, "help": states},
            "search": {"metavar": "TEXT", "help": "only those that contain these words"},
            "limit": {"metavar": "N", "type": _limit, "help": "only the first N"},
            # A list that hides nothing takes it too, so that nobody has to know which lists do.
            "all": {"action": "store_true", "help": f"include {self.hidden}" if self.hidden else argparse.SUPPRESS},
            "watch": {"action": "store_true", "help": "keep running and show changes"},
        }
        for name, option in options.items():
            if name not in self.without:
                parser.add_argument(f"--{name}", **option)

    def select(self, console: Console, arguments: argparse.Namespace, rows: Any) -> list[Any]:
        """Return the rows that pass the filters and the limit.

        Raises:
            Usage: No machine has the name in ``--machine``.
        """
        wanted = {name: value for name, value in filters_of(arguments).items() if name not in self.by_node}
        if "machine" in wanted:
            machines = _machine_keys(console, wanted["machine"], rows)
            rows = [row for row in rows if not machines.isdisjoint(self.machines_of(row))]
        if "project" in wanted:
            from mesh.base.names import project_from

            projects = [wanted["project"], project_from(wanted["project"])]
            if self.has_labels:
                projects += clone_names(console, projects[-1] or "")
            rows = [row for row in rows if row.get("project") in projects]
        if "state" in wanted:
            rows = [row for row in rows if wanted["state"] in self.states_of(row)]
        for word in wanted.get("search", "").casefold().split():
            rows = [row for row in rows if any(word in str(text or "").casefold() for text in self.texts_of(row))]
        return list(rows[: arguments.limit])

    def show(self, console: Console, arguments: argparse.Namespace, fetch: Fetch, draw: Draw) -> int:
        """Print the selected rows, once or with ``--watch`` until Ctrl-C; returns the exit code.

        Args:
            console: The console.
            arguments: The options.
            fetch: Returns all rows, and the names of the machines that did not answer.
            draw: Prints rows for people; without rows, it says that there are none at all.
        """
        if arguments.watch:
            self._watch(console, arguments, fetch, draw)
        rows, unheard = fetch()
        self._print(console, arguments, self.select(console, arguments, rows), unheard, draw)
        return 0

    def _print(
        self, console: Console, arguments: argparse.Namespace, rows: list[Any], unheard: Sequence[str], draw: Draw
    ) -> None:
        from node.cli.unheard import warn_unheard

        if arguments.watch and not console.on_terminal:
            console.json({"kind": self.noun, self.noun: rows})
        elif console.as_json:
            console.json(rows)
        elif not rows and filters_of(arguments):
            more = f" (--all includes {self.hidden})" if self.hidden and not arguments.all else ""
            console.note(f"no such {self.noun}{more}")
        elif rows or not unheard:
            draw(console, labelled(console, rows) if self.has_labels else rows)
        warn_unheard(console, unheard, self.noun)

    def _watch(self, console: Console, arguments: argparse.Namespace, fetch: Fetch, draw: Draw) -> NoReturn:
        from node.cli.watch import begin_screen

        printed = None
        while True:
            rows, unheard = fetch()
            rows = self.select(console, arguments, rows)
            if console.on_terminal:
                # The first rows matter most, so they must not scroll away.
                room = max(1, (os.get_terminal_size(sys.stdout.fileno()).lines or 24) - _OTHER_LINES)
                begin_screen(console, self.noun + (f", the first {room} of {len(rows)}" if len(rows) > room else ""))
                self._print(console, arguments, rows[:room], unheard, draw)
            elif (rows, unheard) != printed:
                self._print(console, arguments, rows, unheard, draw)
            printed = rows, unheard
            time.sleep(WATCH_S)


def filters_of(arguments: argparse.Namespace) -> dict[str, str]:
    """Return the filters that were given, with their values."""
    return {name: value for name in FILTERS if (value := getattr(arguments, name, None)) is not None}


def _limit(text: str) -> int:
    try:
        if int(text) > 0:
            return int(text)
    except ValueError:
        pass
    raise argparse.ArgumentTypeError("must be a number above 0")


def _machine_keys(console: Console, typed: str, rows: Sequence[Any]) -> set[str]:
    """Return the id and the names of the machine that a text means; rows can name one that has left the fleet."""
    from node.cli.names.targets import is_machine

    fleet: Any = console.call("mesh.show")
    me = fleet["members"][0]
    known = [*fleet["members"], *(row for row in rows if row.get("node") and row.get("name"))]
    found = [one for one in known if is_machine(one, typed)] or ([me] if typed.lower() == HERE else [])
    if not found:
        from node.base.peers.machine_names import NoSuchMachine, nearest_machine

        nearest = nearest_machine(typed, [one["name"] for one in known])
        raise NoSuchMachine(f"no machine is called {typed[:80]}", hint=f"{nearest}list them: hivemesh machine list")
    return {one[key] for one in found for key in ("node", "name")} | ({HERE} if me in found else set())
