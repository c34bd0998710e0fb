"""``events``: prints this machine's journal, one event a line."""

from __future__ import annotations

import argparse
import json
import time
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from node.cli.client import stream
from node.cli.console import Console, shown
from node.cli.since import parse_since_ms

SINCE = "24h"
"""Age of the oldest event that is printed without ``--since`` and ``--follow``."""
_FIRST = ("at", "event", "session", "task")
_DETAILS = ("node", "name", "attempt", "side", "decision", "because", "confidence", "took_ms", "since", "pid", "hooks_only", "what", "from_node")
"""Fields that only ``-v`` and ``--json`` print."""


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this command."""
    parser.add_argument("--since", metavar="WHEN", help=f"an age such as 15m, or a date or time; default: {SINCE}, with --follow now")
    parser.add_argument("-f", "--follow", action="store_true", help="keep running and print new events")
    parser.set_defaults(act=_events)


def _events(arguments: argparse.Namespace, console: Console) -> int:
    now_ms, printed = int(1000 * time.time()), False
    since = SINCE if arguments.since is None and not arguments.follow else arguments.since
    args = {"since_ms": now_ms if since is None else parse_since_ms(since, now_ms), "follow": arguments.follow}
    with stream(console.home, "events", args) as conversation:
        for event, _ in conversation.events():
            rows: Any = event.get("events", ())
            for row in rows:
                printed = True
                if console.as_json:
                    console.line(json.dumps(row, separators=(",", ":")))
                else:
                    console.text(event_line(row, verbose=console.verbose))
            console.flush()
    if not printed and not console.as_json:
        console.note(f"no events on this machine since {shown(since)}")
    return 0


def event_line(row: Mapping[str, Any], *, verbose: bool) -> str:
    """Format an event as local time, name, short id and ``field=value`` pairs."""
    at = datetime.fromisoformat(row["at"]).astimezone()
    hidden = _FIRST if verbose else _FIRST + _DETAILS
    pairs = [f"{name}={_value(value)}" for name, value in row.items() if name not in hidden and value not in (None, "", [])]
    return shown(" ".join([f"{at:%b %d %H:%M:%S %Z}", f"{row['event']:<15}", f"{row['session'] or row['task'] or '-':<8.8}", *pairs]))


def _value(value: object) -> str:
    plain = isinstance(value, str) and not any(c.isspace() or c in '"=' for c in value)
    return str(value) if plain else json.dumps(value, ensure_ascii=False, separators=(",", ":"))
