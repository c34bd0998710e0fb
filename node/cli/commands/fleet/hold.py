"""``fleet hold|release|holds``: keeps new work from starting."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from typing import Any

from node.base.operations.unheard import absent_labels, unheard_note
from node.base.projects.work_tree import working_folder
from node.cli.console import Console, counted, shown
from node.cli.names.labels import known_machines, named_by_label
from node.cli.names.resolve import session_named
from node.cli.table import Column, local_time, print_table
from node.cli.unheard import role_note
from node.sessions.share.named_repositories import note_named


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``fleet hold``."""
    parser.add_argument("--reason", metavar="TEXT", help="a reason, which is shown with each task that waits")
    declare_release(parser)
    parser.set_defaults(operation="hold.on")


def declare_release(parser: argparse.ArgumentParser) -> None:
    """Declare ``fleet release``."""
    declare_holds(parser)
    scope = parser.add_mutually_exclusive_group()
    scope.add_argument("--here", action="store_true", help="only this machine")
    scope.add_argument("--project", metavar="P", help="only the tasks of this project, on all machines")
    scope.add_argument("--sessions", action="store_true", help="also pause, or resume, the agents that run now")
    parser.set_defaults(operation="fleet.release")


def declare_holds(parser: argparse.ArgumentParser) -> None:
    """Declare ``fleet holds``."""
    parser.set_defaults(
        act=_hold, operation="fleet.holds", reason=None, here=False, project=None, sessions=False, session=None
    )


def _hold(arguments: argparse.Namespace, console: Console) -> int:
    operation = arguments.operation
    args = {name: getattr(arguments, name) for name in ("here", "project", "sessions", "reason")}
    args["session"] = arguments.session and session_named(console, arguments.session)
    if operation == "hold.on" and arguments.project:
        note_named(console.home.gate_dir, [arguments.project], working_folder())
    found: Any = console.call(operation, args)
    console.show(found, _print_holds, operation)
    is_resume = arguments.session and operation == "fleet.release"
    if is_resume and not (found["ended"] or found["resumed"] or console.as_json):
        console.note("if a spending limit has stopped it, allow more in: hivemesh inbox")
    return 0


def _print_holds(console: Console, found: Any, operation: str) -> None:
    if operation == "fleet.release":
        _print_ended(console, found)
    for hold in found["holds"]:
        console.text(("still " if operation == "fleet.release" else "") + _hold_text(hold), indent=2)
    if operation == "fleet.holds" and not found["holds"]:
        unheard = [one["name"] for one in found["machines"] if one["state"] == "unheard"]
        note = unheard_note(absent_labels(unheard, known_machines(console)), "holds")
        console.text(shown(note) or _without_holds(found))
    for one in found["paused"]:
        console.text(f"session {shown(one['session'][:13])} is paused by {shown(one['source'])}", indent=2)
    if found["waiting"]:
        console.text(f"{counted(found['waiting'], 'task')} {'waits' if found['waiting'] == 1 else 'wait'}")
    _print_machines(console, found["machines"])
    if not found["holds"] and (note := role_note(console, "all holds")):
        console.warn(note)
    if operation == "fleet.holds":
        _print_quota(console, found)
    console.flush()
    _print_advice(console, found, operation)


def _without_holds(found: Any) -> str:
    if agents := sorted({one["agent"] for one in found["quota"] if one["braked_until"]}):
        return shown(f"no hold is set, but tasks of {' and '.join(agents)} wait for quota")
    return "nothing is on hold here" if any(one["own_hold"] for one in found["machines"]) else "nothing is on hold"


def _subject(hold: Mapping[str, Any]) -> str:
    names = {
        "fleet": "the fleet",
        "machine": "this machine",
        "project": f"project {hold['project']}",
        "session": f"session {(hold['session'] or '')[:13]}",
    }
    return shown(names[hold["scope"]])


def _hold_text(hold: Mapping[str, Any]) -> str:
    reason = f'; reason: "{shown(hold["reason"])}"' if hold["reason"] else ""
    return (
        f"on hold: {_subject(hold)}, set {'by an agent ' * hold['by_agent']}on {shown(hold['by'])} at "
        f"{local_time(hold['since'])}{reason}"
    )


def _print_ended(console: Console, found: Mapping[str, Any]) -> None:
    if found["ended"]:
        starting = f"{counted(found['starting'], 'task')} {'starts' if found['starting'] == 1 else 'start'}"
        only_sessions = all(one["scope"] == "session" for one in found["ended"])
        subjects = ", ".join(dict.fromkeys(map(_subject, found["ended"])))
        console.text(f"released {subjects}; {'the next tool call passes' if only_sessions else starting}")
    else:
        console.text("the session is not paused any more" if found["resumed"] else "there was no such hold")


def _print_machines(console: Console, machines: list[dict[str, Any]]) -> None:
    def note(one: Mapping[str, Any]) -> str:
        if one["state"] == "unheard":
            return "not heard of; it follows when it is back"
        return "local hold; there: hivemesh fleet release --here" if one["own_hold"] and one is not machines[0] else ""

    machines = named_by_label(console, machines)
    notes = any(map(note, machines))
    heads = [Column("MACHINE", least=10), Column("STATE"), *[Column("NOTE")] * notes]
    print_table(console, heads, [[one["name"], one["state"], *[note(one) or None] * notes] for one in machines])


def _print_quota(console: Console, found: Mapping[str, Any]) -> None:
    rows = [
        (
            one["agent"],
            one["login"],
            one["window"],
            f"{one['used_pct']:.0f} %",
            local_time(one["at"]),
            one["braked_until"] and local_time(one["braked_until"]),
        )
        for one in found["quota"]
    ]
    if rows:
        console.line()
        print_table(
            console, ("AGENT", Column("LOGIN", least=8), "WINDOW", "USED", Column("READ AT", 1), "PAUSED UNTIL"), rows
        )
    for sentence in found["unmeasured"]:
        console.text(shown(sentence), indent=2)
        if sentence.endswith("only once it is used up"):
            console.text(console.advice("to see it earlier: hivemesh init --status-line"), indent=2)


def _print_advice(console: Console, found: Mapping[str, Any], operation: str) -> None:
    if found["trouble"]:
        console.warn(f"warning: holds cannot be stored or passed on: {shown(found['trouble'])}")
    if operation != "hold.on":
        return
    if any(one["scope"] != "session" for one in found["holds"]):
        console.note("what has begun finishes; to start again: hivemesh fleet release")
