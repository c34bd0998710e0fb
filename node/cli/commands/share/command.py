"""``share add|list|remove``: decide which projects other people in the mesh see, and give a colleague a link to one
session.
"""

from __future__ import annotations

import argparse
import shlex
from collections.abc import Mapping
from typing import Any

from mesh.base.errors import MeshError, Usage
from mesh.base.names import base32
from node.base.projects.work_tree import working_folder
from node.cli.commands.share.remove_outsider import ProjectLinks
from node.cli.console import Console, counted, shown
from node.cli.lists import Listing, fields
from node.cli.table import Column, local_time, machine, print_table

SEEN = {
    "status": "the status of its sessions",
    "detail": "the status, title, folder, branch and current command of its sessions",
    "cost": "the status, title, folder, branch, current command and cost of its sessions",
}
"""Levels of a share, with a summary of each."""

_HEADS = (Column("PROJECT"), Column("PERSON"), Column("SEE"), Column("STATE"), Column("SINCE", 1))
_LINK_HEADS = (
    Column("LINK"),
    Column("NAME"),
    Column("SESSION"),
    Column("PROJECT", 1),
    Column("VIEWERS"),
    Column("UNTIL"),
)
SHARES = Listing(
    "shares", ("active", "suspended"), fields("project", "person", "see", "id", "name", "session"), without=("machine",)
)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``share add``."""
    about = "name of the project, as fleet shows it; or with --watch, the id of a session"
    parser.add_argument("subject", metavar="PROJECT", help=about)
    parser.add_argument("--with", dest="person", metavar="PERSON", help="the person, as `machine list` shows them")
    about = (
        "status (default); detail adds titles, folders, branches, current commands and lessons; "
        "cost adds tokens and cost to that"
    )
    parser.add_argument("--see", metavar="LEVEL", choices=SEEN, help=about)
    about = "print a link that shows this session, read-only and redacted, for a time such as 1h"
    parser.add_argument("--watch", metavar="DURATION", help=about)
    parser.add_argument("--name", metavar="NAME", help="with --watch: name of the link in share list")
    parser.add_argument(
        "--tool-output", action="store_true", help="with --watch: also show what tools printed, read and wrote"
    )
    parser.set_defaults(act=_share)


def declare_list(parser: argparse.ArgumentParser) -> None:
    """Declare ``share list``."""
    SHARES.add_options(parser)
    parser.set_defaults(act=_list)


def declare_remove(parser: argparse.ArgumentParser) -> None:
    """Declare ``share remove``."""
    about = "name of the project, as fleet shows it; or the id of a link or its session"
    parser.add_argument("subject", metavar="PROJECT", help=about)
    parser.add_argument(
        "--with", dest="person", metavar="PERSON", help="only for this person; default: all but outsiders"
    )
    parser.set_defaults(act=_remove)


def _watch(arguments: argparse.Namespace, console: Console) -> int:
    from node.cli.since import parse_life_s

    if arguments.watch is None:
        raise Usage("--name and --tool-output need --watch", hint="hivemesh share add ID --watch 1h")
    if arguments.person is not None or arguments.see is not None:
        raise Usage(
            "--watch takes neither --with nor --see: anybody who has the link can watch",
            hint="hivemesh share add ID --watch 1h",
        )
    asked = {
        "session": arguments.subject,
        "life_s": parse_life_s(arguments.watch),
        "name": arguments.name,
        "tool_output": arguments.tool_output,
    }
    found: Any = console.call("share.add.watch", asked, on_event=console.show_event)
    console.show(found, _print_link)
    if found["further"]:
        console.warn(shown(f"warning: the address works only here, because {found['further']}"))
    return 0


def _print_link(console: Console, found: Any) -> None:
    console.line(found["url"])
    console.flush()
    who = "anybody in your VPN" if found["reach"] == "vpn" else "anybody"
    console.note(
        shown(
            f"until {local_time(found['expires_at'])}, {who} with this link can read session "
            f"{found['session'][:13]}, with earlier turns"
        )
    )
    output = "with their output" if found["tool_output"] else "without their output"
    console.note(f"it shows prompts, replies, and tool calls {output}")
    console.note("recognised secrets are taken out")
    console.note(f"to end it: hivemesh share remove {found['id']}")


def _share(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.watch is not None or arguments.name is not None or arguments.tool_output:
        return _watch(arguments, console)
    if arguments.person is None:
        raise Usage(
            "share needs --with PERSON",
            hint="hivemesh share add PROJECT --with PERSON, hivemesh share add ID --watch 1h, or: hivemesh share list",
        )
    found: Any = console.call(
        "share.add",
        {"project": arguments.subject, "person": arguments.person, "see": arguments.see, "folder": working_folder()},
        on_event=console.show_event,
    )
    return console.show(found, _print_shared)


def _print_shared(console: Console, found: Any) -> None:
    from query.search.index import index_path

    project, theirs = found["project"], ", ".join(map(machine, found["their_machines"]))
    console.text(shown(f"shared {project} with {_person(found)}, from all your machines"))
    console.text(shown(f"{found['person']} (on {theirs}) sees {SEEN[found['see']]}, and can ask its index"))
    if found.get("lessons"):
        console.text("its lessons are included; to see which: hivemesh lesson share list")
    else:
        console.text("its lessons are not included, because they name commands; --see detail includes them")
    console.flush()
    if not index_path(console.home.index_dir, project).exists():
        if found["sessions"]:
            console.note(
                f"{project} has no index on this machine; to make one, in its repository: hivemesh share index build"
            )
        else:
            console.warn(
                f"warning: {project} has no sessions yet, and no index on this machine; check the name: "
                "hivemesh fleet --all"
            )
    if pending := _machines(found, "pending"):
        console.warn(f"warning: not confirmed by {pending}; the change applies there after the next sync")
    console.note(shown(f"to end it: hivemesh share remove {project} --with {shlex.quote(found['person'])}"))


def _remove(arguments: argparse.Namespace, console: Console) -> int:
    try:
        found: Any = console.call("share.remove", {"project": arguments.subject, "person": arguments.person})
    except MeshError as error:
        if error.kind != Usage.kind:
            raise
        links = ProjectLinks(console, arguments.subject)
        if _offer_end(console, links, arguments.person):
            return 0
        if arguments.person is not None:
            raise
        if links.active:
            raise Usage(f"nothing was ended: only outsiders have {links.project}", hint=links.hint()) from None
        if tokens := [base32(name.grant) for name in links.named if name.is_active]:
            raise Usage(
                "an outsider's token of that name is still active",
                hint=f"to end it: hivemesh share remove {tokens[0]} --outsider",
            ) from None
        raise
    pending = _machines(found, "pending")
    console.show(found, _print_unshared, pending, arguments)
    if pending:
        console.warn(f"warning: not confirmed by {pending}; the share ends there at the next sync")
    links = ProjectLinks(console, arguments.subject)
    if links.active and not _offer_end(console, links, arguments.person):
        console.warn(links.hint())
    return 0


def _offer_end(console: Console, links: ProjectLinks, person: str | None) -> bool:
    """Name the outsiders' links that stay; returns whether a person then chose to end them."""
    if not links.active:
        return False
    links.warn()
    return person is None and console.asks_person() and links.offer_end()


def _print_unshared(console: Console, found: Any, pending: str, arguments: argparse.Namespace) -> None:
    where = _machines(found, "confirmed") if pending else "any of your machines"
    if found["ended"]:
        console.text(
            shown(
                f"{arguments.subject} is no longer shared with {', '.join(map(_person, found['ended']))} from {where}"
            )
        )
    for link in found.get("links", ()):
        console.text(shown(f"ended the link {link['id']} to session {link['session'][:13]}"))
    console.flush()


def _list(arguments: argparse.Namespace, console: Console) -> int:
    SHARES.show(console, arguments, lambda: (console.call("share.list"), ()), _print_shares)
    if not console.as_json:
        _print_outsiders(console)
    return 0


def _print_outsiders(console: Console) -> None:
    """Tell of outsiders' tokens, since whoever asks what is shared must not miss them."""
    tokens: Any = console.call("access.list")
    if projects := [one["project"] for one in tokens if one.get("state") == "active"]:
        held = f"outsiders have {counted(len(projects), 'token')} for {', '.join(sorted(set(projects)))}"
        console.text(console.advice(f"{shown(held)}; to list them: hivemesh share list --outsider"))


def _print_shares(console: Console, found: Any) -> None:
    rows = [
        (one["project"], _person(one), one["see"], one["state"], local_time(one["since"]))
        for one in found
        if one["see"] != "watch"
    ]
    links = [
        (one["id"], one["name"], one["session"][:13], one["project"], one["viewers"], local_time(one["expires_at"]))
        for one in found
        if one["see"] == "watch"
    ]
    if rows or not links:
        print_table(
            console,
            _HEADS,
            rows,
            empty="you share no project with a colleague; to give an outsider a link: hivemesh share add --outsider "
            "PROJECT; for shared lessons, see: hivemesh lesson share list",
        )
    if rows and links:
        console.line()
    if links:
        print_table(console, _LINK_HEADS, links)
    if any(one["state"] == "suspended" for one in found):
        console.note(
            "suspended: this machine was restored from a backup. Link it to another machine of yours, "
            "or share the project again"
        )


def _person(share: Mapping[str, Any]) -> str:
    return f"{share['person']}~{share['person_id'][:4]}"


def _machines(found: Mapping[str, Any], state: str) -> str:
    return shown(", ".join(one["name"] for one in found["machines"] if one["state"] == state))
