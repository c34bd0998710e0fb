"""``rule list|remove --accepted`` and ``rule suggest --starter``: the lines by which ``rule mode auto`` answers."""

from __future__ import annotations

import argparse
from typing import Any

from node.base import replies
from node.cli.console import Console, shown
from node.cli.table import print_table


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``rule list --accepted``."""
    parser.add_argument("--project", metavar="P", help="only for this project")
    parser.set_defaults(act=_list)


def declare_starter(parser: argparse.ArgumentParser) -> None:
    """Declare ``rule suggest --starter``."""
    register(parser)
    parser.set_defaults(act=_starter)


def declare_remove(parser: argparse.ArgumentParser) -> None:
    """Declare ``rule remove --accepted``."""
    parser.add_argument(
        "ids",
        metavar="ID",
        nargs="+",
        help="start of an id from `hivemesh rule list --accepted`, or `starter` for that set",
    )
    parser.set_defaults(act=_remove)


def _list(arguments: argparse.Namespace, console: Console) -> int:
    return console.show(console.call("rule.list.accepted", {"project": arguments.project}), _print_lines)


def _print_lines(console: Console, found: Any) -> None:
    rows = [(row["id"], row["kind"], row["project"] or "all", row["line"]) for row in found]
    empty = "no line is accepted; for a first set: hivemesh rule suggest --starter"
    print_table(console, ("ID", "KIND", "PROJECT", "LINE"), rows, empty=empty, below=[() for _ in rows])


def _remove(arguments: argparse.Namespace, console: Console) -> int:
    return console.show(console.call("rule.remove.accepted", {"ids": arguments.ids}), _print_removed)


def _print_removed(console: Console, found: Any) -> None:
    for row in found:
        console.line(f"removed {row['id']}: {shown(row['line'])}")


def _starter(arguments: argparse.Namespace, console: Console) -> int:
    found = console.call(replies.RULE_SUGGEST_STARTER, {"project": arguments.project})
    items = console.call(replies.INBOX, {"id": found["id"], "whole_bytes": 1 << 20})
    lines = [line for item in items for line in item["command"].split("\n")]
    if console.as_json:
        console.json(found | {"lines": lines})
        return 0
    for line in lines:
        console.line(shown(line))
    console.flush()
    console.note(f"proposed; to accept these lines: hivemesh allow {found['id'][:12]}")
    return 0
