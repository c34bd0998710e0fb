"""Starts the node for a command that needs one."""

from __future__ import annotations

from collections.abc import Sequence

from mesh.base.errors import OurFault
from node.cli.console import Console


def ensure_node(console: Console, options: Sequence[str] = ()) -> None:
    """Start the node if none runs, with some options of ``up``."""
    if not console.has_node():
        console.note(" ".join(["runs: hivemesh up -d", *options]))
        start_node(console, options)


def start_node(console: Console, options: Sequence[str]) -> None:
    """Run ``up -d`` as a command of its own: a forked node would show this one's arguments, such as a prompt, for its
    whole life.

    Raises:
        NodeError: No node runs afterwards.
    """
    import json
    import shlex
    import subprocess

    from node.base.system.program import command_line
    from node.cli.client import answered

    words = shlex.split(console.advice("hivemesh up -d --json"))[1:]
    ran = subprocess.run(
        [*command_line(), *words, *options], stdin=subprocess.DEVNULL, capture_output=True, check=False
    )
    if ran.returncode and not console.has_node():
        try:
            error = json.loads(ran.stdout)["error"]
        except (ValueError, KeyError):
            error = {"message": "the node did not start", "kind": OurFault.kind, "hint": "to see why: hivemesh up"}
        raise answered(error | {"exit": ran.returncode})
