"""The tree of commands as the help shows it: their texts, and their arguments."""

from __future__ import annotations

import argparse
import os
import tomllib
from collections.abc import Sequence
from functools import cache
from typing import NamedTuple

from node.cli.commands import command_parser, split_command
from node.cli.parser import ArgumentParser


class Text(NamedTuple):
    """The help of one command.

    Attributes:
        about: Its line in the list of its parent.
        title: The first line of its own help, if ``about`` does not stand alone.
        usage: What follows its name, if the parser's operands do not say it.
        text: Paragraphs.
        examples: Command lines; a comment can follow `` # ``.
        settings: Settings that govern it.
        guide: A page of the manual; default: that of its parent.
        hidden: Only programs call it.
    """

    about: str
    title: str = ""
    usage: Sequence[str] = ()
    text: str = ""
    examples: Sequence[str] = ()
    settings: Sequence[str] = ()
    guide: str = ""
    hidden: bool = False


@cache
def all_texts() -> dict[str, Text]:
    """Read the texts, by the words of each command."""
    with open(os.path.join(os.path.dirname(__file__), "commands.toml"), "rb") as file:
        entries = tomllib.load(file)
    found: dict[str, Text] = {}
    for path, entry in entries.items():
        parent = found.get(path.rpartition(" ")[0])
        found[path] = Text(**{"guide": parent.guide if parent else "", **entry})
    return found


def load_texts() -> dict[str, Text]:
    """Return the texts of the commands that are not hidden."""
    return {path: text for path, text in all_texts().items() if not text.hidden}


def children(path: str) -> dict[str, Text]:
    """Return the sub-commands of a command by their last word, and the options that make another command of it."""
    return {one.rpartition(" ")[2]: text for one, text in load_texts().items() if one.rpartition(" ")[0] == path}


def find_command(words: list[str]) -> tuple[str, list[str]]:
    """Split a line into its command in the help, which is empty if it has none, and the rest."""
    texts = all_texts()
    count = next((count for count in range(min(len(words), 4), 0, -1) if " ".join(words[:count]) in texts), 0)
    path, rest = " ".join(words[:count]), words[count:]
    option = next((word for word in rest if word.startswith("--") and f"{path} {word}" in texts), None)
    return (f"{path} {option}", [word for word in rest if word != option]) if option else (path, rest)


@cache
def _shared_parser(name: str) -> ArgumentParser:
    """Build a parser once, because a search reads the options of all its sub-commands."""
    return command_parser(name)


def parser_at(path: str) -> ArgumentParser | None:
    """Return the parser of a command; None for a group that has none."""
    name, rest = split_command(path.split())
    if not name:
        return None
    parser = _shared_parser(name)
    for word in rest:
        parser = parser.subcommands().get(word, parser)
    return parser


def arguments_at(path: str) -> list[argparse.Action]:
    """List the operands and options of a command."""
    parser = parser_at(path)
    return parser.arguments() if parser else []
