"""``share`` and ``unshare``: decide which projects other people in the mesh see."""

from __future__ import annotations

import argparse
import shlex
from collections.abc import Mapping
from typing import Any

from mesh.base.errors import Usage
from node.cli.client import call
from node.cli.console import Console, shown
from node.cli.table import Column, local_time, machine, print_table

SEEN = {
    "status": "the status of its sessions",
    "detail": "the status, title, folder, branch and current command of its sessions",
    "cost": "the status, title, folder, branch, current command and cost of its sessions",
}
"""Levels of a share, with a summary of each."""

_HEADS = (Column("PROJECT"), Column("PERSON"), Column("SEE"), Column("STATE"), Column("SINCE", 1))


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``share`` or ``unshare``."""
    parser.add_argument("project", metavar="PROJECT", help="name of the project, as fleet shows it")
    if name == "unshare":
        parser.add_argument("--with", dest="person", metavar="PERSON", help="only for this person; default: for everybody")
        parser.set_defaults(act=_unshare)
        return
    parser.usage = "hivemesh share PROJECT --with PERSON [--see status|detail|cost]\n       hivemesh share list"
    parser.add_argument("--with", dest="person", metavar="PERSON", help="the person, as peers shows the owner of a machine")
    about = "status (default); detail adds titles, folders, branches, current commands and lessons; cost adds tokens and cost to that"
    parser.add_argument("--see", metavar="LEVEL", choices=SEEN, help=about)
    parser.set_defaults(act=_share)


def _share(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.person is None:
        if arguments.project == "list" and arguments.see is None:
            return _list(console)
        raise Usage("share needs --with PERSON", hint="hivemesh share PROJECT --with PERSON, or: hivemesh share list")
    found: Any = call(console.home, "share", {"project": arguments.project, "person": arguments.person, "see": arguments.see})
    if console.as_json:
        console.json(found)
        return 0
    from query.search.index import index_path

    project, theirs = found["project"], ", ".join(map(machine, found["their_machines"]))
    console.text(shown(f"shared {project} with {_person(found)}, from all your machines"))
    console.text(shown(f"{found['person']} (on {theirs}) sees {SEEN[found['see']]}, and can ask its index"))
    if found.get("lessons"):
        console.text("its lessons are included; to see which: hivemesh hive preview")
    else:
        console.text("its lessons are not included, because they name commands; --see detail includes them")
    console.flush()
    if not index_path(console.home.index_dir, project).exists():
        if found["sessions"]:
            console.note(f"{project} has no index on this machine; to make one, in its repository: hivemesh query index")
        else:
            console.warn(f"warning: {project} has no sessions yet, and no index on this machine; check the name: hivemesh fleet --all")
    if pending := _machines(found, "pending"):
        console.warn(f"warning: not confirmed by {pending}; the change applies there after the next sync")
    if old := _machines(found, "old_version"):
        console.warn(f"warning: an older version runs on {old}; nothing is shared from there until it is updated")
    console.note(shown(f"to end it: hivemesh unshare {project} --with {shlex.quote(found['person'])}"))
    return 0


def _unshare(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = call(console.home, "unshare", {"project": arguments.project, "person": arguments.person})
    pending = _machines(found, "pending")
    if console.as_json:
        console.json(found)
    else:
        where = _machines(found, "confirmed") if pending else "any of your machines"
        console.text(shown(f"{arguments.project} is no longer shared with {', '.join(map(_person, found['ended']))} from {where}"))
        console.flush()
    if pending:
        console.warn(f"warning: not confirmed by {pending}; the share ends there at the next sync")
    return 0


def _list(console: Console) -> int:
    found: Any = call(console.home, "share.list")
    if console.as_json:
        console.json(found)
        return 0
    rows = [(one["project"], _person(one), one["see"], one["state"], local_time(one["since"])) for one in found]
    print_table(console, _HEADS, rows, empty="you share no project; for shared lessons, see: hivemesh hive preview")
    if any(one["state"] == "suspended" for one in found):
        console.note("suspended: this machine was restored from a backup. Link it to another machine of yours, or share the project again")
    return 0


def _person(share: Mapping[str, Any]) -> str:
    return f"{share['person']}~{share['person_id'][:4]}"


def _machines(found: Mapping[str, Any], state: str) -> str:
    return shown(", ".join(one["name"] for one in found["machines"] if one["state"] == state))
