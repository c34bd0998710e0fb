"""Lines of the inspector, which fills the main pane while the list has the keys: all that is known of the
chosen entry.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from itertools import accumulate, zip_longest
from typing import Any

from mesh.base.printable import escaped_exactly
from node.base.operations.unheard import unheard_note
from node.cli.console import age, counted, shown
from node.cli.sessions.fleet_table import context_text, cost_text, status_of, tokens_used, totals_line
from node.cli.sessions.git_text import git_branch, git_words
from node.cli.sessions.health_text import health_fields
from node.cli.tasks import task_report
from node.cli.tui.lines import Line, clipped, folded, spread
from node.cli.tui.sidebar import glyph_of
from node.cli.tui.state import FleetState, Row
from node.cli.tui.tree import Entry, View, name_of, seconds

LABEL_COLUMNS = 11
TWO_COLUMNS_FROM = 72
VALUE_LINES_MAX = 4
REQUEST_LINES_MAX = 8
"""Lines of a request that the inspector shows; a longer one is read and allowed in the inbox pane."""

Field = tuple[str, str | None]


def request_lines(item: Mapping[str, Any], columns: int) -> list[Line]:
    """Format an inbox item in full. Each line of its text has a mark in front, so that none can pass for the screen's
    own.
    """
    lines: list[Line] = [((part, "bold"),) for part in folded(item["what"].replace("\n", " "), columns)]
    for text in item["command"].expandtabs(4).split("\n") if item["command"] else ():
        for at, part in enumerate(folded(escaped_exactly(text), columns - 2)):
            lines.append((("> " if at else "$ " if item.get("form") in ("command", None) else "| ", "red"), (part, "")))
    notes = [
        item.get("cwd") and item["cwd"] not in item["what"] and f"in {item['cwd']}",
        item.get("why") and f"gate: {item['why']}",
    ]
    if advice := item.get("advice"):
        notes.append(f"advice: {advice['advice']}; " + "; ".join(reason["text"] for reason in advice["because"][:3]))
    return lines + [((part, "dim"),) for note in notes if note for part in folded(note.replace("\n", " "), columns)]


def fits(item: Mapping[str, Any], columns: int, rows: int) -> bool:
    """Return True if the inspector shows all of an item, so that a key can allow it."""
    return bool(item["complete"]) and len(request_lines(item, columns)) <= min(REQUEST_LINES_MAX, rows - 3)


def inspector_lines(
    entry: Entry, state: FleetState, recent: Sequence[Row], size: tuple[int, int], now_s: float, *, low: bool = False
) -> list[Line]:
    """Format an entry for a place of some columns and rows, if it is ``low`` in two columns; ``recent`` has the last
    events of a session.
    """
    columns, rows = size
    row, glyph, table = entry.row, glyph_of(entry), _two_tables if low and columns >= TWO_COLUMNS_FROM else _table
    if entry.kind == "job":
        return [clipped([glyph, (" " + entry.name, "bold")], columns), (), *table(row["fields"], columns)]
    status = (
        task_report.state(row)
        if entry.kind == "task"
        else f"{entry.status if entry.subagent else status_of(row)} {_ago((entry.subagent or row)['since'], now_s)}"
    )
    lines = [spread([glyph, (" " + entry.name, "bold")], [(status, glyph[1])], columns), ()]
    if entry.subagent is not None:
        return lines + table(_of_subagent(entry.subagent, row), columns)
    if items := state.items_of(row):
        lines += request_lines(items[0], columns)[:REQUEST_LINES_MAX]
        lines += [((part, "yellow"),) for part in folded(_how(items, columns, rows), columns)] + [()]
    elif row.get("waiting_for"):
        lines += [((part, "bold"),) for part in folded(row["waiting_for"], columns)[:VALUE_LINES_MAX]] + [()]
    if entry.kind == "task":
        fields = task_report.details(row, datetime.fromtimestamp(now_s, UTC), state.machine_name(row))
        return lines + table(
            [one for one in fields[: len(fields) - len(row["transitions"])] if one[0] != "state"], columns
        )
    lines += table(_of_session(row, state, now_s), columns)
    events = [
        [(f"{_ago(event['at'], now_s):>3} {event['kind']:<{LABEL_COLUMNS - 5}} ", "dim"), (event["text"], "")]
        for event in recent
        if event["kind"] != "ended"
    ]
    return [*lines, (), *(clipped(event, columns) for event in events[-max(3, rows - len(lines) - 1) :])]


def overview_lines(
    group: Entry | None, listed: Sequence[Entry], view: View, columns: int, away: Sequence[str]
) -> list[Line]:
    """Format a group, or say what to do with an empty list, unless some machines are away."""
    if group is None:
        empty = shown(unheard_note(away, "sessions")) or (
            "No sessions yet.\n\nn opens a terminal with a shell or an agent. "
            "Agents that you start elsewhere appear by themselves."
        )
        return [
            ((part, ""),)
            for part in folded("Nothing matches; z clears the filters." if view.filtered else empty, columns)
        ]
    below = [entry for entry in listed if entry.parent == group.key]
    sessions = [entry.row for entry in below if entry.kind == "session"]
    total = (
        f"{group.hidden} folded away"
        if group.hidden
        else totals_line(sessions) or counted(len(below), "job" if group.key == "group/jobs" else "task")
    )
    return [
        spread([(group.name, "bold")], [(group.aside, "cyan")], columns),
        (),
        *(((part, ""),) for part in folded(total, columns)),
    ]


def _how(items: Sequence[Row], columns: int, rows: int) -> str:
    item, more = items[0], f"; {len(items) - 1} more in the inbox" * (len(items) > 1)
    if not item["can_answer"]:
        return str(item.get("how") or "this cannot be answered on this machine")
    if item["kind"] == "question":
        return f"y answers, N declines{more}"
    return ("y allows, N denies" if fits(item, columns, rows) else "y shows all of it, N denies") + more


def _table(fields: Iterable[Field], columns: int) -> list[Line]:
    lines: list[Line] = []
    for label, value in fields:
        parts = folded(value, columns - LABEL_COLUMNS) if value else []
        if len(parts) > VALUE_LINES_MAX:
            parts[VALUE_LINES_MAX - 1 :] = [" ".join(parts[VALUE_LINES_MAX - 1 : VALUE_LINES_MAX + 1]) + "…"]
        style = "red" if label in ("health", "stale") else ""
        lines += [
            clipped([(f"{'' if at else label:<{LABEL_COLUMNS}}", "dim"), (part, style)], columns)
            for at, part in enumerate(parts)
        ]
    return lines


def _two_tables(fields: Iterable[Field], columns: int) -> list[Line]:
    half = columns // 2 - 1
    parts = [_table([field], half) for field in fields]
    lines = [line for part in parts for line in part]
    middle = next((count for count in accumulate(map(len, parts)) if 2 * count >= len(lines)), 0)
    return [
        (*spread(left, (), half), ("  ", ""), *right)
        for left, right in zip_longest(lines[:middle], lines[middle:], fillvalue=())
    ]


def _of_session(row: Mapping[str, Any], state: FleetState, now_s: float) -> Iterator[Field]:
    yield "stale", f"{state.machine_name(row)} was last heard {age(row['age_s'])} ago" if row["stale"] else None
    yield "title", row.get("title") if row.get("terminal_name") or row.get("role") else None
    yield "role", row.get("role")
    yield "doing", row.get("doing")
    yield "last said", row.get("last_words") if row["status"] != "needs_you" else None
    yield from health_fields(row)
    resets_s = seconds((row["limit"] or {}).get("resets_at"))
    yield (
        "quota",
        f"is reset in {age(resets_s - now_s)}"
        if row["status"] == "limited" and resets_s and resets_s > now_s
        else None,
    )
    yield "agent", ", ".join(part for part in (row["agent"], row["model"]) if part)
    yield "machine", state.machine_name(row) + (f", shared by {row['shared_by']}" if "shared_by" in row else "")
    yield "project", row["project"]
    yield from _git(row)
    yield "checkout", row["cwd"]
    if parent := row.get("parent"):
        known = (name_of(one) for one in state.rows if parent in (one["session"], one.get("terminal"), one["task"]))
        yield "started by", next(known, str(parent))
    if row["session"]:
        yield "tokens", f"{tokens_used(row['tokens'])}, context {context_text(row['context_pct'])}"
        yield "cost", cost_text(row["cost_usd"])
    yield "sub-agents", f"{row['subagents_omitted']} more than are listed" if row.get("subagents_omitted") else None
    yield "session", (row["session"] or "")[:18]
    if row.get("terminal"):
        yield (
            "terminal",
            row["terminal"][:12] + (f", {counted(row['attached'], 'viewer')}" if row.get("attached") else ""),
        )


def _of_subagent(subagent: Mapping[str, Any], row: Mapping[str, Any]) -> Iterator[Field]:
    parent = next((one for one in row["subagents"] if one["id"] == subagent["parent"]), None)
    yield "doing", subagent["doing"]
    yield "kind", subagent["kind"]
    yield "started by", (parent["title"] or parent["kind"] or parent["id"]) if parent else name_of(row)
    yield from _git(row)
    yield "checkout", row["cwd"]
    yield "id", subagent["id"]


def _ago(time: str | None, now_s: float) -> str:
    at_s = seconds(time)
    return age(None if at_s is None else now_s - at_s)


def _git(row: Mapping[str, Any]) -> list[Field]:
    git = row.get("git")
    return [("branch", git_branch(git)), ("git", git_words(git))] if git else [("branch", row["branch"])]
