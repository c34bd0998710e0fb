"""``lesson export --claude`` and ``lesson sync``: change Claude Code's files, here and on the user's other machines."""

from __future__ import annotations

import argparse
import os
from typing import Any

from mesh.base.errors import Usage
from mesh.base.printable import escaped_exactly
from node.cli.console import Console, counted, shown

_SLOW_S = 600.0
_EXPORT = "lesson.export.claude"
_MISSED = {"away": "away; run this again when it is back"}


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare the subcommands of this module."""
    sync = inner.add_parser("sync")
    sync.add_argument("names", nargs="*", metavar="NAME", help="CLAUDE.md, rules, skills or skills/NAME (default: all)")
    way = sync.add_mutually_exclusive_group(required=True)
    way.add_argument("--mine", action="store_true", help="offer them; a person there accepts them in the inbox")
    way.add_argument("--undo", action="store_true", help="put back what the last accepted offer replaced here")
    sync.add_argument("--to", metavar="MACHINE", help="only to this machine")
    sync.set_defaults(act=_sync)


def add_export_options(parser: argparse.ArgumentParser) -> None:
    """Declare the options of ``lesson export --claude``."""
    parser.add_argument(
        "--claude",
        dest="into_agent",
        nargs="*",
        metavar="LESSON",
        help="write these into Claude Code's files instead (default: all accepted ones)",
    )
    parser.add_argument(
        "--as",
        dest="form",
        choices=("rules", "md"),
        help="as permission rules, or into CLAUDE.md (default: by category)",
    )
    parser.add_argument("--undo", nargs="*", metavar="LESSON", help="take exported lessons out again (default: all)")
    parser.add_argument("--dry-run", action="store_true", help="only show what would change")


def export(arguments: argparse.Namespace, console: Console) -> int:
    """Show an export or its undo, ask, and write it."""
    undo = arguments.undo is not None
    if arguments.into_agent is None or (undo and arguments.form):
        raise Usage(
            "--as, --undo and --dry-run need --claude" if arguments.into_agent is None else "--undo takes no --as"
        )
    try:
        cwd = os.getcwd()
    except OSError:
        raise Usage("the current folder no longer exists") from None
    named = [*arguments.into_agent, *(arguments.undo or ()), *filter(None, [arguments.file])]
    request = {"lessons": named, "form": arguments.form, "undo": undo, "cwd": cwd}
    found: Any = console.call(_EXPORT, request, timeout_s=_SLOW_S)
    other_file = found.get("other_file")
    if other_file and not arguments.dry_run and console.asks_person():
        question = f"This project has {other_file}, which Codex reads too. Write the lessons there?"
        request["into_shared"] = console.ask(question, default=True)
        found = console.call(_EXPORT, request, timeout_s=_SLOW_S)
    if not console.as_json:
        _print_plan(console, found)
    count = counted(len(found["files"]), "file")
    if not arguments.dry_run:
        if found["files"]:
            _confirm(console, f"Change {count}?")
        found = console.call(_EXPORT, request | {"plan": found["plan"]}, timeout_s=_SLOW_S)
    console.show(found, _print_written, count, undo)
    return int(undo and bool(found["skipped"]))


def _print_written(console: Console, found: Any, count: str, undo: bool) -> None:
    if found["written"]:
        console.text(
            console.advice(
                f"changed {count}" + ("" if undo else "; to take it back: hivemesh lesson export --claude --undo")
            )
        )
    elif not found["files"]:
        console.line("nothing was changed")


def _print_plan(console: Console, found: Any) -> None:
    for file in found["files"]:
        console.line(shown(file["file"]))
        for sign, part in (("-", "removed"), ("+", "added")):
            for one in file[part]:
                text = one["text"] if one["form"] == "note" else f"{one['form']} {one['text']}"
                console.text(f"  {sign} {one['lesson']}  {escaped_exactly(text)}", indent=14)
    console.flush()
    for one in found["skipped"]:
        console.warn(shown(f"{one['lesson']} is left out: {one['reason']}"))
    for note in found["notes"]:
        console.note(shown(note))


def _confirm(console: Console, question: str) -> None:
    console.flush()
    console.confirm(question, "nothing was changed")


def _sync(arguments: argparse.Namespace, console: Console) -> int:
    names = [name.rstrip("/") for name in arguments.names]
    if arguments.undo:
        if arguments.to or len(names) > 1:
            raise Usage("--undo takes one NAME at most, and no --to")
        return _undo(console, names[0] if names else None)
    found: Any = console.call("lesson.sync", {"names": names, "to": arguments.to}, timeout_s=_SLOW_S)
    console.show(found, _print_sent)
    machines = found["machines"]
    if any(one["state"] != "refused" for machine in machines for one in machine["offers"]) or not (
        machines or found["withheld"]
    ):
        return 0
    return 4 if machines and all(machine["state"] == "away" for machine in machines) else 5


def _print_sent(console: Console, found: Any) -> None:
    if not found["machines"]:
        console.text(
            "you have no other machine that may read your files; --to names a worker"
            if found["offers"]
            else shown(f"nothing to offer in {found['folder']}")
        )
    for machine in found["machines"]:
        lines = []
        for state, words in (("offered", "offered"), ("same", "already has")):
            if names := [one["name"] for one in machine["offers"] if one["state"] == state]:
                lines.append(f"{words} {', '.join(names)}")
        lines += [f"refused {one['name']}: {one['reason']}" for one in machine["offers"] if one["state"] == "refused"]
        if machine["state"] != "reached":
            lines.append(_MISSED.get(machine["state"], f"refused: {machine['reason']}"))
        for line in lines:
            console.text(shown(f"{machine['name']}: {line}"))
    console.flush()
    for one in found["withheld"]:
        console.warn(shown(f"{one['name']} stays here: {one['reason']}"))
    if any(one["state"] == "offered" for machine in found["machines"] for one in machine["offers"]):
        console.note("nothing changes until you accept it there: hivemesh inbox")


def _undo(console: Console, name: str | None) -> int:
    found: Any = console.call("lesson.sync.undo", {"name": name}, timeout_s=_SLOW_S)
    if not console.as_json:
        for line in found["diff"].split("\n"):
            console.line(escaped_exactly(line.expandtabs()))
    edited = "It has changed since; a copy will be kept. " * bool(found["kept"])
    _confirm(console, f"{edited}Put back the earlier {shown(found['name'])}?")
    found = console.call("lesson.sync.undo", {"name": name, "plan": found["plan"]}, timeout_s=_SLOW_S)
    return console.show(found, _print_undone)


def _print_undone(console: Console, found: Any) -> None:
    console.text(f"put back the earlier {shown(found['name'])}")
    for path in found["kept"]:
        console.text(f"the later version is in {shown(path)}")
