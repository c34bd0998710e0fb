"""``rule suggest``: prints recurring trouble once, each with the command that mends it."""

from __future__ import annotations

import argparse
from typing import Any

from node.cli.console import Console, counted, shown


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``rule suggest``."""
    parser.add_argument("--all", action="store_true", help="also those that were shown before")
    parser.set_defaults(act=_suggest)


def mention_new(console: Console) -> None:
    """Say if the node has found insights that were not shown."""
    count: Any = console.call("rule.suggest.new")
    if count:
        console.note(f"{counted(count, 'new insight')}: hivemesh rule suggest")


def _suggest(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = console.call("rule.suggest", timeout_s=None)
    rows = [row for row in found if row["new"] or arguments.all]
    for row in rows:
        program, command, rest = row["command"].split(" ", 2)  # A quoted rule in the rest may name the program too.
        row["command"] = console.advice(f"{program} {command} ") + rest
    if console.as_json:
        console.json(rows)
    elif not rows:
        console.note("no new insights; for those shown before: hivemesh rule suggest --all" if found else "no insights")
    else:
        for row in rows:
            console.text(shown(f"{row['kind'].replace('_', ' ')}: {row['text']}"))
            console.line(f"    {shown(row['command'])}" + "\n" * (row is not rows[-1]))
    console.flush()
    if new := [row["insight"] for row in rows if row["new"]]:
        console.call("rule.suggest.shown", {"insights": new})
    return 0
