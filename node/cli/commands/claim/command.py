"""``claim add|list|remove|keeper``."""

from __future__ import annotations

import argparse
import os
from collections.abc import Mapping
from typing import Any

from mesh.base.errors import Usage
from node.cli.client import call
from node.cli.console import Console, shown
from node.cli.folder import current_folder
from node.cli.lists import Listing, fields, refuse_list_options
from node.cli.names.resolve import session_named
from node.cli.since import parse_life_s
from node.cli.table import Column, local_time, print_table

_OPTIONS = {"mode": "--mode", "life": "--expires", "wait": "--wait", "why": "--reason", "session": "--session"}
_HOURS_MAX = 8
_MISTAKEN = {
    **dict.fromkeys(("release", "remove", "rm"), "remove ID"),
    **dict.fromkeys(("ls", "show", "status"), "list"),
}
CLAIMS = Listing(
    "claims",
    ("held", "soft", "exclusive", "queued", "lost"),
    fields("claim", "paths", "role", "session", "task", "name", "project", "why"),
    states_of=fields("state", "mode"),
)


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``claim``."""
    parser.set_defaults(act=_claim)
    parser.add_argument(
        "words",
        nargs="*",
        metavar="PATH",
        help="files or folders of one repository; write ./list for one that is named like a subcommand",
    )
    parser.add_argument(
        "--mode",
        choices=("soft", "exclusive"),
        metavar="MODE",
        help="soft (the default): in this work tree; exclusive: in every clone on your machines",
    )
    parser.add_argument(
        "--expires", "--for", dest="life", metavar="TIME", help="how long it lasts, 1m to 8h (default: 30m)"
    )
    parser.add_argument("--wait", metavar="TIME", help="queue for this long if a path is claimed already")
    parser.add_argument("--reason", "--why", dest="why", metavar="TEXT", help="a reason, which others see")
    parser.add_argument("--session", metavar="ID", help="claim for this session of this machine")
    CLAIMS.add_options(parser)


def _claim(arguments: argparse.Namespace, console: Console) -> int:
    word, *rest = arguments.words or ["list"]
    given = [option for name, option in _OPTIONS.items() if getattr(arguments, name) is not None]
    if word in _MISTAKEN and not os.path.lexists(word):
        raise Usage(
            f"claim has no subcommand {word}, and there is no such file",
            hint=f"hivemesh claim {_MISTAKEN[word]}; for a new file, write ./{word}",
        )
    if word != "list":
        refuse_list_options(arguments, "claim list")
    if word not in ("list", "free", "keeper") or (given and not arguments.words):
        return _take(arguments, console)
    if given:
        raise Usage(f"claim {word}: {given[0]} belongs to a new claim", hint="hivemesh claim --help")
    if len(rest) not in {"list": (0,), "free": (1,), "keeper": (0, 1)}[word]:
        raise Usage(
            f"claim {word}: {'name one claim by its id' if word == 'free' else 'too many arguments'}",
            hint="hivemesh claim list" if word == "free" else "hivemesh claim --help",
        )
    return (
        CLAIMS.show(console, arguments, lambda: _fetch(console), _print_claims)
        if word == "list"
        else _free(console, rest[0])
        if word == "free"
        else _keeper(console, "".join(rest) or None)
    )


def _seconds(option: str, text: str | None, least_s: int) -> int | None:
    seconds = None if text is None else parse_life_s(text)
    if seconds is not None and not least_s <= seconds <= 3600 * _HOURS_MAX:
        raise Usage(
            f"claim: {option} takes a time from {least_s // 60}m to {_HOURS_MAX}h", hint=f"for example: {option} 30m"
        )
    return seconds


def _take(arguments: argparse.Namespace, console: Console) -> int:
    request = {
        "paths": arguments.words,
        "cwd": current_folder(),
        "mode": arguments.mode,
        "why": arguments.why,
        "session": arguments.session and session_named(console, arguments.session),
        "life_s": _seconds("--expires", arguments.life, 60),
        "wait_s": _seconds("--wait", arguments.wait, 0),
    }
    found: Any = call(console.home, "claim.take", request, timeout_s=None, on_event=console.show_event)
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
    found: Any = call(console.home, "claim.list")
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


def _free(console: Console, text: str) -> int:
    found: Any = call(console.home, "claim.free", {"claim": text})
    return console.show(
        found,
        lambda *_: console.text(
            f"freed {_paths(found)}, which {shown(_holder(found))} on {shown(found['name'])} had claimed", indent=2
        ),
    )


def _keeper(console: Console, node: str | None) -> int:
    from node.cli.commands.claim.keeper import show_keeper

    return show_keeper(console, current_folder(), node)
