"""``lesson share add|remove|list``: decide and show which lessons other people get."""

from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence
from typing import Any

from node.base.projects.work_tree import working_folder
from node.cli.commands.lesson.show_mute import declare_trust
from node.cli.console import Console, counted, shown

REASONS = {
    "personal": "the class is personal",
    "class": "the class is not in hive.share_categories",
    "tool": "the tool is in hive.exclude_tools",
    "secret": "a field contains a secret",
    "limit": "over the limit of size or number",
    "role": "this machine lacks the role member",
    "hidden": "hidden",
    "not_accepted": "nobody has accepted the text (hivemesh lesson accept LESSON)",
}
"""Reasons why a lesson is withheld, in words."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``lesson share``."""
    inner = parser.add_subparsers(required=True)
    declare_trust(inner.add_parser("trust"))
    for name, option, whom in (
        ("add", "--with", "the person; without one, the lessons are no longer hidden"),
        ("remove", "--from", "only from this person; default: from everybody"),
    ):
        one = inner.add_parser(name)
        one.add_argument("lesson", nargs="?", metavar="LESSON", help="id of one lesson, or the start of the id")
        one.add_argument("--project", metavar="NAME", help="all lessons of this project, later ones too")
        one.add_argument("--language", metavar="NAME", help="all lessons for this language, later ones too")
        one.add_argument("--global", action="store_true", help="all global lessons, later ones too")
        one.add_argument(option, dest="person", metavar="PERSON", help=whom)
        one.set_defaults(act=_change, operation=f"lesson.share.{name}")
    preview = inner.add_parser("list")
    preview.add_argument("--with", dest="person", metavar="PERSON", help="only what this person gets")
    preview.set_defaults(act=_list)


def _change(arguments: argparse.Namespace, console: Console) -> int:
    args = {name: getattr(arguments, name) for name in ("lesson", "project", "language", "global", "person")}
    found: Any = console.call(arguments.operation, args | {"folder": working_folder()})
    console.show(found, _print_changed, arguments)
    if pending := [one["name"] for one in found["machines"] if one["state"] == "pending"]:
        console.warn(
            shown(f"warning: not confirmed by {', '.join(pending)}; the change applies there after the next sync")
        )
    return 0


def _print_changed(console: Console, found: Any, arguments: argparse.Namespace) -> None:
    console.text(
        shown(f"{_target(found)}: shared with {', '.join(map(_person, found['people'])) or 'no other person'}")
    )
    console.flush()
    if not found["offered"] and (arguments.project or arguments.language):
        console.warn("warning: this machine has learned no such lesson yet; check the name: hivemesh lesson list")
    for reason in found["withheld"] if found["people"] else ():
        console.warn(f"warning: {'it is' if found['lesson'] else 'some are'} withheld: {REASONS[reason]}")


def _list(arguments: argparse.Namespace, console: Console) -> int:
    return console.show(console.call("lesson.share.list", {"person": arguments.person}), _print_preview, arguments)


def _print_preview(console: Console, found: Any, arguments: argparse.Namespace) -> None:
    if arguments.person is None:
        _print_lessons(console, "To your own machines", found["own_machines"])
    for one in found["people"]:
        _print_lessons(console, f"To {_person(one)}", one["lessons"])
    if not found["people"]:
        console.line("To other people: nothing from this machine")
    if arguments.person is None:
        _print_exceptions(console, found)
    console.flush()
    if others := ", ".join(one["name"] for one in found.get("other_machines", ())):
        console.warn(shown(f"each machine sends the lessons that it learned; also run this command on {others}"))
    if found["suspended"]:
        console.warn(
            "warning: shares are suspended after a restore; link this machine to another of yours, or share again"
        )


def _print_exceptions(console: Console, found: Mapping[str, Any]) -> None:
    for whom, head in (("people", "Withheld from other people"), ("all", "Only on this machine")):
        if rows := [row for row in found["withheld"] if row["from"] == whom]:
            _print_lessons(console, head, rows)
    if found["choices"]:
        console.line("Set by lesson share add and remove:")
    for one in found["choices"]:
        state = {"hidden": "hidden from", "shared": "shared with", "suspended": "suspended for"}[one["state"]]
        console.text("  " + shown(f"{_target(one)}: {state} {_person(one) if one['person_id'] else 'everybody'}"))


def _print_lessons(console: Console, head: str, rows: Sequence[Mapping[str, Any]]) -> None:
    """Print lessons in full: a table would cut the very text that the user wants to check."""
    console.text(shown(f"{head}: {counted(len(rows), 'lesson')}"))
    for row in rows:
        what = row["stance"] if row["category"] == "permission" else row["category"]
        subject = "" if row["category"] == "lesson" else f"  {row['tool']}({row['pattern']})"
        console.text(
            "  " + shown(f"{row['lesson']}  {row['scope']}  {what} {row['positive']}/{row['negative']}{subject}"),
            indent=12,
        )
        for name, value in (
            ("text", row["text"]),
            ("files", ", ".join(row["files"])),
            ("why", REASONS.get(row.get("reason", ""))),
        ):
            if value:
                console.text(" " * 12 + shown(f"{name}: {value}"))


def _target(found: Mapping[str, Any]) -> str:
    if found["lesson"]:
        return f"lesson {found['lesson']}"
    return "global lessons" if found["scope"] == "global" else f"lessons of {found['scope'].replace(':', ' ')}"


def _person(found: Mapping[str, Any]) -> str:
    return f"{found['person']}~{found['person_id'][:4]}"
