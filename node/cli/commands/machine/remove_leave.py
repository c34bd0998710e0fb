"""``machine remove`` and ``machine leave``: end the membership of a machine."""

from __future__ import annotations

import argparse
from contextlib import suppress
from shlex import quote
from typing import Any

from mesh.base.errors import MeshError, Refused
from node.base import replies
from node.base.operations.unheard import machine_label
from node.cli.client import call
from node.cli.commands.terminal.rename_kill_remove import confirm_terminals
from node.cli.console import Console, counted, shown
from node.cli.names.labels import known_machines
from node.cli.shared.departed_lessons import offer_to_keep
from node.cli.shared.tasks.unclaimed import unclaimed_lines
from node.cli.table import local_time, machine


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of these commands."""
    if name == "leave":
        parser.set_defaults(act=_leave)
        return
    parser.add_argument("node", metavar="MACHINE", help="name or fingerprint of a machine")
    parser.add_argument(
        "--keep",
        metavar="MACHINE",
        action="append",
        default=[],
        help=(
            "keep this machine, which the removed one let in; repeatable; `none` keeps none; default: "
            "those known for a day"
        ),
    )
    parser.set_defaults(act=_expel)


def _expel(arguments: argparse.Namespace, console: Console) -> int:
    args: dict[str, object] = {"node": arguments.node, "keep": arguments.keep}
    plan: Any = call(console.home, "expel.plan", args)
    name = shown(machine_label(plan, known_machines(console)))
    if not console.as_json:
        _show_plan(console, plan, name)
    if not console.ask(f"Remove {name} for good?"):
        raise Refused(f"{name} was not removed", reason="needs_yes", hint="to confirm, answer y or add --yes")
    console.show(call(console.home, "expel", args), _print_expelled, name, plan)
    removed = [plan, *(issued for issued in plan["issued"] if not issued["kept"])]
    _name_work(console, [row["node"] for row in removed])
    _offer_lessons(console, [f"{row['name']}~{row['node'][:4]}" for row in removed], may_ask=console.asks_person())
    return 0


def _name_work(console: Console, going: list[str]) -> None:
    if console.as_json:
        return
    with suppress(MeshError):  # The running node may be older.
        found = call(console.home, replies.TASKS_UNCLAIMED, {"going": going}, timeout_s=None)
        if found["tasks"]:
            console.note("work that stays where it ran:")
        for line in unclaimed_lines(found, 10):
            console.note(line)


def _offer_lessons(console: Console, machines: list[str], *, may_ask: bool) -> None:
    """Offer the lessons of machines that are gone. A failure changes nothing about that."""
    if console.as_json:
        return
    console.flush()
    try:
        offer_to_keep(console, machines, may_ask=may_ask)
    except MeshError as error:
        console.warn(f"warning: {shown(error.message)}; for its lessons: hivemesh lesson import --from all")


def _print_expelled(console: Console, found: Any, name: str, plan: Any) -> None:
    console.line(
        f"removed {', '.join([name, *(shown(issued['name']) for issued in plan['issued'] if not issued['kept'])])}"
    )
    for one in found.get("unpublished", ()):
        project, host = shown(one["project"]), shown(one["node"])
        if one["problem"]:
            console.warn(
                f"warning: {host} was not reached, and serves {project} until it learns of its removal; "
                f"to end that now, run there: hivemesh share index unpublish {project}"
            )
        else:
            console.line(f"{host} no longer serves {project}")
    console.note("next steps:")
    for line in found["checklist"]:
        console.note(f"  - {shown(line)}")


def _leave(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = call(console.home, "status")
    members = found["mesh"]["members"]
    question = f"Leave the mesh of {members} machines for good? This machine gets a new key and a mesh of its own."
    if members == 1:
        question = "This machine is the only one in its mesh. Give it a new key and a new mesh?"
    elif not console.as_json:
        console.note("this machine keeps only its own lessons; the others ask in the inbox whether to keep those too")
        _name_work(console, [found["node"]["id"]])
    if not confirm_terminals(console, "Leave although they keep running?") or not console.ask(question):
        raise Refused("this machine stays in its mesh", reason="needs_yes", hint="to confirm, answer y or add --yes")
    console.show(call(console.home, "leave", {"yes": console.yes}), _print_left, members)
    with suppress(MeshError):  # The node opens its new mesh, which can cut the first call off.
        call(console.home, "status")
    _offer_lessons(console, ["all"], may_ask=False)
    return 0


def offer_to_leave(console: Console) -> bool:
    """Ask a person whether a removed machine leaves its old fleet; returns whether it has left."""
    if console.yes or not console.may_ask() or not console.is_typed():
        return False
    mesh: Any = call(console.home, "mesh.show")
    if mesh["members"][0]["state"] != "expelled":
        return False
    question = "This machine was removed from its fleet. Leave that fleet, and pair with a new key?"
    if not console.ask(question) or not confirm_terminals(console, "Leave although they keep running?"):
        return False
    # Without "yes" the node refuses if work is unfinished, and on an admin, which may hold the only root key.
    call(console.home, "leave")
    with suppress(MeshError):  # The node opens its new mesh, which can cut the first call off.
        call(console.home, "status")
    return True


def namesake_notes(joined: Any) -> list[str]:
    """Name the absent machines whose name a new one has taken, each with the command that removes it."""
    notes = []
    for older in joined.get("namesakes", ()):
        seen = f"last seen {local_time(older['last_seen'])}" if older["last_seen"] else "never seen"
        command = f"hivemesh machine remove {quote(older['name'])}~{older['node'][:4]}"
        notes.append(shown(f"Your older {machine(older)}, {seen}, keeps its rights; `{command}` removes it."))
    return notes


def _print_left(console: Console, left: Any, members: int) -> None:
    console.line(f"left the mesh; {counted(left['told'], 'machine')} notified")
    if left.get("duplicate"):  # The others know one machine by the old key, so removing it would hit the original.
        console.note(
            "the other machine with the old key stays a member, so there is nothing to remove; "
            "to add this one, get an invite from an admin machine, then run here: hivemesh join -"
        )
    elif left["told"] < members - 1:
        console.note(
            "the others list this machine as stale until they can connect to it, or to a member that was "
            "notified; to end it at once, on an admin machine, there: hivemesh machine remove MACHINE"
        )


def _show_plan(console: Console, plan: dict[str, Any], name: str) -> None:
    console.note(
        f"{name} of {shown(plan['owner'])}, {counted(len(plan['keys']), 'key')}: {', '.join(map(shown, plan['keys']))}"
    )
    console.note("all machines close their links to it, and it can never join again with these keys")
    if plan["tasks"]:
        console.note(
            f"{counted(len(plan['tasks']), 'task')} with this machine will end: {', '.join(map(shown, plan['tasks']))}"
        )
    if lessons := plan.get("lessons"):  # The running node may be older.
        console.note(f"only it has {counted(len(lessons), 'lesson')}, which you can keep afterwards")
    for issued in plan["issued"]:
        outcome = "stays a member" if issued["kept"] else "is removed too"
        console.note(
            f"  {shown(issued['name'])}, which it let in, {outcome} (first seen {local_time(issued['first_seen'])})"
        )
    if not all(issued["kept"] for issued in plan["issued"]):
        # --keep replaces the default, so it must name the machines that would stay too.
        keep = " ".join(f"--keep {shown(issued['name'])}" for issued in plan["issued"])
        console.note(f"to keep machines that are yours: hivemesh machine remove {quote(name)} {keep}")
