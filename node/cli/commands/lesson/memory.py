"""``lesson memory``: the state of Claude Code's notes on each project, and the undoing of a deletion."""

from __future__ import annotations

import argparse
from shlex import quote
from typing import Any

from node.base import replies
from node.base.operations.caller import agents_behind_me
from node.base.projects.work_tree import working_folder
from node.cli.console import Console, shown
from node.cli.table import local_time, print_table

_MACHINE_STATES = {
    "on": "takes part",
    "off": "does not take part; there: hivemesh config set hive.memory mine",
    "full": "has memory files for which there is no room here",
    "away": "is away, and catches up when it is back",
    "refused": "refuses this machine, which needs the role member",
}


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``lesson memory``."""
    parser.add_argument("--project", metavar="NAME", help="only this project; for --restore, default: this folder's")
    parser.add_argument("--restore", metavar="NOTE", help="undo the last deletion or change of a note")
    parser.set_defaults(act=_memory)


def _memory(arguments: argparse.Namespace, console: Console) -> int:
    args = {"project": arguments.project, "cwd": working_folder()}
    if arguments.restore is None:
        _offer_sharing(console)
        return console.show(console.call("lesson.memory", args), _print_list, arguments.project)
    return console.show(
        console.call(replies.LESSON_MEMORY_RESTORE, args | {"name": arguments.restore}), _print_restored
    )


def _offer_sharing(console: Console) -> None:
    """Ask a person about sharing when they first look at the memory, and have a machine to share it with."""
    if not (console.on_terminal and console.asks_person()) or agents_behind_me():
        return
    if any(peer["mine"] and "member" in peer["roles"] for peer in console.call(replies.PEERS, {"members": True})):
        from node.cli.commands.init.command import offer_memory

        offer_memory(console)


def _print_restored(console: Console, found: replies.RestoredNote) -> None:
    console.text(shown(f"restored {found['restored']} in {found['project']}; your other machines get it like any edit"))


def _print_list(console: Console, found: Any, project: str | None) -> None:
    if found["memory"] == "off":
        console.note("Claude Code's memory stays on this machine; to share it: hivemesh config set hive.memory mine")
    elif not found["projects"]:
        console.note(f"no memory of {shown(project)}" if project else "Claude Code has no memory of a repository yet")
    for one in found["projects"]:
        _print_project(console, one)
    for one in found["machines"]:
        _say(console, f"{one['name']} {_MACHINE_STATES.get(one['state'], 'did not answer')}")
        if one["state"] == "on" and not one["speak"]:
            _say(console, "  you must confirm its memory files, unless it may control sessions here:")
            _say(console, f"  hivemesh machine trust {quote(one['name'])} --sessions yes")


def _print_project(console: Console, found: Any) -> None:
    console.line(shown(f"{found['project']}: {', '.join(found['folders']) or 'no clone is known here'}"))
    held = {one["name"] for one in found["held"]}
    rows = [
        (one["name"], "held" if one["name"] in held else one["state"], one["machine"], local_time(one["at"])[:16])
        for one in found["notes"]
    ]
    if rows:
        print_table(console, ("NOTE", "STATE", "FROM", "CHANGED"), rows)
    for problem in found["problems"]:
        _say(console, f"problem: {problem}")
    no_room = [one["name"] for one in found["held"] if one.get("no_room")]
    asked = {name for one in found["waiting"] for name in one["names"]}
    for one in found["held"]:
        if one.get("waits") and one["name"] in asked:
            continue
        if len(no_room) == 1 or not one.get("no_room"):
            _say(console, f"held back: {one['name']} {one['reason']}")
    if len(no_room) > 1:
        _say(console, f"held back: {no_room[0]} and {len(no_room) - 1:,} more do not fit; --json names them all")
    for one in found["notes"]:
        if one["conflict_with"]:
            _say(console, f"conflict: merge {one['name']} into {one['conflict_with']}, then delete it")
    for one in found["waiting"]:
        _say(console, f"waiting, from {one['from']}: {', '.join(one['names'])}")
        _say(console, f"  to read it: hivemesh show {one['item'][:8]}" if one["item"] else "  next in the inbox")
    if deleted := [one for one in found["notes"] if one["state"] == "deleted"]:
        name = max(deleted, key=lambda one: one["at"])["name"]
        _say(console, f"to undo: hivemesh lesson memory --project {quote(found['project'])} --restore {quote(name)}")
    console.line()


def _say(console: Console, text: str) -> None:
    console.text(console.advice(shown(text)), indent=2)
