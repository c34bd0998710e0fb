"""``job models``: shows and changes the model of each role in a job."""

from __future__ import annotations

import argparse
from typing import Any

from node.cli.console import Console, shown
from node.cli.folder import current_folder
from node.cli.table import Column, print_table

_ROLE = "lead, writer.small, writer.medium, writer.hard, reviewer, helper or brainstorm"


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``models``."""
    parser.add_argument("--refresh", action="store_true", help="ask the installed agents for their models again")
    parser.set_defaults(act=_show)
    inner = parser.add_subparsers()
    change, reset = (inner.add_parser("set"), inner.add_parser("reset"))
    for one in (change, reset):
        one.add_argument("role", metavar="ROLE", help=_ROLE)
        one.add_argument("--repo", action="store_true", help="only for this repository")
    change.add_argument(
        "model",
        metavar="AGENT:MODEL",
        nargs="?",
        help="such as claude:opus; codex:default is the model that Codex is set to use",
    )
    change.add_argument("--effort", metavar="E", help='such as low, medium or high; "" for the agent\'s own')
    change.add_argument(
        "--fallback", metavar="AGENT:MODEL", help='taken if a step struggles or the quota is used up; "" for none'
    )
    change.set_defaults(act=_set, reset=False)
    reset.set_defaults(act=_set, reset=True, model=None, effort=None, fallback=None)


def _print_rows(console: Console, rows: Any) -> None:
    heads = ("ROLE", Column("MODEL", least=16), "EFFORT", Column("FALLBACK", least=16), "FROM")
    print_table(
        console, heads, [[row[name] for name in ("role", "model", "effort", "fallback", "from")] for row in rows]
    )
    console.flush()


def _show(arguments: argparse.Namespace, console: Console) -> int:
    rows: Any = console.call("job.models", {"cwd": current_folder(), "refresh": arguments.refresh})
    return console.show(rows, _print_models)


def _print_models(console: Console, rows: Any) -> None:
    _print_rows(console, rows)
    console.note(
        f"choices: {shown(', '.join(rows[0]['choices']))}"
        if rows[0]["choices"]
        else "no agent is installed here, so there are no choices to list"
    )
    console.note("a dash leaves it to the agent; to change a row: hivemesh job models set ROLE AGENT:MODEL")


def _set(arguments: argparse.Namespace, console: Console) -> int:
    args = {name: getattr(arguments, name) for name in ("role", "model", "effort", "fallback", "repo", "reset")}
    return console.show(console.call("job.models.set", {"cwd": current_folder(), **args}), _print_rows)
