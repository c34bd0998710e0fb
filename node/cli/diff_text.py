"""Prints a diff that the node sent as text."""

from __future__ import annotations

from node.cli.console import Console, shown

_COLOURS = (("diff --git ", "1"), ("--- ", "1"), ("+++ ", "1"), ("@@", "36"), ("+", "32"), ("-", "31"))


def print_diff(console: Console, diff: str) -> None:
    """Print a diff: unchanged to a pipe, and with colours and escapes to a terminal."""
    if not console.on_terminal:
        console.output("stdout", diff.encode("utf-8", "replace"))
        return
    for line in diff.removesuffix("\n").split("\n"):
        colour = next((code for start, code in _COLOURS if line.startswith(start)), "") if console.coloured else ""
        # An escape sequence in a file could hide lines from the person who reviews them.
        text = "\t".join(map(shown, line.removesuffix("\r").split("\t")))
        console.line(f"\x1b[{colour}m{text}\x1b[0m" if colour else text)
