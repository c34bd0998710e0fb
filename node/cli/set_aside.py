"""Names what a command has deleted, left in place or set aside."""

from __future__ import annotations

import shlex

from mesh.base.printable import first_few
from node.cli.console import Console, shown

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection, Mapping
    from typing import Any

NAMED_MAX = 8
"""Files of a copy that a command names; `hivemesh undo` has all."""


def print_set_aside(console: Console, found: Mapping[str, Any], machine: str = "") -> None:
    """Name the files in the field ``set_aside``, and the command that brings them back; ``machine`` is another one that
    has them.
    """
    if copy := found.get("set_aside"):
        console.flush()
        where = f" on {shown(machine)}, there" if machine else ""
        command = console.advice(f"to bring it back{where}: hivemesh undo {shown(copy['id'])}")
        console.note(f"saved: {first_few(copy['files'], NAMED_MAX, shown)}; {command}", quotes=True)


def print_losses(console: Console, found: Mapping[str, Any], listed: Collection[Mapping[str, str]]) -> None:
    """After a merge into a work tree, name each deletion that is not among the ``listed`` changes, and what
    was kept.
    """
    named = {one["path"] for one in listed if one["change"] == "D"}
    for path in found.get("deleted", ()):
        if path not in named:
            console.note(f"  D {shown(path)}", quotes=True)
    if kept := found.get("now_ignored"):
        console.note(f"not deleted, because git now ignores them: {', '.join(map(shown, kept))}", quotes=True)
    if renames := found.get("case_renames"):
        console.note("git does not notice a change of letter case on this disk. To record it, in the top folder:")
        for rename in renames:
            console.note(f"  {shown(shlex.join(['git', 'mv', '--', rename['from'], rename['to']]))}", quotes=True)
    print_set_aside(console, found)
