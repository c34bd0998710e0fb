"""Prints the error with which a command, or its work on one of several ids, has ended."""

from __future__ import annotations

from mesh.base.errors import MeshError, outside
from node.cli.client import NodeError
from node.cli.console import Console, shown


def report_error(error: MeshError, console: Console) -> int:
    """Print an error, as JSON on stdout or as lines on stderr, and return its exit code."""
    if console.as_json:
        found = {"kind": error.kind, "message": error.message, "hint": console.advice(error.hint)}
        if error.reason:
            found["reason"] = error.reason
        console.json({"error": found})
    else:
        console.warn(f"hivemesh: {shown(error.message)}")
        if error.hint:
            console.warn(f"  {shown(error.hint)}")
    return error.exit_code if isinstance(error, NodeError) else outside(error).exit_code
