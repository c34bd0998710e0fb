"""``machine remove`` and ``machine leave``: end the membership of a machine."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from shlex import quote
from typing import Any

from mesh.base.errors import MeshError, Refused, Usage
from node.base import replies
from node.base.operations.unheard import machine_label
from node.cli.commands.terminal.rename_kill_remove import confirm_terminals
from node.cli.console import Console, counted, shown
from node.cli.names.labels import known_machines
from node.cli.shared.departed_lessons import offer_to_keep
from node.cli.shared.tasks.unclaimed import unclaimed_lines
from node.cli.table import local_time, machine


def declare_leave(parser: argparse.ArgumentParser) -> None:
    """Declare ``machine leave``."""
    parser.set_defaults(act=_leave)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``machine remove``."""
    parser.add_argument("nodes", metavar="MACHINE", nargs="+", help="names or fingerprints of machines")
    parser.add_argument(
        "--keep",
        metavar="MACHINE",
        action="append",
        default=[],
        help=(
            "keep this machine, which the removed one let in; repeatable; `none` keeps none; default: "
            "those known for a day; for the others it asks, or needs this option"
        ),
    )
    parser.set_defaults(act=_remove)


def _remove(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.keep and len(arguments.nodes) > 1:
        raise Usage("--keep needs a single machine to remove", hint="remove the admin by itself, then the others")
    removals = _plan_removals(console, arguments.nodes, arguments.keep)
    names = ", ".join(removal.name for removal in removals)
    if arguments.keep != ["none"]:
        _ask_who_stays(console, removals)
    console.confirm(
        f"Remove {names} permanently?",
        f"{names} was not removed",
        reason="needs_yes",
        hint="to confirm, answer y or add --yes",
    )
    _remove_all(console, removals, is_list=len(arguments.nodes) > 1)
    return 0


@dataclass(slots=True)
class _Removal:
    """One machine to remove: its label, the arguments of the node's operation, and what that would do."""

    name: str
    args: dict[str, object]
    plan: Any


def _plan_removals(console: Console, names: Sequence[str], keep: Sequence[str] = ()) -> list[_Removal]:
    """Find all machines before any is removed, and print what would happen."""
    machines, removals = known_machines(console), {}
    for name in names:
        args: dict[str, object] = {"node": name, "keep": list(keep)}
        plan: Any = console.call("machine.remove.plan", args)
        removals[plan["node"]] = _Removal(shown(machine_label(plan, machines)), args, plan)
    for removal in removals.values():
        if len(removals) > 1:
            removal.args |= {"node": removal.plan["node"], "going": list(removals)}
            removal.plan = console.call("machine.remove.plan", removal.args)
        removal.plan["issued"] = [issued for issued in removal.plan["issued"] if issued["node"] not in removals]
        if not console.as_json:
            _show_plan(console, removal.plan, removal.name)
    return list(removals.values())


def _ask_who_stays(console: Console, removals: Sequence[_Removal]) -> None:
    """Ask a person about each machine that would go too. There is no default, since a thief may have added it."""
    for removal in removals:
        going = [issued for issued in removal.plan["issued"] if not issued["kept"]]
        if going and not console.asks_person():
            if removal.args["keep"]:
                continue
            raise Refused(
                f"{', '.join(map(_label, going))} would be removed with {removal.name}; nothing was removed",
                reason="needs_yes",
                hint="say which machines stay: --keep MACHINE, or --keep none",
            )
        for issued in going:
            joined = local_time(issued.get("joined") or issued["first_seen"])
            link = "is linked" if issued.get("linked") else "is not linked"
            question = f"{removal.name} let {_label(issued)} in at {joined}; it {link} now. Is it yours, to keep? [y/n]"
            if not (word := console.ask_without_default(question, "yes", "no", insists=True)):
                raise Refused("nothing was removed", reason="needs_yes", hint="answer y or n, or use --keep")
            issued["kept"] = word == "yes"
        # Only those that were shown stay: once another admin is removed, this one's older certificates count again.
        removal.args["keep"] = [issued["node"] for issued in removal.plan["issued"] if issued["kept"]] or ["none"]


def _remove_all(console: Console, removals: Sequence[_Removal], *, is_list: bool = False) -> None:
    # Admins go last: the machines that they let in would go with them, and could no longer be named.
    members = console.call(replies.PEERS, {"members": True}) if is_list else []
    admins = {member["node"] for member in members if "admin" in member["roles"]}
    results, removed = [], []
    for removal in sorted(removals, key=lambda removal: removal.plan["node"] in admins):
        results.append(console.call("machine.remove", removal.args))
        others = [issued for issued in removal.plan["issued"] if not issued["kept"]]
        removed += [removal.plan, *others]
        if not console.as_json:
            console.line(f"removed {', '.join([removal.name, *map(_label, others)])}")
    console.show(results if is_list else results[0], lambda *_: _print_next_steps(console, results))
    _name_work(console, [row["node"] for row in removed])
    _offer_lessons(console, [f"{row['name']}~{row['node'][:4]}" for row in removed], may_ask=console.asks_person())


def _label(issued: Any) -> str:
    return shown(issued["label"])


def offer_removal(console: Console, joined: Any) -> list[str]:
    """Offer a person to remove the absent machines whose name a new one has taken; returns a sentence about each."""
    notes = []
    for older in joined.get("namesakes", ()):
        [note] = namesake_notes({"namesakes": [older]})
        name = shown(machine(older))
        try:
            if console.asks_person() and console.ask(f"{note} Remove it permanently, now?"):
                removals = _plan_removals(console, [older["node"]])
                _ask_who_stays(console, removals)
                _remove_all(console, removals)
                note = f"Your older {name} is removed; replace the keys and passwords that were on it."
        except MeshError as error:
            console.warn(f"warning: {shown(error.message)}")
        notes.append(note)
    return notes


def _name_work(console: Console, going: list[str]) -> None:
    if console.as_json:
        return
    with suppress(MeshError):  # The removal is done all the same.
        found = console.call(replies.TASK_LIST_UNCLAIMED, {"going": going}, timeout_s=None)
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


def _print_next_steps(console: Console, results: Sequence[Any]) -> None:
    console.flush()
    for one in (one for found in results for one in found.get("unpublished", ())):
        project, host = shown(one["project"]), shown(one["node"])
        if one["problem"]:
            console.warn(
                f"warning: {host} was not reached, and serves {project} until it learns of its removal; "
                f"to end that now, run there: hivemesh share index unpublish {project}"
            )
        else:
            console.line(f"{host} no longer serves {project}")
    console.note("next steps:")
    for line in dict.fromkeys(line for found in results for line in found["checklist"]):
        console.note(f"  - {shown(line)}")


def _leave(arguments: argparse.Namespace, console: Console) -> int:
    found = console.call(replies.STATUS)
    members = found["mesh"]["members"]
    question = f"Leave the mesh of {members} machines permanently? This machine gets a new key and a mesh of its own."
    if members == 1:
        question = "This machine is the only one in its mesh. Give it a new key and a new mesh?"
    elif not console.as_json:
        console.note("this machine keeps only its own lessons; the others ask in the inbox whether to keep those too")
        _name_work(console, [found["node"]["id"]])
    if not confirm_terminals(console, "Leave although they keep running?") or not console.ask(question):
        raise Refused("this machine stays in its mesh", reason="needs_yes", hint="to confirm, answer y or add --yes")
    console.show(console.call("leave", {"yes": console.yes}), _print_left, members)
    with suppress(MeshError):  # The node opens its new mesh, which can cut the first call off.
        console.call(replies.STATUS)
    _offer_lessons(console, ["all"], may_ask=False)
    return 0


def offer_to_leave(console: Console) -> bool:
    """Ask a person whether a removed machine leaves its old fleet; returns whether it has left."""
    if not console.asks_person():
        return False
    mesh: Any = console.call("mesh.show")
    if mesh["members"][0]["state"] != "expelled":
        return False
    question = "This machine was removed from its fleet. Leave that fleet, and pair with a new key?"
    if not console.ask(question) or not confirm_terminals(console, "Leave although they keep running?"):
        return False
    # Without "yes" the node refuses if work is unfinished, and on an admin, which may hold the only root key.
    console.call("leave")
    with suppress(MeshError):  # The node opens its new mesh, which can cut the first call off.
        console.call(replies.STATUS)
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
    if lessons := plan["lessons"]:
        console.note(f"only it has {counted(len(lessons), 'lesson')}, which you can keep afterwards")
    asks = console.asks_person()
    for issued in plan["issued"]:
        outcome = "stays a member" if issued["kept"] else "would be removed too" if asks else "is removed too"
        console.note(f"  {_label(issued)}, which it let in, {outcome} (first seen {local_time(issued['first_seen'])})")
    if not asks and not all(issued["kept"] for issued in plan["issued"]):
        # --keep replaces the default, so it must name the machines that would stay too.
        keep = " ".join(f"--keep {quote(_label(issued))}" for issued in plan["issued"])
        console.note(f"to keep machines that are yours: hivemesh machine remove {quote(name)} {keep}")
