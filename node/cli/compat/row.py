"""A row of the table that translates the command lines of claudectl and anthrex."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from node.cli.console import Console
from node.cli.shared.node.autostart import ensure_node

Option = str | Callable[[str], list[str]] | None
"""New form of an option: words in which ``{}`` is its value, a function of the value, or None if ``finish`` gets the
value.
"""
Finish = Callable[[list[str], dict[str, str], Console], list[str]]
HELP_FLAGS = frozenset({"-h", "--help"})


class NewLine(list[str]):
    """A command line of HiveMesh among old ones, which needs no row."""


class Row(NamedTuple):
    """Translation of one old command.

    Attributes:
        new: The new command.
        options: Options that differ.
        finish: Returns the new command's last arguments, from the remaining ones and the values of the options that are
            None.
        bare: The new command on a terminal if there are no arguments, for which the node is started.
        instead: For a command without a counterpart: the reason, and what to do.
        needless: For a command whose work the node does by itself: the sentence that says so.
    """

    new: str
    options: Mapping[str, Option] = {}
    finish: Finish | None = None
    bare: str = ""
    instead: tuple[str, str] | None = None
    needless: str = ""


def ignoring(reasons: Mapping[str, str]) -> Finish:
    """Make the function that warns of options whose values have no effect, each with its reason."""

    def finish(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
        for name in filter(values.__contains__, reasons):
            console.warn(f"warning: {name} has no effect; {reasons[name]}")
        return rest

    return finish


def with_node(rest: list[str], values: dict[str, str], console: Console, options: Sequence[str] = ()) -> list[str]:
    """Start the node if none runs, with some options of ``up``, unless only the help is wanted."""
    if HELP_FLAGS.isdisjoint(rest):
        ensure_node(console, options)
    return rest
