"""The plan of an import: its items, and the two kinds that every source has. Making a plan writes nothing."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Container
from typing import NamedTuple

from node.base.config.file import read_keys
from node.base.config.gate_rules import masked, parse_rule_untrusted
from node.base.config.settings import parse_setting, set_setting
from node.cli.commands.rule.command import add_rule, with_only_hosts
from node.cli.console import Console
from node.cli.shared.node.offline_change import open_change
from node.hooks.gate.rules.claudectl_import import Part


class Item(NamedTuple):
    """One thing that the other program keeps.

    Attributes:
        kind: ``setting``, ``rule``, ``role``, ``lesson`` or another noun.
        origin: Its key or name there.
        text: Its form here, without secrets; empty if it is skipped.
        note: Why it is skipped, or how it differs.
        write: Stores it; None if it is skipped or present already.
        needs_yes: True if it allows, runs or sends something, or replaces a value; ``--yes`` does not cover it.
        command: The command that stores it by hand.
        question: The text that is shown for that yes, if ``text`` hides too much.
        line: The whole line of a rule.
    """

    kind: str
    origin: str
    text: str = ""
    note: str = ""
    write: Callable[[], object] | None = None
    needs_yes: bool = False
    command: str = ""
    question: str = ""
    line: str = ""


class Plan(NamedTuple):
    """The files that were read, their items, and a last sentence for the user."""

    files: list[str]
    items: list[Item]
    advice: str = ""


def rule_item(console: Console, own: Container[str], origin: str, line: str, note: str = "") -> Item:
    """Plan a line of the user's rules, which has the lines ``own`` so far.

    Raises:
        Usage: The line is invalid.
    """
    rule, text = parse_rule_untrusted(line), masked(line)
    if line in own or str(rule) in own:
        return Item("rule", origin, text, note)
    command = console.advice("hivemesh rule add ") + (shlex.quote(line) if text == line else "-")
    # The question shows the host of a URL, and hides nothing that a shell would run.
    question = with_only_hosts(line)
    return Item(
        "rule",
        origin,
        text,
        note,
        lambda: add_rule(line, console),
        Part(origin, line).needs_yes,
        command,
        question,
        line,
    )


def setting_item(
    console: Console, origin: str, key: str, value: str, note: str = "", *, needs_yes: bool = False
) -> Item:
    """Plan a setting, given as for ``config set``; to replace a value that the user has set needs a yes.

    Raises:
        Usage: The key or the value is invalid.
    """
    parsed, stated, text = parse_setting(key, value), read_keys(console.home.config_file).get(key), f"{key} = {value}"
    if stated == parsed:
        return Item("setting", origin, text, note)

    def write() -> None:
        if console.has_node():
            console.call("config.set", {"key": key, "value": value, "how": "set"})
        else:
            with open_change(console):
                set_setting(console.home, key, value)

    note = "; ".join(filter(None, (note, "" if stated is None else "replaces the value that you have set")))
    command = console.advice("hivemesh config set ") + shlex.join([key, *["--"] * value.startswith("-"), value])
    return Item("setting", origin, text, note, write, needs_yes or stated is not None, command)
