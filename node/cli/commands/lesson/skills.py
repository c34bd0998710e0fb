"""``lesson skills``: lists the skills and commands that this machine lacks, shows one, and installs it on a person's
word.
"""

from __future__ import annotations

import argparse
import shlex
from typing import Any

from mesh.base.errors import Refused
from mesh.base.printable import escaped_exactly
from node.cli.console import Console, counted, shown
from node.cli.table import cut
from node.cli.text_width import width_of
from node.cli.unheard import warn_unheard

SLOW_S = 120.0
"""Longest wait for the node, which asks the other machines and reads transcripts."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``skills``."""
    parser.set_defaults(act=_list)
    inner = parser.add_subparsers()
    inner.add_parser("list").set_defaults(act=_list)
    show = inner.add_parser("show")
    install = inner.add_parser("install")
    for one, act in ((show, _show), (install, _install)):
        one.add_argument("name", metavar="NAME", help="its name in the list")
        one.add_argument("--from", dest="source", metavar="MACHINE", help="take it from this machine")
        one.set_defaults(act=act)
    install.add_argument(
        "--digest",
        metavar="DIGEST",
        help="do not ask: install it if it is what `lesson skills show` printed with this digest",
    )


def _list(_: argparse.Namespace, console: Console) -> int:
    return console.show(console.call("lesson.skills.list", timeout_s=SLOW_S), _print_skills)


def _print_skills(console: Console, found: Any) -> None:
    groups: dict[tuple[str, str], list[Any]] = {}
    for row in found["skills"]:
        groups.setdefault(
            (shown(row["name"]), shown(f"stays there: {row['withheld']}" if row["withheld"] else row["about"])), []
        ).append(row)
    width = min(40, max((width_of(name) for name, _ in groups), default=0))
    for (name, about), rows in groups.items():
        source = (
            f"typed {rows[0]['typed']} times"
            if rows[0]["typed"]
            else "on " + shown(", ".join(row["from"] for row in rows))
        )
        console.text(f"{name:<{width}}  {source}")
        console.text("  " + cut(about, 150), indent=2)
    console.flush()
    warn_unheard(console, [one["name"] for one in found["unheard"]], "skills")
    for one in found["unheard"]:
        console.note(f"  {shown(one['reason'])}")
    for one in found["cut"]:
        console.warn(shown(one["reason"]))
    if groups:
        console.note("to read one and install it: hivemesh lesson skills install NAME")
    elif not found["unheard"] and not found["cut"]:
        console.note("no other machine has a skill or command that this one lacks, and no prompt was typed five times")


def _fetch(arguments: argparse.Namespace, console: Console) -> Any:
    found: Any = console.call(
        "lesson.skills.show", {"name": arguments.name, "from": arguments.source}, timeout_s=SLOW_S
    )
    if console.as_json:
        return found
    for file in found["files"]:
        for path in (file["path"], *file["copies"]):
            console.line(f"--- {shown(path)}")
        # The margin tells a file's lines from those of this command.
        for line in file["text"].removesuffix("\n").split("\n"):
            console.line(f"| {escaped_exactly(line.removesuffix(chr(13)).expandtabs(4))}")
    console.line()
    source = f"from {shown(found['from'])}" if found["from"] else "made of a prompt that you repeat"
    console.text(
        f"{found['name']}, {source}: {counted(len(found['files']), 'file')}, "
        f"{counted(sum(len(file['text'].splitlines()) for file in found['files']), 'line')}"
    )
    for file in found["files"]:
        for caution in file["cautions"]:
            console.text(f"Caution: {shown(file['path'].rpartition('/')[2])} {caution}.")
    console.flush()
    return found


def _exact_command(arguments: argparse.Namespace, found: Any) -> str:
    return shlex.join(
        [
            "hivemesh",
            "lesson",
            "skills",
            "install",
            found["name"],
            *["--from", arguments.source or ""] * bool(arguments.source),
            "--digest",
            found["digest"],
        ]
    )


def _show(arguments: argparse.Namespace, console: Console) -> int:
    found = _fetch(arguments, console)
    return console.show(found, lambda *_: console.note(f"to install exactly this: {_exact_command(arguments, found)}"))


def _install(arguments: argparse.Namespace, console: Console) -> int:
    digest = arguments.digest
    if digest is None:
        seen = _fetch(arguments, console)
        if not console.asks_person():
            raise Refused(
                "nothing is installed unread: answer on a terminal without --yes, or give the digest",
                reason="needs_yes",
                hint=_exact_command(arguments, seen),
            )
        console.confirm("Install it? Your agents will follow these instructions.", "nothing was installed")
        digest = seen["digest"]
    found: Any = console.call(
        "lesson.skills.install", {"name": arguments.name, "from": arguments.source, "digest": digest}, timeout_s=SLOW_S
    )
    return console.show_text(found, f"installed {found['name']}: {counted(len(found['files']), 'file')}")
