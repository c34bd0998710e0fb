"""``claim keeper [MACHINE]``."""

from __future__ import annotations

import argparse
from typing import Any

from mesh.base.printable import duration
from node.cli.console import Console, shown
from node.cli.folder import current_folder


def show_keeper(arguments: argparse.Namespace, console: Console) -> int:
    """Print the keeper of the repository in this folder, after making a machine the keeper if one is named."""
    named = {} if arguments.node is None else {"node": arguments.node}
    found: Any = console.call("claim.keeper", {"cwd": current_folder(), **named}, timeout_s=None)
    project, name, waits_s = shown(found["project"]), shown(found["name"] or ""), found["waits_s"]
    if console.as_json:
        console.json(found)
    elif not name:
        console.text(f"{project} has no keeper yet; the first machine to claim a path exclusively becomes it", indent=2)
        console.flush()
        console.note(
            "that needs more than half of your machines; to name one without them: hivemesh claim keeper MACHINE"
        )
    elif not found["reachable"]:
        console.text(f"{name} is the keeper of {project}, and cannot be reached", indent=2)
        console.flush()
        console.note("if it is gone for good, name another: hivemesh claim keeper MACHINE")
    else:
        console.text(f"{name} is the keeper of {project}", indent=2)
        if waits_s:
            console.text(
                f"it grants nothing for up to {duration(waits_s)}, while earlier claims may last on "
                f"{shown(', '.join(found['waits_for']))}",
                indent=2,
            )
    return 0
