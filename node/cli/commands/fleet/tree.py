"""The drawing of ``fleet --tree``: projects, their machines, sessions and terminals, and what those have started."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from node.base import replies
from node.cli.console import counted, shown
from node.cli.shared.sessions.fleet_table import addresses, git_note, in_order, status_of, title_of
from node.cli.table import COLOURS, cut, machine, painted

DEPTH_MAX = 16
"""Levels of the tree that are indented; deeper entries stand at this level."""


@dataclass(slots=True)
class _Entry:
    text: str
    status: str = ""
    children: list[_Entry] = field(default_factory=list)


def tree_lines(rows: Sequence[replies.Session], *, columns: int | None, colour: bool) -> list[str]:
    """Draw the rows; the project and the machine with the most urgent session come first. Without ``columns`` nothing
    is cut.
    """
    rows = in_order(rows)
    entries = [_entry(row, address) for row, address in zip(rows, addresses(rows), strict=True)]
    projects: dict[str, dict[str, _Entry]] = {}
    for row, entry, parent in zip(rows, entries, _parents(rows), strict=True):
        if parent is None:
            project = (row["project"] or "(no project)") + (
                f", shared by {row['shared_by']}" if "shared_by" in row else ""
            )
            stale = " (stale)" if row["stale"] else ""
            projects.setdefault(project, {}).setdefault(row["node"], _Entry(machine(row) + stale)).children.append(
                entry
            )
        else:
            entry.text = entry.text if rows[parent]["node"] == row["node"] else f"on {machine(row)}: {entry.text}"
            entries[parent].children.append(entry)
    lines = []
    for project, machines in projects.items():
        lines.append(painted(cut(shown(project), columns) if columns else shown(project), "1", colour))
        for connectors, entry in _walk(list(machines.values())):
            line = connectors + (f"{entry.status:<9}  " if entry.status else "") + shown(entry.text)
            line = cut(line, columns) if columns else line
            lines.append(line.replace(entry.status, painted(entry.status, COLOURS.get(entry.status), colour), 1))
    return lines


def _parents(rows: Sequence[replies.Session]) -> list[int | None]:
    """Return for each row the place of the listed row that started it; a circle is broken."""
    places = {
        row[key]: at
        for at, row in enumerate(rows)
        for key in ("terminal", "task", "session")
        if row.get(key) and "shared_by" not in row
    }
    parents: list[int | None] = [None] * len(rows)
    for at, row in enumerate(rows):
        parent = above = places.get(row.get("parent"))
        while above is not None and above != at:
            above = parents[above]
        parents[at] = parent if above is None else None
    return parents


def _entry(row: replies.Session, address: str) -> _Entry:
    text = "  ".join(part for part in (address, row["agent"], git_note(row), title_of(row, address)) if part)
    entry = _Entry(text, status_of(row))
    known: dict[str | None, _Entry] = {}
    for subagent in row.get("subagents") or ():
        child = _Entry(_subagent_text(subagent), shown(subagent["status"]))
        known.get(subagent["parent"], entry).children.append(child)
        known[subagent["id"]] = child
    if row.get("subagents_omitted"):
        entry.children.append(_Entry(counted(row["subagents_omitted"], "more sub-agent")))
    return entry


def _subagent_text(subagent: replies.Subagent) -> str:
    return ": ".join(part for part in (subagent["kind"], subagent["title"]) if part) or str(subagent["id"])


def _walk(roots: Sequence[_Entry]) -> Iterator[tuple[str, _Entry]]:
    """Yield each entry with its connectors, parents first."""
    left = [("", entry, entry is roots[-1]) for entry in reversed(roots)]
    while left:
        margin, entry, is_last = left.pop()
        yield margin + ("└ " if is_last else "├ "), entry
        below = (margin + ("  " if is_last else "│ "))[: 2 * DEPTH_MAX]
        left += [(below, child, child is entry.children[-1]) for child in reversed(entry.children)]
