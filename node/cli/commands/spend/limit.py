"""``spend limit``: lists, sets and removes the user's own ``limit`` rules by plain options."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from mesh.base.errors import Usage
from node.base.agents.registry import names_with
from node.base.config.gate_rules import MEASURES, InvalidRule, format_rule, parse_rule_untrusted
from node.cli.amounts import typed_usd
from node.cli.commands.rule.command import add_rule, remove_own_rule, warn_unprotected, widen
from node.cli.commands.rule.everywhere import Machines, ask_machines, print_reach, shared_lines, widening_command
from node.cli.console import Console, shown
from node.cli.shared.agents.coverage import print_coverage, print_endless_turns
from node.cli.table import print_table
from node.inbox.notices.rule_handlers import own_lines

Pairs = Mapping[str, str]
_SCOPE = ("per", "project", "agent")
_FIELDS = (*MEASURES, *_SCOPE, "then")
_UNITS = {"usd": "${}", "tokens": "{} tokens", "quota": "{}% of quota"}
_EXAMPLE = "hivemesh spend limit 20 --per day"


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this command."""
    parser.add_argument(
        "usd", metavar="USD", nargs="?", type=typed_usd, help="dollars; without an amount, the limits are listed"
    )
    parser.add_argument("--tokens", metavar="N", help="tokens instead of dollars, such as 20m")
    parser.add_argument("--quota", metavar="PERCENT", help="percent of a subscription's quota instead")
    parser.add_argument("--per", choices=("session", "task", "project", "day", "week"), help="what the amount is for")
    parser.add_argument("--project", metavar="P", help="only this project")
    parser.add_argument("--agent", choices=names_with("hook"), help="only this agent")
    parser.add_argument("--then", choices=("ask", "pause", "stop", "end"), help="action; default: as before, or pause")
    parser.add_argument("--remove", action="store_true", help="remove the limit that matches the other options")
    parser.set_defaults(act=_limit)


def _limit(arguments: argparse.Namespace, console: Console) -> int:
    given = {name: value for name in _FIELDS if (value := getattr(arguments, name)) is not None}
    added, removed, shared = None, [], shared_lines(console)
    to_all: list[str] = []
    if arguments.remove:
        removed = [_only_match(console, given)]
    elif given.keys() & MEASURES:
        new = _checked(given)
        earlier = {line: old for line, old in _limits(console, {}).items() if _subject(old) == _subject(new)}
        if earlier and "then" not in given:
            new["then"] = next(iter(earlier.values()))["then"]
        added, removed = format_rule("limit", new), [line for line, old in earlier.items() if old != new]
        # A quota is that of this machine's login, so it stays here unless the person has widened it.
        if "quota" in new and earlier.keys().isdisjoint(shared):
            added = add_rule(added, console)["rule"]
        else:
            to_all = [added]
    # The new line first, so that agents are never without a limit.
    from_all = [line for line in removed if line in shared]
    machines: Machines = widen(console, to_all, from_all) if to_all or from_all else None
    for line in set(removed).intersection(own_lines(console.home)):
        remove_own_rule(line, console)
    limits, shared = _limits(console, {} if added or removed else given), shared_lines(console)
    rows = [
        {"rule": line, **dict.fromkeys(_FIELDS), **pairs, "everywhere": line in shared}
        for line, pairs in limits.items()
    ]
    listed = [line for line in limits if line in shared]
    if not (to_all or from_all):
        machines = ask_machines(console, listed)
    console.show({"limits": rows, "added": added, "removed": removed, "machines": machines}, _print_limits)
    print_reach(
        console,
        machines if to_all or from_all or listed else None,
        "applies to" if to_all else "no longer applies to" * bool(from_all),
    )
    for line in (line for line in limits if line not in shared):
        console.note("one limit is set only on this machine; to apply it everywhere:")
        console.note(f"  {widening_command(console, line)}", quotes=True)
    if added:
        print_coverage(console)
        if limits[added]["then"] in ("pause", "stop"):
            print_endless_turns(console, limits[added].get("agent"))
    if rows:
        warn_unprotected(console)
        if not console.has_node():
            console.note("until HiveMesh runs, every call under a limit asks: hivemesh up -d")
    return 0


def _checked(given: Pairs) -> dict[str, str]:
    """Return the pairs of a new limit in the form in which rules have them."""
    if not given.keys() & {"per", "quota"}:
        raise Usage("a limit needs --per session, task, project, day or week", hint=_EXAMPLE)
    try:
        return dict(parse_rule_untrusted(format_rule("limit", {**given, "then": given.get("then", "pause")})).pairs)
    except InvalidRule as error:
        raise Usage(f"this limit is not valid: {error.why}", hint=_EXAMPLE) from None


def _subject(pairs: Pairs) -> tuple[object, ...]:
    """Return what a limit counts; a new limit replaces those that count the same."""
    return pairs.keys() & MEASURES, *map(pairs.get, _SCOPE)


def _limits(console: Console, wanted: Pairs) -> dict[str, Pairs]:
    found: dict[str, Pairs] = {}
    for line in (*own_lines(console.home), *shared_lines(console)):
        with suppress(InvalidRule):
            rule = parse_rule_untrusted(line)
            if rule.action == "limit" and all(rule.pairs.get(name) == value.lower() for name, value in wanted.items()):
                found[line] = rule.pairs
    return found


def _only_match(console: Console, given: Pairs) -> str:
    lines = list(_limits(console, given))
    if not lines:
        raise Usage("no limit matches", hint="list them: hivemesh spend limit")
    if len(lines) > 1:
        raise Usage(
            f"{len(lines)} limits match",
            hint="add the amount, --per or --project, or remove it by its number in: hivemesh rule list",
        )
    return lines[0]


def _print_limits(console: Console, found: Any) -> None:
    for line in found["removed"]:
        console.text(f"removed: {shown(line)}")
    rows = [
        (
            *(unit.format(row[name]) for name, unit in _UNITS.items() if row[name]),
            *map(row.get, (*_SCOPE, "then")),
            "all" if row["everywhere"] else "this one",
        )
        for row in found["limits"]
    ]
    titles = ("LIMIT", "PER", "PROJECT", "AGENT", "THEN", "MACHINES")
    print_table(console, titles, rows, empty=f"no limits; to set one: {_EXAMPLE}")
