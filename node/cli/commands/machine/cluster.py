"""``machine cluster add|list|remove``."""

from __future__ import annotations

import argparse
import os
import re
from typing import Any

from node.base import replies
from node.cli.console import Console, shown
from node.cli.table import Column, print_table


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the subcommands of ``cluster``."""
    parser.set_defaults(act=_list)
    commands = parser.add_subparsers()
    add = commands.add_parser("add")
    add.add_argument("engine", choices=("slurm",), metavar="slurm", help="the cluster's scheduler")
    add.add_argument("name", metavar="NAME", help="its name in run, delegate and --on")
    add.add_argument("--partition", metavar="P", help="the partition of its jobs")
    add.add_argument("--account", metavar="A", help="the account that they are charged to")
    add.add_argument(
        "--option",
        action="append",
        default=[],
        metavar="TEXT",
        help='further options of sbatch, such as "--gres=gpu:1 --mem=8G"',
    )
    add.add_argument(
        "--folder", metavar="DIR", help="a folder that its machines share with this one (default: ~/.hivemesh-cluster)"
    )
    add.set_defaults(act=_add)
    # The value of --option begins with dashes, which argparse accepts only of what it takes for a negative number.
    add._negative_number_matcher = re.compile(r"-")
    commands.add_parser("list").set_defaults(act=_list)
    remove = commands.add_parser("remove")
    remove.add_argument("name", metavar="NAME", help="the cluster")
    remove.set_defaults(act=_remove)


def _add(arguments: argparse.Namespace, console: Console) -> int:
    folder = arguments.folder and os.path.abspath(arguments.folder)
    args = {
        "name": arguments.name,
        "partition": arguments.partition,
        "account": arguments.account,
        "options": arguments.option,
        "folder": folder,
    }
    found: Any = console.call(
        "machine.cluster.add", args, timeout_s=None, on_event=lambda event: console.note(shown(event.get("text")))
    )
    return console.show(found, _print_added)


def _print_added(console: Console, found: Any) -> None:
    console.text(f"added {found['name']}; its tasks work in {shown(found['folder'])}", indent=2)
    console.text(
        f"they run WITHOUT A SANDBOX: {shown(found['sandbox_reason'])}"
        if found["sandbox_reason"]
        else f"sandbox: {found['sandbox']}",
        indent=2,
    )
    console.flush()
    console.note(f"try it: hivemesh run {found['name']} -- hostname")


def _list(arguments: argparse.Namespace, console: Console) -> int:
    return console.show(console.call("machine.cluster.list"), _print_clusters)


def _print_clusters(console: Console, found: Any) -> None:
    heads = ("NAME", "GATEWAY", "STATE", Column("PARTITION", 1), Column("TASKS", 1), Column("SANDBOX", 2))
    rows = [[one[key] for key in ("name", "gateway", "state", "partition", "tasks", "sandbox")] for one in found]
    print_table(
        console, heads, rows, empty="no clusters; on a machine with sbatch: hivemesh machine cluster add slurm NAME"
    )


def _remove(arguments: argparse.Namespace, console: Console) -> int:
    found = console.call(replies.MACHINE_CLUSTER_REMOVE, {"name": arguments.name})
    return console.show_text(
        found,
        f"removed {found['removed']}; the folders of its ended tasks stay in {shown(found['folder'])} until they "
        "expire (tasks.keep_d)",
        indent=2,
    )
