"""``fleet``: lists the agent sessions and terminals on the user's machines, and those that other people share."""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from shlex import quote
from typing import NamedTuple

from mesh.base.errors import MeshError, Usage
from node.base import replies
from node.cli.commands.fleet.format import formatted
from node.cli.console import Console, counted, shown
from node.cli.lists import Listing, fields, filters_of
from node.cli.names.labels import clone_names, labelled
from node.cli.shared.sessions.fleet_table import (
    STATES,
    STATUSES,
    addresses,
    git_note,
    in_order,
    on_screen,
    pipe_lines,
    screen_lines,
    seconds,
    states_of,
    status_of,
    subagent_name,
    title_of,
    totals_line,
)
from node.cli.table import COLOURS, cut, machine, painted
from node.cli.text_width import wrapped
from node.cli.unheard import empty_note
from node.cli.watch import HEAD_LINES, updates, watch

FOCUSES = ("attention", "over-budget", "high-context", "unknown", "conflict")
SESSIONS = Listing(
    "sessions", (*STATES, "shared"), fields(), hidden="all ended sessions, not only those of the last hour"
)
"""Declares the options only: the operation ``fleet`` has the filters."""
ENDED_PUBLISHED_MAX = 50
"""Ended sessions that a machine publishes; it may have more where as many are listed."""
ENDED_LISTED_S = 3600
"""Time for which the plain table has a row for an ended session; then it only counts it."""

Select = Callable[[list["replies.Session"]], list["replies.Session"]]

DEPTH_MAX = 16
"""Levels of the tree that are indented; deeper entries stand at this level."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``fleet``."""
    SESSIONS.add_options(parser)
    parser.add_argument(
        "--focus",
        metavar="F",
        type=str.lower,
        choices=FOCUSES,
        help=f"only sessions that stand out: {', '.join(FOCUSES)}",
    )
    parser.add_argument("--tree", action="store_true", help="group by project and machine, with all sub-agents")
    parser.add_argument(
        "--format", metavar="TEMPLATE", help='print one line for each session, such as "{project}: {status}"'
    )
    parser.set_defaults(act=_fleet)


def _fleet(arguments: argparse.Namespace, console: Console) -> int:
    given = {key: getattr(arguments, key) for key in ("all", "project", "search", "focus")}
    given |= {"node": arguments.machine, "status": arguments.state if arguments.state in STATUSES else None}
    args = {key: value for key, value in given.items() if value is not None}
    clones = clone_names(console, arguments.project) if arguments.project and arguments.format is None else ()
    if len(clones) > 1:
        del args["project"]

    def select(rows: list[replies.Session]) -> list[replies.Session]:
        if len(clones) > 1:
            rows = [row for row in rows if row["project"] in clones]
        if arguments.state and "status" not in args:
            rows = [row for row in rows if arguments.state in states_of(row)]
        return in_order(rows)[: arguments.limit] if arguments.limit else rows

    is_whole = not (filters_of(arguments) or arguments.focus or arguments.limit)
    if arguments.format is not None:
        if console.as_json or arguments.tree:
            raise Usage(
                f"--format does not go with {'--tree' if arguments.tree else '--json'}", hint="leave out one of them"
            )
        formatted(arguments.format, {})
        (_watch_formatted if arguments.watch else _print_formatted)(console, args, select, arguments.format)
        return 0
    if not arguments.watch:
        return show_fleet(console, args, None if is_whole else select, tree=arguments.tree)
    # Only its start counts as a look, because a screen that stays on over a weekend is not watched.
    draw = partial(_draw, _no_sessions(args, filtered=not is_whole), tree=arguments.tree)
    begun = partial(_record_look, console) if is_whole else None
    return watch(console, replies.FLEET, args | {"table": console.on_terminal}, select, draw, begun)


def show_fleet(
    console: Console, args: Mapping[str, object], select: Select | None = None, *, tree: bool = False
) -> int:
    """Print the fleet.

    Args:
        console: The console.
        args: Filters, as the operation ``fleet`` takes them.
        select: Applies the other filters; None if the whole fleet is wanted.
        tree: Draw a tree instead of the table.

    Returns:
        The exit code.

    Raises:
        NotRunning: No node runs on this home.
    """
    found = (select or list)(_sessions(console, args if console.as_json else {**args, "table": True}))
    if console.as_json:
        console.json(found)
        return 0
    is_plain = select is None and not args.get("all")
    rows = [row for row in found if not (is_plain and _is_old(row))]
    if not found:
        console.note(empty_note(console, "sessions", _no_sessions(args, filtered=select is not None)))
    elif rows and console.on_terminal:
        lines, below = _screen(console, rows, tree=tree)
        console.line("\n".join([*lines, "", *below]))
    elif rows:
        console.line("\n".join(tree_lines(rows, columns=None, colour=False) if tree else pipe_lines(rows, time.time())))
    if old := len(found) - len(rows):
        console.flush()
        console.note(f"{counted(old, 'session')} ended over an hour ago; to list them: hivemesh fleet --all")
    for name in _cut(rows):
        console.note(f"{shown(name)} may have more ended sessions; they are listed there: hivemesh fleet --all")
    if select is None:
        _record_look(console)
    return 0


def _is_old(row: replies.Session) -> bool:
    """Tell whether a session ended long ago, and left neither a question nor an unfinished turn."""
    is_over = row["status"] == "ended" and not (row.get("has_question") or row.get("cut_short"))
    return is_over and time.time() - (seconds(row["since"] or row["last_active"]) or 0) > ENDED_LISTED_S


def _sessions(console: Console, args: Mapping[str, object]) -> list[replies.Session]:
    return console.call(replies.FLEET, {**args, "warnings": True}, on_event=console.show_event)


def _record_look(console: Console) -> None:
    """Tell the node that a person has seen all sessions. It refuses this to agents; after any error the next table only
    shows more.
    """
    if console.on_terminal:
        console.flush()
        with suppress(MeshError):
            console.call("fleet.looked")


def _screen(console: Console, found: list[replies.Session], *, tree: bool) -> tuple[list[str], list[str]]:
    """Return the lines of the table, and those below it: the totals, and how to answer the longest waiting session."""
    rows = [on_screen(row) for row in labelled(console, found)]
    columns = console.columns or 80
    below = [totals_line(rows)]
    if tree:
        return tree_lines(rows, columns=columns, colour=console.coloured), below
    hints = _answer_hints(console, rows)
    if usual := [hint.text for hint in hints.values() if hint.is_usual]:
        below += wrapped(usual[0], columns)
    unusual = {asker: hint.text for asker, hint in hints.items() if not hint.is_usual}
    return screen_lines(rows, unusual, time.time(), columns=columns, colour=console.coloured), below


def _draw(empty: str, console: Console, found: list[replies.Session], *, tree: bool) -> None:
    """Print as much of the table as fits on the screen, so that its top, with the sessions that need the
    user, stays.
    """
    if not found:
        console.note(empty_note(console, "sessions", empty))
        return
    lines, below = _screen(console, found, tree=tree)
    room = max(3, (os.get_terminal_size(sys.stdout.fileno()).lines or 24) - HEAD_LINES - 2 - len(below))
    more = f"… {counted(len(lines) - room, 'more line')}" if len(lines) > room else ""
    console.line("\n".join([*lines[:room], more, *below]))


class _Hint(NamedTuple):
    """The way to answer a session; ``is_usual`` unless it has to be answered elsewhere."""

    text: str
    is_usual: bool = True


def answer_hint(console: Console, row: replies.Session) -> str | None:
    """Return the way to answer a session, if it needs the user."""
    return next((hint.text for hint in _answer_hints(console, [row] if row else []).values()), None)


def _answer_hints(console: Console, found: Sequence[replies.Session]) -> dict[str, _Hint]:
    """Return the way to answer each session that needs the user, by its id or else its terminal's."""
    rows = in_order(found)
    waiting = [
        (row, address)
        for row, address in zip(rows, addresses(rows), strict=True)
        if row["status"] == "needs_you" and not row["stale"] and "shared_by" not in row
    ]
    inbox = console.call(replies.INBOX) if waiting else []
    hints = {row["session"] or row["terminal"]: _answer_hint(row, quote(address), inbox) for row, address in waiting}
    return {str(asker): hint._replace(text=console.advice(shown(hint.text))) for asker, hint in hints.items()}


def _answer_hint(row: replies.Session, address: str, inbox: list[replies.InboxItem]) -> _Hint:
    """Name a session as the table does. ``allow`` then shows the whole request, and asks."""
    asker = row["session"] or row.get("terminal")
    items = [item for item in inbox if item["node"] == row["node"] and asker in (item["session"], item["task"])]
    items = [item for item in items if item["kind"] in ("permission", "question")]
    if not items and row.get("terminal"):
        return _Hint(f"to answer: hivemesh open {address}")
    if not items:
        return _Hint(f"answer it in its terminal on {row['name']}", is_usual=False)
    item = items[0]
    if len(items) == 1 and item.get("how"):
        if item["mode"] not in ("dialog", "pass", "screen", "decision"):
            return _Hint(str(item["how"]), is_usual=False)
        if item["kind"] == "permission" and item["can_answer"] and item["mode"] in ("dialog", "pass"):
            return _Hint(f"to answer: hivemesh allow {address}, or hivemesh deny {address}")
    return _Hint("to answer: hivemesh inbox")


def _print_formatted(console: Console, args: Mapping[str, object], select: Select, template: str) -> None:
    for row in in_order(select(_sessions(console, args))):
        console.line(formatted(template, row))


def _watch_formatted(console: Console, args: Mapping[str, object], select: Select, template: str) -> None:
    """Print the line of each session, and again whenever it changes, also by the session's end."""
    printed: dict[tuple[str, str | None], str] | None = None
    for found in updates(console, replies.FLEET, {**args, "all": True}):
        lines = {}
        for row in in_order(select(found)):
            key = row["node"], row["session"] or row["terminal"]
            lines[key] = formatted(template, row)
            old_end = printed is None and row["status"] == "ended" and not args["all"] and "status" not in args
            if lines[key] != (printed or {}).get(key) and not old_end:
                console.line(lines[key])
        printed = lines
        console.flush()


def _cut(found: list[replies.Session]) -> list[str]:
    """Return the machines of which only the newest ended sessions are known here."""
    ended = [
        machine(row)
        for row in found
        if row["status"] == "ended" and "shared_by" not in row and row.get("session", "") is not None
    ]
    return sorted({name for name in ended if ended.count(name) == ENDED_PUBLISHED_MAX})


def _no_sessions(args: Mapping[str, object], *, filtered: bool) -> str:
    """Return the note for an empty table."""
    if args.get("focus") == "over-budget":
        return 'no such sessions; a budget is a rule with a cost: hivemesh rule add "when cost_usd=5 then=notify"'
    which = "no such sessions" if filtered else "no sessions"
    if args.get("all") or "status" in args:
        return which
    return f"{which} ({'--all' if filtered else '`hivemesh fleet --all`'} includes ended ones)"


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
        child = _Entry(subagent_name(subagent), shown(subagent["status"]))
        known.get(subagent["parent"], entry).children.append(child)
        known[subagent["id"]] = child
    if row.get("subagents_omitted"):
        entry.children.append(_Entry(counted(row["subagents_omitted"], "more sub-agent")))
    return entry


def _walk(roots: Sequence[_Entry]) -> Iterator[tuple[str, _Entry]]:
    """Yield each entry with its connectors, parents first."""
    left = [("", entry, entry is roots[-1]) for entry in reversed(roots)]
    while left:
        margin, entry, is_last = left.pop()
        yield margin + ("└ " if is_last else "├ "), entry
        below = (margin + ("  " if is_last else "│ "))[: 2 * DEPTH_MAX]
        left += [(below, child, child is entry.children[-1]) for child in reversed(entry.children)]
