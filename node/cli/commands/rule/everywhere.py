"""Changes the rules for all machines with the node up or down, and says which machines a change binds."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Any

from mesh.base.clock import read_clock
from node.base.config.gate_rules import parse_rule_untrusted
from node.base.config.shared_rules import changed, read_shared, store_shared, why_local
from node.base.operations.caller import refuse_agents_here
from node.base.projects.clones import read_clones
from node.base.projects.work_tree import working_folder
from node.cli.console import Console, shown
from node.cli.names.labels import named_by_label
from node.cli.shared.node.offline_change import open_change, write_journal
from node.hooks.gate.rules.unmatched import find_unmatched
from node.inbox.notices.rule_handlers import changes
from node.sessions.share.named_repositories import note_named, project_of_line

Machines = list[dict[str, Any]] | None
"""The state of each of the owner's machines, this one first; None while the node is down."""

_NODE_DOWN = (
    "HiveMesh is not running here, so only sessions with hooks follow this now. Running tasks and sandboxed terminals "
    "get it after: hivemesh up -d"
)
_STATES = {
    "away": "{name} is away, and gets this when it is back",
    "unheard": "{name} has not confirmed this yet; to check: hivemesh rule",
    "refused": "not applied on {name}: this machine is neither member nor viewer; type the command on one that is",
    "lifted": "{name} does not apply a line that was removed there, but kept here; compare `hivemesh rule` on both, "
    "then remove it here or add it again",
}


def shared_lines(console: Console) -> list[str]:
    """List the lines for all machines that are in force here."""
    return read_shared(console.home.gate_dir).texts


def change_everywhere(console: Console, add: Sequence[str] = (), remove: Sequence[str] = ()) -> Machines:
    """Add and remove lines in one step.

    Raises:
        Usage, Refused, OurFault: Nothing has changed.
    """
    home, projects = console.home, sorted(set(map(project_of_line, add)) - {""})
    note_named(home.gate_dir, projects, working_folder())
    for project in projects:
        if not read_clones(home.gate_dir).repositories(project):
            console.note(
                f"no repository named {project} is known yet, so a clone with another name is not covered; "
                "to fix that, repeat this in its folder"
            )
    if console.has_node():
        found: Any = console.call(
            "rule.everywhere", {"add": list(add), "remove": list(remove), "folder": working_folder()}
        )
        return list(found)
    refuse_agents_here("rule everywhere", home)
    with open_change(console):
        before = read_shared(home.gate_dir)
        store_shared(home.gate_dir, after := changed(before, add, remove, read_clock().wall_ms))
        write_journal(console, list(changes(before.texts, after.texts)), by="person", everywhere=True)
    return None


def ask_machines(console: Console, lines: Sequence[str]) -> Machines:
    """Return where some lines for all machines hold."""
    if not console.has_node():
        return None
    found: Any = console.call("rule.machines", {"lines": list(lines), "folder": working_folder()})
    return list(found)


def print_reach(console: Console, machines: Machines, verb: str = "applies to") -> None:
    """Name the machines that follow a change after ``verb``, if there is one, and each other with the reason."""
    console.flush()
    if machines is None:
        if verb:
            console.warn(_NODE_DOWN)
            console.warn("it reaches your others once HiveMesh runs here")
        return
    machines = named_by_label(console, machines)
    follow = [one for one in machines if one["state"] == "bound" and not one["keeps"]]
    names = [one["name"] for one in follow if verb != "applies to" or one.get("enforced")]
    if verb and names:
        later = ", and each machine that you add" * (len(machines) == 1 and verb == "applies to")
        console.warn(shown(f"{verb} {', '.join(names)}{later}"))
    for one in machines:
        if verb == "applies to" or (not verb and shared_lines(console)):
            _print_gaps(console, one)
        if one["state"] != "bound":
            console.warn(shown(_STATES[one["state"]].format(name=one["name"])))
        for line in one["keeps"]:
            console.warn(shown(f"{one['name']} keeps the removed line: {line}"))
        if one["keeps"]:
            console.warn(shown(f"  remove it on {one['name']}, or let this machine control sessions there:"))
            console.warn(shown(f"  {one['mend']}"), quotes=True)


def _print_gaps(console: Console, machine: dict[str, Any]) -> None:
    if gaps := machine.get("gaps"):
        console.warn(shown(f"not enforced for all agents on {machine['name']}:"))
    for gap in gaps or ():
        console.warn(shown(f"  {gap['text']}"))
        if gap["fix"]:
            console.warn(
                shown(f"    to fix{', type there' if gap['fix_on'] else ''}: {gap['fix']}"), quotes=bool(gap["fix_on"])
            )


def _check_enforced_here(console: Console) -> bool:
    """Return whether this machine reports that its rules reach all its agents; if not, say what escapes."""
    if (machines := ask_machines(console, ())) is None:
        console.note(_NODE_DOWN)
        return False
    _print_gaps(console, machines[0])
    return bool(machines[0].get("enforced"))


def print_local(console: Console, *lines: str) -> None:
    """Say that lines are only for this machine, what escapes them here, and how they are widened if they can be."""
    console.flush()
    rules = list(map(parse_rule_untrusted, lines))
    if any(rule.action in ("deny", "ask", "limit") for rule in rules) and not _check_enforced_here(console):
        reach = "set only on this machine"
    else:
        reach = "applies only to this machine" if len(rules) == 1 else "they apply only to this machine"
    if all(why_local(rule) or find_unmatched(rule.text) for rule in rules):
        console.note(reach)
    elif len(rules) > 1:
        console.note(f"{reach}; to apply them everywhere, repeat this with --everywhere")
    else:
        console.note(f"{reach}; to apply it everywhere:")
        console.note(f"  {widening_command(console, rules[0].text)}", quotes=True)


def widening_command(console: Console, line: str) -> str:
    """Return the command that makes a line bind all machines."""
    return shown(console.advice("hivemesh rule add --everywhere ") + shlex.quote(line))
