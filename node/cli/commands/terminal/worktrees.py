"""``terminal worktrees``: lists the work trees that this machine has made for terminals."""

from __future__ import annotations

import argparse
import os
import shlex
from typing import Any

from node.cli.console import Console, shown
from node.cli.table import Column, print_table, time_ago

WAIT_S = 600.0
"""Seconds that the node has to reply; it runs git in each work tree."""
HEADS = (
    Column("BRANCH"),
    Column("PROJECT", 1, 10),
    Column("TERMINAL", 2, 12),
    Column("CHANGED"),
    Column("MERGED"),
    Column("USED", 3),
    Column("PATH", 4),
)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``worktrees``."""
    parser.add_argument(
        "--merged",
        action="store_true",
        help="only those whose commits are all in the main checkout or the remote's default branch",
    )
    parser.set_defaults(act=_list)


def _list(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = console.call("terminal.worktrees", {"merged": arguments.merged}, timeout_s=WAIT_S)
    return console.show(found, _print_worktrees, arguments)


def _print_worktrees(console: Console, found: Any, arguments: argparse.Namespace) -> None:
    rows = [
        (
            row["branch"] or _path(row["path"], console),
            row["project"],
            row["terminal_name"],
            row["changed"],
            {True: "yes", False: "no"}.get(row["merged"]),
            time_ago(row["last_used"]),
            _path(row["path"], console),
        )
        for row in found
    ]
    empty = (
        "no merged work trees"
        if arguments.merged
        else "no work trees (hivemesh terminal new --worktree BRANCH makes one)"
    )
    print_table(console, HEADS, rows, empty=empty)
    done = [row["path"] for row in found if row["merged"] and row["changed"] == 0 and not row["in_use"]]
    if done and arguments.merged:
        console.flush()
        console.note(
            shown(
                f"to remove those that are clean and not in use: hivemesh terminal remove {shlex.join(done)} --worktree"
            )
        )


def _path(path: str, console: Console) -> str:
    home = os.path.expanduser("~")
    return "~" + path[len(home) :] if console.on_terminal and path.startswith(home + "/") else path
