"""``task files``: shows and changes which files the tasks of a clone get."""

from __future__ import annotations

import argparse

from node.base import replies
from node.cli.console import Console, shown
from node.cli.folder import current_folder
from node.cli.questions import call_and_ask

_WORDS = {True: "yes", False: "no", None: "not asked yet"}


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``task files``."""
    yes_no = ("yes", "no")
    parser.add_argument("--ignored", choices=yes_no, help="whether your commands get the ignored files")
    parser.add_argument("--agents", choices=yes_no, help="whether your agents' commands get them, and the private ones")
    parser.add_argument(
        "--keep", metavar="PATH", action="append", default=[], help="keep this file or folder here; repeatable"
    )
    parser.add_argument(
        "--send", metavar="PATH", action="append", default=[], help="send it even if private or kept here; repeatable"
    )
    parser.set_defaults(act=_files)


def _files(arguments: argparse.Namespace, console: Console) -> int:
    args = {name: getattr(arguments, name) for name in ("ignored", "agents", "keep", "send")}
    args |= {"cwd": current_folder(), "asks": console.asks_person()}
    return console.show(call_and_ask(console, replies.TASK_FILES, args, despite_yes=True), _print)


def _print(console: Console, found: replies.CloneFiles) -> None:
    for note in found["notes"]:
        console.warn(shown(note))
    for machine in found["machines"]:
        answers = f"{_WORDS[machine['commands']]}; for your agents' commands: {_WORDS[machine['agents']]}"
        console.line(f"ignored files on {shown(machine['name'])}: {answers}")
    if found["sent"]:
        console.line(f"ignored private files for your agents' commands: {_WORDS[found['agents_private']]}")
    builds = [path for path, is_sent in found["builds"].items() if is_sent]
    lists = {
        "private files and packages": found["sent"],
        "builds for delegated agents": builds,
        "kept here": found["kept"],
    }
    for title, paths in lists.items():
        console.line(f"{title}: {shown(', '.join(paths)) or 'none'}")
