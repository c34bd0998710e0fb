"""``job stats``: prints how the finished steps of this machine's jobs went, by class."""

from __future__ import annotations

import argparse
import os
from collections.abc import Mapping
from typing import Any

from node.cli.commands.spend.command import token_count
from node.cli.console import Console, age, dollars, shown
from node.cli.table import Column, print_table

_HEADS = (
    Column("CLASS", 0, 12),
    "STEPS",
    "MERGED",
    Column("FIRST TRY", 1),
    Column("MEDIAN", 1),
    Column("TOKENS", 3),
    Column("COST", 2),
    Column("FLAKY", 1),
)


def register_stats(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this command."""
    parser.add_argument("--by", choices=("agent", "machine"), help="add a row for each below its class")
    parser.add_argument("--all", action="store_true", help="all repositories; default: that of the current folder")
    parser.set_defaults(act=_stats)


def _stats(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = console.call("job.stats", {"by": arguments.by, "cwd": None if arguments.all else os.getcwd()})
    return console.show(found, _print_stats, arguments)


def _print_stats(console: Console, found: Any, arguments: argparse.Namespace) -> None:
    rows = []
    for row in found:
        rows.append((row["class"], *_cells(row), row["flaky"]))
        rows += [(f"  {_name(part)}", *_cells(part), "") for part in row["by"] if arguments.by]
    print_table(
        console,
        _HEADS,
        rows,
        empty="no step has finished yet"
        + ("" if arguments.all else "; for all repositories: hivemesh job stats --all"),
    )
    for row in found:
        for one in row["flaky_tests"]:
            console.note(shown(f"flaky {one['count']}x in {row['class']}: {one['test']}"))
        for one in row.get("proposals", ()):
            value = one.get("model") or f"{dollars(one['budget_usd'])} a step"
            console.text(shown(f"proposed for {row['class']}: {value} ({one['evidence']})"), indent=4)
            console.line(shown(f"  {one['command']}"))


def _name(part: Mapping[str, Any]) -> str:
    if "node" in part:
        return str(part["name"] or "no machine")
    return ":".join(filter(None, (part["agent"], part["model"]))) or "command"


def _cells(row: Mapping[str, Any]) -> tuple[object, ...]:
    pct, median_s, cost = row["first_try_pct"], row["median_s"], row["cost_usd"]
    return (
        row["tasks"],
        row["merged"],
        None if pct is None else f"{pct}%",
        None if median_s is None else age(median_s),
        token_count(row["tokens"]),
        None if cost is None else dollars(cost),
    )
