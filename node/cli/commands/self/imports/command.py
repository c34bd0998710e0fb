"""``self import``: shows the plan of a source, asks, and writes it. A second run finds everything present."""

from __future__ import annotations

import argparse
import importlib
from collections import Counter
from contextlib import suppress

from mesh.base.errors import MeshError
from node.base.operations.caller import refuse_agents_here
from node.cli.commands.rule.command import add_rules
from node.cli.commands.self.imports.plan import Item, Plan
from node.cli.console import Console, counted, shown

SOURCES = ("claudectl", "anthrex")
"""Each is a module here with ``declare(parser)`` for its own arguments, and ``plan(arguments, console)``."""
_STATES = ("new", "ask", "added", "present", "off", "skipped", "failed")


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``import``."""
    inner = parser.add_subparsers(required=True)
    for source in SOURCES:
        module, one = importlib.import_module(f"node.cli.commands.self.imports.{source}"), inner.add_parser(source)
        module.declare(one)
        one.add_argument("--dry-run", action="store_true", help="only show what would be written")
        one.set_defaults(act=_import, source=source, plan=module.plan)


def _import(arguments: argparse.Namespace, console: Console) -> int:
    if not console.has_node():
        refuse_agents_here("self import", console.home, creates=False)
    else:
        console.call("rule.import")
    plan: Plan = arguments.plan(arguments, console)
    items = _distinct(plan.items)
    states = [
        ("ask" if item.needs_yes else "new") if item.write else "present" if item.text else "skipped" for item in items
    ]
    if not console.as_json:
        _show(plan.files, items, states, console)
    if not arguments.dry_run:
        if "new" in states and not console.ask(f"Write the {counted(states.count('new'), 'item')} marked new?"):
            console.note("nothing was written")
            return 1
        _add_plain_rules(items, states, console)
        for at, item in enumerate(items):
            if item.write and states[at] != "added":
                states[at], items[at] = _write(item, console)
    if console.as_json:
        rows = [
            {
                "kind": item.kind,
                "origin": item.origin,
                "state": state,
                "text": item.text or None,
                "note": item.note or None,
            }
            | {"command": item.command or None if state in ("ask", "off") else None}
            for item, state in zip(items, states, strict=True)
        ]
        console.json({"source": arguments.source, "files": plan.files, "written": "added" in states, "items": rows})
    else:
        _sum_up(items, states, console)
        if plan.advice and not arguments.dry_run:
            console.note(plan.advice)
    return 1 if "failed" in states else 0


def _distinct(items: list[Item]) -> list[Item]:
    """Keep the first of several items that would write the same."""
    first: dict[object, Item] = {}
    for at, item in enumerate(items):
        first.setdefault((item.kind, item.text, item.question) if item.text and "***" not in item.text else at, item)
    return list(first.values())


def _show(files: list[str], items: list[Item], states: list[str], console: Console) -> None:
    for file in files:
        console.text(f"{'read':<8} {shown(file)}", indent=11)
    skipped: dict[str, list[str]] = {}
    for item, state in zip(items, states, strict=True):
        if not item.text:
            skipped.setdefault(item.note, []).append(item.origin)
            continue
        console.text(shown(f"{state:<8} {item.origin}: {item.text.removeprefix(f'{item.origin} = ')}"), indent=11)
        if item.note and state != "present":
            console.text(shown(f"{'':9}({item.note})"), indent=11)
    for note, origins in skipped.items():
        console.text(shown(f"{'skipped':<8} {', '.join(origins)}: {note}"), indent=11)
    console.flush()


def _add_plain_rules(items: list[Item], states: list[str], console: Console) -> None:
    """Add the rules that need no yes, many in one write; after a failure the rest is left to :func:`_write`."""
    lines = {at: item.line for at, item in enumerate(items) if item.line and not item.needs_yes}
    with suppress(MeshError):
        for at, _ in zip(lines, add_rules(list(lines.values()), console), strict=True):
            states[at] = "added"


def _write(item: Item, console: Console) -> tuple[str, Item]:
    """Store an item if it may be stored; a failure becomes its note, and does not stop the others."""
    assert item.write is not None
    if item.needs_yes:
        if not console.may_ask():
            return "off", item
        console.warn(shown(f"{item.origin}: {item.question or item.text}"), quotes=True)
        # A console without --yes.
        if not Console(console.home.data_dir, console.environ).ask(f"Take this {item.kind} over?"):
            return "off", item
    try:
        item.write()
    except MeshError as error:
        return "failed", item._replace(note=error.message)
    return "added", item


def _sum_up(items: list[Item], states: list[str], console: Console) -> None:
    for item, state in zip(items, states, strict=True):
        if state == "failed":
            console.text(shown(f"{state:<8} {item.origin}: {item.note}"), indent=11)
        elif state == "off" and item.command:
            console.line(shown(f"{state:<8} {item.origin}; to switch it on: {item.command}"))
            if item.command.endswith(" -"):
                console.line(f"{'':9}and paste the line, with its URL or secret in place of what is hidden")
    counts = Counter(states)
    console.line(
        ", ".join(
            f"{counts[state]} {'to ask about' if state == 'ask' else state}" for state in _STATES if counts[state]
        )
        or "there is nothing to take over"
    )
    console.flush()
