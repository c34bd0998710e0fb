"""The code of a command is found under the name that the help gives it."""

from __future__ import annotations

import argparse
import ast
import re
from importlib.util import resolve_name
from pathlib import Path

from node.base.command_names import shown_spelling
from node.cli import commands
from node.cli.commands.help.texts import all_texts

FOLDER = Path(commands.__file__).parent
OTHER_TOOLS = {"claudectl", "anthrex"}
"""Their command lines are translated in ``node.cli.compat``."""
ELSEWHERE = {
    # Second names of a command.
    "job logs": "commands.logs",
    "machine invite": "commands.invite",
    "machine join": "commands.join",
    "machine show": "commands.show",
    "self down": "commands.down",
    "self status": "commands.status",
    "self up": "commands.up",
    "session list": "commands.fleet",
    # It explains lessons, as `lesson show` does.
    "rule test --lessons": "commands.lesson",
    # The full screen uses most commands, so it stands above them.
    "fleet tui": "tui",
}


def modules_of(command: str) -> set[str]:
    """Return the modules of a command's parser and of its handler; none for a noun that only has sub-commands."""
    name, rest = commands.split_command(command.split())
    if not name:
        return set()
    parser = commands.command_parser(name)
    for word in rest:
        for action in parser._actions:
            if isinstance(action, argparse._SubParsersAction):
                parser = action.choices.get(word, parser)
    handler = parser.get_default("act")
    return {
        resolve_name(f".{commands.COMMANDS[name].partition(':')[0]}", commands.__name__),
        getattr(handler, "__module__", ""),
    }


def test_the_files_and_folders_are_the_commands_of_the_help() -> None:
    names = {path.relative_to(FOLDER).parts[0].removesuffix(".py") for path in FOLDER.rglob("*.py")}
    assert names - {"__init__"} == {command.split()[0] for command in all_texts()} - OTHER_TOOLS


def test_each_sub_command_is_inside_its_command() -> None:
    misplaced = {}
    for command in all_texts().keys() - OTHER_TOOLS:
        place = ELSEWHERE.get(command, f"commands.{command.split()[0]}")
        modules = modules_of(command)
        if modules and not any(f"{module}.".startswith(f"node.cli.{place}.") for module in modules):
            misplaced[command] = modules
    assert not misplaced


def test_no_docstring_begins_with_a_spelling_that_the_help_hides() -> None:
    hidden = {}
    for path in FOLDER.rglob("*.py"):
        docstring = ast.get_docstring(ast.parse(path.read_text())) or ""
        named = re.match(r"``([a-z -]+)", docstring)
        if named and named[1] not in all_texts() and shown_spelling(named[1].split()) != named[1].split():
            hidden[path.name] = named[1]
    assert not hidden
