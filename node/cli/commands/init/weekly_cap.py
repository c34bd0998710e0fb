"""The weekly cap of ``init``: one ``limit`` line for all machines, or with the option for this one."""

from __future__ import annotations

import re
from collections.abc import Iterable

from mesh.base.errors import Usage
from node.base.config.gate_rules import InvalidRule, format_rule, parse_rule_untrusted
from node.cli.amounts import typed_usd
from node.cli.commands.rule.command import add_rule, remove_own_rule
from node.cli.commands.rule.everywhere import change_everywhere, print_reach, shared_lines
from node.cli.console import Console
from node.inbox.notices.rule_handlers import own_lines


def cap_line(amount: str) -> str:
    """Write the line for an amount of dollars; empty for 0.

    Raises:
        Usage: It is no amount.
    """
    if re.fullmatch(r"0+(\.0+)?", amount := typed_usd(amount)):
        return ""
    try:
        return str(parse_rule_untrusted(format_rule("limit", {"usd": amount, "per": "week", "then": "pause"})))
    except InvalidRule:
        raise Usage("the weekly cap must be an amount of dollars such as 50, or 0 for none") from None


def _caps(lines: Iterable[str]) -> list[str]:
    rules = {line: parse_rule_untrusted(line) for line in lines}
    return [
        line
        for line, rule in rules.items()
        if rule.pairs.keys() == {"usd", "per", "then"} and rule.pairs["per"] == "week"
    ]


def offer_cap(console: Console) -> None:
    """Ask for a cap, and set it for all machines."""
    if line := ask_cap(console):
        machines = change_everywhere(console, [line])
        console.text(f"weekly cap: {line}")
        print_reach(console, machines)


def ask_cap(console: Console) -> str | None:
    """Ask for a cap, unless there is one; returns its line, or None."""
    while not _caps([*own_lines(console.home), *shared_lines(console)]):
        console.warn("A limit counts what all your machines spend, and pauses agents on all of them.")
        answer = console.read_answer("Pause agents after how many dollars a week? [no limit]").strip()
        if answer.lower() in ("", "n", "no", "none"):
            break
        try:
            return cap_line(answer) or None
        except Usage as error:
            console.warn(error.message)
    return None


def set_cap(console: Console, line: str) -> str:
    """Put a line, or none, in place of this machine's earlier caps; returns a sentence about it."""
    earlier = _caps(own_lines(console.home))
    if line:
        add_rule(line, console)
    for old in earlier:
        if not line or parse_rule_untrusted(old) != parse_rule_untrusted(line):
            remove_own_rule(old, console)
    shared = "".join(f"; on all machines: {one}" for one in _caps(shared_lines(console)))
    return f"weekly cap: {line or 'none'}{shared}"
