"""``claim add|list|remove|keeper``."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from typing import Any

from mesh.base.errors import Usage
from mesh.base.printable import duration
from node.cli.console import Console, shown
from node.cli.folder import current_folder
from node.cli.lists import Listing, fields
from node.cli.names.resolve import session_named
from node.cli.since import parse_life_s
from node.cli.table import Column, local_time, print_table

_HOURS_MAX = 8
CLAIMS = Listing(
    "claims",
    ("held", "soft", "exclusive", "queued", "lost"),
    fields("claim", "paths", "role", "session", "task", "name", "project", "why"),
    states_of=fields("state", "mode"),
)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``claim``."""
    inner = parser.add_subparsers(required=True)
    listing, add, remove, keeper = map(inner.add_parser, ("list", "add", "remove", "keeper"))
    CLAIMS.add_options(listing)
    listing.set_defaults(act=_list)
    add.add_argument("paths", nargs="+", metavar="PATH", help="files or folders of one repository")
    add.add_argument(
        "--mode",
        choices=("soft", "exclusive"),
        metavar="MODE",
        help="soft (the default): in this work tree; exclusive: in every clone on your machines",
    )
    add.add_argument("--expires", dest="life", metavar="TIME", help="how long it lasts, 1m to 8h (default: 30m)")
    add.add_argument("--wait", metavar="TIME", help="queue for this long if a path is claimed already")
    add.add_argument("--reason", dest="why", metavar="TEXT", help="a reason, which others see")
    add.add_argument("--session", metavar="ID", help="claim for this session of this machine")
    add.set_defaults(act=_take)
    remove.add_argument("claim", metavar="ID", help="its id in `hivemesh claim list`")
    remove.set_defaults(act=_remove)
    keeper.add_argument("node", metavar="MACHINE", nargs="?", help="let MACHINE record the exclusive claims")
    keeper.set_defaults(act=show_keeper)


def _list(arguments: argparse.Namespace, console: Console) -> int:
    return CLAIMS.show(console, arguments, lambda: _fetch(console), _print_claims)


def _seconds(option: str, text: str | None, least_s: int) -> int | None:
    seconds = None if text is None else parse_life_s(text)
    if seconds is not None and not least_s <= seconds <= 3600 * _HOURS_MAX:
        raise Usage(
            f"claim: {option} takes a time from {least_s // 60}m to {_HOURS_MAX}h", hint=f"for example: {option} 30m"
        )
    return seconds


def _take(arguments: argparse.Namespace, console: Console) -> int:
    request = {
        "paths": arguments.paths,
        "cwd": current_folder(),
        "mode": arguments.mode,
        "why": arguments.why,
        "session": arguments.session and session_named(console, arguments.session),
        "life_s": _seconds("--expires", arguments.life, 60),
        "wait_s": _seconds("--wait", arguments.wait, 0),
    }
    found: Any = console.call("claim.take", request, timeout_s=None, on_event=console.show_event)
    return console.show(found, _print_taken)


def _print_taken(console: Console, found: Any) -> None:
    how = f" exclusively, token {found['token']}," if found["token"] else ""
    console.text(f"claimed {_paths(found)}{how} until {local_time(found['expires_at'])}", indent=2)
    console.flush()
    console.note(f"to give it back: hivemesh claim remove {found['claim']}")


def _paths(claim: Mapping[str, Any]) -> str:
    return shown(", ".join(claim["paths"]))


def _holder(claim: Mapping[str, Any]) -> str:
    return str(claim["role"] or (claim["session"] or claim["task"] or "")[:8] or "person")


def _fetch(console: Console) -> tuple[Any, list[str]]:
    found: Any = console.call("claim.list")
    return found["claims"], found["unheard"]


def _print_claims(console: Console, claims: list[Mapping[str, Any]]) -> None:
    has_reasons = any(one["why"] for one in claims)
    heads = [
        Column("CLAIM"),
        Column("PATHS", least=14),
        Column("MODE"),
        Column("HOLDER", least=8),
        Column("MACHINE", least=7),
        Column("PROJECT", 2, least=8),
        Column("UNTIL", 1),
        *[Column("WHY", 3, least=12)] * has_reasons,
    ]
    rows = [
        [
            one["claim"],
            one["paths"],
            one["mode"] if one["state"] == "held" else one["state"],
            _holder(one),
            one["name"],
            one["project"],
            local_time(one["expires_at"]) if one["state"] == "held" else None,
            *[one["why"]] * has_reasons,
        ]
        for one in claims
    ]
    print_table(console, heads, rows, empty="nothing is claimed; an agent's edit takes a claim by itself")


def _remove(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = console.call("claim.remove", {"claim": arguments.claim})
    return console.show_text(
        found, f"freed {_paths(found)}, which {shown(_holder(found))} on {shown(found['name'])} had claimed", indent=2
    )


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
