"""``fleet report``: shows what happened on the user's machines while they were away."""

from __future__ import annotations

import argparse
import time
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any

from mesh.base.errors import MeshError, Usage
from mesh.base.ids import short_session
from node.cli.console import Console, shown
from node.cli.since import parse_since_ms

ON_RETURN_ROWS = 5
"""Rows of each list in the report that nobody asked for; the others are counted."""
WHAT_CHARS = 100
"""Characters of a title or command; the rest is cut off."""
_Row = Mapping[str, Any]


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this command."""
    parser.add_argument(
        "--since", metavar="WHEN", default="away", help="away (the default), an age such as 8h, or a date or time"
    )
    parser.set_defaults(act=_report)


def _report(arguments: argparse.Namespace, console: Console) -> int:
    args, now_ms = {}, int(1000 * time.time())
    if arguments.since != "away":
        try:
            args["since_ms"] = parse_since_ms(arguments.since, now_ms)
        except Usage as fault:
            raise Usage(fault.message, hint="write 8h, 2d, yesterday, 2027-01-31T08:00 or `away`") from None
        if args["since_ms"] > now_ms:
            raise Usage(f"--since {arguments.since[:40]!r} is in the future", hint="write an age such as 8h, or `away`")
    return console.show(console.call("fleet.report", args), _print, None)


def show_on_return(console: Console) -> bool:
    """Print the report of an absence that none has told of yet, if anything happened; returns whether it did.

    It never fails, so that the command that was asked for runs: the node may be down or older, and refuses it to
    agents.
    """
    if not console.on_terminal or console.quiet:
        return False
    try:
        report: Any = console.call("fleet.report", {"on_return": True})
    except MeshError:
        return False
    if not report or not any(report[part] for part in ("waits", "questions", "done", "stopped", "spent_usd")):
        return False
    _print(console, report, ON_RETURN_ROWS)
    console.line("")
    return True


def _print(console: Console, report: _Row, rows_max: int | None) -> None:
    for line in report_lines(report, rows_max):
        console.text(console.advice(line) if line.startswith("    hivemesh ") else line)


def report_lines(report: _Row, rows_max: int | None) -> Iterator[str]:
    """Format a report, with at most some rows of each list."""

    def section(title: str, rows: Sequence[Sequence[str]]) -> Iterator[str]:
        if rows:
            yield from ("", f"{title} ({len(rows)})")
        for first, *more in rows[:rows_max]:
            yield from (f"  {first}", *(f"    {line}" for line in more if line))
        if rows_max is not None and len(rows) > rows_max:
            yield from (f"  and {len(rows) - rows_max} more", "    hivemesh fleet report")

    here, spent = report["node"], report["spent_usd"]
    if not spent and report.get("unpriced"):
        spent = None
    yield (
        f"Since {datetime.fromisoformat(report['from']).astimezone():%a %b %d %H:%M %Z}, "
        f"on {shown(', '.join(report['checked']))}"
    )
    waits = [
        (f"{_place(row)}  {_cut(row['what'] if row.get('mode') == 'decision' else row['command'] or row['what'])}",)
        for row in report["waits"]
    ]
    questions, done, stopped = (
        [_item_lines(row, here) for row in reversed(report[part])] for part in ("questions", "done", "stopped")
    )
    yield from section("Waits for you", [*questions, *waits])
    yield from ["    hivemesh inbox"] if waits else []
    yield from section("Done", done)
    yield from section("Stopped", stopped)
    yield ""
    if not (waits or questions or done or stopped or report["unheard"]):
        yield "Nothing waits for you, was done or has stopped."
    yield f"Spent: {'unknown' if spent is None else f'${spent:.2f}'}"
    yield from map(shown, report["notes"])


def _cut(text: str) -> str:
    line = " ".join(text.split())
    return shown(line if len(line) <= WHAT_CHARS else f"{line[: WHAT_CHARS - 1]}…")


def _place(row: _Row) -> str:
    machine = row.get("ran_on") or row["name"]
    return shown(
        "  ".join(
            filter(
                None,
                (machine, row.get("project"), short_session(row["task"] or row["session"] or row.get("job") or "")),
            )
        )
    )


def _item_lines(row: _Row, here: str) -> list[str]:
    lines = [f"{_place(row)}  {_cut(row['what'])}", shown(row.get("why") or _figures(row))]
    there = "" if row["node"] == here else f"on {shown(row['name'])}, type there: "
    said, task = shown(row["said"] or ""), shown(row["job"] or row["task"] or "")[:12]
    if said.startswith("…"):
        # A warning may stand in the part that is cut off.
        lines.append(f'the end of its message: "{said}"')
        if row["session"]:
            lines.append(f"hivemesh show {shown(short_session(row['session']))}")
        else:
            lines.append(f"{there}hivemesh show {task}")
    elif said:
        lines.append(f'"{said}"')
    if row["apply"]:
        lines += [f"{there}hivemesh diff {task}", there + row["apply"]]
    return [*lines, shown(row.get("answer") or "")]


def _figures(row: _Row) -> str:
    files, cost = row["files_changed"], row["cost_usd"]
    return ", ".join(filter(None, (files and f"{files} file{'s' * (files != 1)} changed", cost and f"${cost:.2f}")))
