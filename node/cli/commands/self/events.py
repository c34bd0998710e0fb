"""``self events``: prints this machine's journal, one event a line."""

from __future__ import annotations

import argparse
import json
import time
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from typing import Any

from mesh.base.errors import Usage
from node.cli.client import stream
from node.cli.console import Console, shown
from node.cli.since import parse_since_ms

SINCE = "24h"
"""Age of the oldest event that is printed without ``--since`` and ``--follow``."""
LAST_MAX = 10_000
"""Largest N of ``--limit``; more is a usage error."""
_AGES = (SINCE, "7d", "1970-01-02")
"""Ages that ``--limit`` tries in turn, so that a long journal is seldom read whole."""
_FIRST = ("at", "event", "session", "task")
_DETAILS = (
    "node",
    "name",
    "attempt",
    "side",
    "decision",
    "because",
    "confidence",
    "took_ms",
    "since",
    "pid",
    "hooks_only",
    "what",
    "from_node",
)
"""Fields that only ``-v`` and ``--json`` print."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this command."""
    parser.add_argument(
        "--since", metavar="WHEN", help=f"an age such as 15m, or a date or time; default: {SINCE}, with --follow now"
    )
    parser.add_argument("-f", "--follow", action="store_true", help="keep running and print new events")
    parser.add_argument(
        "--limit", dest="last", type=int, metavar="N", help="only the last N events, of any age unless --since is given"
    )
    parser.add_argument(
        "--event", metavar="NAME", help="only this event or family of events, such as claim.taken or mail"
    )
    parser.set_defaults(act=_events)


def _events(arguments: argparse.Namespace, console: Console) -> int:
    _check(arguments)
    since = SINCE if arguments.since is None and not arguments.follow else arguments.since
    pages: Iterable[Iterable[Mapping[str, Any]]] = (
        _pages(console, since, arguments) if arguments.last is None else [_last(console, arguments)]
    )
    printed = False
    for rows in pages:
        for row in rows:
            printed = True
            if console.as_json:
                console.line(json.dumps(row, separators=(",", ":")))
            else:
                console.text(event_line(row, verbose=console.verbose))
        console.flush()
    if not printed and not console.as_json:
        age = f" since {shown(since)}" if arguments.since or arguments.last is None else ""
        console.note(f"no {'such ' if arguments.event else ''}events on this machine{age}")
    return 0


def _check(arguments: argparse.Namespace) -> None:
    if arguments.last is not None and (arguments.follow or not 1 <= arguments.last <= LAST_MAX):
        raise Usage(
            "--limit does not go with --follow" if arguments.follow else f"--limit must be from 1 to {LAST_MAX}",
            hint="hivemesh self events --help",
        )
    if arguments.event is not None:
        from node.base.journal.events import EVENTS

        if not any(_fits(name, arguments.event) for name in EVENTS):
            families = dict.fromkeys(name.partition(".")[0] for name in EVENTS)
            raise Usage(f"there is no event {arguments.event[:40]!r}", hint=f"the families are {', '.join(families)}")


def _fits(name: str, wanted: str | None) -> bool:
    return wanted in (None, name, name.partition(".")[0])


def _pages(console: Console, since: str | None, arguments: argparse.Namespace) -> Iterator[list[Mapping[str, Any]]]:
    now_ms = int(1000 * time.time())
    args = {"since_ms": now_ms if since is None else parse_since_ms(since, now_ms), "follow": arguments.follow}
    with stream(console.home, "self.events", args) as conversation:
        for event, _ in conversation.events():
            rows: Any = event.get("events", ())
            yield [row for row in rows if _fits(row["event"], arguments.event)]


def _last(console: Console, arguments: argparse.Namespace) -> Iterable[Mapping[str, Any]]:
    for since in _AGES if arguments.since is None else (arguments.since,):
        found = deque((row for rows in _pages(console, since, arguments) for row in rows), arguments.last)
        if len(found) == arguments.last:
            break
    return found


def event_line(row: Mapping[str, Any], *, verbose: bool) -> str:
    """Format an event as local time, name, short id and ``field=value`` pairs."""
    at = datetime.fromisoformat(row["at"]).astimezone()
    hidden = _FIRST if verbose else _FIRST + _DETAILS
    pairs = [
        f"{name}={_value(value)}" for name, value in row.items() if name not in hidden and value not in (None, "", [])
    ]
    return shown(
        " ".join(
            [f"{at:%b %d %H:%M:%S %Z}", f"{row['event']:<15}", f"{row['session'] or row['task'] or '-':<8.8}", *pairs]
        )
    )


def _value(value: object) -> str:
    plain = isinstance(value, str) and not any(c.isspace() or c in '"=' for c in value)
    return str(value) if plain else json.dumps(value, ensure_ascii=False, separators=(",", ":"))
