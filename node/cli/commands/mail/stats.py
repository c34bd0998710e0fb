"""``mail stats``: prints what this machine's journal says about mail, claims and roles."""

from __future__ import annotations

import argparse
import time
from typing import Any

from mesh.base.names import typed_project
from node.cli.client import stream
from node.cli.console import Console, age, shown
from node.cli.since import parse_since_ms


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this command."""
    parser.add_argument(
        "--since", metavar="WHEN", default="24h", help="an age such as 7d, or a date or time; default: 24h"
    )
    parser.add_argument("--project", metavar="P", help="only those of this project")
    parser.set_defaults(act=_stats)


def _stats(arguments: argparse.Namespace, console: Console) -> int:
    from node.base.journal.coordination_stats import coordination_stats
    from node.coordination.mail.message import INTERRUPTS

    project = None if arguments.project is None else typed_project(arguments.project)
    with stream(
        console.home, "self.events", {"since_ms": parse_since_ms(arguments.since, int(1000 * time.time()))}
    ) as conversation:
        pages: Any = (event.get("events", ()) for event, _ in conversation.events())
        found = coordination_stats(
            (row for page in pages for row in page if project in (None, row["project"])), INTERRUPTS
        )
    return console.show(found, _print_stats, arguments)


def _print_stats(console: Console, found: Any, arguments: argparse.Namespace) -> None:
    console.text(f"on this machine (--since {shown(arguments.since)})")
    for group, counts in found.items():
        words = ", ".join(f"{count} {word}" for word, count in counts.items() if count and not word.endswith("_ms"))
        console.text(f"{group:<11} {words or 'none'}", indent=12)
        if counts.get("shown_median_ms") is not None:
            console.text(
                f"{'':<11} shown after {_span(counts['shown_median_ms'])} (median), 95 % within "
                f"{_span(counts['shown_p95_ms'])}",
                indent=12,
            )


def _span(span_ms: int) -> str:
    return f"{span_ms / 1000:.1f}s" if span_ms < 10_000 else age(span_ms / 1000)
